//! Lower and upper bounds on the compacted revision over time.

use crate::check::fault_spans::fault_spans;
use crate::history::{History, Member, Nanos, Outcome, Request};

/// The compactions of a run.
#[derive(Debug, Default)]
pub struct Compactions {
    calls: Vec<CompactionCall>,
    /// Whether compactions may have happened that the history does not record.
    unknown: bool,
}

#[derive(Debug)]
struct CompactionCall {
    member: Member,
    revision: i64,
    called: Nanos,
    /// When it was acknowledged.
    done: Option<Nanos>,
}

impl Compactions {
    /// Collects the compactions of a history. `by_itself` means that auto-compaction is enabled.
    pub fn of(history: &History, by_itself: bool) -> Self {
        let mut calls = Vec::new();
        for op in &history.operations {
            let Request::Compact(request) = &op.request else {
                continue;
            };
            let done = match op.outcome {
                Outcome::Ok(_) => Some(op.returned),
                Outcome::Unknown(_) => None,
                Outcome::Failed(_) => continue,
            };
            calls.push(CompactionCall {
                member: op.member,
                revision: request.revision,
                called: op.called,
                done,
            });
        }
        // A compaction fault normally records its call. Without one, its revision is unknown.
        let faults = fault_spans(history);
        let mut made = faults.values().filter(|life| life.kind == "compact");
        let unknown = by_itself || made.any(|_| !calls.iter().any(|calls| calls.done.is_some()));
        Self { calls, unknown }
    }

    /// Returns whether the store may have been compacted at `revision` or later by time `at`.
    pub fn may_reach(&self, revision: i64, at: Nanos) -> bool {
        let reaches = |call: &CompactionCall| call.revision >= revision && call.called < at;
        self.unknown || self.calls.iter().any(reaches)
    }

    /// Returns whether the store may have been compacted at exactly `revision` by time `at`.
    pub fn may_be_at(&self, revision: i64, at: Nanos) -> bool {
        let there = |call: &CompactionCall| call.revision == revision && call.called < at;
        self.unknown || self.calls.iter().any(there)
    }

    /// Returns the highest compaction that `member` has acknowledged before `at`. A restart does
    /// not lower it, because a member passes a read barrier before it serves.
    pub fn floor(&self, member: Member, at: Nanos) -> i64 {
        let done = self.calls.iter().filter(|call| {
            let done = call.done.is_some_and(|done| done < at);
            call.member == member && done
        });
        done.map(|call| call.revision).max().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use baton_proto::etcdserverpb as pb;

    use super::*;
    use crate::check::testing::{observed, operation};
    use crate::history::{MemberEvent, Record, Response};

    #[test]
    fn an_acknowledged_compaction_outlasts_a_restart() {
        let request = pb::CompactionRequest {
            revision: 5,
            ..Default::default()
        };
        let outcome = Outcome::Ok(Response::Compact(pb::CompactionResponse::default()));
        let history = History::of([
            Record::Operation(operation("test", 1, 1..10, request, outcome)),
            observed(1, 20, MemberEvent::Started { pid: 2 }),
        ]);
        assert_eq!(Compactions::of(&history, false).floor(1, 30), 5);
    }
}
