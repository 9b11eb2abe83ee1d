//! Raft snapshot transfer: the sender streams the rows of a state store view, and the receiver writes them straight into a
//! staged store. Neither side holds more than a few chunks in memory.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use baton_proto::log;
use baton_proto::peer::{Frame, SnapshotChunk, SnapshotEnd, SnapshotRow, SnapshotStart, frame};
use baton_state_machine::Table;
use batond_base::chaos::{Point, reach};
use batond_storage::apply::apply_loop::Prepared;
use batond_storage::state_hash;
use batond_storage::{
    Pages, Replacement, Row, STATE_HASH_KEY, Snapshot as View, StateStore, read_position,
};
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;

use super::types::{
    LogId, SnapshotMeta, TypeConfig, Vote, log_id, log_id_to_proto, stored_membership,
    stored_membership_to_proto, vote, vote_to_proto,
};
use crate::peer::send_paced;

/// Maximum number of rows per chunk. The store returns fewer if the rows are large.
const CHUNK_ROWS: usize = 1024;

/// Time without progress after which either end gives up. The whole transfer has no timeout.
///
/// Progress shows only in whole chunks of about a megabyte, which take minutes on a link of a few
/// KB/s. This limit is for hung disks: keepalives detect a dead connection within seconds.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_mins(10);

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
    pub staged: Replacement,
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

fn stalled(cause: &str) -> io::Error {
    let text = format!("the snapshot transfer made no progress for {STALL_TIMEOUT:?}: {cause}");
    io::Error::new(io::ErrorKind::TimedOut, text)
}

async fn send_frame(tx: &mpsc::Sender<Frame>, kind: frame::Kind) -> io::Result<()> {
    let frame = Frame { kind: Some(kind) };
    let sent = timeout(STALL_TIMEOUT, send_paced(tx, frame)).await;
    let sent = sent.map_err(|_| stalled("check the receiver's disk and the link"))?;
    sent.map_err(|_| closed())
}

