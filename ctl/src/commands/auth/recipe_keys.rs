//! The key ranges that each kind of recipe uses. `ctl/tests/least_privilege.rs` checks them against the recipes.

use std::collections::BTreeSet;

use baton_client::prefix_end;
use baton_recipes_core::name::{escape, is_reserved};
use baton_recipes_core::wait_queue::keys::{CANDIDATES, RELEASE_REQUESTS, SEMAPHORES, SESSIONS};
use baton_recipes_core::{
    RESERVED, counter, cron, double_barrier, job_queue, latch, rate_limiter, run_once, shards,
};
use bytes::Bytes;
use clap::ValueEnum;

/// A key and a range end, as in a permission.
pub type Range = (Bytes, Bytes);

/// A kind of recipe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Kind {
    /// Locks, including read-write locks
    Lock,
    /// Elections, with or without priorities
    Election,
    /// Semaphores
    Semaphore,
    /// Shard groups
    Shards,
    /// Job queues
    Queue,
    /// Barriers
    Barrier,
    /// Double barriers
    DoubleBarrier,
    /// Countdown latches
    Latch,
    /// Counters and sequences
    #[value(alias = "sequence")]
    Counter,
    /// Rate limiters
    #[value(alias = "rate-limiter")]
    Rate,
    /// One-time tasks (`batonctl once`)
    Once,
    /// Cron jobs (`batonctl run`)
    Cron,
    /// Service registration and discovery
    Service,
    /// Group membership
    Group,
    /// Configuration stored under NAME/
    Config,
    /// Every kind above
    All,
}

impl Kind {
    /// Returns the kind as it is typed on the command line.
    pub fn name(self) -> String {
        let value = self.to_possible_value();
        value.map_or_else(String::new, |value| value.get_name().to_owned())
    }

    fn allows_slash(self) -> bool {
        use Kind::{Counter, DoubleBarrier, Latch, Once, Queue, Semaphore, Shards};
        !matches!(
            self,
            Semaphore | Shards | Queue | DoubleBarrier | Latch | Counter | Once
        )
    }
}

/// The recipes of one kind that have a given name or name prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scope {
    pub kind: Kind,
    pub name: String,
    pub is_prefix: bool,
}

impl std::fmt::Display for Scope {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let flag = if self.is_prefix { " --prefix" } else { "" };
        write!(f, "{}{flag} {:?}", self.kind.name(), self.name)
    }
}

impl Scope {
    /// Rejects a name that no recipe of this kind can have.
    pub fn check(&self) -> Result<(), String> {
        let (kind, name) = (self.kind.name(), &self.name);
        let rule = if name.is_empty() {
            "must not be empty"
        } else if is_reserved(name.as_bytes()) {
            &format!("must not be under the reserved prefix {RESERVED:?}")
        } else if name.contains('/') && !self.kind.allows_slash() {
            "must not contain \"/\""
        } else if name.ends_with('/') && !self.is_prefix && self.kind != Kind::Barrier {
            "must not end with \"/\": use --prefix for all names that start with it"
        } else {
            return Ok(());
        };
        Err(format!("{kind} name {name:?} {rule}"))
    }

    /// Returns the ranges on which a role needs read and write permission.
    pub fn ranges(&self) -> BTreeSet<Range> {
        // The server reads a permission on this key as access to the user's own session keys.
        let mut ranges = BTreeSet::from([key(SESSIONS.trim_end_matches('/'))]);
        let kinds = Kind::value_variants().iter().copied();
        let kinds = kinds.filter(|kind| self.kind == Kind::All || self.kind == *kind);
        // Without this filter, the prefix `a/` would match all keys of the queue `a`.
        for kind in kinds.filter(|kind| kind.allows_slash() || !self.name.contains('/')) {
            ranges.extend(self.ranges_of(kind));
        }
        ranges
    }

    fn ranges_of(&self, kind: Kind) -> Vec<Range> {
        let name = &self.name;
        // `above` is the part of the recipe's keys that precedes the name.
        let directory = |above: &str, name: &str| match self.is_prefix {
            true => prefix_outside_reserved(above, name),
            false => vec![prefix(&format!("{above}{name}/"))],
        };
        let single = |above: &str| match self.is_prefix {
            true => prefix_outside_reserved(above, name),
            false => vec![key(&format!("{above}{name}"))],
        };
        let held = |above: &str| {
            let requests = directory(&format!("{RELEASE_REQUESTS}{above}"), name);
            [directory(above, name), requests].concat()
        };
        match kind {
            Kind::Lock => held(""),
            Kind::Election => [held(""), directory(CANDIDATES, &escape(name))].concat(),
            Kind::Semaphore => held(SEMAPHORES),
            Kind::Shards => directory(shards::PREFIX, name),
            Kind::Queue => directory(job_queue::PREFIX, name),
            Kind::Barrier => single(""),
            Kind::DoubleBarrier => directory(double_barrier::PREFIX, name),
            Kind::Latch => directory(latch::PREFIX, name),
            Kind::Counter => single(counter::PREFIX),
            Kind::Rate => single(rate_limiter::PREFIX),
            Kind::Once => held(run_once::PREFIX),
            Kind::Cron => [held(""), single(cron::PREFIX), single(cron::RECORDS)].concat(),
            Kind::Service | Kind::Group | Kind::Config => directory("", name),
            Kind::All => Vec::new(),
        }
    }
}

/// Returns the range of a single key.
pub fn key(key: &str) -> Range {
    (key.to_owned().into(), Bytes::new())
}

fn prefix(prefix: &str) -> Range {
    (prefix.to_owned().into(), prefix_end(prefix))
}

/// Returns the ranges for names that start with `start`. A prefix such as `ba` must not include `baton.recipes/`.
fn prefix_outside_reserved(above: &str, start: &str) -> Vec<Range> {
    let (first, end) = prefix(&format!("{above}{start}"));
    if !RESERVED.starts_with(start) {
        return vec![(first, end)];
    }
    let (gap, gap_end) = prefix(&format!("{above}{RESERVED}"));
    vec![(first, gap), (gap_end, end)]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn covers(kind: Kind, name: &str, is_prefix: bool, key: &str) -> bool {
        let name = name.to_owned();
        let ranges = Scope {
            kind,
            name,
            is_prefix,
        }
        .ranges();
        let key = key.as_bytes();
        ranges
            .iter()
            .any(|(start, end)| start == key || (&start[..]..&end[..]).contains(&key))
    }

    #[test]
    fn list_and_describe_accept_every_kind() {
        for kind in Kind::value_variants().iter().filter(|it| **it != Kind::All) {
            let found = crate::commands::inspect::Kind::from_str(&kind.name(), false);
            assert!(found.is_ok(), "{kind:?}");
        }
    }

    #[test]
    fn a_short_prefix_does_not_cover_the_reserved_keys() {
        assert!(covers(Kind::Lock, "ba", true, "backup/1f"));
        assert!(covers(Kind::Lock, "ba", true, "bazaar/1f"));
        for key in [
            "baton.recipes/queue/q/job/01000/a",
            "baton.recipes/release-requests/baton.recipes/semaphore/s/1f",
        ] {
            assert!(!covers(Kind::All, "ba", true, key), "{key}");
        }
    }

    #[test]
    fn a_prefix_with_a_slash_does_not_cover_the_queue_named_by_its_first_segment() {
        assert!(covers(
            Kind::All,
            "a/",
            true,
            "baton.recipes/candidates/a%2Fb/00001/1f"
        ));
        assert!(!covers(
            Kind::All,
            "a/",
            true,
            "baton.recipes/queue/a/job/01000/a"
        ));
    }
}
