//! Priority checker: overload never refuses a renewal or a release, and a store that is full of history never
//! refuses a lock.
//!
//! A shed request is recorded as a definite failure, so [`super::revisions`] reports it if it had an effect. [`super::renewals`]
//! checks that holders keep their leases.

use super::compactions::Compactions;
use super::old_revisions::COMPACTED;
use crate::client::SHED;
use crate::history::{History, Operation, Outcome, Request};
use crate::verdict::{Judgement, Violation};
use crate::workload::lock::LOCK;

/// The checker's name.
pub const CHECKER: &str = "priorities";

/// The guarantee, as shown in reports.
const PROMISE: &str = "Renewals and releases are never shed under overload, and a store that is full of history still \
     grants locks.";

/// Error text for a write under the `NOSPACE` alarm.
const NO_SPACE: &str = "database space exceeded";

/// Judges a history. Facts: `shed`, `renewals and releases`, `refused for lack of space`, `reads behind automatic compaction`.
///
/// Locks are checked only if `has_small_quota`, because a full disk may refuse them.
pub fn judge(history: &History, has_small_quota: bool) -> Judgement {
    let mut judgement = Judgement::new(CHECKER, PROMISE);
    let requested = Compactions::of(history, false);
    for op in &history.operations {
        let is_protected = is_renewal_or_release(&op.request);
        judgement.count("renewals and releases", usize::from(is_protected));
        let (Outcome::Failed(error) | Outcome::Unknown(error)) = &op.outcome else {
            continue;
        };
        let is_wrong = if error.message == SHED {
            judgement.count("shed", 1);
            is_protected
        } else if error.message.contains(NO_SPACE) {
            judgement.count("refused for lack of space", 1);
            has_small_quota && (is_protected || is_acquisition(op))
        } else {
            if let Request::Range(read) = &op.request
                && error.message.contains(COMPACTED)
                && !requested.may_reach(read.revision + 1, op.returned)
            {
                judgement.count("reads behind automatic compaction", 1);
            }
            false
        };
        if is_wrong {
            let (request, id, member) = (op.request.name(), op.id, op.member);
            let why = &error.message;
            let what = format!("{request} {id} at member {member} was rejected: {why}");
            judgement.violated(Violation::new(what).by([id]).at(op.returned));
        }
    }
    judgement
}

fn is_renewal_or_release(request: &Request) -> bool {
    match request {
        Request::DeleteRange(delete) => delete.range_end.is_empty(),
        Request::LeaseKeepAlive(_)
        | Request::LeaseRevoke(_)
        | Request::Unlock(_)
        | Request::Resign(_)
        | Request::AcknowledgeJob(_) => true,
        _ => false,
    }
}

/// Returns whether `op` asks for a lease or a lock, by the lock service or by creating a leased key if it is absent.
fn is_acquisition(op: &Operation) -> bool {
    match &op.request {
        Request::LeaseGrant(_) | Request::Lock(_) | Request::Campaign(_) => true,
        Request::Txn(txn) if op.workload == LOCK => {
            let puts = super::effects::writes(txn).puts;
            !puts.is_empty() && puts.iter().all(|put| put.lease != 0)
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use baton_proto::etcdserverpb as pb;

    use super::*;
    use crate::check::testing::operation;
    use crate::history::{Error, Record};
    use crate::workload::kv_ops::{delete, delete_prefix, put, put_if_created};

    fn is_violation(request: impl Into<Request>, message: &str) -> bool {
        let refused = Outcome::Failed(Error::new(2, message));
        let history = History::of([Record::Operation(operation(
            LOCK,
            1,
            1..2,
            request,
            refused,
        ))]);
        !judge(&history, true).violations.is_empty()
    }

    #[test]
    fn renewals_and_releases_must_not_be_shed() {
        assert!(is_violation(
            pb::LeaseKeepAliveRequest {
                id: 1,
                ..Default::default()
            },
            SHED
        ));
        assert!(is_violation(delete("lock/1"), SHED));
        assert!(!is_violation(delete_prefix("lock/"), SHED));
        assert!(!is_violation(pb::LeaseGrantRequest::default(), SHED));
    }

    #[test]
    fn a_full_store_refuses_data_but_no_lock() {
        let lock = put_if_created("lock/1", 0, String::new(), 1);
        assert!(is_violation(lock, NO_SPACE));
        assert!(is_violation(pb::LeaseGrantRequest::default(), NO_SPACE));
        assert!(!is_violation(put("data", "v", 0), NO_SPACE));
    }
}
