//! Lease checker: a lease never expires before its TTL has passed since the last acknowledged keep-alive, and
//! expires soon afterwards, even across leader changes.
//!
//! * No response or key deletion shows a lease as gone before its TTL has passed, counted from the invocation of the last
//!   acknowledged renewal, unless a client may have revoked it.
//! * A lease is gone within its TTL plus an election timeout and some slack, counted from the last renewal, leader change or
//!   fault. This is not checked if the run ends with a fault.
//! * However often the leader changes, a lease is gone once the cluster has had a leader for 2.4
//!   TTLs, two election timeouts and that slack since the last renewal.
//! * All keys of a lease are deleted in one revision, and none is attached later.
//! * No renewal succeeds after the lease was revoked or seen to be gone.
//! * Members agree on the remaining TTL, and list the lease while it certainly exists.
//! * No lease ID is issued twice.

pub(crate) mod account;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;

use self::account::{Account, Promise, accounts};
use super::deleters::Deleters;
use super::event_log::{self, EventLog};
use super::timing::Timing;
use crate::history::{History, Nanos, Response, nanos};
use crate::model::FIRST_REVISION;
use crate::verdict::{Judgement, Violation};

/// How long a lease may outlive its TTL in the absence of faults.
#[derive(Debug, Clone, Copy)]
pub struct Slack {
    /// The election timeout, by which a new leader extends every lease.
    pub election: Duration,
    /// Allowance for the expiry check's interval and for a busy machine.
    pub other: Duration,
}

impl Slack {
    /// Returns the slack for servers with this election timeout.
    pub fn of_election(election: Duration) -> Self {
        let other = Duration::from_secs(3);
        Self { election, other }
    }

    fn nanos(self) -> Nanos {
        nanos(self.election + self.other)
    }
}

/// The checker's name.
pub const CHECKER: &str = "lease";

/// The guarantee, as shown in reports.
const PROMISE: &str = "A lease lasts at least its TTL from the last acknowledged keepalive and expires soon after that, even \
     across leader changes.";

/// Judges the leases of a history, of all workloads.
pub fn judge(history: &History, slack: Slack) -> Judgement {
    let mut judge = Judge {
        judgement: Judgement::new(CHECKER, PROMISE),
        accounts: accounts(history),
        timing: Timing::of(history),
        slack,
    };
    judge.grants();
    judge.renewals();
    judge.sightings();
    let witness = event_log::gather(history);
    if let Some(lost) = &witness.lost {
        judge.judgement.inconclusive.push(lost.clone());
    }
    judge.log(&witness, &Deleters::of(history));
    judge.times_to_live();
    judge.lists(history);
    judge.judgement
}

struct Judge {
    judgement: Judgement,
    accounts: BTreeMap<i64, Account>,
    timing: Timing,
    slack: Slack,
}

impl Judge {
    fn violated(&mut self, violation: Violation) {
        self.judgement.violated(violation);
    }

    /// Checks that no lease ID is granted again while its first holder can rely on it.
    fn grants(&mut self) {
        for (id, account) in &self.accounts {
            self.judgement.count("granted", account.grants.len());
            for pair in account.grants.windows(2) {
                let [first, second] = pair else { continue };
                let promised = account.promised_by(second.called);
                let could_end = account.may_be_revoked_by(second.returned);
                if !could_end && promised.is_some_and(|until| second.returned < until) {
                    let what = format!("lease {id:x} was granted twice");
                    self.judgement.violated(
                        Violation::new(what)
                            .by([first.op, second.op])
                            .at(second.returned),
                    );
                }
            }
        }
    }

