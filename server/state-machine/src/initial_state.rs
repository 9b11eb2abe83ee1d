//! The initial state of a cluster that is restored from a backup, apart from its keys.

use std::collections::BTreeMap;

use baton_proto::authpb::{Role, User};
use baton_proto::log::{Membership, SetQuota, StoredAuth};
use bytes::Bytes;
use prost::Message;

use crate::members::Members;
use crate::rows::name_of;
use crate::{RowChange, rows};

/// The state without keys.
#[derive(Clone, Debug, Default)]
pub struct InitialState {
    /// The lowest revision that can be read; 0 without any compaction.
    pub compact_revision: i64,
    /// TTLs in seconds, by lease ID.
    pub leases: BTreeMap<i64, i64>,
    /// Authentication settings.
    pub auth: StoredAuth,
    /// All users.
    pub users: Vec<User>,
    /// All roles.
    pub roles: Vec<Role>,
    /// Write guards: lock names by prefix.
    pub guards: BTreeMap<Bytes, Bytes>,
    /// All quotas.
    pub quotas: Vec<SetQuota>,
    /// The members of the new cluster.
    pub members: Membership,
}

impl InitialState {
    /// Encodes the state as rows, in key order.
    pub fn rows(self) -> Vec<RowChange> {
        self.rows_with(&BTreeMap::new(), 0, Vec::new())
    }

    /// Like [`rows`](Self::rows), with the state that only Baton's backups contain: millisecond TTLs by lease ID, the size of
    /// the hold history, and the [stored responses](crate::State::stored_responses).
    pub fn rows_with(
        self,
        lease_ttls_ms: &BTreeMap<i64, u32>,
        holds_kept: u32,
        responses: Vec<Bytes>,
    ) -> Vec<RowChange> {
        let mut all = Members::default().set(&self.members);
        if self.compact_revision > 0 {
            all.push(rows::compact_revision(self.compact_revision));
        }
        for (id, ttl) in self.leases {
            all.push(match lease_ttls_ms.get(&id) {
                // The backup rounds the seconds up, but a granted lease reports them rounded down.
                Some(ms) => rows::lease(id, i64::from(ms / 1000).max(1), *ms),
                None => rows::lease(id, ttl, 0),
            });
        }
        if holds_kept > 0 {
            all.push(rows::history(holds_kept));
        }
        let responses = (0..).zip(responses);
        all.extend(responses.map(|(number, response)| rows::dedup_entry(number, Some(response))));
        let guards = self.guards.into_iter();
        all.extend(guards.map(|(prefix, lock)| rows::guard(&prefix, Some(lock))));
        for SetQuota { subject, limits } in self.quotas {
            let limits = Some(limits.unwrap_or_default().encode_to_vec());
            all.push(rows::quota(&subject.unwrap_or_default(), limits));
        }
        all.push(rows::auth(&self.auth));
        for mut user in self.users {
            user.roles.sort();
            all.push(rows::user(&user));
        }
        for Role {
            name,
            mut key_permission,
        } in self.roles
        {
            // Lookups use both key and range end, but etcd sorts by key only.
            key_permission.sort_by(|a, b| (&a.key, &a.range_end).cmp(&(&b.key, &b.range_end)));
            all.push(rows::role(&name_of(&name), &key_permission));
        }
        all.sort_by(|a, b| a.key.cmp(&b.key));
        all
    }
}
