//! Tracks which leases the committed but unapplied entries may grant or end.

use std::collections::BTreeMap;
use std::time::Duration;

use baton_proto::log::Caller;
use baton_proto::log::command::Op;
use batond_base::feature_level;
use bytes::Bytes;

use super::LeaseView;

/// An index over the committed entries that are not applied yet. Renewals fill it lazily, only while the apply loop lags.
/// Committed entries never change, so it stays valid across terms.
#[derive(Debug, Default)]
pub struct Unapplied {
    /// Every entry up to this index is applied or recorded here.
    scanned: u64,
    /// The last entry that may grant or end a lease, by lease id.
    last: BTreeMap<i64, Entry>,
    /// The last entry that may end any lease.
    last_of_any: u64,
    /// The last entry that may change whether a grant is admitted, such as an alarm or the removal of a user.
    last_of_admission: u64,
}

#[derive(Debug)]
struct Entry {
    index: u64,
    /// The TTL and the caller, if the entry is a grant and no other recorded entry affects the lease.
    only_grant: Option<(Duration, Option<Caller>)>,
}

impl Unapplied {
    /// Forgets the entries up to `applied`, and returns the index of the next entry to [`record`](Self::record).
    pub fn next_index(&mut self, applied: u64) -> u64 {
        if applied >= self.scanned {
            *self = Self {
                scanned: applied,
                ..Self::default()
            };
        }
        self.scanned + 1
    }

    /// Records the next entries: the index of each, and its command if it has one.
    pub fn record(&mut self, applied: u64, entries: Vec<(u64, Option<Bytes>)>) {
        self.last.retain(|_, entry| entry.index > applied);
        for (index, command) in entries {
            self.scanned = index;
            let Some(command) = command else { continue };
            let Ok(entry) = feature_level::decode(index, command) else {
                self.last_of_any = index;
                continue;
            };
            for command in feature_level::parts(&entry) {
                if let Some(op) = &command.op {
                    self.record_op(index, op, command.caller.as_ref());
                }
            }
        }
    }

    /// Must list every operation that can produce `Effect::LeaseGranted` or `Effect::LeaseRevoked`.
    fn record_op(&mut self, index: u64, op: &Op, caller: Option<&Caller>) {
        let mut affects = |id: i64, granted: Option<Duration>| {
            let granted = granted.filter(|_| !self.last.contains_key(&id));
            let only_grant = granted.map(|ttl| (ttl, caller.cloned()));
            self.last.insert(id, Entry { index, only_grant });
        };
        match op {
            Op::LeaseGrant(grant) => {
                let ttl = u64::try_from(grant.ttl).ok();
                affects(grant.id, ttl.map(Duration::from_secs));
            }
            Op::GrantLease(grant) => {
                affects(grant.id, Some(Duration::from_millis(grant.ttl_ms.into())));
            }
            // Its keys can be refused too, but then no client learns the ID, so none renews it.
            Op::OpenSession(open) => {
                affects(open.lease, Some(Duration::from_millis(open.ttl_ms.into())));
            }
            Op::LeaseRevoke(revoke) => affects(revoke.id, None),
            Op::Expire(expire) => expire.lease_ids.iter().for_each(|id| affects(*id, None)),
            Op::EndLeases(ended) => ended.leases.iter().for_each(|l| affects(l.id, None)),
            Op::Invalidate(_) => self.last_of_any = index,
            Op::Put(_)
            | Op::DeleteRange(_)
            | Op::Txn(_)
            | Op::QueueStep(_)
            | Op::AddToCounter(_)
            | Op::AcquireHold(_)
            | Op::ReleaseHold(_)
            | Op::Compact(_)
            | Op::AssignToken(_)
            | Op::RevokeToken(_)
            | Op::BindSession(_)
            | Op::BeginStateHash(_)
            | Op::V2Change(_)
            | Op::V2Expire(_) => {}
            _ => self.last_of_admission = index,
        }
    }

    /// Returns the index of the last recorded entry that may grant or end a lease, or 0.
    pub fn last_affecting(&self, id: i64) -> u64 {
        let last = self.last.get(&id).map_or(0, |entry| entry.index);
        last.max(self.last_of_any)
    }

    /// Returns the TTL of a lease that does not exist here yet, if an entry after `applied` is certain to grant it and none
    /// ends it. A follower may have applied and acknowledged that grant already.
    pub fn certain_grant(&self, id: i64, applied: u64, view: &LeaseView) -> Option<Duration> {
        let entry = self.last.get(&id).filter(|entry| entry.index > applied)?;
        let (ttl, caller) = entry.only_grant.as_ref()?;
        let is_certain = self.last_of_any.max(self.last_of_admission) <= applied
            && view.admits_grant(id, caller.as_ref());
        is_certain.then_some(*ttl)
    }
}

#[cfg(test)]
mod tests {
    use baton_proto::etcdserverpb as pb;
    use baton_proto::log::{self, Command};
    use prost::Message;

    use super::*;

    fn entry(index: u64, op: Op) -> (u64, Option<Bytes>) {
        let command = Command {
            op: Some(op),
            ..Command::default()
        };
        (index, Some(command.encode_to_vec().into()))
    }

    #[test]
    fn a_grant_is_certain_only_if_no_unapplied_entry_can_defeat_it() {
        let view = LeaseView::new(&baton_state_machine::State::new());
        let grant = || Op::LeaseGrant(pb::LeaseGrantRequest { id: 7, ttl: 5 });
        let revoke = || Op::LeaseRevoke(pb::LeaseRevokeRequest { id: 7 });
        for (ops, is_certain) in [
            ([Op::Put(pb::PutRequest::default()), grant()], true),
            ([Op::Alarm(pb::AlarmRequest::default()), grant()], false),
            ([grant(), revoke()], false),
            ([revoke(), grant()], false),
        ] {
            let mut unapplied = Unapplied::default();
            unapplied.record(0, (1..).zip(ops).map(|(n, op)| entry(n, op)).collect());
            assert_eq!(unapplied.certain_grant(7, 0, &view).is_some(), is_certain);
        }
    }

    #[test]
    fn only_entries_that_grant_or_end_a_lease_affect_it() {
        let id = 7;
        let ended = log::EndedLease {
            id,
            keys: Vec::new(),
        };
        let ops = [
            Op::LeaseGrant(pb::LeaseGrantRequest { id, ttl: 5 }),
            Op::GrantLease(log::GrantLease { id, ttl_ms: 500 }),
            Op::LeaseRevoke(pb::LeaseRevokeRequest { id }),
            Op::Expire(log::Expire {
                lease_ids: vec![id],
                ..Default::default()
            }),
            Op::EndLeases(log::EndLeases {
                leases: vec![ended],
            }),
        ];
        for op in ops {
            let mut unapplied = Unapplied::default();
            assert_eq!(unapplied.next_index(10), 11);
            let put = Op::Put(pb::PutRequest {
                lease: id,
                ..Default::default()
            });
            unapplied.record(10, vec![entry(11, op), entry(12, put), (13, None)]);
            assert_eq!(unapplied.next_index(10), 14);
            assert_eq!([7, 8].map(|id| unapplied.last_affecting(id)), [11, 0]);
        }
    }
}
