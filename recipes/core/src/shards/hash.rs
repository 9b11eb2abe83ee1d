//! The hash that maps a key to a counted shard. Every SDK has a copy, so it must never change.

/// Returns the shard of `key` among `count` shards: the jump consistent hash (Lamping and Veach) of the key's 64-bit FNV-1a hash.
/// When the count grows, a key either stays or moves to one of the new shards.
pub fn shard_of(key: &[u8], count: u32) -> u32 {
    let mut state = key.iter().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    });
    let (mut shard, mut next) = (0, 0_u64);
    while next < u64::from(count) {
        shard = next;
        state = state
            .wrapping_mul(2_862_933_555_777_941_757)
            .wrapping_add(1);
        let step = (1_u64 << 31) as f64 / ((state >> 33) + 1) as f64;
        next = ((shard + 1) as f64 * step) as u64;
    }
    shard as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_documented_examples_hold() {
        let shards = |key: &str| [1, 64, 20_000].map(|count| shard_of(key.as_bytes(), count));
        assert_eq!(shards(""), [0, 17, 14284]);
        assert_eq!(shards("orders/42"), [0, 50, 4903]);
        assert_eq!(shards("Zürich"), [0, 13, 1028]);
    }

    #[test]
    fn a_key_moves_only_to_a_new_shard() {
        for key in 0..1000 {
            let key = format!("key {key}");
            let (before, after) = (shard_of(key.as_bytes(), 50), shard_of(key.as_bytes(), 64));
            assert!(after == before || (50..64).contains(&after), "{key}");
        }
    }
}
