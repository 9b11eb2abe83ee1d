//! Renewal checker: a lease whose holder renews it in time does not expire, however busy other clients keep the server.
//!
//! The `lease` checker counts only acknowledged renewals, so a server that leaves renewals unanswered passes it. Here a renewal
//! counts as soon as it is sent at least [`MARGIN`] before the deadline. An expiry is excused if anything but the server may
//! have delayed the renewals: a fault, a leader or membership change, a rejected login, or a stall of the harness, which
//! indicates an overloaded machine. Overload by other clients is no excuse.

use std::collections::BTreeMap;
use std::time::Duration;

use super::fault_spans::stalled;
use super::lease::account::{Account, accounts};
use super::timing::Timing;
use crate::client::NO_RESPONSE;
use crate::history::{History, Nanos, Operation, Outcome, Request, Response, nanos};
use crate::verdict::{Judgement, Violation};
use crate::workload::members::MEMBERS;
use crate::workload::neighbour;

/// The checker's name.
pub const CHECKER: &str = "renewals";

/// Time that a renewal may take to reach the leader.
pub const MARGIN: Nanos = 1_500_000_000;

/// Time that connections may take to recover after a fault is healed.
const RECOVERY: Nanos = 10_000_000_000;

/// Judges a history. Facts: `timely`, `heavy requests`, `leases that outlived a heavy request`, `expiries excused`.
pub fn judge(history: &History) -> Judgement {
    let mut judgement = Judgement::new(CHECKER, "A lease that is renewed in time does not expire.");
    let mut renewals: BTreeMap<i64, Vec<&Operation>> = BTreeMap::new();
    for op in &history.operations {
        if let Request::LeaseKeepAlive(request) = &op.request {
            renewals.entry(request.id).or_default().push(op);
        }
    }
    let heavy: Vec<_> = neighbour::heavy_requests(history).collect();
    judgement.count("heavy requests", heavy.len());
    let timing = Timing::of_faults(history);
    for (id, account) in accounts(history) {
        let Some(renewals) = renewals.get(&id).filter(|_| account.is_single()) else {
            continue;
        };
        let outlived = heavy.iter().filter(|(from, to)| {
            account.was_granted_by(*from) && account.renewals.iter().any(|r| r.called > *to)
        });
        judgement.count("leases that outlived a heavy request", outlived.count());
        let Some((since, refused)) = first_refused(&account, renewals, &mut judgement) else {
            continue;
        };
        let until = refused.returned;
        if account.may_be_revoked_by(until) {
            continue;
        }
        let is_calm = timing.is_calm(since.saturating_sub(RECOVERY), until);
        if !is_calm || stalled(history, since, until) || is_disturbed(history, since, until) {
            judgement.count("expiries excused", 1);
            continue;
        }
        let what = format!(
            "lease {id:x} expired although every renewal was sent in time; the last acknowledged one was sent {} ms before",
            (until - since) / 1_000_000
        );
        let evidence = renewals
            .iter()
            .filter(|op| (since..until).contains(&op.called));
        judgement.violated(Violation::new(what).by(evidence.map(|op| op.id)).at(until));
    }
    judgement
}

/// Finds the first timely renewal that was answered with "lease not found". Also returns when the last acknowledged grant or
/// renewal before it was sent.
fn first_refused<'a>(
    account: &Account,
    renewals: &[&'a Operation],
    judgement: &mut Judgement,
) -> Option<(Nanos, &'a Operation)> {
    let grant = account.grants.first()?;
    let ttl = nanos(Duration::from_secs(account.ttl?.cast_unsigned()));
    let (mut acknowledged, mut deadline) = (grant.called, grant.until);
    for op in renewals.iter().filter(|op| op.called > grant.returned) {
        let is_timely = op.called + MARGIN <= deadline;
        judgement.count("timely", usize::from(is_timely));
        match &op.outcome {
            Outcome::Ok(Response::LeaseKeepAlive(response)) if response.ttl > 0 => {
                (acknowledged, deadline) = (op.called, op.called + ttl);
            }
            Outcome::Ok(_) => return is_timely.then_some((acknowledged, op)),
            Outcome::Unknown(error) if is_timely && error.message == NO_RESPONSE => {
                deadline = op.called + ttl;
            }
            Outcome::Unknown(_) | Outcome::Failed(_) => {}
        }
    }
    None
}

