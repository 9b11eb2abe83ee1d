//! Knossos-style linearizability checker for the register workload.
//!
//! The search uses only invocations, completions and values. It trusts no revision, so it is an independent second opinion
//! beside [`super::revisions`] and [`super::real_time`]. Each key is checked separately, and a multi-key operation counts at
//! each of its keys: a linearizable history is linearizable per key.

use std::collections::BTreeMap;
use std::ops::Bound;

use baton_proto::etcdserverpb as pb;
use baton_proto::mvccpb::KeyValue;
use bytes::Bytes;
use pb::compare::{CompareResult, CompareTarget, TargetUnion};
use pb::request_op::Request as Op;
use pb::response_op::Response as OpResponse;

use super::effects;
use super::order_search::{ABSENT, Precondition, SearchResult, Step, Value, search};
use crate::history::{History, Operation, Outcome, Request, Response, executed_ops};
use crate::verdict::{Judgement, Violation};
use crate::workload::register::REGISTER;

/// The checker's name.
pub const CHECKER: &str = "linearizability";

/// Steps that the search may take for one key.
const BUDGET: u64 = 1_000_000;

/// Judges a history.
pub fn judge(history: &History) -> Judgement {
    judge_within(history, BUDGET)
}

/// Judges a history with at most `budget` steps of search for each key.
pub fn judge_within(history: &History, budget: u64) -> Judgement {
    let mut judgement = Judgement::new(
        CHECKER,
        "Reads and transactions are linearizable by default.",
    );
    let mut given_up = 0;
    for (key, track) in tracks(history) {
        judgement.count("keys", 1);
        judgement.count("operations on keys", track.steps.len());
        let mut left = budget;
        match search(&track.steps, &mut left) {
            SearchResult::Order => {}
            SearchResult::OutOfSteps => given_up += 1,
            SearchResult::None(operations) => judgement.violated(
                Violation::new(format!(
                    "the history of {} is not linearizable: no valid order gets past operations {operations:?}",
                    String::from_utf8_lossy(&key)
                ))
                .by(operations),
            ),
        }
    }
    if given_up > 0 {
        judgement.inconclusive.push(format!(
            "the linearizability search for {given_up} keys exceeded its budget of {budget} steps per key"
        ));
    }
    judgement
}

/// The operations on one key.
#[derive(Debug, Default)]
struct Track {
    steps: Vec<Step>,
    values: BTreeMap<Bytes, Value>,
}

impl Track {
    fn value(&mut self, value: &Bytes) -> Value {
        let next = Value::try_from(self.values.len() + 1).unwrap_or(Value::MAX);
        *self.values.entry(value.clone()).or_insert(next)
    }
}

type Tracks = BTreeMap<Bytes, Track>;

/// Collects the operations on each key that the workload may have written.
fn tracks(history: &History) -> Tracks {
    let mut tracks = Tracks::new();
    let ours = |operation: &&Operation| operation.workload == REGISTER;
    for operation in history.operations.iter().filter(ours) {
        for put in effects::writes_of(&operation.request).puts {
            tracks.entry(put.key.clone()).or_default();
        }
    }
    let reads_all = |operation: &&Operation| matches!(operation.request, Request::Range(_));
    for operation in &history.operations {
        if !ours(&operation) && !reads_all(&operation) {
            continue;
        }
        let response = match &operation.outcome {
            Outcome::Failed(_) => continue,
            Outcome::Unknown(_) => {
                unknown(operation, &mut tracks);
                continue;
            }
            Outcome::Ok(response) => response,
        };
        let mut view = View {
            tracks: &mut tracks,
            keys: BTreeMap::new(),
        };
        view.add_response(&operation.request, response);
        for (key, (needs, leaves)) in view.keys {
            if (needs, leaves) == (Precondition::Nothing, None) {
                continue;
            }
            if let Some(track) = tracks.get_mut(&key) {
                track.steps.push(Step {
                    operation: operation.id,
                    called: operation.called,
                    returned: Some(operation.returned),
                    needs,
                    leaves,
                });
            }
        }
    }
    tracks
}

/// Adds an indeterminate operation, which may have made any of its writes.
fn unknown(operation: &Operation, tracks: &mut Tracks) {
    let writes = effects::writes_of(&operation.request);
    let step = |needs, value| Step {
        operation: operation.id,
        called: operation.called,
        returned: None,
        needs,
        leaves: Some(value),
    };
    for put in writes.puts {
        if put.ignore_value {
            continue;
        }
        let Some(track) = tracks.get_mut(&put.key) else {
            continue;
        };
        let needs = guard(&operation.request, &put.key).map_or(Precondition::Nothing, |value| {
            Precondition::Is(track.value(value))
        });
        let value = track.value(&put.value);
        track.steps.push(step(needs, value));
    }
    for delete in writes.deletions {
        for (_, track) in covered(tracks, &delete.key, &delete.range_end) {
            track.steps.push(step(Precondition::Nothing, ABSENT));
        }
    }
}