/// Sends `snapshot` as a start frame, chunks of rows in key order, and an end frame with a checksum over all rows.
///
/// # Errors
/// If the stream breaks, the transfer [stalls](STALL_TIMEOUT), or the store cannot be read.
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
            let read = timeout(
                STALL_TIMEOUT,
                Arc::clone(view).read(table, last, CHUNK_ROWS),
            )
            .await;
            let rows = read.map_err(|_| stalled("check this member's disk"))??;
            let Some((key, _)) = rows.last() else { break };
            last = Some(key.clone());
            let mut chunk = SnapshotChunk::default();
            for (key, value) in rows {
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

/// Receives a snapshot from [`send`] into a staged replacement of `store`, and verifies it.
///
/// # Errors
/// If the stream breaks or [stalls](STALL_TIMEOUT), a required field is missing, the checksum
/// differs, the rows do not match the metadata, or the disk is full. The staged rows are then
/// deleted.
pub async fn receive(
    rx: BoxStream<'static, Frame>,
    store: Arc<dyn StateStore>,
) -> io::Result<Received> {
    // Watched from outside, because a store whose disk hangs no longer polls the stream.
    let (progress, frames) = watch::channel(());
    let rx = rx.inspect(move |_| progress.send_replace(())).boxed();
    tokio::select! {
        biased;
        received = stage(rx, store) => received,
        () = until_stalled(frames) => Err(stalled("check both members' disks and the link")),
    }
}

/// Resolves once no frame has been consumed for [`STALL_TIMEOUT`]. Never resolves after the stream
/// is dropped: the transfer is then over, and syncing the rows may take any time.
async fn until_stalled(mut frames: watch::Receiver<()>) {
    while let Ok(changed) = timeout(STALL_TIMEOUT, frames.changed()).await {
        if changed.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

async fn stage(
    mut rx: BoxStream<'static, Frame>,
    store: Arc<dyn StateStore>,
) -> io::Result<Received> {
    let Some(Frame {
        kind: Some(frame::Kind::SnapshotStart(start)),
    }) = rx.next().await
    else {
        return Err(closed());
    };
    let leader = vote(
        &start
            .vote
            .ok_or_else(|| invalid("the snapshot has no vote"))?,
    );
    let membership: log::StoredMembership = start
        .membership
        .ok_or_else(|| invalid("the snapshot has no membership"))?;
    let last_log_id: Option<LogId> = start.last_log_id.map(log_id);
    let staged = store.receive(pages(rx)).await?;
    check_position(&*staged.snapshot(), start.last_log_id).inspect_err(|error| {
        tracing::error!(
            %error,
            "rejected snapshot: its rows do not match its metadata. The sender will retry. If this repeats, move the \
             leadership with `batonctl move-leader`, and upgrade or replace the sender"
        );
    })?;
    let meta = SnapshotMeta {
        last_log_id,
        last_membership: stored_membership(&membership),
    };
    Ok(Received {
        leader,
        meta,
        staged,
    })
}

/// Checks that the rows are the state after the entry `last`. Installing any other state would apply entries twice or skip them.
fn check_position(rows: &dyn View, last: Option<log::LogId>) -> io::Result<()> {
    let (applied, _) = read_position(|key| rows.get(Table::Meta, key))?;
    if applied != last {
        let [applied, last] = [applied, last].map(|id| id.unwrap_or_default().index);
        return Err(invalid(&format!(
            "the snapshot claims to end at entry {last}, but its rows are at entry {applied}"
        )));
    }
    let hash = rows.get(Table::Meta, STATE_HASH_KEY)?;
    state_hash::decode(hash, last.unwrap_or_default()).map(drop)
}

/// Returns the rows of each chunk. The stream ends without an error only if the end frame confirms all rows.
fn pages(rx: BoxStream<'static, Frame>) -> Pages {
    let next = |(mut rx, mut seen): (BoxStream<'static, Frame>, Seen)| async move {
        match rx.next().await.ok_or_else(closed)?.kind {
            Some(frame::Kind::SnapshotChunk(chunk)) => {
                reach(Point::SnapshotReceive).await;
                let rows = chunk.rows.into_iter().map(|row| seen.add(row));
                let rows = rows.collect::<io::Result<_>>()?;
                Ok(Some((rows, (rx, seen))))
            }
            Some(frame::Kind::SnapshotEnd(end)) if end == seen.end => Ok(None),
            Some(frame::Kind::SnapshotEnd(_)) => Err(invalid("snapshot checksum mismatch")),
            _ => Err(invalid("unexpected frame in the snapshot stream")),
        }
    };
    futures_util::stream::try_unfold((rx, Seen::default()), next).boxed()
}

/// A summary of the rows received so far.
#[derive(Default)]
struct Seen {
    /// The end frame that matches these rows.
    end: SnapshotEnd,
    last: Option<(Table, Bytes)>,
}

impl Seen {
    /// Checks a row before it is staged. The checksum comes too late for that: fjall panics on a key that is empty, too long or
    /// out of order.
    fn add(&mut self, row: SnapshotRow) -> io::Result<Row> {
        self.end.crc32c = add_to_crc(self.end.crc32c, &row);
        self.end.rows += 1;
        let table = match row.table {
            t if t == Table::Rev as u32 => Table::Rev,
            t if t == Table::Meta as u32 => Table::Meta,
            _ => return Err(invalid("a snapshot row belongs to an unknown table")),
        };
        if row.key.is_empty() || row.key.len() > usize::from(u16::MAX) {
            return Err(invalid("the key of a snapshot row is empty or too long"));
        }
        let position = Some((table, row.key.clone()));
        if position <= self.last {
            return Err(invalid("the snapshot's rows are out of order"));
        }
        self.last = position;
        Ok((table, row.key, row.value))
    }
}

#[cfg(test)]
mod tests {
    use baton_state_machine::RowChange;
    use batond_storage::{APPLIED_KEY, AllRows, FjallStore, MemStore, SCAN_BYTES};
    use futures_util::FutureExt;
    use futures_util::stream::iter;
    use prost::Message;
    use tokio_stream::wrappers::ReceiverStream;

    use super::*;
    use crate::peer::FRAMES_BUFFERED;

    /// Returns a snapshot of `chunks` large rows, whose metadata, applied row and hash row name these entries.
    fn snapshot(chunks: u8, claimed: u64, applied: u64, hashed: u64) -> Snapshot {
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
        let value = Bytes::from(vec![0; SCAN_BYTES]);
        let large = (0..chunks).map(|key| RowChange {
            table: Table::Rev,
            key: vec![key].into(),
            value: Some(value.clone()),
        });
        store.write(large.collect()).unwrap();
        Snapshot {
            meta: SnapshotMeta {
                last_log_id: Some(log_id(id(claimed))),
                last_membership: Default::default(),
            },
            snapshot: SnapshotData::View(store.snapshot()),
        }
    }

    async fn frames(snapshot: &Snapshot) -> Vec<Frame> {
        let (tx, rx) = mpsc::channel(FRAMES_BUFFERED);
        let sent = async move { send(&tx, vote(&log::Vote::default()), snapshot).await };
        let (sent, frames) = tokio::join!(sent, ReceiverStream::new(rx).collect());
        sent.unwrap();
        frames
    }

    async fn transfer(claimed: u64, applied: u64, hashed: u64) -> io::Result<Received> {
        let frames = frames(&snapshot(0, claimed, applied, hashed)).await;
        receive(iter(frames).boxed(), Arc::new(MemStore::new())).await
    }

    #[tokio::test]
    async fn a_consistent_snapshot_is_accepted() {
        let staged = transfer(7, 7, 7).await.unwrap().staged;
        assert_eq!(AllRows::of(&*staged.snapshot()).count(), 2);
    }

    #[tokio::test]
    async fn a_sender_queues_only_a_few_chunks_for_a_slow_receiver() {
        let (tx, rx) = mpsc::channel(FRAMES_BUFFERED);
        let snapshot = snapshot(20, 7, 7, 7);
        let sent = send(&tx, vote(&log::Vote::default()), &snapshot);
        assert!(sent.now_or_never().is_none());
        assert!((2..=5).contains(&rx.len()), "{} frames", rx.len());
    }

    #[tokio::test(start_paused = true)]
    async fn a_sender_gives_up_on_a_receiver_that_stops_reading() {
        let (tx, _rx) = mpsc::channel(FRAMES_BUFFERED);
        let sent = send(&tx, vote(&log::Vote::default()), &snapshot(20, 7, 7, 7)).await;
        assert_eq!(sent.unwrap_err().kind(), io::ErrorKind::TimedOut);
    }

    #[tokio::test(start_paused = true)]
    async fn a_receiver_gives_up_on_a_sender_that_stops_at_any_frame() {
        let frames = frames(&snapshot(1, 7, 7, 7)).await;
        for sent in 0..frames.len() {
            let rx = iter(frames[..sent].to_vec()).chain(futures_util::stream::pending());
            let received = receive(rx.boxed(), Arc::new(MemStore::new())).await;
            let error = received.err().expect("an error");
            assert_eq!(error.kind(), io::ErrorKind::TimedOut, "{sent} frames");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_transfer_may_take_many_times_the_timeout() {
        let (tx, rx) = mpsc::channel(FRAMES_BUFFERED);
        let slow = ReceiverStream::new(rx).then(|frame| async {
            tokio::time::sleep(STALL_TIMEOUT / 2).await;
            frame
        });
        let snapshot = snapshot(20, 7, 7, 7);
        let sent = send(&tx, vote(&log::Vote::default()), &snapshot);
        let received = receive(slow.boxed(), Arc::new(MemStore::new()));
        tokio::try_join!(sent, received).unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn the_work_after_the_last_frame_has_no_timeout() {
        let (_, frames) = watch::channel(());
        let stalled = timeout(10 * STALL_TIMEOUT, until_stalled(frames)).await;
        assert!(stalled.is_err());
    }

    #[tokio::test]
    async fn a_damaged_transfer_is_rejected_and_leaves_no_files() {
        type Damage = fn(&mut Vec<Frame>);
        let cases: [(Damage, &str); 3] = [
            (|frames| frames.truncate(3), "stream closed"),
            (|frames| drop(frames.remove(2)), "checksum mismatch"),
            (|frames| frames.swap(1, 2), "out of order"),
        ];
        let dir = tempfile::tempdir().unwrap();
        let store = Arc::new(FjallStore::open(dir.path()).unwrap());
        for (damage, reason) in cases {
            let mut frames = frames(&snapshot(3, 7, 7, 7)).await;
            damage(&mut frames);
            let received = receive(iter(frames).boxed(), store.clone()).await;
            let error = received.err().expect("an error");
            assert!(error.to_string().contains(reason), "{error}");
            assert!(!dir.path().join("state-2").exists());
            assert_eq!(AllRows::of(&*store.snapshot()).count(), 0);
        }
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
