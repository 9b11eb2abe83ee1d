//! The planner's view of one queue in the state.

use std::cell::OnceCell;

use baton_proto::mvccpb::KeyValue;
use baton_recipes_core::job_queue::step::{Planner, View};
use baton_recipes_core::job_queue::{Candidate, Dir, Keys, Policy};
use bytes::Bytes;

use crate::directories::Listed;
use crate::entry::{KeyEntry, with_value};
use crate::mutants::{Mutant, planted};
use crate::{Archive, KeyRange, State, quotas};

pub(super) struct QueueView<'a> {
    state: &'a State,
    keys: &'a Keys,
    policy: Policy,
    archive: &'a dyn Archive,
    has_job_options: bool,
    has_runs: OnceCell<bool>,
}

impl<'a> QueueView<'a> {
    pub fn new(state: &'a State, keys: &'a Keys, policy: Policy, archive: &'a dyn Archive) -> Self {
        Self {
            state,
            keys,
            policy,
            archive,
            has_job_options: true,
            has_runs: OnceCell::new(),
        }
    }

    /// Hides what feature level 14 has added, unless the planner follows its rules.
    pub fn for_planner(self, planner: &Planner<'_>) -> Self {
        match planner.has_job_options() {
            true => self,
            false => Self {
                policy: self.policy.without_job_options(),
                has_job_options: false,
                has_runs: false.into(),
                ..self
            },
        }
    }
}

pub(super) fn value(state: &State, key: &[u8], archive: &dyn Archive) -> Option<Bytes> {
    let visible = state.index.get(key)?;
    Some(with_value(visible, archive, Bytes::copy_from_slice))
}

/// Returns the range of all keys in a directory of a queue.
pub(super) fn range(keys: &Keys, dir: Dir) -> KeyRange {
    let all = keys.all(dir);
    KeyRange::new(all.key, all.range_end)
}

impl View for QueueView<'_> {
    fn revision(&self) -> i64 {
        self.state.revision
    }

    fn has_job_options(&self) -> bool {
        self.has_job_options
    }

    fn has_runs(&self) -> bool {
        *self
            .has_runs
            .get_or_init(|| self.keys(Dir::Run).next().is_some())
    }

    fn policy(&self) -> Policy {
        let mut policy = self.policy;
        if planted(Mutant::AttemptsIgnored) {
            policy.attempts = None;
        }
        if planted(Mutant::ConcurrencyIgnored) {
            policy.concurrency = None;
        }
        if planted(Mutant::RateIgnored) {
            policy.rate_limit = None;
        }
        policy
    }

    fn is_paused(&self) -> bool {
        self.state.exists(&self.keys.paused()) && !planted(Mutant::PauseIgnored)
    }

    fn find(&self, key: &[u8]) -> Option<KeyValue> {
        let (change, _) = self.state.index.get(key)?;
        Some(change.pair(Bytes::new(), Bytes::new()))
    }

    fn value(&self, key: &[u8]) -> Option<Bytes> {
        value(self.state, key, self.archive)
    }

    fn value_len(&self, key: &[u8]) -> usize {
        self.state.index.find(key).map_or(0, quotas::value_len)
    }

    fn count(&self, dir: Dir) -> u64 {
        self.state.index.count(&range(self.keys, dir)) as u64
    }

    fn keys(&self, dir: Dir) -> impl Iterator<Item = &[u8]> {
        let prefix = self.keys.path(dir, "");
        let entries = self.state.index.live_from(prefix.as_bytes());
        entries
            .map(KeyEntry::key)
            .take_while(move |key| key.starts_with(prefix.as_bytes()))
    }

    fn oldest(&self, name: &[u8], limit: usize) -> Vec<Bytes> {
        let range = KeyRange::directory(name);
        let directories = self.state.index.directories().under(&range);
        let first = directories.created(0, i64::MAX);
        let mut first: Vec<_> = first.flat_map(|keys| keys.take(limit)).collect();
        first.sort_by(Listed::compare);
        let first = first.into_iter().take(limit);
        first.map(|listed| listed.key().into()).collect()
    }

    fn delayed_at(&self, revision: i64) -> impl Iterator<Item = Bytes> {
        let prefix = self.keys.path(Dir::Later, "");
        let start = Some((prefix.as_bytes(), revision));
        let listed =
            (self.state.index.directories()).starting_at(prefix.clone().into_bytes(), start);
        listed
            .take_while(move |it| it.create_revision == revision)
            .map(|it| it.key().into())
    }

    fn available(&self) -> impl Iterator<Item = Candidate> {
        self.state.available_jobs(self.keys)
    }
}