    /// No renewal succeeds once the lease is known to be gone.
    fn renewals(&mut self) {
        let mut survivals = 0;
        for (id, account) in &self.accounts {
            self.judgement
                .count("renewals acknowledged", account.renewals.len());
            self.judgement.count(
                "revocations",
                account
                    .revocations
                    .iter()
                    .filter(|r| r.acknowledged.is_some())
                    .count(),
            );
            let Some(granted) = account.grants.first().map(|grant| grant.returned) else {
                continue;
            };
            let last = account.renewals.iter().map(|renewal| renewal.called).max();
            survivals += self.timing.leader_changes(granted, last.unwrap_or(0));
            let Some(gone) = account.known_gone() else {
                continue;
            };
            for renewal in account.renewals.iter().filter(|r| r.called > gone.at) {
                let what = format!("lease {id:x} was renewed after {}", gone.how);
                self.judgement.violated(
                    Violation::new(what)
                        .by([gone.op, renewal.op])
                        .at(renewal.returned),
                );
            }
            for left in account.left.iter().filter(|left| left.called > gone.at) {
                let what = format!(
                    "member {} reported lease {id:x} as alive after {}",
                    left.member, gone.how
                );
                self.judgement.violated(
                    Violation::new(what)
                        .by([gone.op, left.op])
                        .at(left.returned),
                );
            }
        }
        self.judgement.count("survived a leader change", survivals);
    }

    /// Checks that no response shows a lease as gone too early, or as alive too late.
    fn sightings(&mut self) {
        let mut violations = Vec::new();
        for (id, account) in &self.accounts {
            for gone in &account.gone {
                self.judgement.count("answers that a lease is gone", 1);
                let promised = account.promised_by(gone.returned);
                if account.may_be_revoked_by(gone.returned) {
                    continue;
                }
                if let Some(until) = promised
                    && account.was_granted_by(gone.called)
                    && gone.returned < until
                {
                    violations.push(early(*id, gone.returned, until).by([gone.op]));
                }
            }
            for left in &account.left {
                let late = self.late(account, left.called);
                if let Some(until) = late {
                    let what = format!(
                        "lease {id:x} was still alive {} ms after it should have expired",
                        (left.called - until) / 1_000_000
                    );
                    violations.push(Violation::new(what).by([left.op]).at(left.called));
                }
            }
        }
        self.judgement.violations.extend(violations);
    }

    /// Returns the deadline of a lease that was alive at `at`, if that deadline had passed.
    fn late(&self, account: &Account, at: Nanos) -> Option<Nanos> {
        let in_one_term = self.due(account, at).filter(|until| at > *until);
        in_one_term.or_else(|| self.late_across_terms(account, at))
    }

    fn late_across_terms(&self, account: &Account, at: Nanos) -> Option<Nanos> {
        account.ttl?;
        let (renewed, election) = (account.last_renewed(at)?, nanos(self.slack.election));
        let ttl = nanos(Duration::from_secs(account.longest_ttl.cast_unsigned()));
        let allowed = ttl / 5 * 12 + election + self.slack.nanos();
        let unrenewed = self.timing.time_under_leaders(renewed, at, election);
        unrenewed.checked_sub(allowed).map(|excess| at - excess)
    }

    /// Returns the deadline of a lease that was alive at `at`, provided that no disturbance intervenes.
    fn due(&self, account: &Account, at: Nanos) -> Option<Nanos> {
        let calm = self.timing.calm_since(at)?;
        let renewed = account.last_renewed(at)?;
        account.ttl?;
        let ttl = Duration::from_secs(account.longest_ttl.cast_unsigned());
        Some(renewed.max(calm) + nanos(ttl) + self.slack.nanos())
    }

