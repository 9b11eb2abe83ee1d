//! Lets the waiters of a session share their periodic checks, each of which reads a whole queue.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::Name;

const AGE_MAX: Duration = Duration::from_secs(1);

/// The recent results of one kind of read, and when each began. One read is in flight at a time.
pub(crate) struct SharedReads<T>(Mutex<BTreeMap<Name, (Instant, T)>>);

impl<T> Default for SharedReads<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T: Clone> SharedReads<T> {
    /// Returns the result of a recent read of `name` that began after `since`, or else of `read`.
    pub(crate) async fn get(
        &self,
        name: &Name,
        since: Instant,
        read: impl Future<Output = T>,
    ) -> T {
        let asked = Instant::now();
        let is_recent = |began: Instant| began + AGE_MAX > asked;
        let mut results = self.0.lock().await;
        if let Some((_, result)) = results
            .get(name)
            .filter(|it| it.0 > since && is_recent(it.0))
        {
            return result.clone();
        }
        results.retain(|_, it| is_recent(it.0));
        let (began, result) = (Instant::now(), read.await);
        results.insert(name.clone(), (began, result.clone()));
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_result_is_shared_only_while_it_is_recent_and_new_to_the_caller() {
        let (reads, name, since) = (SharedReads::default(), Name::from("a"), Instant::now());
        tokio::time::sleep(AGE_MAX).await;
        assert_eq!(reads.get(&name, since, async { 1 }).await, 1);
        assert_eq!(reads.get(&name, since, async { 2 }).await, 1);
        assert_eq!(reads.get(&name, Instant::now(), async { 3 }).await, 3);
        tokio::time::sleep(AGE_MAX).await;
        assert_eq!(reads.get(&name, since, async { 4 }).await, 4);
    }
}