/// Returns whether another operation explains renewals that did not arrive between `from` and `to`. After one renewal is
/// rejected for its token, all holders wait for a login, which goes through the Raft log.
fn is_disturbed(history: &History, from: Nanos, to: Nanos) -> bool {
    history.operations.iter().any(|op| {
        let is_rejected = matches!(
            (&op.request, &op.outcome),
            (Request::LeaseKeepAlive(_), Outcome::Failed(_))
        );
        let disturbs = is_rejected || op.workload == MEMBERS;
        disturbs && op.called <= to && from <= op.returned + RECOVERY
    })
}

#[cfg(test)]
mod tests {
    use baton_proto::etcdserverpb as pb;

    use super::*;
    use crate::check::testing::{fault, put_acknowledged};
    use crate::history::{Error, Phase, Record};

    const MS: Nanos = 1_000_000;
    const ID: i64 = 7;

    fn call(ms: u64, request: impl Into<Request>, outcome: Outcome) -> Record {
        Record::Operation(Operation {
            id: ms,
            called: ms * MS,
            request: request.into(),
            outcome,
            ..put_acknowledged(1, (ms + 10) * MS)
        })
    }

    fn renewal(ms: u64, outcome: Outcome) -> Record {
        call(
            ms,
            pb::LeaseKeepAliveRequest {
                id: ID,
                ..Default::default()
            },
            outcome,
        )
    }

    fn ttl(ttl: i64) -> Outcome {
        let (header, id) = (None, ID);
        let response = pb::LeaseKeepAliveResponse { header, id, ttl };
        Outcome::Ok(Response::LeaseKeepAlive(response))
    }

    fn without_response(ms: u64) -> Record {
        renewal(ms, Outcome::Unknown(Error::new(4, NO_RESPONSE)))
    }

    /// Counts violations for a lease of 3 s that is granted at 20 s and reported gone at 24 s.
    fn violations(records: impl IntoIterator<Item = Record>) -> usize {
        let granted = Outcome::Ok(Response::LeaseGrant(pb::LeaseGrantResponse {
            id: ID,
            ttl: 3,
            ..Default::default()
        }));
        let grant = call(20_000, pb::LeaseGrantRequest { id: ID, ttl: 3 }, granted);
        let records = records.into_iter().chain([grant, renewal(24_000, ttl(0))]);
        judge(&History::of(records)).violations.len()
    }

    fn timely() -> [Record; 3] {
        [21_000, 22_000, 23_000].map(without_response)
    }

    #[test]
    fn an_expiry_despite_timely_unacknowledged_renewals_is_a_violation() {
        assert_eq!(violations(timely()), 1);
    }

    #[test]
    fn a_holder_that_renews_late_may_lose_its_lease() {
        assert_eq!(violations([22_000, 23_000].map(without_response)), 0);
        assert_eq!(violations([renewal(21_000, ttl(3))]), 0);
    }

    #[test]
    fn a_fault_excuses_an_expiry_until_connections_have_recovered() {
        for (healed_ms, expected) in [(22_000, 0), (15_000, 0), (5000, 1)] {
            let fault = [
                fault("isolate", 1000 * MS, Phase::Installing),
                fault("isolate", healed_ms * MS, Phase::Healed(String::new())),
            ];
            assert_eq!(violations(timely().into_iter().chain(fault)), expected);
        }
    }

    #[test]
    fn a_stall_a_revocation_or_a_rejected_login_excuses_an_expiry() {
        let (at, nanos) = (22_500 * MS, 300 * MS);
        let lost = Outcome::Unknown(Error::new(4, NO_RESPONSE));
        for excuse in [
            Record::Stalled { at, nanos },
            call(22_500, pb::LeaseRevokeRequest { id: ID }, lost),
            renewal(
                20_500,
                Outcome::Failed(Error::new(16, "invalid auth token")),
            ),
        ] {
            assert_eq!(violations(timely().into_iter().chain([excuse])), 0);
        }
    }
}
