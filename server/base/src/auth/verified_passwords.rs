//! A cache of successful password checks, so that a fleet of clients with one user costs a member one bcrypt run.
//!
//! An entry is an HMAC of the password and its stored hash, under a key that exists only in this process. A changed password has a
//! new hash, so it never matches an old entry. A wrong password always costs a bcrypt run.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use ring::hmac;
use tokio::sync::Notify;

/// Maximum number of entries.
const CAPACITY: usize = 20_000;

pub(super) type Fingerprint = [u8; 32];

#[derive(Debug)]
pub(super) struct VerifiedPasswords {
    key: hmac::Key,
    entries: Mutex<BTreeSet<Fingerprint>>,
    inserted: Notify,
}

impl VerifiedPasswords {
    #[allow(clippy::disallowed_methods, reason = "the key must be unpredictable")]
    pub(super) fn new() -> Self {
        Self {
            key: hmac::Key::new(hmac::HMAC_SHA256, &rand::random::<[u8; 32]>()),
            entries: Mutex::default(),
            inserted: Notify::new(),
        }
    }

    pub(super) fn fingerprint(&self, password: &[u8], hash: &str) -> Fingerprint {
        let message = [&hash.len().to_be_bytes(), hash.as_bytes(), password].concat();
        let mut fingerprint = Fingerprint::default();
        fingerprint.copy_from_slice(hmac::sign(&self.key, &message).as_ref());
        fingerprint
    }

    /// Waits until the cache has `fingerprint`.
    pub(super) async fn until_contains(&self, fingerprint: &Fingerprint) {
        loop {
            let inserted = self.inserted.notified();
            if self.entries.lock().contains(fingerprint) {
                return;
            }
            inserted.await;
        }
    }

    pub(super) fn insert(&self, fingerprint: Fingerprint) {
        let mut entries = self.entries.lock();
        if entries.len() >= CAPACITY {
            // Fingerprints are uniformly distributed, so this evicts a random entry.
            let next = entries
                .range(fingerprint..)
                .chain(&*entries)
                .next()
                .copied();
            entries.remove(&next.unwrap_or_default());
        }
        entries.insert(fingerprint);
        self.inserted.notify_waiters();
    }
}
