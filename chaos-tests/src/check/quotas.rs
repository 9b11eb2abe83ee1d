//! Quota checker: usage never exceeds a limit, reported usage is exact, and a request is refused only if it would
//! have exceeded a limit, in which case it has no effect.
//!
//! The checker computes the usage at every revision from the event log. A response must fit some revision that may have been
//! current during its call. Claims, acknowledgements and the requests of other workloads add nothing to any quota, so their
//! refusal is always a violation: a full queue drains, and neighbours are unaffected.
//!
//! Limits must be set before the first write under them, and never change. Queues are checked by their number of jobs.

use std::collections::{BTreeMap, BTreeSet};

use baton_proto::mvccpb::event::EventType;
use baton_proto::v1;
use bytes::Bytes;

use super::effects;
use super::event_log::{self, EventLog};
use super::timing::Timing;
use crate::client::QUOTA_EXCEEDED;
use crate::history::{History, Operation, Outcome, Request, Response};
use crate::model::{FIRST_REVISION, covers};
use crate::verdict::{Judgement, Violation};

/// The checker's name.
pub const CHECKER: &str = "quotas";

/// The guarantee, as shown in reports.
const PROMISE: &str = "Usage never exceeds a quota. Only a write that would exceed a quota is rejected, and a rejected \
     write has no effect.";

/// The live keys under any quota, each with the size of its key and value.
type Sizes = BTreeMap<Bytes, u64>;

/// The quota that an acknowledged request set.
struct Quota<'a>(&'a v1::SetQuotaRequest);

/// Returns the prefix of a queue's keys.
fn root_of(queue: &str) -> String {
    format!("baton.recipes/queue/{queue}/")
}

impl Quota<'_> {
    fn name(&self) -> String {
        match self.0.queue.is_empty() {
            true => format!("prefix {}", self.0.prefix),
            false => format!("queue {}", self.0.queue),
        }
    }

    /// Returns whether `key` counts. Of a queue's keys, only payloads do.
    fn counts(&self, key: &[u8]) -> bool {
        if self.0.queue.is_empty() {
            return key.starts_with(self.0.prefix.as_bytes());
        }
        let rest = key.strip_prefix(root_of(&self.0.queue).as_bytes());
        rest.is_some_and(|rest| rest.starts_with(b"job/") || rest.starts_with(b"body/"))
    }

    /// Returns the number of keys and their total size.
    fn usage(&self, sizes: &Sizes) -> (u64, u64) {
        let own = sizes.iter().filter(|(key, _)| self.counts(key));
        own.fold((0, 0), |(keys, bytes), (_, size)| (keys + 1, bytes + size))
    }

    fn is_exceeded(&self, sizes: &Sizes) -> bool {
        let (keys, bytes) = self.usage(sizes);
        self.0.max_keys.is_some_and(|max| keys > max)
            || self.0.max_bytes.is_some_and(|max| bytes > max)
    }

    /// Returns whether a listing has this quota, with its limits and the usage of `sizes`.
    fn is_listed(&self, listing: &[v1::Quota], sizes: &Sizes) -> bool {
        let (set, (keys, bytes)) = (self.0, self.usage(sizes));
        listing.iter().any(|listed| {
            (&listed.prefix, &listed.queue) == (&set.prefix, &set.queue)
                && (listed.max_keys, listed.max_bytes) == (set.max_keys, set.max_bytes)
                && listed.used_keys == keys
                && (listed.used_bytes == bytes || !set.queue.is_empty())
        })
    }
}

/// Judges a history. Facts: `changes of usage`, `refusals`, `pushes refused`, `listings`, `jobs removed from a full queue`.
pub fn judge(history: &History) -> Judgement {
    let mut judgement = Judgement::new(CHECKER, PROMISE);
    let quotas = history.successes().filter_map(|(op, _)| match &op.request {
        Request::SetQuota(request) => Some(Quota(request)),
        _ => None,
    });
    let quotas: Vec<Quota<'_>> = quotas.collect();
    if quotas.is_empty() {
        return judgement;
    }
    let log = event_log::gather(history);
    if let Some(lost) = &log.lost {
        judgement.inconclusive.push(lost.clone());
        return judgement;
    }
    let states = replay(&log, &quotas, &mut judgement);
    let timing = Timing::of(history);
    let events = log.revisions.iter().flat_map(|revision| &revision.events);
    let written: BTreeSet<&[u8]> = events
        .filter_map(|event| Some(&event.kv.as_ref()?.value[..]))
        .collect();
    for op in &history.operations {
        let wrong = match &op.outcome {
            Outcome::Failed(error) if error.message.starts_with(QUOTA_EXCEEDED) => {
                judgement.count("refusals", 1);
                let is_push = matches!(op.request, Request::PushJob(_));
                judgement.count("pushes refused", usize::from(is_push));
                let is_justified = during(op, &states, &timing).any(|sizes| {
                    let sizes = after(&op.request, sizes.clone());
                    quotas.iter().any(|quota| quota.is_exceeded(&sizes))
                });
                let mut values = values(&op.request).into_iter();
                if !is_justified {
                    format!("was rejected although it fit the quota: {}", error.message)
                } else if values.any(|value| written.contains(value)) {
                    "was rejected, but its value was written".to_owned()
                } else {
                    continue;
                }
            }
            Outcome::Ok(Response::ListQuotas(listing)) => {
                judgement.count("listings", 1);
                let is_exact = |sizes: &Sizes| {
                    let mut all = quotas.iter();
                    all.all(|quota| quota.is_listed(&listing.quotas, sizes))
                };
                if during(op, &states, &timing).any(is_exact) {
                    continue;
                }
                "reported limits or usage that match no revision during the call".to_owned()
            }
            _ => continue,
        };
        let (request, id, member) = (op.request.name(), op.id, op.member);
        let what = format!("{request} {id} at member {member} {wrong}");
        judgement.violated(Violation::new(what).by([id]).at(op.returned));
    }
    judgement
}