/// Returns the value that `key` must have had for the single write of a compare-and-swap to execute.
fn guard<'a>(request: &'a Request, key: &Bytes) -> Option<&'a Bytes> {
    let Request::Txn(request) = request else {
        return None;
    };
    let [compare] = &request.compare[..] else {
        return None;
    };
    let [op] = &request.success[..] else {
        return None;
    };
    let reads = |op: &pb::RequestOp| matches!(op.request, Some(Op::RequestRange(_)));
    let is_put = matches!(op.request, Some(Op::RequestPut(_)));
    let equal = compare.result() == CompareResult::Equal && compare.range_end.is_empty();
    match &compare.target_union {
        Some(TargetUnion::Value(value))
            if is_put
                && equal
                && compare.key == key
                && compare.target() == CompareTarget::Value
                && request.failure.iter().all(reads) =>
        {
            Some(value)
        }
        _ => None,
    }
}

/// The keys from `key` to `end`.
fn covered<'a>(
    tracks: &'a mut Tracks,
    key: &Bytes,
    end: &Bytes,
) -> Box<dyn Iterator<Item = (&'a Bytes, &'a mut Track)> + 'a> {
    let from = Bound::Included(key.clone());
    match &end[..] {
        [] => Box::new(tracks.range_mut((from.clone(), from))),
        [0] => Box::new(tracks.range_mut((from, Bound::Unbounded))),
        _ if end <= key => Box::new(std::iter::empty()),
        _ => Box::new(tracks.range_mut((from, Bound::Excluded(end.clone())))),
    }
}

/// The precondition and effect of one successful operation on each key.
struct View<'a> {
    tracks: &'a mut Tracks,
    keys: BTreeMap<Bytes, (Precondition, Option<Value>)>,
}

