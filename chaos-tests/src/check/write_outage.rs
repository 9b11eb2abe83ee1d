//! The part of the liveness checker that requires writes to succeed while a minority has failed.
//!
//! Reads do not count, and small and large writes are judged separately: a leader whose buffers are full still serves reads, and
//! stops large writes first.

use super::effects::{Kind, is_ok, kind, needs_quorum};
use super::fault_spans::{self, fault_spans};
use super::members;
use crate::history::{History, Member, Nanos, Operation};
use crate::plan::{Fault, Plan};
use crate::verdict::{Judgement, Violation};
use crate::workload::bulk::BULK;
use crate::workload::register::REGISTER;

/// Longest accepted time between two acknowledged writes, without the stalls of the harness.
const OUTAGE_MAX: Nanos = 25_000_000_000;

/// An outage counts only if this many calls to healthy members failed.
const FAILURES_MIN: usize = 2;

/// Checks each fault of a minority while it is in force, and the recovery from each paced fault of a majority. Skips faults that
/// overlap, and runs with membership changes.
pub(super) fn check(history: &History, plan: &Plan, judgement: &mut Judgement) {
    if !members::absences(history).is_empty() {
        return;
    }
    let spans = fault_spans(history);
    for (number, span) in &spans {
        let (Some(proved), Some(healing), Some(gone)) = (span.proved, span.healing, span.gone)
        else {
            continue;
        };
        let fault = plan.faults.get(*number).map(|planned| &planned.fault);
        let is_minority = (1..=(plan.members - 1) / 2).contains(&(span.members.len() as u64));
        let (when, from, to, failed) = if is_minority {
            ("during", proved, healing, &span.members[..])
        } else if fault.is_some_and(Fault::is_paced) {
            let later = spans.values().map(|it| it.from).filter(|at| *at > gone);
            let next = later.min().unwrap_or_else(|| fault_spans::end(history));
            ("after", gone, next - 1, &[][..])
        } else {
            continue;
        };
        if spans
            .iter()
            .any(|(other, it)| other != number && it.overlaps(from, to))
        {
            continue;
        }
        for workload in [REGISTER, BULK] {
            let calls = history.operations.iter();
            let calls: Vec<&Operation> = calls.filter(|op| op.workload == workload).collect();
            if let Some((start, end)) = outage(history, &calls, failed, from, to) {
                let what = format!(
                    "no {workload} write succeeded for {} ms {when} the fault {}, although a quorum was healthy",
                    (end - start) / 1_000_000,
                    span.kind
                );
                judgement.violated(Violation::new(what).at(end));
            }
        }
    }
}

/// Returns the first excessive gap in the acknowledged writes between `from` and `to`.
fn outage(
    history: &History,
    calls: &[&Operation],
    failed: &[Member],
    from: Nanos,
    to: Nanos,
) -> Option<(Nanos, Nanos)> {
    let writes = calls.iter().filter(|op| kind(op) == Some(Kind::Write));
    let times = writes
        .map(|op| op.returned)
        .filter(|at| (from..to).contains(at));
    let mut times: Vec<Nanos> = times.chain([from, to]).collect();
    times.sort_unstable();
    let mut gaps = times.windows(2).map(|pair| (pair[0], pair[1]));
    gaps.find(|&(start, end)| {
        let gap = start..end;
        let stalls = history.stalls.iter().filter(|(at, _)| gap.contains(at));
        let stalled: Nanos = stalls.map(|(_, nanos)| nanos).sum();
        let failures = calls.iter().filter(|op| {
            gap.contains(&op.returned)
                && needs_quorum(op)
                && !is_ok(op)
                && !failed.contains(&op.member)
        });
        end - start > OUTAGE_MAX + stalled && failures.count() >= FAILURES_MIN
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::testing::{fault, plan, put_acknowledged};
    use crate::history::{Error, Outcome, Phase, Record};

    const SECOND: Nanos = 1_000_000_000;

    /// Counts the violations if writes to `member` fail for `seconds` while the disk of member 1 hangs.
    fn violations(member: Member, seconds: u64, stalled_seconds: u64) -> usize {
        let calls = (1..60).map(|second| {
            let mut put = put_acknowledged(2, second * SECOND);
            put.member = member;
            if (10..10 + seconds).contains(&second) {
                put.outcome = Outcome::Unknown(Error::new(4, "no response in time"));
            }
            Record::Operation(put)
        });
        let events = [
            fault("disk_hang", SECOND, Phase::Proved(String::new())),
            fault("disk_hang", 50 * SECOND, Phase::Healing),
            fault("disk_hang", 51 * SECOND, Phase::Healed(String::new())),
            Record::Stalled {
                at: 30 * SECOND,
                nanos: stalled_seconds * SECOND,
            },
        ];
        let mut judgement = Judgement::default();
        check(&History::of(calls.chain(events)), &plan(), &mut judgement);
        judgement.violations.len()
    }

    #[test]
    fn only_a_long_outage_of_healthy_members_is_a_violation() {
        assert_eq!(violations(2, 30, 1), 1);
        assert_eq!(violations(2, 20, 0), 0, "a slow failover");
        assert_eq!(violations(1, 30, 0), 0, "the failed member");
        assert_eq!(violations(2, 30, 10), 0, "a stalled machine");
    }
}
