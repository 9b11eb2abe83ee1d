//! Writes a backup in etcd's snapshot format, which etcd's own tools can verify and restore.
//!
//! The backup reads a view of the state store, so writes continue meanwhile. Rows of keys, leases, users and roles are encoded as in
//! etcd; only the surrounding structure differs.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::sync::Arc;

use baton_proto::authpb::Role;
use baton_proto::etcdserverpb::{AlarmMember, Member};
use baton_proto::log::{LogId, StoredLease};
use baton_snapshot::{Extensions, Layout, Writer, bucket};
use baton_state_machine::{Lease, ROOT, Rev, Size, State, Table};
use prost::Message;
use serde_json::json;

use crate::inheritance::{self, Inheritance};
use crate::read_position;
use crate::{AllRows, Snapshot};

/// The oldest etcd version that can start from a backup. Newer versions raise the cluster version automatically.
const ETCD_VERSION: &str = "3.6.0";
/// Bytes of rows read between calls to `throttle`: a few milliseconds of work.
const THROTTLE_BYTES: usize = 256 << 10;

/// A point-in-time view of the state, to be written as a backup.
pub struct Backup<'a> {
    view: Arc<dyn Snapshot>,
    /// Size of the key history in `view`.
    size: Size,
    /// Called periodically while writing. It may block to throttle the backup, or return an error to cancel it.
    throttle: &'a dyn Fn() -> io::Result<()>,
    /// The state without the keys.
    state: State,
    applied: LogId,
    /// IDs of removed members, which can never rejoin.
    removed: Vec<u64>,
    inheritance: Option<Inheritance>,
}

impl<'a> Backup<'a> {
    /// Creates a backup of `view`, whose key history has the size `size`. Writing it calls `throttle` every few milliseconds.
    ///
    /// # Errors
    /// The view cannot be read.
    pub fn new(
        view: Arc<dyn Snapshot>,
        size: Size,
        throttle: &'a dyn Fn() -> io::Result<()>,
    ) -> io::Result<Self> {
        let (applied, membership) = read_position(|key| view.get(Table::Meta, key))?;
        let mut failed = None;
        let mut rows = AllRows::starting_at(&*view, Table::Meta)
            .map_while(|row| row.map_err(|error| failed = Some(error)).ok());
        let state = State::load(&mut rows)
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        if let Some(error) = failed {
            return Err(error);
        }
        Ok(Self {
            view,
            size,
            throttle,
            state,
            applied: applied.unwrap_or_default(),
            removed: membership.removed,
            inheritance: membership.membership.as_ref().and_then(Inheritance::of),
        })
    }

    /// Computes the layout of the backup file.
    ///
    /// # Errors
    /// The state cannot be represented in etcd's snapshot format.
    pub fn layout(&self) -> io::Result<Layout> {
        Layout::of(|writer| self.fill(writer))
    }

    /// Writes the file without its trailing SHA-256.
    ///
    /// # Errors
    /// If the view cannot be read, or `out` cannot be written.
    pub fn write(&self, layout: Layout, out: impl Write) -> io::Result<()> {
        layout.write_unhashed(out, |writer| self.fill(writer))
    }

    /// Writes the complete file, including its SHA-256.
    ///
    /// # Errors
    /// If the view cannot be read, or `out` cannot be written.
    pub fn write_file(&self, out: &mut dyn Write) -> io::Result<()> {
        let digest = self
            .layout()?
            .write(&mut *out, |writer| self.fill(writer))?;
        out.write_all(&digest)
    }

