//! History builders for the checkers' unit tests.

use std::ops::Range;

use baton_proto::etcdserverpb as pb;

use crate::history::{
    FaultStep, Member, MemberEvent, MemberStep, Nanos, Operation, Outcome, Phase, Record, Request,
    Response,
};
use crate::plan::{Plan, Server};
use crate::workload::kv_ops::put;

/// A placeholder plan.
pub fn plan() -> Plan {
    Plan {
        name: "a test".into(),
        seed: 0,
        members: 3,
        server: Server::default(),
        duration_ms: 10_000,
        workloads: Vec::new(),
        faults: Vec::new(),
        gates: Vec::new(),
    }
}

/// A response header from `member`.
pub fn header(member: Member, revision: i64) -> pb::ResponseHeader {
    pb::ResponseHeader {
        cluster_id: 0xc,
        member_id: 0xa0 + member,
        revision,
        raft_term: 2,
    }
}

/// A call of client 1 to member 1, from its invocation to its completion.
pub fn operation(
    workload: &str,
    id: u64,
    during: Range<Nanos>,
    request: impl Into<Request>,
    outcome: Outcome,
) -> Operation {
    Operation {
        id,
        workload: workload.into(),
        client: 1,
        member: 1,
        called: during.start,
        returned: during.end,
        request: request.into(),
        outcome,
    }
}

/// An observation of a member.
pub fn observed(member: Member, at: Nanos, event: MemberEvent) -> Record {
    Record::Member(MemberStep { member, at, event })
}

/// The status of a member that leads in `term`.
pub fn leads(member: Member, term: u64, at: Nanos) -> Record {
    let status = MemberEvent::Status {
        leads: true,
        term,
        applied_index: 1,
        revision: 1,
    };
    observed(member, at, status)
}

/// A write of `a` that was acknowledged at a revision.
pub fn put_acknowledged(revision: i64, returned: Nanos) -> Operation {
    let response = pb::PutResponse {
        header: Some(header(1, revision)),
        prev_kv: None,
    };
    let outcome = Outcome::Ok(Response::Put(response));
    operation("register", 1, 0..returned, put("a", "", 0), outcome)
}

/// A step of the first fault of a plan, which targets the first member.
pub fn fault(kind: &str, at: Nanos, phase: Phase) -> Record {
    Record::Fault(FaultStep {
        fault: 0,
        kind: kind.into(),
        members: vec![1],
        at,
        phase,
    })
}
