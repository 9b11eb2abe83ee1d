//! Divergence checker: members have the same state hash after each Raft log entry, whenever and however often
//! they apply it.

use std::collections::{BTreeMap, BTreeSet};

use baton_proto::etcdserverpb::AlarmType;

use crate::history::{History, Member, MemberEvent, Nanos, Request, Response};
use crate::verdict::{Judgement, Violation};
use crate::workload::final_reads::FINAL;

/// The checker's name.
pub const CHECKER: &str = "hashes";

/// The guarantee, as shown in reports.
const PROMISE: &str = "Revisions are unique, increase by one for each request that changes data, and are the same on every member.";

/// Judges a history. Facts: `state hashes`, `indexes compared`, `HashKV` and `revisions compared`, both
/// also `under load`, `alarms read`.
pub fn judge(history: &History) -> Judgement {
    let mut judgement = Judgement::new(CHECKER, PROMISE);
    states(history, &mut judgement);
    key_spaces(history, &mut judgement);
    alarms(history, &mut judgement);
    judgement
}

/// The first report about a log position, and whether another member confirmed it.
struct FirstReport<T> {
    member: Member,
    said: T,
    confirmed: bool,
}

fn states(history: &History, judgement: &mut Judgement) {
    let mut indexes: BTreeMap<u64, FirstReport<(u64, u64)>> = BTreeMap::new();
    let mut parted: Option<(u64, Violation)> = None;
    for step in &history.members {
        let MemberEvent::StateHash { index, term, hash } = step.event else {
            continue;
        };
        judgement.count("state hashes", 1);
        let first = indexes.entry(index).or_insert(FirstReport {
            member: step.member,
            said: (term, hash),
            confirmed: false,
        });
        if first.said == (term, hash) {
            first.confirmed |= first.member != step.member;
            continue;
        }
        // Only the first divergent entry matters, since all later hashes differ because of it.
        if parted.as_ref().is_none_or(|(before, _)| index < *before) {
            let (other_term, other) = first.said;
            let what = format!(
                "after index {index} the state hash of member {} is {hash:016x} (term {term}), but that of member {} is \
                 {other:016x} (term {other_term})",
                step.member, first.member
            );
            parted = Some((index, Violation::new(what).at(step.at)));
        }
    }
    let compared = indexes.values().filter(|first| first.confirmed);
    judgement.count("indexes compared", compared.count());
    if let Some((_, violation)) = parted {
        judgement.violated(violation);
    }
}

fn key_spaces(history: &History, judgement: &mut Judgement) {
    let mut hashes: BTreeMap<(i64, i64), (FirstReport<u32>, u64)> = BTreeMap::new();
    let mut compared_under_load = BTreeSet::new();
    for (op, response) in history.successes() {
        let (Request::HashKv(request), Response::HashKv(response)) = (&op.request, response) else {
            continue;
        };
        judgement.count("HashKV", 1);
        let under_load = op.workload != FINAL;
        judgement.count("HashKV under load", usize::from(under_load));
        // Newer servers report the hashed revision. Others hash the requested one, or the latest.
        let said = [response.hash_revision, request.revision];
        let newest = response.header.unwrap_or_default().revision;
        let revision = said.into_iter().find(|revision| *revision != 0);
        let revision = revision.unwrap_or(newest);
        let place = (revision, response.compact_revision);
        let (first, by) = hashes.entry(place).or_insert((
            FirstReport {
                member: op.member,
                said: response.hash,
                confirmed: false,
            },
            op.id,
        ));
        if first.said == response.hash {
            let compared = first.member != op.member;
            first.confirmed |= compared;
            if compared && under_load {
                compared_under_load.insert(place);
            }
            continue;
        }
        let what = format!(
            "HashKV at revision {revision} (compact revision {}) is {} at member {}, but {} at member {}",
            response.compact_revision, response.hash, op.member, first.said, first.member
        );
        judgement.violated(
            Violation::new(what)
                .by([*by, op.id])
                .at_revision(revision)
                .at(op.returned),
        );
    }
    let compared = hashes.values().filter(|(first, _)| first.confirmed);
    judgement.count("revisions compared", compared.count());
    let fact = "revisions compared under load";
    judgement.count(fact, compared_under_load.len());
}

/// Reports the alarms of a server that compares its members itself.
fn alarms(history: &History, judgement: &mut Judgement) {
    let mut raised: BTreeMap<u64, (u64, Nanos)> = BTreeMap::new();
    for (op, response) in history.successes() {
        let Response::Alarm(response) = response else {
            continue;
        };
        judgement.count("alarms read", 1);
        for alarm in &response.alarms {
            if alarm.alarm == AlarmType::Corrupt as i32 {
                let first = (op.id, op.returned);
                raised.entry(alarm.member_id).or_insert(first);
            }
        }
    }
    for (id, (op, at)) in raised {
        let what = format!("a CORRUPT alarm was raised for member {id:x}");
        judgement.violated(Violation::new(what).by([op]).at(at));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::testing::{observed, operation};
    use crate::history::{Operation, Outcome, Record};
    use baton_proto::etcdserverpb as pb;

    fn state(member: Member, index: u64, hash: u64) -> Record {
        let term = 1;
        observed(member, index, MemberEvent::StateHash { index, term, hash })
    }

    fn completed(member: Member, request: Request, response: Response) -> Record {
        let call = operation("maintenance", member, 1..2, request, Outcome::Ok(response));
        Record::Operation(Operation { member, ..call })
    }

    fn hash_kv(member: Member, compact_revision: i64, hash: u32) -> Record {
        let response = pb::HashKvResponse {
            hash,
            compact_revision,
            ..Default::default()
        };
        let request = pb::HashKvRequest { revision: 9 };
        completed(member, request.into(), Response::HashKv(response))
    }

    #[test]
    fn equal_hashes_are_compared_and_pass() {
        let records = [1, 2, 3].map(|member| state(member, 7, 0xabc));
        let keys = [1, 2, 3].map(|member| hash_kv(member, 2, 5));
        let judged = judge(&History::of(records.into_iter().chain(keys)));
        assert_eq!(judged.violations, []);
        assert_eq!(judged.facts["indexes compared"], 1);
        assert_eq!(judged.facts["revisions compared"], 1);
    }

    #[test]
    fn the_first_index_at_which_members_part_is_named() {
        let one = (5..10).map(|index| state(1, index, index));
        let other = (5..10).map(|index| state(2, index, index + u64::from(index >= 7)));
        let judged = judge(&History::of(one.chain(other)));
        assert_eq!(judged.violations.len(), 1);
        assert!(judged.violations[0].what.starts_with("after index 7 "));
    }

    #[test]
    fn key_spaces_are_compared_only_if_they_are_compacted_alike() {
        let alike = judge(&History::of([hash_kv(1, 2, 5), hash_kv(2, 2, 6)]));
        assert_eq!(alike.violations.len(), 1);
        let not_alike = judge(&History::of([hash_kv(1, 2, 5), hash_kv(2, 3, 6)]));
        assert_eq!(not_alike.violations, []);
    }

    #[test]
    fn an_alarm_of_corruption_is_a_violation() {
        let alarm = pb::AlarmMember {
            member_id: 7,
            alarm: AlarmType::Corrupt as i32,
        };
        let response = pb::AlarmResponse {
            header: None,
            alarms: vec![alarm],
        };
        let request = pb::AlarmRequest::default().into();
        let judged = judge(&History::of([completed(
            1,
            request,
            Response::Alarm(response),
        )]));
        assert_eq!(judged.violations.len(), 1);
    }
}
