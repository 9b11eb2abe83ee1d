//! Rebuilds the state from the rows of the state store or of a snapshot.

use baton_proto::authpb::{Role, User};
use baton_proto::log::{
    EvictedRequests, QuotaLimits, QuotaSubject, SessionBinding, StoredAuth, StoredHold,
    StoredLease, StoredMember,
};
use baton_proto::mvccpb::KeyValue;
use bytes::Bytes;
use prost::Message;

use crate::changes::Change;
use crate::index_builder::IndexBuilder;
use crate::rows::name_of;
use crate::{OlderHistory, Rev, RowChange, State, Table, ValueCacheLimits, rows, v2};

/// The rows do not form a valid state.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoadError {
    /// A row has an invalid key or value.
    #[error("row {key:?} of table {table:?} cannot be read: {reason}")]
    Malformed {
        /// The table.
        table: Table,
        /// Key of the row.
        key: Bytes,
        /// Description of the defect.
        reason: &'static str,
    },
    /// Rows must arrive in table order.
    #[error("row {key:?} of table {table:?} is out of order")]
    OutOfOrder {
        /// The table.
        table: Table,
        /// Key of the row.
        key: Bytes,
    },
    /// A key is attached to a lease that does not exist.
    #[error("key {key:?} is attached to lease {lease:x}, which does not exist")]
    LeaseMissing {
        /// The key.
        key: Bytes,
        /// Id of the lease.
        lease: i64,
    },
    /// A state that was loaded without its older history lacks a live key.
    #[error("key {key:?} exists in the history, but is missing from the checkpoint")]
    KeyMissing {
        /// The key.
        key: Bytes,
    },
}

/// A state that is built row by row: the revision rows in key order, then the meta rows.
#[derive(Debug, Default)]
pub struct Loading {
    state: State,
    keys: IndexBuilder,
    last: Option<Rev>,
    has_meta: bool,
}

impl Loading {
    /// Creates a loader with the given value cache limits. The default caches all values.
    pub fn keeping(values: ValueCacheLimits) -> Self {
        Self {
            keys: IndexBuilder::keeping(values),
            ..Self::default()
        }
    }

    /// Declares that the rows give only the state from `revision` on. See [`State::history_from`].
    #[must_use]
    pub fn with_history_from(mut self, revision: i64) -> Self {
        self.state.history_from = revision;
        self
    }

    /// Returns the changes in the revision rows, for [`State::restore_history`].
    pub fn into_history(self) -> OlderHistory {
        OlderHistory(self.keys.into_entries().into_iter())
    }

    /// Adds a row. Rows that belong to the server layer (`server/`) are skipped.
    ///
    /// # Errors
    /// See [`LoadError`]: the store holds something this version did not write.
    pub fn add(&mut self, table: Table, key: Bytes, value: Bytes) -> Result<(), LoadError> {
        match table {
            Table::Rev if self.has_meta => Err(LoadError::OutOfOrder { table, key }),
            Table::Rev => self.add_change(key, value),
            Table::Meta => {
                self.has_meta = true;
                // Copy the value: parts of it are retained, and would pin the buffer of a whole batch of rows.
                self.state.load_meta(key, Bytes::copy_from_slice(&value))
            }
        }
    }

    /// Adds all rows and [finishes](Self::finish).
    ///
    /// # Errors
    /// See [`LoadError`].
    pub fn load(
        mut self,
        rows: &mut dyn Iterator<Item = (Table, Bytes, Bytes)>,
    ) -> Result<State, LoadError> {
        for (table, key, value) in rows {
            self.add(table, key, value)?;
        }
        self.finish()
    }

    /// Returns the loaded state.
    ///
    /// # Errors
    /// See [`LoadError`]: the rows are inconsistent.
    pub fn finish(self) -> Result<State, LoadError> {
        let Self {
            mut state, keys, ..
        } = self;
        let (index, attached) = keys.finish();
        state.index = index;
        state.quotas.recount(&state.index);
        state.revision = state.revision.max(state.compact_revision);
        for (lease, key) in attached {
            if !state.leases.attach(lease, key.clone()) {
                return Err(LoadError::LeaseMissing { key, lease });
            }
        }
        Ok(state)
    }

    fn add_change(&mut self, key: Bytes, value: Bytes) -> Result<(), LoadError> {
        let table = Table::Rev;
        let malformed = |reason| LoadError::Malformed {
            table,
            key: key.clone(),
            reason,
        };
        let (rev, tombstone) =
            Rev::from_row_key(&key).ok_or_else(|| malformed("invalid revision"))?;
        if self.last.is_some_and(|last| last >= rev) {
            return Err(LoadError::OutOfOrder { table, key });
        }
        self.last = Some(rev);
        let row_bytes = u32::try_from(key.len() + value.len())
            .map_err(|_| malformed("the row is too large"))?;
        let kv = KeyValue::decode(value).map_err(|_| malformed("invalid key-value pair"))?;
        if !tombstone && (kv.mod_revision != rev.main || kv.version < 1) {
            return Err(malformed(
                "the key-value pair does not match the row's revision",
            ));
        }
        let change = Change {
            main: rev.main,
            sub: rev.sub as u32,
            row_bytes,
            create_revision: kv.create_revision,
            version: kv.version,
            lease: kv.lease,
        };
        if tombstone && (change.version, change.lease, kv.value.len()) != (0, 0, 0) {
            return Err(malformed("the tombstone is not empty"));
        }
        self.state.revision = self.state.revision.max(rev.main);
        self.keys.add(&change, &kv.key, &kv.value);
        Ok(())
    }
}

