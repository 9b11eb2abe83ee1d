//! Reads etcd's WAL, which has the same format in etcd 3.4 to 3.7.
//!
//! A segment is a sequence of frames, followed by zeros. A frame is a little-endian length word, a protobuf [`Record`] and padding
//! to a multiple of eight bytes. The CRC-32C of a record covers the data of all records so far, across segments.

use baton_proto::etcdserverpb as pb;
use baton_proto::log::command::Op;
use baton_proto::log::{Caller, Command};
use prost::Message;

use crate::Identity;

pub(super) const METADATA: i64 = 1;
pub(super) const ENTRY: i64 = 2;
pub(super) const HARD_STATE: i64 = 3;
pub(super) const CRC: i64 = 4;
pub(super) const SNAPSHOT: i64 = 5;

/// Types of a Raft entry.
pub(super) const NORMAL: i32 = 0;
pub(super) const CONF_CHANGE: i32 = 1;

#[derive(Clone, PartialEq, Message)]
pub(super) struct Record {
    #[prost(int64, tag = "1")]
    pub kind: i64,
    #[prost(uint32, tag = "2")]
    pub crc: u32,
    #[prost(bytes = "vec", tag = "3")]
    pub data: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Metadata {
    #[prost(uint64, tag = "1")]
    pub member_id: u64,
    #[prost(uint64, tag = "2")]
    pub cluster_id: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct RaftEntry {
    #[prost(int32, tag = "1")]
    pub kind: i32,
    #[prost(uint64, tag = "3")]
    pub index: u64,
    #[prost(bytes = "vec", tag = "4")]
    pub data: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct HardState {
    #[prost(uint64, tag = "3")]
    pub commit: u64,
}

/// The position of a Raft snapshot. Index 0 marks the start of the log, and has no file.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct SnapshotMark {
    #[prost(uint64, tag = "1")]
    pub index: u64,
    #[prost(uint64, tag = "2")]
    pub term: u64,
}

/// A membership change.
#[derive(Clone, PartialEq, Message)]
pub(super) struct ConfChange {
    #[prost(int32, tag = "2")]
    pub kind: i32,
    #[prost(uint64, tag = "3")]
    pub member_id: u64,
    /// The member, as JSON.
    #[prost(bytes = "vec", tag = "4")]
    pub context: Vec<u8>,
}

/// The start of a request to the v2 store. A v3 request has no field 2.
#[derive(Clone, PartialEq, Message)]
pub(super) struct V2Request {
    #[prost(bytes = "vec", tag = "2")]
    pub method: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    pub path: Vec<u8>,
}

/// etcd's `InternalRaftRequest`, without the operations that change nothing that Baton imports.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Request {
    #[prost(message, optional, tag = "100")]
    pub header: Option<RequestHeader>,
    #[prost(
        oneof = "Operation",
        tags = "4, 5, 6, 7, 8, 9, 1000, 1011, 1100, 1101, 1103, 1104, 1105, 1200, 1201, 1203, 1204"
    )]
    pub operation: Option<Operation>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct RequestHeader {
    #[prost(string, tag = "2")]
    pub user: String,
    #[prost(uint64, tag = "3")]
    pub auth_revision: u64,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub(super) enum Operation {
    #[prost(message, tag = "4")]
    Put(pb::PutRequest),
    #[prost(message, tag = "5")]
    DeleteRange(pb::DeleteRangeRequest),
    #[prost(message, tag = "6")]
    Txn(pb::TxnRequest),
    #[prost(message, tag = "7")]
    Compact(pb::CompactionRequest),
    #[prost(message, tag = "8")]
    LeaseGrant(pb::LeaseGrantRequest),
    #[prost(message, tag = "9")]
    LeaseRevoke(pb::LeaseRevokeRequest),
    #[prost(message, tag = "1000")]
    AuthEnable(pb::AuthEnableRequest),
    #[prost(message, tag = "1011")]
    AuthDisable(pb::AuthDisableRequest),
    #[prost(message, tag = "1100")]
    UserAdd(pb::AuthUserAddRequest),
    #[prost(message, tag = "1101")]
    UserDelete(pb::AuthUserDeleteRequest),
    #[prost(message, tag = "1103")]
    UserChangePassword(pb::AuthUserChangePasswordRequest),
    #[prost(message, tag = "1104")]
    UserGrantRole(pb::AuthUserGrantRoleRequest),
    #[prost(message, tag = "1105")]
    UserRevokeRole(pb::AuthUserRevokeRoleRequest),
    #[prost(message, tag = "1200")]
    RoleAdd(pb::AuthRoleAddRequest),
    #[prost(message, tag = "1201")]
    RoleDelete(pb::AuthRoleDeleteRequest),
    #[prost(message, tag = "1203")]
    RoleGrantPermission(pb::AuthRoleGrantPermissionRequest),
    #[prost(message, tag = "1204")]
    RoleRevokePermission(pb::AuthRoleRevokePermissionRequest),
}

impl Request {
    /// Returns the equivalent Baton command. Its caller has only what etcd checks when it applies such a request.
    fn into_command(self) -> Option<Command> {
        let op = match self.operation? {
            Operation::Put(request) => Op::Put(request),
            Operation::DeleteRange(request) => Op::DeleteRange(request),
            Operation::Txn(request) => Op::Txn(request),
            Operation::Compact(request) => Op::Compact(request),
            Operation::LeaseGrant(request) => Op::LeaseGrant(request),
            Operation::LeaseRevoke(request) => Op::LeaseRevoke(request),
            Operation::AuthEnable(request) => Op::AuthEnable(request),
            Operation::AuthDisable(request) => Op::AuthDisable(request),
            Operation::UserAdd(request) => Op::UserAdd(request),
            Operation::UserDelete(request) => Op::UserDelete(request),
            Operation::UserChangePassword(request) => Op::UserChangePassword(request),
            Operation::UserGrantRole(request) => Op::UserGrantRole(request),
            Operation::UserRevokeRole(request) => Op::UserRevokeRole(request),
            Operation::RoleAdd(request) => Op::RoleAdd(request),
            Operation::RoleDelete(request) => Op::RoleDelete(request),
            Operation::RoleGrantPermission(request) => Op::RoleGrantPermission(request),
            Operation::RoleRevokePermission(request) => Op::RoleRevokePermission(request),
        };
        let header = self.header.unwrap_or_default();
        let auth_revision = match op {
            Op::Compact(_) | Op::LeaseGrant(_) | Op::LeaseRevoke(_) => None,
            Op::Put(_) | Op::DeleteRange(_) | Op::Txn(_) => Some(header.auth_revision),
            _ => Some(0),
        };
        Some(Command {
            caller: auth_revision.map(|auth_revision| Caller {
                user: header.user,
                auth_revision,
                ..Caller::default()
            }),
            op: Some(op),
            ..Command::default()
        })
    }
}

/// The content of a log entry that matters for an import.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Content {
    ConfChange(ConfChange),
    /// A request after the database's applied index.
    Command(Box<Command>),
    /// A write to a key of the v2 API.
    V2Write,
}

