//! The part of the growth checker that bounds the Raft log of healthy members while a follower is slow.

use super::fault_spans::fault_spans;
use crate::history::{History, MemberEvent};
use crate::plan::{Fault, Plan};
use crate::verdict::{Judgement, Violation};

/// The server keeps two spans of entries, and four more while it sends a snapshot. A span is no larger than the storage quota.
const SPANS_MAX: u64 = 6;

/// Size of a WAL segment. The first and the last segment may be almost unused.
const SEGMENT_BYTES: u64 = 16 << 20;

/// Checks the WAL sizes that were sampled during each `slow_follower` fault, if the plan sets a storage quota.
pub(super) fn check(history: &History, plan: &Plan, judgement: &mut Judgement) {
    let Some(quota_bytes) = plan.quota_bytes() else {
        return;
    };
    let limit_mib = (SPANS_MAX * quota_bytes + 2 * SEGMENT_BYTES) >> 20;
    for (number, span) in fault_spans(history) {
        let fault = plan.faults.get(number).map(|planned| &planned.fault);
        if !matches!(fault, Some(Fault::SlowFollower { .. })) {
            continue;
        }
        let steps = history.members.iter();
        let healthy =
            steps.filter(|it| span.overlaps(it.at, it.at) && !span.members.contains(&it.member));
        let sizes = healthy.filter_map(|step| match step.event {
            MemberEvent::Usage(usage) if usage.wal_kib > 0 => {
                Some((usage.wal_kib >> 10, step.member, step.at))
            }
            _ => None,
        });
        judgement.count("log sizes", sizes.clone().count());
        if let Some((mib, member, at)) = sizes.max()
            && mib > limit_mib
        {
            let what = format!(
                "the Raft log of m{member} grew to {mib} MiB while a follower was slow, but the limit is {limit_mib} MiB"
            );
            judgement.violated(Violation::new(what).at(at));
        }
    }
}