    /// Checks in the event log when the keys of each lease were deleted, and that they were deleted together.
    fn log(&mut self, witness: &EventLog, deleters: &Deleters) {
        let mut leases: BTreeMap<i64, BTreeSet<Bytes>> = BTreeMap::new();
        let mut lease_of: BTreeMap<Bytes, i64> = BTreeMap::new();
        let mut ended: BTreeMap<i64, i64> = BTreeMap::new();
        let revoked = self.revoked();
        for (revision, seen) in (FIRST_REVISION + 1..).zip(&witness.revisions) {
            let mut gone: BTreeMap<i64, BTreeSet<Bytes>> = BTreeMap::new();
            let mut put = Vec::new();
            for kv in seen.events.iter().filter_map(|event| {
                let kv = event.kv.as_ref()?;
                if event.r#type == 0 {
                    put.push(kv);
                    return None;
                }
                Some(kv)
            }) {
                if let Some(lease) = lease_of.get(&kv.key) {
                    gone.entry(*lease).or_default().insert(kv.key.clone());
                }
            }
            for (lease, keys) in &gone {
                let by_lease = keys
                    .iter()
                    .any(|key| !deleters.may_have(key, revision, &self.timing));
                if by_lease && self.accounts.get(lease).is_some_and(Account::is_single) {
                    let all = leases.get(lease).cloned().unwrap_or_default();
                    match self.not_its_end(*lease, keys, &all, seen.at) {
                        Some(violation) => {
                            self.violated(violation.at_revision(revision).at(seen.at));
                        }
                        None => {
                            self.end(*lease, revision);
                            ended.insert(*lease, revision);
                        }
                    }
                    self.judgement
                        .count("keys that went with a lease", keys.len());
                }
                for key in keys {
                    lease_of.remove(key);
                    if let Some(all) = leases.get_mut(lease) {
                        all.remove(key);
                    }
                }
            }
            for kv in put {
                if let Some(before) = lease_of.remove(&kv.key)
                    && let Some(keys) = leases.get_mut(&before)
                {
                    keys.remove(&kv.key);
                }
                if kv.lease == 0 {
                    continue;
                }
                if let Some(end) = ended.get(&kv.lease) {
                    let key = String::from_utf8_lossy(&kv.key);
                    let what = format!(
                        "{key} was attached to lease {:x}, which had ended at revision {end}",
                        kv.lease
                    );
                    self.violated(Violation::new(what).at_revision(revision).at(seen.at));
                }
                lease_of.insert(kv.key.clone(), kv.lease);
                leases.entry(kv.lease).or_default().insert(kv.key.clone());
            }
            for (_, lease, op) in revoked.iter().filter(|(at, _, _)| *at == revision) {
                if let Some(key) = leases.get(lease).and_then(BTreeSet::first) {
                    let key = String::from_utf8_lossy(key);
                    let what =
                        format!("{key} was not deleted when its lease {lease:x} was revoked");
                    self.violated(Violation::new(what).by([*op]).at_revision(revision));
                }
            }
        }
        let last = FIRST_REVISION + i64::try_from(witness.revisions.len()).unwrap_or(i64::MAX);
        if witness.lost.is_none() {
            self.what_is_left(&leases, last);
        }
    }

    /// Returns the violation, if any, in a revision that deleted the keys `gone` of a lease without being that lease's end.
    fn not_its_end(
        &self,
        lease: i64,
        gone: &BTreeSet<Bytes>,
        all: &BTreeSet<Bytes>,
        at: Nanos,
    ) -> Option<Violation> {
        let account = self.accounts.get(&lease)?;
        let renewals = account.renewals.iter();
        let shows = renewals.map(|renewal| (renewal.called, renewal.op));
        let shows = shows.chain(account.left.iter().map(|left| (left.called, left.op)));
        let revoked = account.revocations.iter();
        let revoked = revoked.filter(|revocation| revocation.acknowledged.is_some());
        let shows = shows.chain(revoked.map(|revocation| (revocation.called, revocation.op)));
        if let Some((_, op)) = shows.filter(|(called, _)| *called > at).min() {
            let what = format!(
                "{} was deleted although its lease {lease:x} was still alive",
                named(gone)
            );
            return Some(Violation::new(what).by([op]));
        }
        let left: BTreeSet<Bytes> = all.difference(gone).cloned().collect();
        (!left.is_empty()).then(|| {
            let (gone, left) = (named(gone), named(&left));
            Violation::new(format!(
                "the keys of lease {lease:x} were not deleted atomically: {gone} was deleted, but {left} was not"
            ))
        })
    }

    /// Returns the revision, lease and operation of each revocation.
    fn revoked(&self) -> Vec<(i64, i64, u64)> {
        let single = self
            .accounts
            .iter()
            .filter(|(_, account)| account.is_single());
        single
            .flat_map(|(id, account)| {
                let revocations = account.revocations.iter();
                revocations.filter_map(|r| Some((r.acknowledged?, *id, r.op)))
            })
            .collect()
    }

    /// Checks an expiry: the keys of a lease were deleted at `revision`, and not by a client.
    fn end(&mut self, lease: i64, revision: i64) {
        let Some(account) = self.accounts.get(&lease) else {
            return;
        };
        let known = self.timing.known(revision);
        if account.may_be_revoked_by(known) {
            return;
        }
        self.judgement.count("expired", 1);
        let renewed = account.last_renewed(known).unwrap_or(0);
        if self.timing.leader_changes(renewed, known) > 0 {
            self.judgement.count("expired across a leader change", 1);
        }
        if let Some(until) = account.promised_by(known)
            && known < until
        {
            let renewal = account.promises_by(known).map(|promise| promise.op).last();
            self.judgement
                .violated(early(lease, known, until).by(renewal).at_revision(revision));
        }
        let at = self.timing.not_before(revision);
        // An expiry cannot be called late if a disturbance precedes its deadline.
        let due = self.due(account, at);
        let is_judged = due.is_some_and(|until| until < self.timing.calm_until(at));
        let fact = "ends judged for being late";
        self.judgement.count(fact, usize::from(is_judged));
        if let Some(until) = self.late(account, at) {
            let what = format!(
                "lease {lease:x} expired at least {} ms late",
                (at - until) / 1_000_000
            );
            self.judgement
                .violated(Violation::new(what).at_revision(revision).at(known));
        }
    }

    /// Reports keys that remain after the last event although their leases were overdue.
    fn what_is_left(&mut self, leases: &BTreeMap<i64, BTreeSet<Bytes>>, last: i64) {
        let at = self.timing.not_before(last + 1);
        let mut violations = Vec::new();
        for (lease, keys) in leases {
            let Some(account) = self.accounts.get(lease) else {
                continue;
            };
            if let Some(key) = keys.first()
                && let Some(until) = self.late(account, at)
            {
                let what = format!(
                    "{} still exists at revision {last}, although its lease {lease:x} should have expired {} ms earlier",
                    String::from_utf8_lossy(key),
                    (at - until) / 1_000_000
                );
                violations.push(Violation::new(what).at_revision(last).at(at));
            }
        }
        self.judgement.violations.extend(violations);
    }

    /// Checks that each reported TTL lies within its bounds and names the right granted TTL.
    fn times_to_live(&mut self) {
        let mut violations = Vec::new();
        for (id, account) in &self.accounts {
            let Some(ttl) = account.ttl.filter(|_| account.is_single()) else {
                continue;
            };
            for left in account
                .left
                .iter()
                .filter(|left| left.granted_ttl.is_some())
            {
                self.judgement.count("times to live compared", 1);
                let promised = account.promised_before(left.called);
                let least = promised.map_or(0, |until| {
                    until.saturating_sub(left.returned) / 1_000_000_000
                });
                let upper_bound = ttl.cast_unsigned() + self.slack.election.as_secs() + 2;
                let reported = left.ttl.cast_unsigned();
                if reported < least || reported > upper_bound {
                    let what = format!(
                        "member {} reported a remaining TTL of {reported} s for lease {id:x}, expected {least} to {upper_bound} s",
                        left.member
                    );
                    violations.push(Violation::new(what).by([left.op]).at(left.returned));
                }
                if left.granted_ttl != Some(ttl) {
                    let what = format!(
                        "member {} reported a granted TTL of {} s for lease {id:x}, expected {ttl} s",
                        left.member,
                        left.granted_ttl.unwrap_or_default()
                    );
                    violations.push(Violation::new(what).by([left.op]).at(left.returned));
                }
            }
        }
        self.judgement.violations.extend(violations);
    }

    /// Checks that the member that granted a lease lists it while it certainly exists.
    fn lists(&mut self, history: &History) {
        let mut violations = Vec::new();
        for (op, response) in history.successes() {
            let Response::LeaseLeases(list) = response else {
                continue;
            };
            let listed: BTreeSet<i64> = list.leases.iter().map(|lease| lease.id).collect();
            for (id, account) in &self.accounts {
                // A member that is ahead of this one may have granted the ID again.
                let grants = account.grants.iter();
                let last = grants
                    .filter(|grant| grant.called < op.returned)
                    .max_by_key(|grant| grant.called);
                let by_it = |grant: &&Promise| grant.member == op.member;
                let Some(granted) = last.filter(by_it).filter(|g| g.returned < op.called) else {
                    continue;
                };
                let is_there = account
                    .promised_before(op.called)
                    .is_some_and(|until| op.returned < until)
                    && !account.may_be_revoked_by(op.returned);
                if !is_there {
                    continue;
                }
                self.judgement.count("leases looked for in lists", 1);
                if !listed.contains(id) {
                    let what = format!(
                        "member {} did not list lease {id:x}, which it had granted",
                        op.member
                    );
                    violations.push(Violation::new(what).by([granted.op, op.id]).at(op.returned));
                }
            }
        }
        self.judgement.violations.extend(violations);
    }
}

