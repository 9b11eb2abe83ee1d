//! IDs that derive from a member's secret seed.

/// Hashes a seed and any further words. The hash is one-way, so that a client cannot derive the
/// seed, and with it the lease IDs of other clients, from an ID.
pub fn hash(words: &[u64]) -> u64 {
    let mut context = ring::digest::Context::new(&ring::digest::SHA256);
    for word in words {
        context.update(&word.to_be_bytes());
    }
    let digest = context.finish();
    u64::from_be_bytes(*digest.as_ref().first_chunk().expect("SHA-256 has 32 bytes"))
}

/// Returns the lease ID with this number, which is positive and unique with high probability.
pub fn lease(seed: u64, number: u64) -> i64 {
    (hash(&[seed, number]).cast_signed() & i64::MAX).max(1)
}
