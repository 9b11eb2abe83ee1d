//! Seeded mutation fuzzing for parsers: truncates, splices and corrupts sample inputs.

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

/// Bytes that matter to parsers: numeric extremes, separators and quotes.
const BYTES: &[u8] = b"\0\x01\x7f\x80\xff 09-+.,:;=/@%\"'\\[](){}\n";

/// Yields the `samples`, then `count` mutations of them.
pub fn inputs(samples: &[&[u8]], count: usize) -> impl Iterator<Item = Vec<u8>> + use<> {
    let mut random = SmallRng::seed_from_u64(7);
    let whole: Vec<_> = samples.iter().map(|sample| sample.to_vec()).collect();
    let made = std::iter::repeat_with({
        let samples = whole.clone();
        move || mutate(&samples, &mut random)
    });
    whole.into_iter().chain(made.take(count))
}

/// Like [`inputs`], for strings.
pub fn texts(samples: &[&str], count: usize) -> impl Iterator<Item = String> + use<> {
    let samples: Vec<_> = samples.iter().map(|sample| sample.as_bytes()).collect();
    inputs(&samples, count).map(|input| String::from_utf8_lossy(&input).into_owned())
}

fn mutate(samples: &[Vec<u8>], random: &mut SmallRng) -> Vec<u8> {
    let one = |random: &mut SmallRng| samples.choose(random).cloned().unwrap_or_default();
    let mut input = one(random);
    for _ in 0..random.random_range(1..6) {
        let start = random.random_range(0..=input.len());
        let end = random.random_range(start..=input.len().min(start + 32));
        match random.random_range(0..6) {
            0 => input.truncate(start),
            1 => drop(input.drain(start..end)),
            2 => input.extend_from_within(start..end),
            3 => drop(input.splice(start..end, one(random))),
            4 => input.insert(start, BYTES.choose(random).copied().unwrap_or_default()),
            _ => input[start..end]
                .iter_mut()
                .take(1)
                .for_each(|byte| *byte = random.random()),
        }
    }
    input
}