impl View<'_> {
    /// Records a read of a key. A read after the operation's own write is ignored.
    fn saw(&mut self, key: &Bytes, needs: Precondition) {
        let (seen, left) = self
            .keys
            .entry(key.clone())
            .or_insert((Precondition::Nothing, None));
        if left.is_none() {
            *seen = seen.and(needs);
        }
    }

    fn saw_kv(&mut self, key: &Bytes, kv: Option<&KeyValue>) {
        let needs = match (kv, self.tracks.get_mut(key)) {
            (Some(kv), Some(track)) => Precondition::Is(track.value(&kv.value)),
            (None, Some(_)) => Precondition::Is(ABSENT),
            (_, None) => return,
        };
        self.saw(key, needs);
    }

    fn left(&mut self, key: &Bytes, value: Value) {
        let entry = self
            .keys
            .entry(key.clone())
            .or_insert((Precondition::Nothing, None));
        entry.1 = Some(value);
    }

    fn covered(&mut self, key: &Bytes, end: &Bytes) -> Vec<Bytes> {
        covered(self.tracks, key, end)
            .map(|(key, _)| key.clone())
            .collect()
    }

    fn add_response(&mut self, request: &Request, response: &Response) {
        match (request, response) {
            (Request::Range(request), Response::Range(response)) => self.range(request, response),
            (Request::Put(request), Response::Put(response)) => self.put(request, response),
            (Request::DeleteRange(request), Response::DeleteRange(response)) => {
                self.delete(request, response);
            }
            (Request::Txn(request), Response::Txn(response)) => {
                self.compares(request, response);
                self.txn(request, response);
            }
            _ => {}
        }
    }

    fn range(&mut self, request: &pb::RangeRequest, response: &pb::RangeResponse) {
        if request.serializable || request.revision != 0 {
            return;
        }
        for kv in &response.kvs {
            if request.keys_only {
                self.saw(&kv.key, Precondition::IsNot(ABSENT));
            } else {
                self.saw_kv(&kv.key, Some(kv));
            }
        }
        let filtered = [
            request.min_mod_revision,
            request.max_mod_revision,
            request.min_create_revision,
            request.max_create_revision,
        ];
        let whole = !response.more && !request.count_only && filtered == [0; 4];
        if !whole && response.count > 0 {
            return;
        }
        for key in self.covered(&request.key, &request.range_end) {
            if !response.kvs.iter().any(|kv| kv.key == key) {
                self.saw_kv(&key, None);
            }
        }
    }

    fn put(&mut self, request: &pb::PutRequest, response: &pb::PutResponse) {
        if request.prev_kv {
            self.saw_kv(&request.key, response.prev_kv.as_ref());
        }
        if request.ignore_value || request.ignore_lease {
            self.saw(&request.key, Precondition::IsNot(ABSENT));
        }
        if !request.ignore_value
            && let Some(track) = self.tracks.get_mut(&request.key)
        {
            let value = track.value(&request.value);
            self.left(&request.key, value);
        }
    }

    fn delete(&mut self, request: &pb::DeleteRangeRequest, response: &pb::DeleteRangeResponse) {
        let single = request.range_end.is_empty();
        for key in self.covered(&request.key, &request.range_end) {
            if response.deleted == 0 || request.prev_kv {
                let before = response.prev_kvs.iter().find(|kv| kv.key == key);
                self.saw_kv(&key, before);
            } else if single {
                self.saw(&key, Precondition::IsNot(ABSENT));
            }
            if response.deleted > 0 {
                self.left(&key, ABSENT);
            }
        }
    }

    /// Derives preconditions from the comparisons of a transaction, including nested ones.
    fn compares(&mut self, request: &pb::TxnRequest, reply: &pb::TxnResponse) {
        for compare in &request.compare {
            // If several comparisons failed together, it is unknown which one was false.
            if reply.succeeded || request.compare.len() == 1 {
                self.compare(compare, reply.succeeded);
            }
        }
        for (op, response) in executed_ops(request, reply) {
            if let (Some(Op::RequestTxn(request)), Some(OpResponse::ResponseTxn(reply))) =
                (&op.request, &response.response)
            {
                self.compares(request, reply);
            }
        }
    }

    fn compare(&mut self, compare: &pb::Compare, held: bool) {
        if !compare.range_end.is_empty() || compare.result() != CompareResult::Equal {
            return;
        }
        let number = match compare.target_union {
            Some(TargetUnion::Value(ref value)) => {
                let Some(track) = self.tracks.get_mut(&compare.key) else {
                    return;
                };
                let value = track.value(value);
                let needs = if held {
                    Precondition::Is(value)
                } else {
                    Precondition::IsNot(value)
                };
                return self.saw(&compare.key, needs);
            }
            Some(
                TargetUnion::Version(number)
                | TargetUnion::CreateRevision(number)
                | TargetUnion::ModRevision(number),
            ) => number,
            Some(TargetUnion::Lease(_)) | None => return,
        };
        match (number == 0, held) {
            (true, true) => self.saw(&compare.key, Precondition::Is(ABSENT)),
            (true, false) | (false, true) => self.saw(&compare.key, Precondition::IsNot(ABSENT)),
            (false, false) => {}
        }
    }

    fn txn(&mut self, request: &pb::TxnRequest, reply: &pb::TxnResponse) {
        for (op, response) in executed_ops(request, reply) {
            match (&op.request, &response.response) {
                (Some(Op::RequestRange(request)), Some(OpResponse::ResponseRange(reply))) => {
                    self.range(request, reply);
                }
                (Some(Op::RequestPut(request)), Some(OpResponse::ResponsePut(reply))) => {
                    self.put(request, reply);
                }
                (
                    Some(Op::RequestDeleteRange(request)),
                    Some(OpResponse::ResponseDeleteRange(reply)),
                ) => self.delete(request, reply),
                (Some(Op::RequestTxn(request)), Some(OpResponse::ResponseTxn(reply))) => {
                    self.txn(request, reply);
                }
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use rand::RngExt;

    use super::*;
    use crate::history::Error;
    use crate::model::Model;
    use crate::seed;
    use crate::selftest::KEYS;
    use crate::workload::generator::Draw;
    use crate::workload::register::{GROUP, prefix};

    #[test]
    fn a_search_that_is_given_up_is_inconclusive() {
        let judgement = judge_within(&KEYS.history, 3);
        assert_eq!(judgement.violations, []);
        assert_eq!(judgement.inconclusive.len(), 1);
    }

    /// Generates concurrent calls. Every fifth gets no response, and half of those have no effect.
    fn with_lost_responses(seed: u64) -> History {
        let mut rng = seed::stream(seed, "lost answers");
        let mut model = Model::new();
        let mut clients: Vec<Draw> = (0..GROUP).map(|n| Draw::new(n.to_string())).collect();
        let mut history = History::default();
        for id in 0..3000 {
            let client = usize::try_from(id).unwrap() % clients.len();
            clients[client].on(&prefix(0, id), 4);
            let request = clients[client].next(&mut rng);
            let mut draft = model.draft(model.revision());
            let response = effects::evaluate(&request, &mut draft);
            let changes = draft.into_changes();
            let is_lost = rng.random_ratio(1, 5);
            let happens = !is_lost || rng.random();
            if happens && !changes.is_empty() {
                model.push(changes);
            }
            let outcome = match response {
                _ if is_lost => Outcome::Unknown(Error::new(4, "no response in time")),
                Some(Ok(response)) => Outcome::Ok(response),
                _ => Outcome::Failed(Error::new(3, "refused")),
            };
            clients[client].learn(&request, &outcome);
            let at = (id + 1) * 100;
            history.operations.push(Operation {
                id,
                workload: REGISTER.into(),
                client: client.try_into().unwrap(),
                member: 1,
                called: at - rng.random_range(0..400).min(at),
                returned: at + rng.random_range(1..400),
                request,
                outcome,
            });
        }
        history
    }

    #[test]
    fn hundreds_of_lost_responses_do_not_make_the_search_give_up() {
        for seed in 0..3 {
            let judgement = judge(&with_lost_responses(seed));
            assert_eq!(judgement.violations, []);
            assert_eq!(judgement.inconclusive, [""; 0]);
        }
    }
}
