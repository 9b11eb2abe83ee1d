//! Attributes each revision that no acknowledged write claims to an indeterminate operation, the end of a lease, or the lock
//! and election services, which write their own keys.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::deleters::place;
use super::effects;
use super::known_revisions::KnownRevisions;
use crate::history::{History, Operation, Outcome, Request, Response};
use crate::model::{Change, Model, covers};
use crate::workload::recipes;

/// Matches indeterminate operations with the revisions that no acknowledged write explains.
#[derive(Debug)]
pub struct Explanations<'a> {
    known: &'a KnownRevisions,
    unknown: Vec<&'a Operation>,
    /// The operations that put or delete each single key.
    by_key: BTreeMap<&'a Bytes, Vec<usize>>,
    /// The operations that delete a range.
    by_range: Vec<(&'a Bytes, &'a Bytes, usize)>,
    /// Unexplained revisions, each with its candidate operations.
    open: Vec<(i64, Vec<usize>)>,
}

/// The result of the matching.
#[derive(Debug)]
pub struct Settled {
    /// Number of indeterminate operations that took effect.
    pub happened: usize,
    /// Revisions without a matching operation.
    pub unexplained: Vec<i64>,
}

impl<'a> Explanations<'a> {
    /// Collects the indeterminate operations of a history.
    pub fn of(history: &'a History, known: &'a KnownRevisions) -> Self {
        let unknown: Vec<&Operation> = history
            .operations
            .iter()
            .filter(|op| matches!(op.outcome, Outcome::Unknown(_)))
            .filter(|op| effects::can_write(&op.request))
            .collect();
        let mut by_key: BTreeMap<&Bytes, Vec<usize>> = BTreeMap::new();
        let mut by_range = Vec::new();
        for (number, operation) in unknown.iter().enumerate() {
            let writes = effects::writes_of(&operation.request);
            for put in writes.puts {
                by_key.entry(&put.key).or_default().push(number);
            }
            for delete in writes.deletions {
                if delete.range_end.is_empty() {
                    by_key.entry(&delete.key).or_default().push(number);
                } else {
                    by_range.push((&delete.key, &delete.range_end, number));
                }
            }
        }
        Self {
            known,
            unknown,
            by_key,
            by_range,
            open: Vec::new(),
        }
    }

    /// Returns the number of indeterminate operations that could have written.
    pub fn unknown(&self) -> usize {
        self.unknown.len()
    }

    /// Adds the revision after `base`, with its changes, to those that need an explanation.
    pub fn offer(&mut self, model: &Model, base: i64, changes: &[Change]) {
        let made = self.known.made(base + 1);
        let mut candidates: BTreeSet<usize> = BTreeSet::new();
        if let Some(change) = changes.first() {
            candidates.extend(self.by_key.get(change.key()).into_iter().flatten());
            let ranged = self.by_range.iter();
            candidates.extend(
                ranged
                    .filter(|(key, end, _)| covers(key, end, change.key()))
                    .map(|(_, _, number)| number),
            );
        }
        candidates.retain(|&number| {
            let operation = self.unknown[number];
            let mut draft = model.draft(base);
            operation.called <= made
                && matches!(
                    effects::evaluate(&operation.request, &mut draft),
                    Some(Ok(_))
                )
                && draft.into_changes() == changes
        });
        self.open.push((base + 1, candidates.into_iter().collect()));
    }

    /// Computes a maximum bipartite matching of revisions and operations.
    pub fn settle(&self) -> Settled {
        let mut taken: Vec<Option<usize>> = vec![None; self.unknown.len()];
        let mut unexplained = Vec::new();
        for at in 0..self.open.len() {
            let mut visited = BTreeSet::new();
            if !self.place(at, &mut taken, &mut visited) {
                unexplained.push(self.open[at].0);
            }
        }
        Settled {
            happened: taken.iter().flatten().count(),
            unexplained,
        }
    }

    /// Searches for an augmenting path from one revision.
    fn place(&self, at: usize, taken: &mut [Option<usize>], visited: &mut BTreeSet<usize>) -> bool {
        for &number in &self.open[at].1 {
            if !visited.insert(number) {
                continue;
            }
            if taken[number].is_none_or(|other| self.place(other, taken, visited)) {
                taken[number] = Some(at);
                return true;
            }
        }
        false
    }
}

