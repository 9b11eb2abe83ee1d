//! The names of all locks, elections and semaphores, found without reading their wait queues.

use std::ops::Range;

use baton_recipes_core::RESERVED;
use baton_recipes_core::wait_queue::keys::{self, CANDIDATES, SEMAPHORES};
use baton_recipes_core::wait_queue::lock;
use tokio::task::consume_budget;

use super::leased_key::LeasedKey;
use super::lock_status::{LockStatus, read_limit, read_status};
use super::survey::{semaphores, visit_leased_keys};
use crate::Coordinator;
use crate::rpc::error::RpcError;

/// The [listed](LockStatus::is_listed) resources, in their [order](LockStatus::order).
#[derive(Debug, Default)]
pub(super) struct LockNames {
    /// All names in one allocation.
    text: String,
    /// The range of each name in `text`, and whether it is a semaphore's.
    names: Vec<(Range<usize>, bool)>,
}

impl LockNames {
    /// Returns the names and the number of visited entries, without a read barrier or authorization.
    pub(super) async fn find(coordinator: Coordinator) -> Result<(Self, usize), RpcError> {
        let (core, mut found) = (coordinator.core(), Self::default());
        let mut visited = visit_leased_keys(core, |key, lease| found.add_key(key, lease)).await;
        for directory in semaphores(core) {
            let is_listed = read_limit(core, &directory).await?.0 > 0 || {
                let queue = read_status(core, directory.clone()).await?;
                LockStatus::new(&coordinator, &queue).await?.is_listed()
            };
            if is_listed {
                found.add(&directory[SEMAPHORES.len()..], true);
            }
            visited += 1;
            consume_budget().await;
        }
        let Self { text, names } = &mut found;
        let order = |it: &(Range<usize>, bool)| (&text.as_bytes()[it.0.clone()], it.1);
        names.sort_unstable_by_key(order);
        names.dedup_by_key(|it| order(it));
        Ok((found, visited))
    }

    /// Iterates over the names, each with whether it is a semaphore's.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, bool)> {
        let names = self.names.iter();
        names.map(|(range, is_semaphore)| (&self.text[range.clone()], *is_semaphore))
    }

    fn add_key(&mut self, key: &[u8], lease: i64) {
        let Some(directory) = keys::waiter_directory(key, lease) else {
            return;
        };
        if !key.starts_with(RESERVED.as_bytes()) {
            // `LeasedKey` would return the same name, but allocates.
            if let Ok(directory) = str::from_utf8(directory) {
                self.add(lock::of_directory(directory), false);
            }
        } else if !key.starts_with(SEMAPHORES.as_bytes())
            && let Some(LeasedKey::Waiter(name)) = LeasedKey::parse(key, lease)
            // A malformed candidate belongs to no election.
            && !name.starts_with(CANDIDATES)
        {
            self.add(&name, false);
        }
    }

    fn add(&mut self, name: &str, is_semaphore: bool) {
        let start = self.text.len();
        self.text.push_str(name);
        self.names.push((start..self.text.len(), is_semaphore));
    }
}
