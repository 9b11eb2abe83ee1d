//! Password hashing and verification with bcrypt, with bounded concurrency.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::Semaphore;

/// What bcrypt looks at of a password.
const BYTES_MAX: usize = 72;

/// Calls that may wait for their turn. Each takes a tenth of a second or so, and nobody waits for longer than a minute.
const WAITING_MAX: usize = 1000;

/// Hashes passwords on threads of their own, a few at a time, so that logins leave the processors to others.
#[derive(Debug)]
pub struct Passwords {
    cost: u32,
    turns: Arc<Semaphore>,
    waiting: AtomicUsize,
}

/// Why a password was not hashed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PasswordError {
    /// It has more bytes than bcrypt looks at.
    TooLong,
    /// Too many are being hashed.
    Busy,
}

/// Dropped, a call waits no more.
struct Waiting<'a>(&'a AtomicUsize);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Passwords {
    /// With bcrypt's cost: each one more takes twice as long.
    pub fn new(cost: u32) -> Self {
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            cost,
            turns: Arc::new(Semaphore::new((processors / 2).max(1))),
            waiting: AtomicUsize::new(0),
        }
    }

    /// What is stored for a password.
    ///
    /// # Errors
    /// It is too long for bcrypt, or too many are being hashed.
    pub async fn hash(&self, password: String) -> Result<String, PasswordError> {
        if password.len() > BYTES_MAX {
            return Err(PasswordError::TooLong);
        }
        let cost = self.cost;
        let hashed = self.work(move || bcrypt::hash(password, cost));
        // It only fails where the system has no randomness.
        hashed.await?.map_err(|_| PasswordError::Busy)
    }

    /// What counts of a password that somebody logs in with. etcd took longer ones than [`hash`](Self::hash) does, and left
    /// out the rest; its users may have come here.
    pub fn significant(password: String) -> Vec<u8> {
        let length = password.len().min(BYTES_MAX);
        password.as_bytes()[..length].to_vec()
    }

    /// Whether a password, as far as it is [significant](Self::significant), is the one that `hash` was made of; never if there
    /// is none.
    ///
    /// # Errors
    /// Too many are being hashed.
    pub async fn verify(
        &self,
        password: Vec<u8>,
        hash: Option<String>,
    ) -> Result<bool, PasswordError> {
        // CVE-2020-15115: a user added with an empty password was anyone's.
        let can_match = hash.is_some() && !password.is_empty();
        let hash = hash.unwrap_or_else(|| nobodys(self.cost));
        let verified = self.work(move || bcrypt::verify(password, &hash));
        Ok(verified.await?.unwrap_or(false) && can_match)
    }

    #[allow(clippy::disallowed_methods)] // It takes a tenth of a second.
    async fn work<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, PasswordError> {
        let waiting = self.waiting.fetch_add(1, Ordering::Relaxed);
        let _waiting = Waiting(&self.waiting);
        if waiting >= WAITING_MAX {
            return Err(PasswordError::Busy);
        }
        let turn = Arc::clone(&self.turns).acquire_owned().await;
        // The work goes on when the call is given up, and so it keeps the turn.
        let done = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            work()
        });
        let done = done.await;
        // It only fails where the process ends.
        done.map_err(|_| PasswordError::Busy)
    }
}

/// What a password is compared with where there is no user, so that it takes as long: a hash of nothing in particular.
fn nobodys(cost: u32) -> String {
    format!("$2b${cost:02}$N9qo8uLOickgx2ZMRZoMyeIjZAgcfl7p92ldGxad68LJZdL17lhWy")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_of_nobody_takes_as_long_as_one_of_a_user() {
        for cost in [4, 10, 31] {
            let hash: bcrypt::HashParts = nobodys(cost).parse().unwrap();
            assert_eq!(hash.get_cost(), cost);
        }
    }

    /// Whoever logs in and hangs up, again and again, would have as many passwords hashed at a time as there are threads.
    #[tokio::test]
    async fn a_call_that_is_given_up_keeps_its_turn_until_its_work_is_done() {
        let passwords = Passwords::new(4);
        let turns = passwords.turns.available_permits();
        let (end, ended) = std::sync::mpsc::channel::<()>();
        let mut call = Box::pin(passwords.work(move || ended.recv()));
        assert!(futures_util::poll!(call.as_mut()).is_pending());
        drop(call);
        assert_eq!(passwords.turns.available_permits(), turns - 1);
        drop(end);
        let all = passwords.turns.acquire_many(u32::try_from(turns).unwrap());
        drop(all.await.unwrap());
    }

    /// Hashes as older releases of etcd made them, which took any password.
    #[tokio::test]
    async fn a_long_password_counts_as_far_as_bcrypt_looks_at_it() {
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