/// Tracks the keys that are attached to each lease.
#[derive(Debug)]
pub struct Leases {
    /// Leases whose IDs clients know.
    granted: BTreeSet<i64>,
    /// Whether leases may exist whose IDs no client received.
    has_unknown_ids: bool,
    attached: BTreeMap<i64, BTreeSet<Bytes>>,
    by_key: BTreeMap<Bytes, i64>,
}

impl Leases {
    /// Collects the leases that a history requested, without keys.
    pub fn of(history: &History) -> Self {
        let mut leases = Self {
            granted: BTreeSet::new(),
            has_unknown_ids: false,
            attached: BTreeMap::new(),
            by_key: BTreeMap::new(),
        };
        for operation in &history.operations {
            match (&operation.request, &operation.outcome) {
                (Request::LeaseGrant(_), Outcome::Ok(Response::LeaseGrant(response))) => {
                    leases.granted.insert(response.id);
                }
                (Request::LeaseGrant(request), Outcome::Unknown(_)) => {
                    leases.granted.insert(request.id);
                    leases.has_unknown_ids |= request.id == 0;
                }
                (Request::Lock(request), _) => leases.has_unknown_ids |= request.lease == 0,
                (Request::Campaign(request), _) => leases.has_unknown_ids |= request.lease == 0,
                _ => {}
            }
        }
        leases
    }

    /// Returns whether the changes delete exactly the keys of one granted lease.
    pub fn ended(&self, changes: &[Change]) -> bool {
        let Some(Change::Delete(first)) = changes.first() else {
            return false;
        };
        let Some(lease) = self.by_key.get(first) else {
            return false;
        };
        let gone = changes.iter().filter_map(|change| match change {
            Change::Delete(key) => Some(key),
            Change::Put(_) => None,
        });
        (self.has_unknown_ids || self.granted.contains(lease))
            && gone.clone().count() == changes.len()
            && self
                .attached
                .get(lease)
                .is_some_and(|keys| keys.iter().eq(gone))
    }

    /// Applies the changes of a revision.
    pub fn follow(&mut self, changes: &[Change]) {
        for change in changes {
            if let Some(lease) = self.by_key.remove(change.key())
                && let Some(keys) = self.attached.get_mut(&lease)
            {
                keys.remove(change.key());
            }
            if let Change::Put(kv) = change
                && kv.lease != 0
            {
                self.by_key.insert(kv.key.clone(), kv.lease);
                self.attached
                    .entry(kv.lease)
                    .or_default()
                    .insert(kv.key.clone());
            }
        }
    }
}

/// The keys that the lock and election services may write or delete, even long after a call has ended. The lock and election
/// checkers verify that these changes are correct.
#[derive(Debug)]
pub struct Services<'a> {
    /// Keys of calls that named their lease.
    keys: BTreeSet<Bytes>,
    /// Names in calls for which the server created the lease.
    names: BTreeSet<Bytes>,
    /// Possible values of a leader's key.
    values: BTreeSet<&'a Bytes>,
}

impl<'a> Services<'a> {
    /// Collects the calls of a history.
    pub fn of(history: &'a History) -> Self {
        let mut services = Self {
            keys: BTreeSet::new(),
            names: BTreeSet::new(),
            values: BTreeSet::new(),
        };
        for operation in &history.operations {
            match &operation.request {
                Request::Lock(request) => services.entered(&request.name, request.lease),
                Request::Campaign(request) => {
                    services.entered(&request.name, request.lease);
                    services.values.insert(&request.value);
                }
                Request::Proclaim(request) => {
                    services.values.insert(&request.value);
                }
                _ => {}
            }
        }
        services
    }

    fn entered(&mut self, name: &Bytes, lease: i64) {
        if lease == 0 {
            self.names.insert(name.clone());
            return;
        }
        self.keys.insert(place(name, lease));
    }

    /// Returns whether the services could have made these changes: one put per revision, or the deletion of the keys of several
    /// abandoned calls.
    pub fn explain(&self, changes: &[Change]) -> bool {
        match changes {
            [Change::Put(kv)] => {
                self.stands_in_line(&kv.key)
                    && (kv.value.is_empty() || self.values.contains(&kv.value))
            }
            // A member's cleaner batches these keys with those of the recipes' `Hold` calls.
            _ => changes.iter().all(|change| {
                matches!(change, Change::Delete(key) if self.stands_in_line(key) || is_recipe_key(key))
            }),
        }
    }

    fn stands_in_line(&self, key: &Bytes) -> bool {
        let name = key.iter().rposition(|&byte| byte == b'/');
        self.keys.contains(key) || name.is_some_and(|end| self.names.contains(&key[..end]))
    }
}

