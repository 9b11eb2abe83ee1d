//! Raft snapshot transfer: the sender streams the rows of a state store view, and the receiver verifies them and builds a new store.

use std::io;
use std::sync::Arc;

use baton_proto::log;
use baton_proto::peer::{Frame, SnapshotChunk, SnapshotEnd, SnapshotRow, SnapshotStart, frame};
use baton_state_machine::Table;
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::types::{
    LogId, SnapshotMeta, TypeConfig, Vote, log_id, log_id_to_proto, stored_membership,
    stored_membership_to_proto, vote, vote_to_proto,
};
use crate::apply::apply_loop::Prepared;
use crate::base::chaos::{Mutant, Point, planted, reach};
use crate::storage::state_hash;
use crate::storage::{STATE_HASH_KEY, Snapshot as View, meta_value, read_position};

/// Maximum number of rows per chunk. The store returns fewer if the rows are large.
const CHUNK_ROWS: usize = 1024;

/// One row: table, key, value.
pub type Row = (Table, Bytes, Bytes);

/// The snapshot payload that openraft passes around.
#[derive(Clone)]
pub enum SnapshotData {
    /// A local snapshot: a view of this member's state store.
    View(Arc<dyn View>),
    /// A snapshot received from a peer and ready to install.
    Prepared(Arc<Mutex<Option<Prepared>>>),
}

/// A complete, verified snapshot from a peer.
pub struct Received {
    pub leader: Vote,
    pub meta: SnapshotMeta,
    /// In key order.
    pub rows: Vec<Row>,
}

pub type Snapshot = openraft::alias::SnapshotOf<TypeConfig, SnapshotData>;

fn add_to_crc(crc: u32, row: &SnapshotRow) -> u32 {
    let crc = crc32c::crc32c_append(crc, &row.table.to_le_bytes());
    let crc = crc32c::crc32c_append(crc, &(row.key.len() as u64).to_le_bytes());
    let crc = crc32c::crc32c_append(crc, &row.key);
    let crc = crc32c::crc32c_append(crc, &(row.value.len() as u64).to_le_bytes());
    crc32c::crc32c_append(crc, &row.value)
}

fn closed() -> io::Error {
    io::Error::new(io::ErrorKind::BrokenPipe, "the snapshot stream closed")
}

async fn send_frame(tx: &mpsc::Sender<Frame>, kind: frame::Kind) -> io::Result<()> {
    let frame = Frame { kind: Some(kind) };
    tx.send(frame).await.map_err(|_| closed())
}

/// Sends `snapshot` as a start frame, chunks of rows in key order, and an end frame with a checksum over all rows.
///
/// # Errors
/// If the stream breaks or the store cannot be read.
pub async fn send(tx: &mpsc::Sender<Frame>, leader: Vote, snapshot: &Snapshot) -> io::Result<()> {
    let SnapshotData::View(view) = &snapshot.snapshot else {
        return Err(io::Error::other("a received snapshot cannot be forwarded"));
    };
    let start = SnapshotStart {
        vote: Some(vote_to_proto(&leader)),
        last_log_id: snapshot.meta.last_log_id.map(log_id_to_proto),
        membership: Some(stored_membership_to_proto(&snapshot.meta.last_membership)),
    };
    send_frame(tx, frame::Kind::SnapshotStart(start)).await?;
    let mut end = SnapshotEnd { crc32c: 0, rows: 0 };
    for table in [Table::Rev, Table::Meta] {
        let mut last: Option<Bytes> = None;
        loop {
            let rows = Arc::clone(view).read(table, last, CHUNK_ROWS).await?;
            let Some((key, _)) = rows.last() else { break };
            last = Some(key.clone());
            let mut chunk = SnapshotChunk::default();
            for (key, value) in rows {
                if planted(Mutant::SnapshotWithoutLeases) && key.starts_with(b"lease/") {
                    continue;
                }
                let row = SnapshotRow {
                    table: table as u32,
                    key,
                    value,
                };
                end.crc32c = add_to_crc(end.crc32c, &row);
                end.rows += 1;
                chunk.rows.push(row);
            }
            reach(Point::SnapshotSend).await;
            send_frame(tx, frame::Kind::SnapshotChunk(chunk)).await?;
        }
    }
    send_frame(tx, frame::Kind::SnapshotEnd(end)).await
}

fn invalid(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.to_owned())
}