/// Returns the initial state and the state after each revision that changed a usage. Reports each time that a limit is crossed.
fn replay(log: &EventLog, quotas: &[Quota<'_>], judgement: &mut Judgement) -> Vec<(i64, Sizes)> {
    let mut states = vec![(FIRST_REVISION, Sizes::new())];
    let mut sizes = Sizes::new();
    for (revision, seen) in (FIRST_REVISION + 1..).zip(&log.revisions) {
        for event in &seen.events {
            let is_counted = |key: &[u8]| quotas.iter().any(|quota| quota.counts(key));
            let Some(kv) = event.kv.as_ref().filter(|kv| is_counted(&kv.key)) else {
                continue;
            };
            match event.r#type() {
                EventType::Put => sizes.insert(kv.key.clone(), size(&kv.key, &kv.value)),
                EventType::Delete => sizes.remove(&kv.key),
            };
        }
        let Some((_, before)) = states.last().filter(|(_, before)| *before != sizes) else {
            continue;
        };
        judgement.count("changes of usage", 1);
        for quota in quotas {
            let ((keys, bytes), (keys_before, _)) = (quota.usage(&sizes), quota.usage(before));
            if quota.is_exceeded(&sizes) && !quota.is_exceeded(before) {
                let name = quota.name();
                let what = format!("{name} exceeds its quota with {keys} keys and {bytes} bytes");
                judgement.violated(Violation::new(what).at_revision(revision).at(seen.at));
            }
            let was_full_queue = !quota.0.queue.is_empty() && quota.0.max_keys == Some(keys_before);
            let drains = was_full_queue && keys < keys_before;
            judgement.count("jobs removed from a full queue", usize::from(drains));
        }
        states.push((revision, sizes.clone()));
    }
    states
}

/// Returns the states that may have been current while `op` was in flight.
fn during<'a>(
    op: &Operation,
    states: &'a [(i64, Sizes)],
    timing: &Timing,
) -> impl Iterator<Item = &'a Sizes> + use<'a> {
    let known = states.partition_point(|(revision, _)| timing.known(*revision) < op.called);
    let end = states.partition_point(|(revision, _)| timing.not_before(*revision) <= op.returned);
    let states = states.iter().take(end).skip(known.saturating_sub(1));
    states.map(|(_, sizes)| sizes)
}

fn size(key: &[u8], value: &[u8]) -> u64 {
    (key.len() + value.len()) as u64
}

/// Applies a request without conditions to `sizes`.
fn after(request: &Request, mut sizes: Sizes) -> Sizes {
    let writes = effects::writes_of(request);
    for delete in writes.deletions {
        sizes.retain(|key, _| !covers(&delete.key, &delete.range_end, key));
    }
    for put in writes.puts {
        sizes.insert(put.key.clone(), size(&put.key, &put.value));
    }
    if let Request::PushJob(push) = request {
        sizes.insert(format!("{}job/new", root_of(&push.queue)).into(), 0);
    }
    sizes
}

/// Returns the values that a request writes, which are unique in a run.
fn values(request: &Request) -> Vec<&[u8]> {
    if let Request::PushJob(push) = request
        && let Some(v1::push_job_request::Content::Text(text)) = &push.content
    {
        return vec![text.as_bytes()];
    }
    let puts = effects::writes_of(request).puts;
    puts.into_iter().map(|put| &put.value[..]).collect()
}

#[cfg(test)]
mod tests {
    use baton_proto::etcdserverpb as pb;
    use baton_proto::mvccpb::{Event, KeyValue};
    use pb::request_op::Request as Op;