/// Returns whether a key belongs to the recipes, whose requests are not recorded.
pub fn is_recipe_key(key: &[u8]) -> bool {
    let mut prefixes = recipes::PREFIXES.iter();
    prefixes.any(|prefix| key.starts_with(prefix.as_bytes()))
}

#[cfg(test)]
mod tests {
    use baton_proto::etcdserverpb as pb;
    use baton_proto::mvccpb::KeyValue;
    use baton_proto::v3lockpb::LockRequest;

    use super::*;
    use crate::check::testing::operation;
    use crate::history::{Error, Record};

    fn locks(leases: &[i64]) -> History {
        let lock = |&lease: &i64| {
            let (id, name) = (lease.unsigned_abs(), "job".into());
            let request = LockRequest { name, lease };
            let given_up = Outcome::Unknown(Error::new(1, ""));
            Record::Operation(operation("lock", id, 0..1, request, given_up))
        };
        History::of(leases.iter().map(lock))
    }

    #[test]
    fn the_services_may_remove_keys_of_several_calls_at_once_but_no_others() {
        let history = locks(&[10, 11]);
        let services = Services::of(&history);
        assert!(services.explain(&[gone("job/a"), gone("job/b")]));
        assert!(!services.explain(&[gone("job/a"), gone("job/c")]));
    }

    #[test]
    fn a_batch_of_abandoned_keys_may_delete_a_recipe_key_but_not_write_one() {
        let history = locks(&[10]);
        let services = Services::of(&history);
        assert!(services.explain(&[gone("job/a"), gone("recipes/lock/b/1")]));
        assert!(!services.explain(&[gone("job/a"), put("recipes/lock/b/1", 0)]));
    }

    #[test]
    fn the_services_write_one_key_in_a_revision() {
        let history = locks(&[10, 11]);
        let services = Services::of(&history);
        assert!(services.explain(&[put("job/a", 0)]));
        assert!(!services.explain(&[put("job/a", 0), put("job/b", 0)]));
    }

    fn deletion(id: u64, key: &'static str, range_end: &'static str) -> Operation {
        let request = pb::DeleteRangeRequest {
            key: key.into(),
            range_end: range_end.into(),
            prev_kv: false,
        };
        let timed_out = Outcome::Unknown(Error::new(4, ""));
        operation("register", id, id..id + 1, request, timed_out)
    }

    fn put(key: &'static str, lease: i64) -> Change {
        Change::Put(KeyValue {
            key: key.into(),
            lease,
            ..KeyValue::default()
        })
    }

    fn gone(key: &'static str) -> Change {
        Change::Delete(key.into())
    }

    #[test]
    fn operations_are_given_to_revisions_so_that_as_many_as_can_be_are_explained() {
        let history = History {
            operations: vec![deletion(1, "a", "c"), deletion(2, "a", "")],
            ..History::default()
        };
        let known = KnownRevisions::of(&history);
        let mut explanations = Explanations::of(&history, &known);
        let mut model = Model::new();
        // Either operation explains the first revision, only the range explains the second, and none is left for the third.
        for key in ["a", "b", "a"] {
            model.push(vec![put(key, 0)]);
            let changes = vec![gone(key)];
            explanations.offer(&model, model.revision(), &changes);
            model.push(changes);
        }
        let settled = explanations.settle();
        assert_eq!((settled.happened, settled.unexplained), (2, vec![7]));
    }

    #[test]
    fn a_lease_ends_with_all_of_its_keys_and_no_other() {
        let response = pb::LeaseGrantResponse {
            id: 7,
            ..Default::default()
        };
        let outcome = Outcome::Ok(Response::LeaseGrant(response));
        let request = pb::LeaseGrantRequest::default();
        let granted = operation("register", 1, 1..2, request, outcome);
        let mut leases = Leases::of(&History::of([Record::Operation(granted)]));
        leases.follow(&[put("a", 7), put("b", 7), put("c", 0), put("d", 8)]);
        assert!(leases.ended(&[gone("a"), gone("b")]));
        assert!(!leases.ended(&[gone("a")]));
        assert!(!leases.ended(&[gone("a"), gone("b"), gone("c")]));
        assert!(!leases.ended(&[gone("d")]), "nobody was granted 8");
        leases.follow(&[put("b", 0)]);
        assert!(leases.ended(&[gone("a")]), "b is no more attached");
    }
}