fn early(lease: i64, at: Nanos, until: Nanos) -> Violation {
    let what = format!(
        "lease {lease:x} expired {} ms early",
        (until - at).div_ceil(1_000_000)
    );
    Violation::new(what).at(at)
}

/// Formats a list of keys.
fn named(keys: &BTreeSet<Bytes>) -> String {
    let keys: Vec<_> = keys
        .iter()
        .map(|key| String::from_utf8_lossy(key))
        .collect();
    keys.join(", ")
}

#[cfg(test)]
mod tests {
    use baton_proto::etcdserverpb as pb;
    use baton_proto::mvccpb::{Event, KeyValue};

    use super::*;
    use crate::check::testing::{self, fault, header, put_acknowledged};
    use crate::history::{
        Member, MemberEvent, Operation, Outcome, Phase, Record, Request, WatchEvent, WatchStep,
    };

    const LEASE: i64 = 7;
    const SECOND: Nanos = 1_000_000_000;

    fn operation(member: Member, at: Nanos, request: Request, response: Response) -> Operation {
        let during = at..at + SECOND / 10;
        Operation {
            member,
            ..testing::operation("lease", at, during, request, Outcome::Ok(response))
        }
    }

    fn granted_for(ttl: i64, member: Member, at: Nanos) -> Operation {
        let request = pb::LeaseGrantRequest { id: LEASE, ttl };
        let response = pb::LeaseGrantResponse {
            header: Some(header(1, 1)),
            id: LEASE,
            ttl,
            ..Default::default()
        };
        operation(member, at, request.into(), Response::LeaseGrant(response))
    }