/// A damaged or incomplete record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the record at offset {offset} {what}")]
pub(super) struct Damage {
    offset: usize,
    what: &'static str,
}

/// The contents of the segments that have been read so far.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Wal {
    pub identity: Option<Identity>,
    /// The last commit index that was saved.
    pub commit: u64,
    pub snapshots: Vec<SnapshotMark>,
    /// The indexes of the first and the last entry since the last gap.
    pub span: Option<(u64, u64)>,
    /// Entries by ascending index, without those that a later leader overwrote.
    pub entries: Vec<(u64, Content)>,
    /// Requests up to this index are skipped.
    applied: u64,
    /// `None` before the first record.
    crc: Option<u32>,
}

impl Wal {
    /// Creates a reader for a member whose database has applied the entries up to `applied`.
    pub fn after(applied: u64) -> Self {
        Self {
            applied,
            ..Self::default()
        }
    }

    /// Reads the next segment. Unlike etcd, this does not tolerate a torn last record, which a clean stop never leaves.
    pub fn read_segment(&mut self, segment: &[u8]) -> Result<(), Damage> {
        let mut rest = segment;
        while !is_zero(rest) {
            let offset = segment.len() - rest.len();
            let damage = |what| Damage { offset, what };
            let (record, after) = split_frame(rest).ok_or(damage("is incomplete"))?;
            let record = Record::decode(record).map_err(|_| damage("is malformed"))?;
            self.check_crc(&record).map_err(damage)?;
            self.add(&record).map_err(damage)?;
            rest = after;
        }
        Ok(())
    }

