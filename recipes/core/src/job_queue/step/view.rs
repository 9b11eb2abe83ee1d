//! [`View`], through which the planner reads a queue.

use std::collections::BTreeSet;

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

    /// Returns the jobs that can be claimed together, in delivery order: tenants take turns within
    /// a priority, and none exceeds its limit or is held back.
    fn available(&self) -> impl Iterator<Item = Candidate>;

    /// Returns the keys of the delayed jobs by due time, without parked suspects.
    fn delayed(&self) -> impl Iterator<Item = &[u8]>;

    /// Returns the keys of the jobs that are due, by priority and then by due time.
    fn due_by_priority(&self, now: u64) -> impl Iterator<Item = Bytes>;

    /// Returns the IDs of the parked suspects, in order.
    fn parked(&self) -> impl Iterator<Item = &str>;

    /// Returns the leases of busy and idle workers. Some are missing in a large fleet.
    fn workers(&self) -> BTreeSet<i64>;

    /// Whether [`Dir::Delivery`] has a key. It saves most queues a lookup per step.
    fn has_delivery_keys(&self) -> bool;

    /// Whether a job with a tenant is available or claimed.
    fn has_tenants(&self) -> bool;

    /// Counts the claims of the tenant with this tag. Returns 0 for no tenant.
    fn claims_of_tenant(&self, tenant: u64) -> u64;

    /// Whether backpressure allows the tenant with this tag no claim.
    fn is_held_back(&self, tenant: u64) -> bool;

    /// Counts the follow-ups that are not dead. Ignores staged writes.
    fn follow_ups(&self) -> u64;

    /// Counts the unfinished parts of the set with this tag, and the dead ones among them.
    fn parts(&self, set: u64) -> (u64, u64);

    /// Counts the dead parts among them that an earlier set with the same name has left.
    fn earlier_parts(&self, set: u64) -> u64;

    /// Whether a job waits for the set with this tag.
    fn is_awaited(&self, set: u64) -> bool;

    /// Returns the IDs of the jobs that wait for a set without parts.
    fn unblocked(&self) -> impl Iterator<Item = &str>;

    /// Returns the IDs of the jobs that wait for a set with only dead parts, and allow that.
    fn unblocked_by_deaths(&self) -> impl Iterator<Item = &str>;

    /// Returns the IDs of the jobs that wait for a set with a key in [`Dir::BrokenSet`].
    fn stranded(&self) -> impl Iterator<Item = &str>;

    /// Returns the tags of the sets that have ended, but still have a key in [`Dir::SetTotal`] or
    /// [`Dir::BrokenSet`]. Such a set is neither open nor awaited, and has no live part.
    fn ended_sets(&self) -> impl Iterator<Item = u64>;

    /// Returns the ID of the job that was completed last among those with this [key tag](crate::job_queue::Tags::key).
    fn last_completed(&self, key: u64) -> Option<&str>;

    /// Returns keys of backpressure that no longer hold anything back.
    fn lifted_holds(&self) -> &[Bytes];

    /// Returns the IDs of the jobs that have ended, but still have a key in [`Dir::Successor`].
    fn ended_predecessors(&self) -> impl Iterator<Item = &str>;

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

/// Returns the number of directly pushed jobs that are not dead, which the capacity limits.
pub fn direct_len(view: &impl View) -> u64 {
    len(view).saturating_sub(view.follow_ups())
}
