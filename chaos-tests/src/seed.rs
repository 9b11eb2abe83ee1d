//! Derives independent named random streams from one seed, so that adding a fault or a client does not shift the random numbers
//! of the others.

use rand::SeedableRng;
use rand::rngs::SmallRng;

/// Derives the seed of the stream `name` from `seed`, by FNV-1a and the splitmix64 finalizer.
pub fn stream_seed(seed: u64, name: &str) -> u64 {
    let mut hash = 0xcbf2_9ce4_8422_2325 ^ seed;
    for byte in name.bytes() {
        hash = (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
    }
    hash = (hash ^ (hash >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    hash = (hash ^ (hash >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    hash ^ (hash >> 31)
}

/// Returns the RNG of the stream `name`.
pub fn stream(seed: u64, name: &str) -> SmallRng {
    SmallRng::seed_from_u64(stream_seed(seed, name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_of_different_names_and_seeds_differ() {
        let seeds = [
            stream_seed(1, "net"),
            stream_seed(1, "disk"),
            stream_seed(2, "net"),
            stream_seed(2, "disk"),
        ];
        let distinct: std::collections::BTreeSet<u64> = seeds.into_iter().collect();
        assert_eq!(distinct.len(), seeds.len());
    }
}
