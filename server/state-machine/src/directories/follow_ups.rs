//! The numbers of a queue's follow-ups, by state and by tenant.
//!
//! Each number is a sum over the live keys. It is signed, because keys arrive in any order.

use std::collections::BTreeMap;

use baton_recipes_core::job_queue::Tags;

#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Counts {
    /// The follow-ups that are available, claimed, in backoff, or blocked in their group.
    backlog: i64,
    /// Those that are available or claimed.
    entries: i64,
    claims: i64,
    in_backoff: i64,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct FollowUps {
    live: i64,
    backlog: i64,
    in_backoff: i64,
    by_tenant: BTreeMap<u64, Counts>,
}

impl FollowUps {
    /// Counts the creation or deletion of the key `<dir>/<tail>`.
    pub(super) fn update(&mut self, dir: &[u8], tail: &[u8], tags: Tags, is_live: bool) {
        let (live, backlog, entries, claims, in_backoff) = match dir {
            b"job" => (1, 1, 1, 0, 0),
            b"body" => (1, 1, 0, 0, 0),
            b"dead" => (-1, -1, 0, 0, 0),
            b"later" if tags.is_scheduled => (0, -1, 0, 0, 0),
            b"later" => (0, 0, 0, 0, 1),
            // The job waits for a set.
            b"group" if tail.starts_with(b"/") => (0, -1, 0, 0, 0),
            b"item" => (0, 0, 1, 0, 0),
            b"claim" => (0, 0, 0, 1, 0),
            _ => return,
        };
        let sign = if is_live { 1 } else { -1 };
        self.live += sign * live;
        self.backlog += sign * backlog;
        self.in_backoff += sign * in_backoff;
        let counts = self.by_tenant.entry(tags.tenant).or_default();
        counts.backlog += sign * backlog;
        counts.entries += sign * entries;
        counts.claims += sign * claims;
        counts.in_backoff += sign * in_backoff;
        if *counts == Counts::default() {
            self.by_tenant.remove(&tags.tenant);
        }
    }

    /// Counts those that are not dead.
    pub fn live(&self) -> u64 {
        self.live.try_into().unwrap_or(0)
    }

    /// Counts those that are available, claimed, in backoff, or blocked in their group.
    pub fn backlog(&self) -> u64 {
        self.backlog.try_into().unwrap_or(0)
    }

    /// Whether any is in backoff.
    pub fn has_backoff(&self) -> bool {
        self.in_backoff > 0
    }

    /// Counts the claimed ones of the tenant with this tag.
    pub fn claims(&self, tenant: u64) -> u64 {
        self.of_tenant(tenant, |it| it.claims)
    }

    /// Counts the tenant's follow-ups in backoff.
    pub fn in_backoff(&self, tenant: u64) -> u64 {
        self.of_tenant(tenant, |it| it.in_backoff)
    }

    /// Counts the tenant's unclaimed backlog, unless all of it is blocked behind jobs that do not count.
    pub fn waiting(&self, tenant: u64) -> u64 {
        self.of_tenant(tenant, |it| match it.entries + it.in_backoff {
            0 => 0,
            _ => it.backlog - it.claims,
        })
    }

    /// Like [`waiting`](Self::waiting), as if no follow-up in backoff counted.
    pub fn ready(&self, tenant: u64) -> u64 {
        self.of_tenant(tenant, |it| match it.entries {
            0 => 0,
            _ => it.backlog - it.claims - it.in_backoff,
        })
    }

    fn of_tenant(&self, tenant: u64, count: fn(&Counts) -> i64) -> u64 {
        let count = self.by_tenant.get(&tenant).map_or(0, count);
        count.try_into().unwrap_or(0)
    }
}
