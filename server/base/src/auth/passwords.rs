//! Password hashing and verification with bcrypt, with bounded concurrency.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::Semaphore;

use super::verified_passwords::VerifiedPasswords;

/// bcrypt ignores password bytes beyond this length.
const BYTES_MAX: usize = 72;

/// Maximum number of queued calls. Each takes about 100 ms, and no client waits longer than a minute.
const WAITING_MAX: usize = 1000;

/// Hashes passwords on blocking threads with bounded concurrency, so that logins cannot use up the CPU.
#[derive(Debug)]
pub struct Passwords {
    cost: u32,
    permits: Arc<Semaphore>,
    waiting: AtomicUsize,
    verified: Arc<VerifiedPasswords>,
}

/// Why a password was not hashed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PasswordError {
    /// The password exceeds bcrypt's length limit.
    TooLong,
    /// Too many hashes are pending.
    Busy,
}

/// Decrements the number of waiting calls on drop.
struct Waiting<'a>(&'a AtomicUsize);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Passwords {
    /// Creates a hasher with the given bcrypt cost. Each increment doubles the time.
    pub fn new(cost: u32) -> Self {
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            cost,
            permits: Arc::new(Semaphore::new((processors / 2).max(1))),
            waiting: AtomicUsize::new(0),
            verified: Arc::new(VerifiedPasswords::new()),
        }
    }

    /// Returns the hash to store for a password.
    ///
    /// # Errors
    /// The password is too long for bcrypt, or too many hashes are pending.
    pub async fn hash(&self, password: String) -> Result<String, PasswordError> {
        if password.len() > BYTES_MAX {
            return Err(PasswordError::TooLong);
        }
        let cost = self.cost;
        let hashed = self.work(move || bcrypt::hash(password, cost));
        // Fails only if the OS provides no randomness.
        hashed.await?.map_err(|_| PasswordError::Busy)
    }

    /// Truncates a login password to bcrypt's limit. Unlike [`hash`](Self::hash), etcd accepted longer passwords and
    /// truncated them, and its users may have been migrated.
    pub fn significant(password: String) -> Vec<u8> {
        let length = password.len().min(BYTES_MAX);
        password.as_bytes()[..length].to_vec()
    }

    /// Whether the [significant](Self::significant) part of a password matches `hash`. Always false if `hash` is `None`.
    ///
    /// # Errors
    /// Too many hashes are pending.
    pub async fn verify(
        &self,
        password: Vec<u8>,
        hash: Option<String>,
    ) -> Result<bool, PasswordError> {
        // CVE-2020-15115: anyone could log in as a user with an empty password.
        let can_match = hash.is_some() && !password.is_empty();
        let hash = hash.unwrap_or_else(|| dummy_hash(self.cost));
        let verified = Arc::clone(&self.verified);
        let fingerprint = verified.fingerprint(&password, &hash);
        let verify = move || {
            let matches = bcrypt::verify(password, &hash).unwrap_or(false);
            if matches && can_match {
                verified.insert(fingerprint);
            }
            matches && can_match
        };
        // After a restart, all clients of a user log in at once, and the renewals of etcd's clients wait for that. The first
        // check ends all their waits, instead of each taking its turn.
        tokio::select! {
            biased;
            () = self.verified.until_contains(&fingerprint) => Ok(can_match),
            matches = self.work(verify) => matches,
        }
    }

    #[allow(clippy::disallowed_methods)] // bcrypt blocks for about 100 ms.
    async fn work<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, PasswordError> {
        let waiting = self.waiting.fetch_add(1, Ordering::Relaxed);
        let _waiting = Waiting(&self.waiting);
        if waiting >= WAITING_MAX {
            metrics::counter!("baton_requests_shed_total", "priority" => "login").increment(1);
            return Err(PasswordError::Busy);
        }
        let turn = Arc::clone(&self.permits).acquire_owned().await;
        // The work continues if the call is cancelled, so it must keep the permit.
        let done = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            work()
        });
        let done = done.await;
        // Fails only at process shutdown.
        done.map_err(|_| PasswordError::Busy)
    }
}

/// Returns a dummy hash to verify against for unknown users, so that timing does not reveal whether a user exists.
fn dummy_hash(cost: u32) -> String {
    format!("$2b${cost:02}$N9qo8uLOickgx2ZMRZoMyeIjZAgcfl7p92ldGxad68LJZdL17lhWy")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_dummy_hash_has_the_configured_cost() {
        for cost in [4, 10, 31] {
            let hash: bcrypt::HashParts = dummy_hash(cost).parse().unwrap();
            assert_eq!(hash.get_cost(), cost);
        }
    }

    /// Otherwise a client that repeatedly logs in and disconnects could occupy every blocking thread.
    #[tokio::test]
    async fn a_canceled_call_keeps_its_permit_until_its_work_is_done() {
        let passwords = Passwords::new(4);
        let permits = passwords.permits.available_permits();
        let (end, ended) = std::sync::mpsc::channel::<()>();
        let mut call = Box::pin(passwords.work(move || ended.recv()));
        assert!(futures_util::poll!(call.as_mut()).is_pending());
        drop(call);
        assert_eq!(passwords.permits.available_permits(), permits - 1);
        drop(end);
        let all = passwords
            .permits
            .acquire_many(u32::try_from(permits).unwrap());
        drop(all.await.unwrap());
    }

    #[tokio::test]
    async fn only_a_verified_password_and_hash_skip_bcrypt() {
        let passwords = Passwords::new(4);
        let [hash, changed] = ["right", "new"].map(|it| bcrypt::hash(it, 4).unwrap());
        let verify =
            |password: &str, hash: &str| passwords.verify(password.into(), Some(hash.into()));
        assert_eq!(verify("right", &hash).await, Ok(true));
        assert_eq!(verify("wrong", &hash).await, Ok(false));
        passwords.waiting.store(WAITING_MAX, Ordering::Relaxed);
        assert_eq!(verify("right", &hash).await, Ok(true));
        assert_eq!(verify("wrong", &hash).await, Err(PasswordError::Busy));
        assert_eq!(verify("right", &changed).await, Err(PasswordError::Busy));
    }

    #[tokio::test]
    async fn a_queued_login_ends_without_its_turn_once_its_password_is_verified() {
        let passwords = Passwords::new(4);
        passwords.permits.forget_permits(usize::MAX);
        let mut queued = Box::pin(passwords.verify("right".into(), Some("hash".into())));
        for (password, is_ready) in [(b"other", false), (b"right", true)] {
            assert!(futures_util::poll!(queued.as_mut()).is_pending());
            let verified = &passwords.verified;
            verified.insert(verified.fingerprint(password, "hash"));
            assert_eq!(futures_util::poll!(queued.as_mut()).is_ready(), is_ready);
        }
    }

    /// Uses a hash from older etcd releases, which accepted passwords of any length.
    #[tokio::test]
    async fn a_long_password_is_verified_up_to_the_bcrypt_limit() {
        let passwords = Passwords::new(4);
        let long = "x".repeat(100);
        let refused = passwords.hash(long.clone()).await;
        assert_eq!(refused, Err(PasswordError::TooLong));
        let hash = bcrypt::hash(&long, 4).unwrap();
        for (given, is_right) in [(long, true), ("x".repeat(71), false)] {
            let given = Passwords::significant(given);
            let verified = passwords.verify(given, Some(hash.clone())).await;
            assert_eq!(verified, Ok(is_right));
        }
    }
}
