//! The sets of one queue: their parts, and the jobs that wait for them.

use std::collections::{BTreeMap, BTreeSet};

use super::include;
use super::queues::count;
use crate::visits::Counted;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Set {
    /// Number of unfinished parts, including dead ones.
    pub parts: u64,
    pub dead: u64,
    /// Number of parts that died before the set began. They belong to an earlier set with its name.
    pub earlier: u64,
    /// Number of dead parts by the revision of their death.
    deaths: BTreeMap<i64, u64>,
    /// IDs of the jobs that wait.
    pub waiting: BTreeSet<String>,
    /// IDs of the waiting jobs that allow dead parts.
    pub tolerant: BTreeSet<String>,
    /// Whether the set has a key in `config/set/`.
    pub is_open: bool,
    /// Create revision of the set's key in `config/total/`, or 0.
    begun: i64,
    /// Whether the set has a key in `config/broken/`.
    pub is_broken: bool,
}

impl Set {
    /// Counts the dead parts and all unfinished parts, without those of an earlier set.
    pub fn dead_and_unfinished(&self) -> (u64, u64) {
        (
            self.dead - self.earlier,
            self.parts.saturating_sub(self.earlier),
        )
    }

    /// Takes note of the creation or deletion of a part's key in `dead/`.
    pub(super) fn note_death(&mut self, created: i64, is_live: bool) {
        let deaths = self.deaths.entry(created).or_default();
        count(deaths, 1, is_live);
        if *deaths == 0 {
            self.deaths.remove(&created);
        }
        count(&mut self.dead, 1, is_live);
        count(&mut self.earlier, (created < self.begun).into(), is_live);
    }

    /// Takes note of the creation or deletion of the set's key in `config/total/`.
    pub(super) fn note_total(&mut self, created: i64, is_live: bool) {
        self.begun = if is_live { created } else { 0 };
        self.earlier = self.deaths.range(..self.begun).map(|(_, it)| it).sum();
    }
}

/// The collections of tags list the sets for which a step has work.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Sets {
    by_tag: BTreeMap<u64, Set>,
    /// The sets that have a waiting job, but no part.
    finished: BTreeSet<u64>,
    /// The sets that have only dead parts, and a waiting job that allows that.
    died: BTreeSet<u64>,
    /// The broken sets that have a waiting job.
    broken: BTreeSet<u64>,
    /// The sets whose total or mark of breakage is obsolete.
    ended: BTreeSet<u64>,
}

impl Sets {
    pub(super) fn update(&mut self, tag: u64, change: impl FnOnce(&mut Set)) {
        let set = self.by_tag.entry(tag).or_default();
        change(set);
        let (is_awaited, is_idle) = (!set.waiting.is_empty(), set.parts == set.dead);
        let has_died = is_idle && set.dead > set.earlier && !set.tolerant.is_empty();
        let has_ended = is_idle && !is_awaited && !set.is_open && (set.begun > 0 || set.is_broken);
        include(
            &mut self.finished,
            tag,
            is_awaited && set.parts == set.earlier,
        );
        include(&mut self.died, tag, has_died);
        include(&mut self.broken, tag, is_awaited && set.is_broken);
        include(&mut self.ended, tag, has_ended);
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
        self.ids(&self.finished, |set| &set.waiting)
    }

    /// Returns the IDs of the jobs that wait for a set with only dead parts, and allow that.
    pub fn unblocked_by_deaths(&self) -> impl Iterator<Item = &str> {
        self.ids(&self.died, |set| &set.tolerant)
    }

    /// Returns the IDs of the jobs that wait for a broken set.
    pub fn stranded(&self) -> impl Iterator<Item = &str> {
        self.ids(&self.broken, |set| &set.waiting)
    }

    pub fn ended(&self) -> impl Iterator<Item = u64> {
        self.ended.iter().copied()
    }

    fn ids<'a>(
        &'a self,
        tags: &'a BTreeSet<u64>,
        jobs: fn(&Set) -> &BTreeSet<String>,
    ) -> impl Iterator<Item = &'a str> {
        let ids = tags.iter().flat_map(move |tag| jobs(&self.by_tag[tag]));
        ids.map(String::as_str)
    }
}