    fn there(ttl: i64, at: Nanos) -> Operation {
        let response = pb::LeaseTimeToLiveResponse {
            header: Some(header(1, 1)),
            id: LEASE,
            ttl,
            granted_ttl: 9,
            ..Default::default()
        };
        let request = pb::LeaseTimeToLiveRequest {
            id: LEASE,
            keys: false,
        };
        operation(1, at, request.into(), Response::LeaseTimeToLive(response))
    }

    fn not_listed(member: Member, at: Nanos) -> Operation {
        let response = pb::LeaseLeasesResponse {
            header: Some(header(1, 1)),
            leases: Vec::new(),
        };
        let request = pb::LeaseLeasesRequest {}.into();
        operation(member, at, request, Response::LeaseLeases(response))
    }

    fn wrong(operations: Vec<Operation>) -> Vec<String> {
        let history = History {
            operations,
            ..History::default()
        };
        let judgement = judge(&history, Slack::of_election(Duration::from_secs(1)));
        let violations = judgement.violations.into_iter();
        violations.map(|violation| violation.what).collect()
    }

    #[test]
    fn a_lease_may_live_as_long_as_it_was_granted_for_though_its_number_is_granted_for_less_later()
    {
        let granted = [
            granted_for(9, 1, 0),
            there(0, 11 * SECOND),
            granted_for(5, 1, 15 * SECOND),
        ];
        assert_eq!(wrong(granted.to_vec()), [""; 0]);
        let late = [granted_for(5, 1, 0), there(0, 11 * SECOND)];
        assert_eq!(wrong(late.to_vec()).len(), 2);
    }