/// Receives a snapshot from [`send`] and verifies all of it before returning any.
///
/// # Errors
/// If the stream breaks, a required field is missing, the checksum differs, or the rows do not match the metadata.
pub async fn receive(rx: &mut BoxStream<'static, Frame>) -> io::Result<Received> {
    let Some(Frame {
        kind: Some(frame::Kind::SnapshotStart(start)),
    }) = rx.next().await
    else {
        return Err(closed());
    };
    let leader = vote(
        &start
            .vote
            .ok_or_else(|| invalid("a snapshot without a vote"))?,
    );
    let membership: log::StoredMembership = start
        .membership
        .ok_or_else(|| invalid("a snapshot without a membership"))?;
    let last_log_id: Option<LogId> = start.last_log_id.map(log_id);
    let mut rows = Vec::new();
    let received = receive_rows(rx, &mut rows).await.and_then(|()| {
        check_position(&rows, start.last_log_id).inspect_err(|error| {
            tracing::error!(
                %error,
                "rejected snapshot: its rows do not match its metadata. The sender will retry. If this repeats, move \
                 the leadership with `batonctl move-leader`, and upgrade or replace the sender"
            );
        })
    });
    if let Err(error) = received {
        // Drop the rows in chunks, so that a large snapshot does not delay heartbeats.
        while !rows.is_empty() {
            rows.truncate(rows.len().saturating_sub(CHUNK_ROWS));
            tokio::task::yield_now().await;
        }
        return Err(error);
    }
    let meta = SnapshotMeta {
        last_log_id,
        last_membership: stored_membership(&membership),
    };
    Ok(Received { leader, meta, rows })
}

/// Checks that the rows are the state after the entry `last`. Installing any other state would apply entries twice or skip them.
fn check_position(rows: &[Row], last: Option<log::LogId>) -> io::Result<()> {
    if planted(Mutant::TornSnapshot) {
        return Ok(());
    }
    let (applied, _) = read_position(|key| Ok(meta_value(rows, key)))?;
    if applied != last {
        let [applied, last] = [applied, last].map(|id| id.unwrap_or_default().index);
        return Err(invalid(&format!(
            "the snapshot claims to end at entry {last}, but its rows are at entry {applied}"
        )));
    }
    let hash = meta_value(rows, STATE_HASH_KEY);
    state_hash::decode(hash, last.unwrap_or_default()).map(drop)
}

async fn receive_rows(rx: &mut BoxStream<'static, Frame>, rows: &mut Vec<Row>) -> io::Result<()> {
    let mut crc = 0;
    loop {
        match rx.next().await.ok_or_else(closed)?.kind {
            Some(frame::Kind::SnapshotChunk(chunk)) => {
                reach(Point::SnapshotReceive).await;
                for row in chunk.rows {
                    crc = add_to_crc(crc, &row);
                    let table = match row.table {
                        t if t == Table::Rev as u32 => Table::Rev,
                        t if t == Table::Meta as u32 => Table::Meta,
                        _ => return Err(invalid("a snapshot row of an unknown table")),
                    };
                    rows.push((table, row.key, row.value));
                }
            }
            Some(frame::Kind::SnapshotEnd(end)) => {
                if end.crc32c != crc || end.rows != rows.len() as u64 {
                    return Err(invalid("the snapshot's checksum differs"));
                }
                return Ok(());
            }
            _ => return Err(invalid("an unexpected frame within a snapshot")),
        }
    }
}

#[cfg(test)]
mod tests {
    use baton_state_machine::RowChange;
    use prost::Message;
    use tokio_stream::wrappers::ReceiverStream;

    use super::*;
    use crate::storage::{APPLIED_KEY, MemStore, StateStore};

    /// Transfers a snapshot whose metadata, applied row and hash row name these entries.
    async fn transfer(claimed: u64, applied: u64, hashed: u64) -> io::Result<Received> {
        let id = |index| log::LogId { term: 1, index };
        let hash = log::StoredStateHash {
            log_id: Some(id(hashed)),
            ..Default::default()
        };
        let rows = [
            (APPLIED_KEY, id(applied).encode_to_vec()),
            (STATE_HASH_KEY, hash.encode_to_vec()),
        ];
        let rows = rows.map(|(key, value)| RowChange {
            table: Table::Meta,
            key: key.into(),
            value: Some(value.into()),
        });
        let store = MemStore::new();
        store.write(rows.into()).unwrap();
        let snapshot = Snapshot {
            meta: SnapshotMeta {
                last_log_id: Some(log_id(id(claimed))),
                last_membership: Default::default(),
            },
            snapshot: SnapshotData::View(store.snapshot()),
        };
        let (tx, rx) = mpsc::channel(8);
        let leader = vote(&log::Vote::default());
        send(&tx, leader, &snapshot).await.unwrap();
        receive(&mut ReceiverStream::new(rx).boxed()).await
    }

    #[tokio::test]
    async fn a_consistent_snapshot_is_accepted() {
        assert_eq!(transfer(7, 7, 7).await.unwrap().rows.len(), 2);
    }

    #[tokio::test]
    async fn rows_that_are_ahead_of_the_metadata_are_rejected() {
        let error = transfer(7, 9, 9).await.err().expect("an error");
        assert!(error.to_string().contains("rows are at entry 9"), "{error}");
    }

    #[tokio::test]
    async fn a_hash_of_another_entry_is_rejected() {
        let error = transfer(7, 7, 9).await.err().expect("an error");
        assert!(error.to_string().contains("belongs to entry 9"), "{error}");
    }
}