impl State {
    /// Builds the state from all rows of the state store, as [`Loading`] does.
    ///
    /// # Errors
    /// See [`LoadError`].
    pub fn load(rows: &mut dyn Iterator<Item = (Table, Bytes, Bytes)>) -> Result<Self, LoadError> {
        Loading::default().load(rows)
    }

    fn load_meta(&mut self, key: Bytes, value: Bytes) -> Result<(), LoadError> {
        let malformed = |reason| LoadError::Malformed {
            table: Table::Meta,
            key: key.clone(),
            reason,
        };
        if key.starts_with(rows::SERVER) {
        } else if key == rows::COMPACT {
            let revision = value[..]
                .try_into()
                .map_err(|_| malformed("invalid revision"))?;
            self.compact_revision = i64::from_be_bytes(revision);
        } else if let Some(number) = key.strip_prefix(rows::DEDUP) {
            let number = rows::number_of(number).ok_or_else(|| malformed("invalid number"))?;
            if !self.dedup.insert_encoded(number, value) {
                return Err(malformed(
                    "the deduplication record is invalid or out of sequence",
                ));
            }
        } else if let Some(number) = key.strip_prefix(rows::EVICTED) {
            let number = rows::number_of(number).ok_or_else(|| malformed("invalid number"))?;
            let batch = EvictedRequests::decode(value)
                .map_err(|_| malformed("invalid deduplication record"))?;
            self.dedup.evicted.restore(number, batch);
        } else if let Some(lease) = key.strip_prefix(rows::AUTH_SESSION) {
            let lease = rows::number_of(lease).ok_or_else(|| malformed("invalid lease ID"))?;
            let binding =
                SessionBinding::decode(value).map_err(|_| malformed("invalid session binding"))?;
            self.session_bindings.insert(lease.cast_signed(), binding);
        } else if key == rows::HISTORY {
            let count = value[..]
                .try_into()
                .map_err(|_| malformed("invalid number"))?;
            self.holds.restore_count(u32::from_be_bytes(count));
        } else if let Some(number) = key.strip_prefix(rows::HOLD) {
            let number = rows::number_of(number).ok_or_else(|| malformed("invalid number"))?;
            let hold = StoredHold::decode(value).map_err(|_| malformed("invalid hold record"))?;
            self.holds.restore(number, hold);
        } else if let Some(prefix) = key.strip_prefix(rows::GUARD) {
            self.guards
                .set(&Bytes::copy_from_slice(prefix), Some(value));
        } else if let Some(subject) = key.strip_prefix(rows::QUOTA) {
            let subject =
                QuotaSubject::decode(subject).map_err(|_| malformed("invalid quota record"))?;
            let limits =
                QuotaLimits::decode(value).map_err(|_| malformed("invalid quota record"))?;
            self.quotas.set(&subject, Some(limits), &self.index);
        } else if key.starts_with(rows::LEASE) {
            let StoredLease { id, ttl, ttl_ms } =
                StoredLease::decode(value).map_err(|_| malformed("invalid lease record"))?;
            let row = rows::lease(id, ttl, ttl_ms);
            if row.key != key || !self.leases.grant(id, ttl, ttl_ms, &row) {
                return Err(malformed("the lease ID does not match the row key"));
            }
        } else if key.starts_with(rows::MEMBER) {
            let StoredMember { member, version } =
                StoredMember::decode(value).map_err(|_| malformed("invalid member record"))?;
            let member = member.ok_or_else(|| malformed("invalid member record"))?;
            if rows::removed_member(member.id).key != key {
                return Err(malformed("the member ID does not match the row key"));
            }
            self.members.restore(member, version);
        } else if key == rows::AUTH {
            let stored = StoredAuth::decode(value).map_err(|_| malformed("invalid auth record"))?;
            self.auth.restore(&stored);
        } else if key.starts_with(rows::AUTH_USER) {
            let user = User::decode(value).map_err(|_| malformed("invalid user record"))?;
            let name = name_of(&user.name);
            if rows::removed_user(&name).key != key {
                return Err(malformed("the user name does not match the row key"));
            }
            self.auth.restore_user(name, user);
        } else if key.starts_with(rows::AUTH_ROLE) {
            let role = Role::decode(value).map_err(|_| malformed("invalid role record"))?;
            let name = name_of(&role.name);
            if rows::removed_role(&name).key != key {
                return Err(malformed("the role name does not match the row key"));
            }
            self.auth.restore_role(name, role.key_permission);
        } else if key.starts_with(v2::ROWS) {
            self.v2.restore(&key, value).map_err(malformed)?;
        } else if let Some((member, alarm)) = key.strip_prefix(rows::ALARM).and_then(rows::alarm_of)
        {
            self.alarms.restore(member, alarm, !value.is_empty());
        } else {
            return Err(malformed("unknown row type"));
        }
        Ok(())
    }
}

impl RowChange {
    /// Bytes of key and value together.
    pub fn bytes(&self) -> u64 {
        (self.key.len() + self.value.as_ref().map_or(0, Bytes::len)) as u64
    }
}