    fn seen(event: WatchEvent, at: Nanos) -> Record {
        Record::Watch(WatchStep {
            workload: event_log::WORKLOAD.into(),
            watcher: 1,
            member: 1,
            at,
            step: event,
        })
    }

    /// Counts the expiries checked for lateness when a lease of two seconds expires on time and a disturbance starts at
    /// `trouble`.
    fn judged_for_being_late(trouble: Nanos) -> u64 {
        let key = |mod_revision, lease| KeyValue {
            key: "lease/a".into(),
            mod_revision,
            lease,
            ..Default::default()
        };
        let events = [(0, key(2, LEASE)), (1, key(3, 0))].map(|(r#type, kv)| Event {
            r#type,
            kv: Some(kv),
            prev_kv: None,
        });
        let reported = WatchEvent::Received(pb::WatchResponse {
            events: events.to_vec(),
            ..Default::default()
        });
        let put = |revision, at| Operation {
            called: at,
            ..put_acknowledged(revision, at + 1)
        };
        let history = History::of([
            Record::Operation(granted_for(2, 1, 0)),
            Record::Operation(put(2, SECOND)),
            seen(WatchEvent::Asked(pb::WatchCreateRequest::default()), 1),
            seen(reported, 3 * SECOND),
            fault("kill", trouble, Phase::Installing),
            Record::Operation(put(4, 20 * SECOND)),
        ]);
        let judged = judge(&history, Slack::of_election(Duration::from_secs(1)));
        assert_eq!(judged.violations, []);
        judged.facts["ends judged for being late"]
    }

    #[test]
    fn an_end_is_judged_for_being_late_only_if_it_is_calm_until_it_would_be() {
        assert_eq!(judged_for_being_late(10 * SECOND), 1);
        assert_eq!(judged_for_being_late(5 * SECOND), 0);
    }

    #[test]
    fn a_member_may_not_know_yet_that_another_one_gave_out_the_number_again() {
        let again = [granted_for(5, 3, 0), granted_for(5, 4, 20 * SECOND)];
        let listed = not_listed(3, 21 * SECOND);
        assert_eq!(wrong([&again[..], &[listed]].concat()), [""; 0]);
    }

    #[test]
    fn a_member_lists_a_lease_that_it_granted_before_a_restart() {
        let history = History::of([
            Record::Operation(granted_for(9, 1, 0)),
            testing::observed(1, SECOND, MemberEvent::Started { pid: 2 }),
            Record::Operation(not_listed(1, 2 * SECOND)),
        ]);
        let found = judge(&history, Slack::of_election(Duration::from_secs(1))).violations;
        let is_unlisted = |it: &Violation| it.what.contains("did not list");
        assert!(found.iter().any(is_unlisted), "{found:?}");
    }
}
