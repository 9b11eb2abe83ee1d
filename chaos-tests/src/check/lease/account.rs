//! Groups the requests and responses of a history by lease.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::history::{History, Member, Nanos, Operation, Outcome, Request, Response, nanos};

/// An acknowledged grant or renewal, which guarantees the TTL from its invocation.
#[derive(Debug, Clone, Copy)]
pub struct Promise {
    /// The operation.
    pub op: u64,
    /// The member that answered.
    pub member: Member,
    /// Invocation time.
    pub called: Nanos,
    /// Completion time.
    pub returned: Nanos,
    /// The time before which the lease must not expire.
    pub until: Nanos,
}

/// A request to revoke the lease.
#[derive(Debug, Clone, Copy)]
pub struct Revocation {
    /// The operation.
    pub op: u64,
    /// Invocation time.
    pub called: Nanos,
    /// Completion time.
    pub returned: Nanos,
    /// The response's revision, if the request succeeded.
    pub acknowledged: Option<i64>,
}

/// A response that shows the lease as gone.
#[derive(Debug, Clone, Copy)]
pub struct SeenGone {
    /// The operation.
    pub op: u64,
    /// Invocation time.
    pub called: Nanos,
    /// Completion time.
    pub returned: Nanos,
}

/// A response that shows the lease as alive.
#[derive(Debug, Clone, Copy)]
pub struct RemainingTtl {
    /// The operation.
    pub op: u64,
    /// The member that answered.
    pub member: Member,
    /// Invocation time.
    pub called: Nanos,
    /// Completion time.
    pub returned: Nanos,
    /// Remaining TTL in seconds.
    pub ttl: i64,
    /// The granted TTL, if the response includes it.
    pub granted_ttl: Option<i64>,
}

/// The first proof that a lease is gone.
#[derive(Debug, Clone, Copy)]
pub struct KnownGone {
    /// Time of the proof.
    pub at: Nanos,
    /// The operation that proves it.
    pub op: u64,
    /// A description of the proof.
    pub how: &'static str,
}

/// All operations on one lease ID.
#[derive(Debug, Default)]
pub struct Account {
    /// The granted TTL in seconds.
    pub ttl: Option<i64>,
    /// The longest TTL, in seconds, with which the ID was or may have been granted.
    pub longest_ttl: i64,
    /// Acknowledged grants. There are several if the ID was reused.
    pub grants: Vec<Promise>,
    /// Renewals that were acknowledged.
    pub renewals: Vec<Promise>,
    /// Start and end of each indeterminate grant or renewal.
    pub maybe_renewed: Vec<(Nanos, Nanos)>,
    /// Revocations that took effect, or may have.
    pub revocations: Vec<Revocation>,
    /// Responses that show the lease as gone.
    pub gone: Vec<SeenGone>,
    /// Responses that show the lease as alive.
    pub left: Vec<RemainingTtl>,
    /// Number of indeterminate grants of this ID.
    maybe_granted: usize,
}

impl Account {
    /// Returns whether the ID was certainly granted only once.
    pub fn is_single(&self) -> bool {
        self.grants.len() + self.maybe_granted <= 1
    }

    /// Returns the grants and renewals that were invoked before `at`.
    pub fn promises_by(&self, at: Nanos) -> impl Iterator<Item = &Promise> {
        let all = self.grants.iter().chain(&self.renewals);
        all.filter(move |promise| promise.called < at)
    }

    /// Returns the deadline that follows from the operations invoked before `at`. `None` if there are none or the ID was
    /// reused.
    pub fn promised_by(&self, at: Nanos) -> Option<Nanos> {
        let until = self.promises_by(at).map(|promise| promise.until).max();
        until.filter(|_| self.maybe_granted == 0)
    }

    /// Like [`Account::promised_by`], for the operations that completed before `at`.
    pub fn promised_before(&self, at: Nanos) -> Option<Nanos> {
        let succeeded = self.promises_by(at).filter(|promise| promise.returned < at);
        let until = succeeded.map(|promise| promise.until).max();
        until.filter(|_| self.maybe_granted == 0)
    }

    /// Returns whether the grant was acknowledged before `at`.
    pub fn was_granted_by(&self, at: Nanos) -> bool {
        self.grants.first().is_some_and(|grant| grant.returned < at)
    }