    use super::*;
    use crate::check::testing::{operation, put_acknowledged};
    use crate::history::{Error, Nanos, Record, WatchEvent, WatchStep};
    use crate::workload::kv_ops::{batch, delete, put};

    const JOB: &str = "baton.recipes/queue/q/job/1";

    fn call(at: Nanos, request: impl Into<Request>, outcome: Outcome) -> Record {
        Record::Operation(operation("quota", at, at..at + 1, request, outcome))
    }

    fn refused(at: Nanos, request: impl Into<Request>) -> Record {
        call(at, request, Outcome::Failed(Error::new(8, QUOTA_EXCEEDED)))
    }

    /// Counts violations if prefix `a/` and queue `q` may each have one key of up to 100 bytes. The keys are put, with themselves
    /// as values, at times 100, 200 and so on.
    fn violations(keys: &[&'static str], calls: impl IntoIterator<Item = Record>) -> usize {
        let mut records: Vec<Record> = calls.into_iter().collect();
        for (prefix, queue) in [("a/", ""), ("", "q")] {
            let set = v1::SetQuotaRequest {
                prefix: prefix.into(),
                queue: queue.into(),
                max_keys: Some(1),
                max_bytes: Some(100),
                ..Default::default()
            };
            let done = Outcome::Ok(Response::SetQuota(v1::SetQuotaResponse::default()));
            records.push(call(1, set, done));
        }
        for (revision, key) in (2_i64..).zip(keys) {
            let at = (revision - 1).cast_unsigned() * 100;
            // Proves that the revision did not exist shortly before.
            records.push(Record::Operation(Operation {
                called: at - 10,
                ..put_acknowledged(revision - 1, at - 5)
            }));
            let kv = KeyValue {
                key: (*key).into(),
                value: (*key).into(),
                mod_revision: revision,
                ..Default::default()
            };
            let events = vec![Event {
                kv: Some(kv),
                ..Default::default()
            }];
            records.push(Record::Watch(WatchStep {
                workload: event_log::WORKLOAD.into(),
                watcher: 1,
                member: 1,
                at,
                step: WatchEvent::Received(pb::WatchResponse {
                    events,
                    ..Default::default()
                }),
            }));
        }
        judge(&History::of(records)).violations.len()
    }

    #[test]
    fn usage_must_not_exceed_a_limit() {
        let claim = "baton.recipes/queue/q/claim/1";
        assert_eq!(violations(&["a/1", "a/1", "b/1", JOB, claim], []), 0);
        assert_eq!(violations(&["a/1", "a/2"], []), 1);
        assert_eq!(violations(&[JOB, "baton.recipes/queue/q/body/2"], []), 1);
    }

    #[test]
    fn a_refusal_needs_a_revision_during_the_call_at_which_the_write_does_not_fit() {
        for (at, expected) in [(50, 1), (95, 0), (150, 0)] {
            let refusal = refused(at, put("a/2", "v", 0));
            assert_eq!(violations(&["a/1"], [refusal]), expected, "at {at}");
        }
        let large = refused(50, put("a/2", "v".repeat(98), 0));
        assert_eq!(violations(&[], [large]), 0);
    }

    #[test]
    fn a_full_quota_refuses_no_replacement_no_neighbour_and_no_worker() {
        let replace = [
            Op::RequestPut(put("a/2", "v", 0)),
            Op::RequestDeleteRange(delete("a/1")),
        ];
        let calls = [
            refused(250, batch(replace)),
            refused(251, put("lock/1", "v", 0)),
            refused(252, v1::TakeJobsRequest::default()),
        ];
        assert_eq!(violations(&["a/1", JOB], calls), 3);
    }

    #[test]
    fn a_refused_push_has_no_effect() {
        for (text, expected) in [("other", 0), (JOB, 1)] {
            let push = v1::PushJobRequest {
                queue: "q".into(),
                content: Some(v1::push_job_request::Content::Text(text.into())),
                ..Default::default()
            };
            assert_eq!(violations(&[JOB], [refused(95, push)]), expected);
        }
    }

    #[test]
    fn reported_usage_is_exact() {
        for (used_keys, used_bytes, expected) in [(1, 6, 0), (1, 7, 1), (0, 0, 1)] {
            let limits = v1::Quota {
                max_keys: Some(1),
                max_bytes: Some(100),
                ..Default::default()
            };
            let of_prefix = v1::Quota {
                prefix: "a/".into(),
                used_keys,
                used_bytes,
                ..limits.clone()
            };
            let queue = "q".into();
            let quotas = vec![of_prefix, v1::Quota { queue, ..limits }];
            let listed = Outcome::Ok(Response::ListQuotas(v1::ListQuotasResponse { quotas }));
            let listing = call(150, v1::ListQuotasRequest::default(), listed);
            assert_eq!(violations(&["a/1"], [listing]), expected);
        }
    }
}
