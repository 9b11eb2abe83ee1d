//! Cancelling jobs and running delayed jobs early, by id.

use std::collections::BTreeMap;

use baton_proto::etcdserverpb::TxnRequest;

use super::entry::{Entry, sort_for_removal};
use super::locate::locate;
use super::reader::Reader;
use super::remove::{BATCH_JOBS, removals, take_batch};
use super::{ManageError, check_id};
use crate::job_queue::{Dir, Keys, promote};
use crate::txn::{nested, when};

/// The change that a [`ById`] makes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Deletes jobs in any state.
    Cancel,
    /// Makes delayed jobs available.
    RunNow,
}

/// A transaction that changes all of its jobs or none.
#[derive(Debug)]
pub struct Batch {
    /// The transaction.
    pub txn: TxnRequest,
    /// Identifies the jobs to any [`ById`] that has the same ids.
    pub jobs: Vec<u32>,
}

/// A change of some jobs. The executor runs each [`next`](Self::next) batch, and [records](Self::record) those that succeed.
#[derive(Debug)]
pub struct ById {
    keys: Keys,
    action: Action,
    /// The distinct ids in the caller's order, and whether each job was changed.
    jobs: Vec<(String, bool)>,
    positions: BTreeMap<String, u32>,
    /// Jobs to look up, unless they have been changed by then.
    pending: Vec<u32>,
    located: Vec<Entry>,
}

impl ById {
    /// Prepares the change. Repeated ids count once.
    ///
    /// # Errors
    /// An id is malformed.
    pub fn new(keys: Keys, action: Action, ids: Vec<String>) -> Result<Self, ManageError> {
        let (mut jobs, mut positions) = (Vec::new(), BTreeMap::new());
        for id in ids {
            check_id(&id)?;
            let position = u32::try_from(jobs.len()).expect("fewer than 2^32 ids");
            if *positions.entry(id.clone()).or_insert(position) == position {
                jobs.push((id, false));
            }
        }
        Ok(Self {
            keys,
            action,
            jobs,
            pending: positions.values().copied().collect(),
            positions,
            located: Vec::new(),
        })
    }

    /// Returns the next transaction, or `None` once every job is changed or skipped. The jobs of a batch that was not recorded
    /// are looked up again.
    ///
    /// # Errors
    /// A read failed.
    pub async fn next<R: Reader>(&mut self, reader: &R) -> Result<Option<Batch>, R::Error> {
        if self.located.is_empty() {
            let pending = self.pending.drain(..).map(|at| &self.jobs[at as usize]);
            let ids = pending
                .filter(|(_, is_changed)| !is_changed)
                .map(|(id, _)| id.clone());
            let ids = ids.collect();
            self.located = locate(reader, &self.keys, ids).await?;
            if self.action == Action::RunNow {
                self.located.retain(|entry| entry.dir == Dir::Later);
            }
            sort_for_removal(&mut self.located);
        }
        let entries = take_batch(&mut self.located, BATCH_JOBS);
        if entries.is_empty() {
            return Ok(None);
        }
        let mut txn = TxnRequest::default();
        match self.action {
            Action::Cancel => {
                for removal in removals(reader, &self.keys, &entries).await? {
                    txn.compare.extend(removal.compare);
                    txn.success.push(nested(when(Vec::new(), removal.success)));
                }
            }
            Action::RunNow => {
                for entry in &entries {
                    txn.compare.extend(entry.unchanged());
                    txn.success
                        .push(promote(&self.keys, &entry.id, &entry.pair));
                }
            }
        }
        let jobs: Vec<u32> = entries
            .iter()
            .map(|entry| self.positions[&entry.id])
            .collect();
        self.pending.extend(&jobs);
        Ok(Some(Batch { txn, jobs }))
    }

    /// Records that a batch with these [jobs](Batch::jobs) succeeded, possibly in an earlier attempt of the same call.
    pub fn record(&mut self, jobs: &[u32]) {
        for at in jobs {
            if let Some((_, is_changed)) = self.jobs.get_mut(*at as usize) {
                *is_changed = true;
            }
        }
    }

    /// The ids of the jobs that were changed.
    pub fn changed(&self) -> impl Iterator<Item = &str> {
        self.ids(true)
    }

    /// The ids of the other jobs.
    pub fn skipped(&self) -> impl Iterator<Item = &str> {
        self.ids(false)
    }

    fn ids(&self, is_changed: bool) -> impl Iterator<Item = &str> {
        let jobs = self.jobs.iter().filter(move |job| job.1 == is_changed);
        jobs.map(|(id, _)| id.as_str())
    }
}
