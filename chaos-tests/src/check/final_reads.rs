//! Final-read checker: after healing, every member responds, and all members have the same `HashKV` at one
//! revision.
//!
//! The contents of the final reads are checked together with all other reads.

use std::collections::{BTreeMap, BTreeSet};

use crate::history::{History, Member, Request, Response};
use crate::verdict::{Judgement, Violation};
use crate::workload::final_reads::FINAL;

/// The checker's name.
pub const CHECKER: &str = "final reads";

/// Judges a history.
pub fn judge(history: &History) -> Judgement {
    let mut judgement = Judgement::new(
        CHECKER,
        "Revisions are the same on every member, and every member of a healed cluster serves requests again.",
    );
    let last = || history.operations.iter().filter(|op| op.workload == FINAL);
    let mut requested: BTreeMap<Member, BTreeSet<&str>> = BTreeMap::new();
    for operation in last() {
        let requested = requested.entry(operation.member).or_default();
        requested.insert(operation.request.name());
    }
    let mut hashes: BTreeMap<(i64, i64), (u32, u64, Member)> = BTreeMap::new();
    let mut hashed: BTreeMap<(i64, i64), BTreeSet<Member>> = BTreeMap::new();
    let succeeded = history.successes().filter(|(op, _)| op.workload == FINAL);
    for (operation, response) in succeeded {
        if let Some(requested) = requested.get_mut(&operation.member) {
            requested.remove(operation.request.name());
        }
        match (&operation.request, response) {
            (Request::Put(_), _) => judgement.count("members that took a write", 1),
            (Request::Range(_), _) => judgement.count("members that were read", 1),
            (Request::HashKv(request), Response::HashKv(response)) => {
                judgement.count("hashes", 1);
                let at = (request.revision, response.compact_revision);
                hashed.entry(at).or_default().insert(operation.member);
                let own = (response.hash, operation.id, operation.member);
                let (hash, by, member) = *hashes.entry(at).or_insert(own);
                if hash == response.hash {
                    continue;
                }
                judgement.violated(
                    Violation::new(format!(
                        "at revision {} the hash is {hash:x} at member {member} and {:x} at member {}",
                        request.revision, response.hash, operation.member
                    ))
                    .by([by, operation.id])
                    .at_revision(request.revision)
                    .at(operation.returned),
                );
            }
            _ => {}
        }
    }
    // Members that have forgotten more than others cannot be compared with them.
    let alike = hashed.values().map(BTreeSet::len).max();
    let compared = alike.filter(|members| *members > 1).unwrap_or_default();
    judgement.count("members whose hashes were compared", compared);
    for (member, unread) in requested {
        if !unread.is_empty() {
            let operations = last()
                .filter(|op| op.member == member && unread.contains(op.request.name()))
                .map(|op| op.id);
            judgement.violated(
                Violation::new(format!(
                    "member {member} served no {} after all faults were healed",
                    unread.iter().copied().collect::<Vec<_>>().join(", no ")
                ))
                .by(operations),
            );
        }
    }
    judgement
}

#[cfg(test)]
mod tests {
    use baton_proto::etcdserverpb as pb;

    use super::*;
    use crate::check::testing::operation;
    use crate::history::{Operation, Outcome, Record};

    /// How many members could be compared that had compacted their history so far.
    fn compared(compacted: [i64; 3]) -> u64 {
        let hashed = (1..).zip(compacted).map(|(member, compact_revision)| {
            let response = pb::HashKvResponse {
                compact_revision,
                ..Default::default()
            };
            let request = pb::HashKvRequest { revision: 9 };
            let outcome = Outcome::Ok(Response::HashKv(response));
            let call = operation(FINAL, member, 1..2, request, outcome);
            Record::Operation(Operation { member, ..call })
        });
        judge(&History::of(hashed)).facts["members whose hashes were compared"]
    }

    #[test]
    fn members_that_have_forgotten_more_than_others_are_not_compared_with_them() {
        assert_eq!(compared([5, 5, 5]), 3);
        assert_eq!(compared([5, 7, 5]), 2);
        assert_eq!(compared([5, 6, 7]), 0);
    }
}
