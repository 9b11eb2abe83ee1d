//! The numbers of a queue's follow-ups, by state and by tenant.
//!
//! Each number is a sum over the live keys. It is signed, because a job's keys come and go in any order.

use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct FollowUps {
    live: i64,
    /// Those that are delayed or wait for a set.
    deferred: i64,
    /// The entries without the claims, for each tenant's tag.
    available: BTreeMap<u64, i64>,
}

impl FollowUps {
    /// Counts the creation or deletion of the key `<dir>/<tail>`.
    pub(super) fn update(&mut self, dir: &[u8], tail: &[u8], tenant: u64, is_live: bool) {
        let (live, deferred, available) = match dir {
            b"job" => (1, 0, 1),
            b"body" => (1, 0, 0),
            b"dead" => (-1, 0, 0),
            b"later" => (0, 1, 0),
            b"group" if tail.starts_with(b"/") => (0, 1, 0),
            b"item" => (0, 0, 1),
            b"claim" => (0, 0, -1),
            _ => return,
        };
        let sign = if is_live { 1 } else { -1 };
        self.live += sign * live;
        self.deferred += sign * deferred;
        if available != 0 {
            let count = self.available.entry(tenant).or_default();
            *count += sign * available;
            if *count == 0 {
                self.available.remove(&tenant);
            }
        }
    }

    /// Counts those that are not dead.
    pub fn live(&self) -> u64 {
        self.live.try_into().unwrap_or(0)
    }

    /// Counts those that are available, claimed, or blocked in their group.
    pub fn backlog(&self) -> u64 {
        (self.live - self.deferred).try_into().unwrap_or(0)
    }

    /// Counts the available ones of the tenant with this tag.
    pub fn available(&self, tenant: u64) -> u64 {
        let count = self.available.get(&tenant).copied();
        count.and_then(|it| it.try_into().ok()).unwrap_or(0)
    }
}
