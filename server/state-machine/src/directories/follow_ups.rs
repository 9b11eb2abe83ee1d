//! The numbers of a queue's follow-ups, by state and by tenant.
//!
//! Each number is a sum over the live keys. It is signed, because keys arrive in any order.

use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Counts {
    /// The follow-ups that are available, claimed, or blocked in their group.
    backlog: i64,
    /// Those that are available or claimed.
    entries: i64,
    claims: i64,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct FollowUps {
    live: i64,
    backlog: i64,
    by_tenant: BTreeMap<u64, Counts>,
}

impl FollowUps {
    /// Counts the creation or deletion of the key `<dir>/<tail>`.
    pub(super) fn update(&mut self, dir: &[u8], tail: &[u8], tenant: u64, is_live: bool) {
        let (live, backlog, entries, claims) = match dir {
            b"job" => (1, 1, 1, 0),
            b"body" => (1, 1, 0, 0),
            b"dead" => (-1, -1, 0, 0),
            b"later" => (0, -1, 0, 0),
            // The job waits for a set.
            b"group" if tail.starts_with(b"/") => (0, -1, 0, 0),
            b"item" => (0, 0, 1, 0),
            b"claim" => (0, 0, 0, 1),
            _ => return,
        };
        let sign = if is_live { 1 } else { -1 };
        self.live += sign * live;
        self.backlog += sign * backlog;
        let counts = self.by_tenant.entry(tenant).or_default();
        counts.backlog += sign * backlog;
        counts.entries += sign * entries;
        counts.claims += sign * claims;
        if *counts == Counts::default() {
            self.by_tenant.remove(&tenant);
        }
    }

    /// Counts those that are not dead.
    pub fn live(&self) -> u64 {
        self.live.try_into().unwrap_or(0)
    }

    /// Counts those that are available, claimed, or blocked in their group.
    pub fn backlog(&self) -> u64 {
        self.backlog.try_into().unwrap_or(0)
    }

    /// Counts the claimed ones of the tenant with this tag.
    pub fn claims(&self, tenant: u64) -> u64 {
        let counts = self.by_tenant.get(&tenant);
        counts.map_or(0, |it| it.claims.try_into().unwrap_or(0))
    }

    /// Counts the unclaimed backlog of the tenant with this tag. Returns 0 if all of it is blocked,
    /// because a group can wait for a retry for days.
    pub fn waiting(&self, tenant: u64) -> u64 {
        let counts = self.by_tenant.get(&tenant).filter(|it| it.entries > 0);
        counts.map_or(0, |it| (it.backlog - it.claims).try_into().unwrap_or(0))
    }
}