    /// Returns whether a revocation was invoked before `at`.
    pub fn may_be_revoked_by(&self, at: Nanos) -> bool {
        self.revocations
            .iter()
            .any(|revocation| revocation.called < at)
    }

    /// Returns the last time before `at` at which the lease may have been granted or renewed.
    pub fn last_renewed(&self, at: Nanos) -> Option<Nanos> {
        let promises = self.promises_by(at).map(|promise| promise.returned);
        let maybe = self.maybe_renewed.iter().filter(|(called, _)| *called < at);
        promises.chain(maybe.map(|(_, returned)| *returned)).max()
    }

    /// Returns the first proof that the lease is gone for good.
    pub fn known_gone(&self) -> Option<KnownGone> {
        if !self.is_single() {
            return None;
        }
        let revoked = self.revocations.iter().filter(|r| r.acknowledged.is_some());
        let revoked = revoked.map(|revocation| KnownGone {
            at: revocation.returned,
            op: revocation.op,
            how: "it was revoked",
        });
        let granted = self.grants.first()?.returned;
        let seen = self.gone.iter().filter(|gone| gone.called > granted);
        let seen = seen.map(|gone| KnownGone {
            at: gone.returned,
            op: gone.op,
            how: "it was reported as not found",
        });
        revoked.chain(seen).min_by_key(|gone| gone.at)
    }
}

/// Groups the lease operations of a history by lease ID.
pub fn accounts(history: &History) -> BTreeMap<i64, Account> {
    let mut accounts = BTreeMap::new();
    for op in &history.operations {
        enter(&mut accounts, op);
    }
    accounts
}

fn promise(op: &Operation, ttl: i64) -> Promise {
    let ttl = Duration::from_secs(ttl.max(0).cast_unsigned());
    Promise {
        op: op.id,
        member: op.member,
        called: op.called,
        returned: op.returned,
        until: op.called.saturating_add(nanos(ttl)),
    }
}

fn enter(accounts: &mut BTreeMap<i64, Account>, op: &Operation) {
    let gone = SeenGone {
        op: op.id,
        called: op.called,
        returned: op.returned,
    };
    match (&op.request, &op.outcome) {
        (Request::LeaseGrant(_), Outcome::Ok(Response::LeaseGrant(granted))) => {
            let account = accounts.entry(granted.id).or_default();
            account.ttl = Some(granted.ttl);
            account.longest_ttl = account.longest_ttl.max(granted.ttl);
            account.grants.push(promise(op, granted.ttl));
        }
        (Request::LeaseGrant(request), Outcome::Unknown(_)) if request.id != 0 => {
            let account = accounts.entry(request.id).or_default();
            account.maybe_granted += 1;
            account.longest_ttl = account.longest_ttl.max(request.ttl);
            account.maybe_renewed.push((op.called, op.returned));
        }
        (Request::LeaseKeepAlive(request), Outcome::Ok(Response::LeaseKeepAlive(response))) => {
            let account = accounts.entry(request.id).or_default();
            if response.ttl > 0 {
                account.renewals.push(promise(op, response.ttl));
            } else {
                account.gone.push(gone);
            }
        }
        (Request::LeaseKeepAlive(request), Outcome::Unknown(_)) => {
            let account = accounts.entry(request.id).or_default();
            account.maybe_renewed.push((op.called, op.returned));
        }
        (Request::LeaseRevoke(request), Outcome::Ok(_) | Outcome::Unknown(_)) => {
            let account = accounts.entry(request.id).or_default();
            account.revocations.push(Revocation {
                op: op.id,
                called: op.called,
                returned: op.returned,
                acknowledged: match &op.outcome {
                    Outcome::Ok(response) => Some(response.header().revision),
                    _ => None,
                },
            });
        }
        (Request::LeaseTimeToLive(request), Outcome::Ok(Response::LeaseTimeToLive(response))) => {
            let account = accounts.entry(request.id).or_default();
            if response.ttl < 0 {
                account.gone.push(gone);
            } else {
                account.left.push(RemainingTtl {
                    op: op.id,
                    member: op.member,
                    called: op.called,
                    returned: op.returned,
                    ttl: response.ttl,
                    granted_ttl: Some(response.granted_ttl),
                });
            }
        }
        _ => {}
    }
}
