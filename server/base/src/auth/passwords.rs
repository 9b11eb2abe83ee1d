//! Password hashing and verification with bcrypt, with bounded concurrency.
//!
//! Calls wait in a fair queue. Each existing user has one share, split equally among the passwords
//! that are tried for it, so a fleet with a stale password delays only itself. All unknown names
//! together have one share, and so do all new passwords.

use std::sync::Arc;
use std::time::Duration;

use super::verified_passwords::VerifiedPasswords;
use crate::fair_semaphore::{FairSemaphore, Flow, QueueLimits, Shed};

/// bcrypt ignores password bytes beyond this length.
const BYTES_MAX: usize = 72;

/// Each call takes about 100 ms, and no client waits longer than a minute.
const QUEUE_LIMITS: QueueLimits = QueueLimits {
    size: 1000,
    wait: Duration::from_secs(5),
    wait_at_head: Duration::from_secs(60),
};

/// Hashes passwords on blocking threads with bounded concurrency, so that logins cannot use up the CPU.
#[derive(Debug)]
pub struct Passwords {
    cost: u32,
    permits: Arc<FairSemaphore>,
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

impl Passwords {
    /// Creates a hasher with the given bcrypt cost. Each increment doubles the time.
    pub fn new(cost: u32) -> Self {
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            cost,
            permits: FairSemaphore::new((processors as u64 / 2).max(1), QUEUE_LIMITS),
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
        let flow = Flow {
            user: "new passwords",
            connection: 0,
        };
        let hashed = self.work(flow, move || bcrypt::hash(password, cost));
        // Fails only if the OS provides no randomness.
        hashed.await?.map_err(|_| PasswordError::Busy)
    }

    /// Truncates a login password to bcrypt's limit. Unlike [`hash`](Self::hash), etcd accepted longer passwords and
    /// truncated them, and its users may have been migrated.
    pub fn significant(password: String) -> Vec<u8> {
        let length = password.len().min(BYTES_MAX);
        password.as_bytes()[..length].to_vec()
    }

    /// Whether the [significant](Self::significant) part of a password matches the `hash` of `user`.
    /// Always false if `hash` is `None`, which stands for an unknown user.
    ///
    /// # Errors
    /// Too many hashes are pending.
    pub async fn verify(
        &self,
        user: &str,
        password: Vec<u8>,
        hash: Option<String>,
    ) -> Result<bool, PasswordError> {
        // CVE-2020-15115: anyone could log in as a user with an empty password.
        let can_match = hash.is_some() && !password.is_empty();
        let share = match hash {
            Some(_) => format!("user {user}"),
            None => "unknown users".to_owned(),
        };
        let hash = hash.unwrap_or_else(|| dummy_hash(self.cost));
        let verified = Arc::clone(&self.verified);
        let fingerprint = verified.fingerprint(&password, &hash);
        let flow = Flow {
            user: &share,
            connection: usize::from_le_bytes(std::array::from_fn(|at| fingerprint[at])),
        };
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
            matches = self.work(flow, verify) => matches,
        }
    }

    #[allow(clippy::disallowed_methods)] // bcrypt blocks for about 100 ms.
    async fn work<T: Send + 'static>(
        &self,
        flow: Flow<'_>,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, PasswordError> {
        let turn = self.permits.acquire(flow, 1_u64).await.map_err(|Shed| {
            metrics::counter!("baton_requests_shed_total", "priority" => "login").increment(1);
            PasswordError::Busy
        })?;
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
    use futures_util::poll;

    use super::*;
    use crate::fair_semaphore::Permit;

    const FLOW: Flow<'_> = Flow {
        user: "test",
        connection: 0,
    };

    /// Returns a hasher that runs one call at a time, and its only permit.
    fn occupied() -> (Passwords, Permit) {
        let passwords = Passwords::new(4);
        passwords.permits.resize(1);
        let permit = passwords.permits.try_acquire(1).unwrap();
        (passwords, permit)
    }

    /// Overfills the queue with failing logins, and checks that a valid login of `user` is next
    /// but one. The flood's logins keep their permit, because nothing polls them again.
    async fn assert_overtakes(user: &str, flood: impl Fn(u64) -> (String, String, bool)) {
        let (passwords, permit) = occupied();
        let hash = bcrypt::hash("right", 4).unwrap();
        let flood: Vec<_> = (0..QUEUE_LIMITS.size).map(flood).collect();
        let mut queued = Vec::new();
        for (name, password, exists) in &flood {
            let hash = exists.then(|| hash.clone());
            let mut login = Box::pin(passwords.verify(name, password.clone().into(), hash));
            assert!(poll!(login.as_mut()).is_pending());
            queued.push(login);
        }
        let mut valid = Box::pin(passwords.verify(user, "right".into(), Some(hash)));
        assert!(poll!(valid.as_mut()).is_pending());
        assert_eq!(queued.pop().unwrap().await, Err(PasswordError::Busy));
        drop(permit);
        assert_eq!(queued.remove(0).await, Ok(false));
        assert_eq!(valid.await, Ok(true));
    }

    #[tokio::test(start_paused = true)]
    async fn the_failing_logins_of_one_user_do_not_block_another() {
        assert_overtakes("other", |n| ("fleet".into(), n.to_string(), true)).await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_stale_password_does_not_block_the_new_one() {
        assert_overtakes("fleet", |_| ("fleet".into(), "stale".into(), true)).await;
    }

    #[tokio::test(start_paused = true)]
    async fn all_unknown_names_have_one_share() {
        assert_overtakes("other", |n| (n.to_string(), n.to_string(), false)).await;
    }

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
        let (passwords, permit) = occupied();
        drop(permit);
        let (end, ended) = std::sync::mpsc::channel::<()>();
        let mut call = Box::pin(passwords.work(FLOW, move || ended.recv()));
        assert!(poll!(call.as_mut()).is_pending());
        drop(call);
        assert!(passwords.permits.try_acquire(1).is_none());
        drop(end);
        assert_eq!(passwords.work(FLOW, || ()).await, Ok(()));
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_verified_password_and_hash_skip_bcrypt() {
        let (passwords, permit) = occupied();
        drop(permit);
        let [hash, changed] = ["right", "new"].map(|it| bcrypt::hash(it, 4).unwrap());
        let verify = |password: &str, hash: &str| {
            passwords.verify("user", password.into(), Some(hash.into()))
        };
        assert_eq!(verify("right", &hash).await, Ok(true));
        assert_eq!(verify("wrong", &hash).await, Ok(false));
        let _permit = passwords.permits.try_acquire(1).unwrap();
        assert_eq!(verify("right", &hash).await, Ok(true));
        assert_eq!(verify("wrong", &hash).await, Err(PasswordError::Busy));
        assert_eq!(verify("right", &changed).await, Err(PasswordError::Busy));
    }

    #[tokio::test]
    async fn a_queued_login_ends_without_its_turn_once_its_password_is_verified() {
        let (passwords, _permit) = occupied();
        let mut queued = Box::pin(passwords.verify("user", "right".into(), Some("hash".into())));
        for (password, is_ready) in [(b"other", false), (b"right", true)] {
            assert!(poll!(queued.as_mut()).is_pending());
            let verified = &passwords.verified;
            verified.insert(verified.fingerprint(password, "hash"));
            assert_eq!(poll!(queued.as_mut()).is_ready(), is_ready);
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
            let verified = passwords.verify("user", given, Some(hash.clone())).await;
            assert_eq!(verified, Ok(is_right));
        }
    }
}