    /// Writes all buckets in name order, and their rows in key order.
    fn fill(&self, writer: &mut Writer<'_>) -> io::Result<()> {
        writer.bucket(bucket::ALARM)?;
        // Omit alarms about individual members, which mean nothing to a restored cluster.
        let alarms = self
            .state
            .alarms_of(0)
            .map(|(member_id, alarm)| AlarmMember {
                member_id: *member_id,
                alarm: *alarm as i32,
            });
        let alarms: BTreeSet<_> = alarms.map(|alarm| alarm.encode_to_vec()).collect();
        for alarm in alarms {
            writer.row(&alarm, b"")?;
        }
        let auth = self.state.auth();
        writer.bucket(bucket::AUTH)?;
        writer.row(b"authEnabled", &[auth.is_enabled().into()])?;
        writer.row(b"authRevision", &auth.revision().to_be_bytes())?;
        writer.bucket(bucket::ROLES)?;
        for name in auth.roles() {
            // The root role's permissions are implicit and not stored.
            let stored = Some(name).filter(|name| *name != ROOT);
            let permissions = stored.and_then(|name| auth.permissions(name));
            let role = Role {
                name: name.clone().into(),
                key_permission: permissions.unwrap_or_default(),
            };
            writer.row(name.as_bytes(), &role.encode_to_vec())?;
        }
        writer.bucket(bucket::USERS)?;
        for (name, user) in auth.users() {
            writer.row(name.as_bytes(), &user.encode_to_vec())?;
        }
        if self.state.guards().next().is_some() {
            writer.bucket(bucket::GUARDS)?;
            for (prefix, lock) in self.state.guards() {
                writer.row(prefix, lock)?;
            }
        }
        self.write_extensions(writer)?;
        writer.bucket(bucket::CLUSTER)?;
        writer.row(b"clusterVersion", ETCD_VERSION.as_bytes())?;

        let compacted = Rev {
            main: self.state.compact_revision(),
            sub: 0,
        };
        // Reserve room for the tombstone that `write_changes` may add.
        let (rows, bytes) = (self.size.rows + 1, self.size.bytes + 18);
        writer.keys(rows, bytes, |writer| self.write_changes(compacted, writer))?;

        writer.bucket(bucket::LEASE)?;
        // Rows are in byte order, so negative IDs come last.
        let from = |id| self.state.leases_from(id);
        for (id, lease) in from(0).chain(from(i64::MIN).take_while(|(id, _)| *id < 0)) {
            writer.row(&id.to_be_bytes(), &stored_lease(id, lease).encode_to_vec())?;
        }
        writer.bucket(bucket::MEMBERS)?;
        let mut members: Vec<_> = self.state.members().values().map(member).collect();
        members.sort();
        for (id, member) in members {
            writer.row(id.as_bytes(), member.as_bytes())?;
        }
        writer.bucket(bucket::MEMBERS_REMOVED)?;
        let removed: BTreeSet<_> = self.removed.iter().map(|id| format!("{id:x}")).collect();
        for id in removed {
            writer.row(id.as_bytes(), b"removed")?;
        }
        writer.bucket(bucket::META)?;
        writer.row(b"consistent_index", &self.applied.index.to_be_bytes())?;
        if compacted.main > 0 {
            // Mark the compaction as scheduled, not finished: compacted rows may remain, and etcd removes them at startup.
            writer.row(b"scheduledCompactRev", &compacted.row_key())?;
        }
        writer.row(b"term", &self.applied.term.to_be_bytes())
    }

    /// Writes the buckets of [`Extensions`], omitting empty ones.
    fn write_extensions(&self, writer: &mut Writer<'_>) -> io::Result<()> {
        if self.state.quotas().definitions().next().is_some() {
            writer.bucket(bucket::QUOTAS)?;
            for (number, quota) in (0_u64..).zip(self.state.quotas().definitions()) {
                writer.row(&number.to_be_bytes(), &quota.encode_to_vec())?;
            }
        }
        if self.state.stored_responses().next().is_some() {
            writer.bucket(bucket::RESPONSES)?;
            for (number, response) in (0_u64..).zip(self.state.stored_responses()) {
                writer.row(&number.to_be_bytes(), response)?;
            }
        }
        let holds_kept = self.state.holds_kept();
        if holds_kept > 0 || self.inheritance.is_some() {
            writer.bucket(bucket::SETTINGS)?;
        }
        if let Some(inheritance) = &self.inheritance {
            writer.row(inheritance::BACKUP_KEY, &serde_json::to_vec(inheritance)?)?;
        }
        if holds_kept > 0 {
            writer.row(Extensions::HOLDS_KEPT, &holds_kept.to_be_bytes())?;
        }
        Ok(())
    }

    fn write_changes(&self, compacted: Rev, writer: &mut Writer<'_>) -> io::Result<()> {
        let (mut last, mut bytes) = (0, 0);
        self.view.each(Table::Rev, &mut |key, value| {
            writer.row(key, value)?;
            last = Rev::from_row_key(key).map_or(last, |(rev, _)| rev.main);
            bytes += key.len() + value.len();
            if bytes >= THROTTLE_BYTES {
                bytes = 0;
                (self.throttle)()?;
            }
            Ok(())
        })?;
        if compacted.main > last {
            // etcd derives its revision from the last row, which compaction may have removed. Write a tombstone with an empty key
            // in its place.
            let mut deletion = compacted.row_key().to_vec();
            deletion.push(b't');
            writer.row(&deletion, b"")?;
        }
        Ok(())
    }
}

/// Rounds the seconds up, so that a reader that ignores `ttl_ms` never expires the lease earlier than its holder expects.
fn stored_lease(id: i64, lease: &Lease) -> StoredLease {
    let ttl = lease.time_to_live();
    match u32::try_from(ttl.as_millis()) {
        Ok(ttl_ms) if ttl.subsec_millis() != 0 => StoredLease {
            id,
            ttl: ttl_ms.div_ceil(1000).into(),
            ttl_ms,
        },
        _ => StoredLease {
            id,
            ttl: lease.ttl,
            ttl_ms: 0,
        },
    }
}

/// Returns a member's ID and JSON attributes in etcd's encoding.
fn member(member: &Member) -> (String, String) {
    let mut known = json!({
        "id": member.id,
        "peerURLs": member.peer_ur_ls,
        "name": member.name,
        "clientURLs": member.client_ur_ls,
    });
    if member.is_learner {
        known["isLearner"] = true.into();
    }
    (format!("{:x}", member.id), known.to_string())
}
