//! The checkers of a run with an operator: one cluster serves, and it keeps every acknowledged write.
//!
//! Each operation is a transaction that reads all keys from some key on, and then creates a new key. The only excuse is a
//! [disaster recovery](MemberEvent::Recovered), which begins a new cluster and forfeits the writes that its copy may lack.

use std::collections::BTreeMap;
use std::ops::Range;

use baton_proto::etcdserverpb::ResponseHeader;
use baton_proto::etcdserverpb::request_op::Request::{RequestPut, RequestRange};
use baton_proto::etcdserverpb::response_op::Response::ResponseRange;
use baton_proto::mvccpb::KeyValue;

use crate::history::{History, MemberEvent, Operation, Request, Response};
use crate::units::Nanos;
use crate::verdict::{Judgement, Violation};

/// An acknowledged transaction.
struct Write<'a> {
    op: &'a Operation,
    header: ResponseHeader,
    key: &'a [u8],
    read_from: &'a [u8],
    found: &'a [KeyValue],
}

impl<'a> Write<'a> {
    fn parse((op, response): (&'a Operation, &'a Response)) -> Option<Self> {
        let (Request::Txn(request), Response::Txn(txn)) = (&op.request, response) else {
            return None;
        };
        let step = |index: usize| request.success.get(index)?.request.as_ref();
        let read = txn.responses.first()?.response.as_ref()?;
        match (step(0)?, step(1)?, read) {
            (RequestRange(range), RequestPut(put), ResponseRange(read)) => Some(Self {
                op,
                header: response.header(),
                key: &put.key,
                read_from: &range.key,
                found: &read.kvs,
            }),
            _ => None,
        }
    }

    fn contradicts(&self, earlier: &Self, what: String) -> Violation {
        let violation = Violation::new(what).by([earlier.op.id, self.op.id]);
        violation.at(self.op.returned)
    }
}

/// Runs the checkers `one cluster` and `durability`.
pub fn judge(history: &History) -> [Judgement; 2] {
    let writes: Vec<_> = history.successes().filter_map(Write::parse).collect();
    let recoveries = history.members.iter().filter_map(|step| match step.event {
        MemberEvent::Recovered { copied } => Some(copied..step.at),
        _ => None,
    });
    let recoveries: Vec<_> = recoveries.collect();
    [
        one_cluster(&writes, &recoveries),
        durability(&writes, &recoveries),
    ]
}

fn one_cluster(writes: &[Write<'_>], recoveries: &[Range<Nanos>]) -> Judgement {
    let mut judgement = Judgement::new(
        "one cluster",
        "Between two disaster recoveries, one cluster acknowledges all writes, and assigns each revision once.",
    );
    judgement.count("writes acknowledged", writes.len());
    judgement.count("disaster recoveries", recoveries.len());
    let (mut first_writes, mut revisions) = (BTreeMap::new(), BTreeMap::new());
    for write in writes {
        let epoch = recoveries.partition_point(|it| it.end < write.op.returned);
        let (host, header) = (write.op.member, write.header);
        let first = *first_writes.entry(epoch).or_insert(write);
        if first.header.cluster_id != header.cluster_id {
            let what = format!(
                "m{host} serves cluster {:x}, but m{} served cluster {:x}",
                header.cluster_id, first.op.member, first.header.cluster_id
            );
            judgement.violated(write.contradicts(first, what));
        } else if let Some(other) = revisions.insert((epoch, header.revision), write) {
            let what = format!(
                "m{} and m{host} acknowledged different writes at revision {}",
                other.op.member, header.revision
            );
            judgement.violated(write.contradicts(other, what));
        }
    }
    judgement
}

fn durability(writes: &[Write<'_>], recoveries: &[Range<Nanos>]) -> Judgement {
    let mut judgement = Judgement::new(
        "durability",
        "Every later read returns an acknowledged write, unless the cluster was recovered from an older copy.",
    );
    for write in writes {
        let acknowledged = write.op.returned;
        let recovery = recoveries.iter().find(|it| it.contains(&acknowledged));
        let forfeited = recovery.map_or(Nanos::MAX, |it| it.end);
        let readers = writes.iter().filter(|it| {
            acknowledged < it.op.called && it.op.returned < forfeited && it.read_from <= write.key
        });
        for reader in readers {
            if !reader.found.iter().any(|it| it.key == write.key) {
                let what = format!(
                    "m{} lacks the write that m{} acknowledged at revision {}",
                    reader.op.member, write.op.member, write.header.revision
                );
                judgement.violated(reader.contradicts(write, what));
                break;
            }
            judgement.count("writes found", 1);
        }
    }
    judgement
}

#[cfg(test)]
mod tests {
    use baton_proto::etcdserverpb as pb;

    use super::*;
    use crate::check::testing::{header, observed, operation};
    use crate::history::{Outcome, Record};
    use crate::workload::kv_ops::{batch, get, put};

    /// Returns the write of `key`, at ten times that time, to a cluster that has the keys `found`.
    fn write(cluster_id: u64, found: &[u8], key: u8) -> Record {
        let pair = |key: &u8| KeyValue {
            key: vec![*key].into(),
            ..KeyValue::default()
        };
        let response = Some(ResponseRange(pb::RangeResponse {
            kvs: found.iter().map(pair).collect(),
            ..pb::RangeResponse::default()
        }));
        let outcome = Outcome::Ok(Response::Txn(pb::TxnResponse {
            header: Some(ResponseHeader {
                cluster_id,
                ..header(1, found.len() as i64)
            }),
            succeeded: true,
            responses: vec![pb::ResponseOp { response }],
        }));
        let request = batch([RequestRange(get("\0")), RequestPut(put(&[key], "", 0))]);
        let at = 10 * u64::from(key);
        Record::Operation(operation("", at, at..at + 1, request, outcome))
    }

    /// Counts each checker's violations in a history that continues after the writes of the keys 1 and 2.
    fn violations<const N: usize>(rest: [Record; N]) -> [usize; 2] {
        let records = [write(7, &[], 1), write(7, &[1], 2)].into_iter();
        judge(&History::of(records.chain(rest))).map(|it| it.violations.len())
    }

    #[test]
    fn a_second_cluster_is_a_violation_even_with_the_same_id() {
        assert_eq!(violations([write(7, &[1, 2], 3)]), [0, 0]);
        assert_eq!(violations([write(8, &[1, 2], 3)]), [1, 0]);
        assert_eq!(violations([write(7, &[1], 3)]), [1, 1]);
    }

    #[test]
    fn a_recovery_excuses_only_the_writes_after_its_copy() {
        let recovery = || observed(1, 25, MemberEvent::Recovered { copied: 15 });
        assert_eq!(violations([recovery(), write(8, &[1], 3)]), [0, 0]);
        assert_eq!(violations([recovery(), write(8, &[], 3)]), [0, 1]);
    }
}
