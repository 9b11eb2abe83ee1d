//! The keys of [backpressure](crate::queue) of all queues, by source and by target.

use std::collections::{BTreeMap, BTreeSet};

use baton_recipes_core::job_queue::{Dir, Keys};
use bytes::Bytes;

use super::include;
use crate::visits::Counted;

/// The tenants of a key in `config/held/`, as tags.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Hold {
    /// The tenant whose jobs the source withholds.
    pub tenant: u64,
    /// The tenant whose follow-ups wait in the target. Usually the same one.
    pub waiting: u64,
}

impl Hold {
    /// Parses the part of a key after `config/held/`, and returns the target's name too.
    pub(super) fn parse(tail: &str) -> Option<(&str, Self)> {
        let (target, tags) = tail.split_once('/')?;
        let (tenant, waiting) = tags.split_once('-')?;
        let hold = Self {
            tenant: parse_tag(tenant)?,
            waiting: parse_tag(waiting)?,
        };
        Some((target, hold))
    }

    pub fn key(self, source: &Keys, target: &str) -> Bytes {
        let Self { tenant, waiting } = self;
        source.key(Dir::Held, &format!("{target}/{tenant:016x}-{waiting:016x}"))
    }
}

/// Accepts only the canonical form, so that no two keys share an entry of an index.
pub(super) fn parse_tag(text: &str) -> Option<u64> {
    let is_canonical = text.len() == 16
        && text
            .bytes()
            .all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f'));
    u64::from_str_radix(text, 16).ok().filter(|_| is_canonical)
}

type ByName<T> = BTreeMap<Box<str>, T>;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Holds {
    /// Each source's holds, by target.
    by_source: ByName<ByName<BTreeSet<Hold>>>,
    /// The waiting tenant, the source and the withheld tenant of each target's holds.
    by_target: ByName<BTreeSet<(u64, Box<str>, u64)>>,
}

impl Holds {
    pub(super) fn update(&mut self, source: &str, target: &str, hold: Hold, is_live: bool) {
        let targets = self.by_source.entry(source.into()).or_default();
        include(targets.entry(target.into()).or_default(), hold, is_live);
        if targets[target].is_empty() {
            targets.remove(target);
        }
        if targets.is_empty() {
            self.by_source.remove(source);
        }
        let holds = self.by_target.entry(target.into()).or_default();
        include(holds, (hold.waiting, source.into(), hold.tenant), is_live);
        if holds.is_empty() {
            self.by_target.remove(target);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.by_source.is_empty()
    }

    /// Returns the targets of `source`, each with its holds.
    pub fn of_source(
        &self,
        source: &str,
    ) -> impl Iterator<Item = (&str, &BTreeSet<Hold>)> + use<'_> {
        let targets = self.by_source.get(source).into_iter().flatten();
        targets.map(|(target, holds)| (&**target, holds))
    }

    /// Returns the holds of `target` with their sources, from the waiting tenant `first` on.
    pub fn of_target(
        &self,
        target: &str,
        first: u64,
    ) -> impl Iterator<Item = (&str, Hold)> + use<'_> {
        let holds = self.by_target.get(target).into_iter();
        let holds = holds.flat_map(move |it| it.range((first, Box::default(), 0)..));
        holds
            .counted()
            .map(|&(waiting, ref source, tenant)| (&**source, Hold { tenant, waiting }))
    }
}
