//! History builders for the checkers' unit tests.

use baton_proto::etcdserverpb as pb;

use crate::history::{Answer, FaultStep, Member, Nanos, Operation, Outcome, Phase, Record};
use crate::plan::{Plan, Server};

/// A plan of which nothing matters.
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

/// The header of an answer of `member`.
pub fn header(member: Member, revision: i64) -> pb::ResponseHeader {
    pb::ResponseHeader {
        cluster_id: 0xc,
        member_id: 0xa0 + member,
        revision,
        raft_term: 2,
    }
}

/// A write of `a` that was acknowledged at a revision.
pub fn put_acknowledged(revision: i64, returned: Nanos) -> Operation {
    let answer = pb::PutResponse {
        header: Some(header(1, revision)),
        prev_kv: None,
    };
    Operation {
        id: 1,
        workload: "register".into(),
        client: 1,
        member: 1,
        called: 0,
        returned,
        request: pb::PutRequest {
            key: "a".into(),
            ..Default::default()
        }
        .into(),
        outcome: Outcome::Ok(Answer::Put(answer)),
    }
}

/// A step of the first fault of a plan, which is about the first member.
pub fn fault(kind: &str, at: Nanos, phase: Phase) -> Record {
    Record::Fault(FaultStep {
        fault: 0,
        kind: kind.into(),
        members: vec![1],
        at,
        phase,
    })
}