    fn check_crc(&mut self, record: &Record) -> Result<(), &'static str> {
        let expected = match self.crc {
            // Earlier segments may have been purged.
            None if record.kind == CRC => record.crc,
            None => return Err("does not start a segment"),
            Some(crc) => crc32c::crc32c_append(crc, &record.data),
        };
        self.crc = Some(expected);
        match record.crc == expected {
            true => Ok(()),
            false if record.kind == CRC => Err("does not continue the previous segment"),
            false => Err("has a wrong checksum"),
        }
    }

    fn add(&mut self, record: &Record) -> Result<(), &'static str> {
        match record.kind {
            CRC => {}
            METADATA => {
                let metadata: Metadata = decode(&record.data)?;
                let identity = Identity {
                    cluster_id: metadata.cluster_id,
                    member_id: metadata.member_id,
                };
                if *self.identity.get_or_insert(identity) != identity {
                    return Err("belongs to another member");
                }
            }
            HARD_STATE => self.commit = decode::<HardState>(&record.data)?.commit,
            SNAPSHOT => self.snapshots.push(decode(&record.data)?),
            ENTRY => self.add_entry(&decode(&record.data)?)?,
            _ => return Err("has an unknown type"),
        }
        Ok(())
    }

    fn add_entry(&mut self, entry: &RaftEntry) -> Result<(), &'static str> {
        let index = entry.index;
        let first = match self.span {
            Some((first, last)) if index <= last.saturating_add(1) => first.min(index),
            // A snapshot from the leader leaves a gap.
            _ => index,
        };
        self.span = Some((first, index));
        let kept = self.entries.partition_point(|(at, _)| *at < index);
        self.entries.truncate(kept);
        let content = self.content(entry)?;
        self.entries.extend(content.map(|content| (index, content)));
        Ok(())
    }

    fn content(&self, entry: &RaftEntry) -> Result<Option<Content>, &'static str> {
        match entry.kind {
            NORMAL => {}
            CONF_CHANGE => return Ok(Some(Content::ConfChange(decode(&entry.data)?))),
            _ => return Err("has an entry of an unknown type"),
        }
        let v2: V2Request = decode(&entry.data)?;
        if !v2.method.is_empty() {
            // Clients' keys are under /1. etcd keeps its own under /0.
            let is_write = matches!(&v2.method[..], b"PUT" | b"POST") && v2.path.starts_with(b"/1");
            return Ok(is_write.then_some(Content::V2Write));
        }
        if entry.index <= self.applied {
            return Ok(None);
        }
        let command = decode::<Request>(&entry.data)?.into_command();
        Ok(command.map(|command| Content::Command(Box::new(command))))
    }
}

fn decode<T: Message + Default>(data: &[u8]) -> Result<T, &'static str> {
    T::decode(data).map_err(|_| "has malformed data")
}

/// Splits `bytes` into the record of the first frame and what follows that frame.
fn split_frame(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (word, rest) = bytes.split_first_chunk()?;
    let word = u64::from_le_bytes(*word);
    // The low 56 bits are the length. If the top bit is set, the rest of the top byte is the size of the padding.
    let length = usize::try_from(word & (u64::MAX >> 8)).ok()?;
    let padding = if word >> 63 == 1 { word >> 56 & 7 } else { 0 };
    let (record, rest) = rest.split_at_checked(length)?;
    Some((record, rest.get(padding as usize..)?))
}

/// Compares in blocks, because etcd preallocates 64 MB.
fn is_zero(bytes: &[u8]) -> bool {
    static ZEROS: [u8; 4096] = [0; 4096];
    let mut blocks = bytes.chunks(ZEROS.len());
    blocks.all(|block| block == &ZEROS[..block.len()])
}
