//! History mutations of historical reads and final reads.

use baton_proto::etcdserverpb as pb;
use rand::RngExt;
use rand::rngs::SmallRng;

use super::edit::{change_response, draw, floor};
use crate::check::known_revisions::KnownRevisions;
use crate::check::{effects, final_reads, old_revisions};
use crate::history::{Error, History, Nanos, Outcome, Request, Response};
use crate::workload::final_reads::FINAL;

/// The error for a compacted revision.
const COMPACTED: &str = "etcdserver: mvcc: required revision has been compacted";

/// The error for a future revision.
const FUTURE: &str = "etcdserver: mvcc: required revision is a future revision";

mutations! {
    KEYS:
    old_revisions::CHECKER {
        "an available revision is rejected as compacted" => refuse_as_compacted,
        "an available revision is rejected as a future revision" => refuse_as_future,
        "a compacted revision is read" => read_compacted,
    }
    final_reads::CHECKER {
        "a member has a different hash" => other_hash,
        "a member accepts no write after all faults were healed" => no_write,
    }
}

fn refuse_as_compacted(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let at = draw(history, rng, |operation| {
        let revisions = effects::old_revisions(&operation.request);
        let floor = floor(history, operation.returned);
        matches!(operation.outcome, Outcome::Ok(_))
            && !revisions.is_empty()
            && revisions.iter().all(|revision| *revision >= floor)
    })?;
    history.operations[at].outcome = Outcome::Failed(Error::new(11, COMPACTED));
    Some(())
}

fn refuse_as_future(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let known = KnownRevisions::of(history);
    let at = draw(history, rng, |operation| {
        let revisions = effects::old_revisions(&operation.request);
        let there = known.before(operation.called);
        matches!(operation.outcome, Outcome::Ok(_))
            && !effects::may_be_old(&operation.request)
            && !revisions.is_empty()
            && revisions.iter().all(|revision| *revision <= there)
    })?;
    history.operations[at].outcome = Outcome::Failed(Error::new(11, FUTURE));
    Some(())
}

fn read_compacted(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let is_compacted = |revision: i64, at: Nanos| {
        let mut succeeded = history.successes();
        succeeded.any(|(op, _)| {
            matches!(&op.request, Request::Compact(compact) if compact.revision > revision)
                && op.returned < at
        })
    };
    let at = draw(history, rng, |operation| {
        matches!(&operation.request, Request::Range(range)
            if !range.serializable && is_compacted(range.revision, operation.called))
            && matches!(&operation.outcome, Outcome::Failed(error) if error.message == COMPACTED)
    })?;
    history.operations[at].outcome = Outcome::Ok(Response::Range(pb::RangeResponse::default()));
    Some(())
}

fn other_hash(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    change_response(history, rng, |operation, response| match response {
        Response::HashKv(response) if operation.workload == FINAL => {
            response.hash ^= 1;
            true
        }
        _ => false,
    })
}

fn no_write(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let member = rng.random_range(1..=3);
    for operation in &mut history.operations {
        let put = matches!(operation.request, Request::Put(_));
        if operation.workload == FINAL && operation.member == member && put {
            operation.outcome = Outcome::Unknown(Error::new(4, "no response in time"));
        }
    }
    Some(())
}
