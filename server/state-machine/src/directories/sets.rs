//! The sets of one queue: their parts, and the jobs that wait for them.

use std::collections::{BTreeMap, BTreeSet};

use crate::visits::Counted;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Set {
    /// Number of unfinished parts, including dead ones.
    pub parts: u64,
    pub dead: u64,
    /// IDs of the jobs that wait.
    pub waiting: BTreeSet<String>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Sets {
    by_tag: BTreeMap<u64, Set>,
    /// The sets that have a waiting job, but no part.
    finished: BTreeSet<u64>,
}

impl Sets {
    pub(super) fn update(&mut self, tag: u64, change: impl FnOnce(&mut Set)) {
        let set = self.by_tag.entry(tag).or_default();
        change(set);
        match set.parts == 0 && !set.waiting.is_empty() {
            true => self.finished.insert(tag),
            false => self.finished.remove(&tag),
        };
        if *set == Set::default() {
            self.by_tag.remove(&tag);
        }
    }

    pub fn get(&self, tag: u64) -> Option<&Set> {
        self.by_tag.get(&tag)
    }

    pub fn all(&self) -> impl Iterator<Item = &Set> {
        self.by_tag.values().counted()
    }

    /// Returns the tags of the sets that have dead parts, with the number of those parts.
    pub fn with_dead_parts(&self) -> impl Iterator<Item = (u64, u64)> {
        let sets = self.by_tag.iter().counted();
        let counts = sets.map(|(tag, set)| (*tag, set.dead));
        counts.filter(|(_, dead)| *dead > 0)
    }

    /// Returns the IDs of the jobs that wait for a finished set.
    pub fn unblocked(&self) -> impl Iterator<Item = &str> {
        let ids = self
            .finished
            .iter()
            .flat_map(|tag| &self.by_tag[tag].waiting);
        ids.map(String::as_str)
    }
}
