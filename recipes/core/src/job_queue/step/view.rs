//! [`View`], through which the planner reads a queue.

use baton_proto::mvccpb::KeyValue;
use bytes::Bytes;

use crate::job_queue::{Candidate, Dir, JobMetadata, Policy, Run};

/// The current state of one queue. All results must be the same on every member.
pub trait View {
    /// Revision of the store.
    fn revision(&self) -> i64;

    /// Whether [`Dir::Run`] has a key. It saves most queues a lookup per job.
    fn has_runs(&self) -> bool;

    /// Returns the runs of a lease's claims, in all queues.
    fn runs_of_lease(&self, lease: i64) -> Vec<Run>;

    /// The queue's stored policy.
    fn policy(&self) -> Policy;

    /// Whether the queue is paused.
    fn is_paused(&self) -> bool;

    /// Returns the revisions, version and lease of a key. The pair's key and value are empty.
    fn find(&self, key: &[u8]) -> Option<KeyValue>;

    /// Returns the value of a key, which may take a disk read.
    fn value(&self, key: &[u8]) -> Option<Bytes>;

    /// Returns the length of a key's value without reading it, or 0 if the key does not exist.
    fn value_len(&self, key: &[u8]) -> usize;

    /// Counts the keys of a directory.
    fn count(&self, dir: Dir) -> u64;

    /// Returns the keys of a directory in key order.
    fn keys(&self, dir: Dir) -> impl Iterator<Item = &[u8]>;

    /// Returns the first `limit` keys under `name` and a `/`, by create revision and then by key.
    fn oldest(&self, name: &[u8], limit: usize) -> Vec<Bytes>;

    /// Returns a job's key in [`Dir::Later`], or else in [`Dir::Group`]. Earlier rules cannot search by id, and use the
    /// deduplication key and the group of `hint`.
    fn waiting_entry(&self, id: &str, hint: &JobMetadata) -> Option<Bytes>;

    /// Returns the unclaimed jobs in delivery order.
    fn available(&self) -> impl Iterator<Item = Candidate>;

    /// Returns a whole pair.
    fn pair(&self, key: Bytes) -> Option<KeyValue> {
        let found = self.find(&key)?;
        Some(KeyValue {
            value: self.value(&key)?,
            key,
            ..found
        })
    }

    /// Returns the metadata in a job's entry.
    fn metadata(&self, key: &[u8]) -> Option<JobMetadata> {
        Some(JobMetadata::decode(&self.value(key)?))
    }
}

/// Returns the number of jobs that are not dead.
pub fn len(view: &impl View) -> u64 {
    view.count(Dir::Job) + view.count(Dir::Body).saturating_sub(view.count(Dir::Dead))
}
