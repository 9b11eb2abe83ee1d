//! A backup, sent to a client piece by piece while writes go on.

use std::cell::Cell;
use std::io::{self, Write};
use std::panic::resume_unwind;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Duration;

use baton_proto::etcdserverpb::SnapshotResponse;
use baton_proto::log::LogId;
use bytes::{Bytes, BytesMut};
use metrics::histogram;
use ring::digest::{Context, SHA256};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use crate::base::clock;
use crate::base::cluster_version::ClusterVersion;
use crate::core::Core;
use crate::rpc::error::RpcError;
use crate::storage::backup::Backup;

/// Bytes in a message, as in etcd's.
const PIECE_BYTES: usize = 32 << 10;
/// Messages that are made before the client takes them.
const PIECES_AHEAD: usize = 32;
/// While there are writes, the thread that makes the pieces takes one part in so many of all processors' time. With a low priority instead, it would hardly
/// get on where something else keeps them busy.
const SHARE: u32 = 40;

/// What a client receives.
pub(super) type Answers = ReceiverStream<Result<SnapshotResponse, Status>>;

/// Begins to send this member's state as it is now: the file, and at last its SHA-256.
///
/// # Errors
/// The state store fails.
pub(super) async fn send(core: &Core) -> Result<Answers, Status> {
    let view = core.state_view().await;
    let (view, size) = view.map_err(|error| failed(&error))?;
    let (answers, receiver) = mpsc::channel(PIECES_AHEAD);
    let pace = Pace {
        applied: core.shared.applied.clone(),
        last: Cell::default(),
        rest: rest_after_work(),
    };
    let version = ClusterVersion::of(&core.state().read());
    let version = version.map_or_else(String::new, ClusterVersion::of_storage);
    let work = move || {
        let started = Instant::now();
        let rest = || {
            if answers.is_closed() {
                return Err(io::ErrorKind::BrokenPipe.into());
            }
            pace.rest();
            Ok(())
        };
        let sent = Backup::new(view, size, &rest).and_then(|backup| {
            let layout = backup.layout()?;
            let out = Pieces {
                answers: &answers,
                remaining: layout.bytes(),
                version,
            };
            out.send_all(|pages| backup.write(layout, pages))
        });
        match sent {
            Ok(()) => record(started.elapsed()),
            // Its client went away.
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {}
            Err(error) => {
                let _ = answers.blocking_send(Err(failed(&error)));
            }
        }
    };
    #[allow(
        clippy::disallowed_methods,
        reason = "it takes as long as the state is large, and the client slow"
    )]
    let thread = std::thread::Builder::new()
        .name("backup".into())
        .spawn(work);
    thread.map_err(|error| failed(&error))?;
    Ok(ReceiverStream::new(receiver))
}

fn record(took: Duration) {
    histogram!("etcd_disk_backend_snapshot_duration_seconds").record(took);
}

fn failed(error: &io::Error) -> Status {
    tracing::error!(%error, "cannot make a backup");
    RpcError::BackupFailed.into()
}

/// How many times as long as the work before a rest is.
fn rest_after_work() -> u32 {
    let processors = std::thread::available_parallelism().map_or(1, |count| count.get() as u32);
    (SHARE / processors).saturating_sub(1).max(1)
}

/// Leaves the member to its writers, if there are any.
struct Pace {
    applied: watch::Receiver<Option<LogId>>,
    /// The last entry applied, and this thread's processor time, after the last rest.
    last: Cell<(Option<LogId>, Duration)>,
    rest: u32,
}

impl Pace {
    #[allow(clippy::disallowed_methods)] // The thread has nothing else to do.
    fn rest(&self) {
        let (last, before) = self.last.get();
        let applied = *self.applied.borrow();
        if applied != last {
            std::thread::sleep(self.rest * clock::thread_time().saturating_sub(before));
        }
        self.last.set((applied, clock::thread_time()));
    }
}

/// What the client gets, in the order in which it is made.
struct Pieces<'a> {
    answers: &'a mpsc::Sender<Result<SnapshotResponse, Status>>,
    /// Bytes that are yet to come, without the SHA-256.
    remaining: u64,
    /// That of the cluster's storage, as etcd tells it.
    version: String,
}

impl Pieces<'_> {
    /// Sends what `write` writes, and then its SHA-256. Another thread computes that, for it takes a quarter of the time.
    fn send_all(mut self, write: impl FnOnce(&mut Pages) -> io::Result<()>) -> io::Result<()> {
        let (pieces, made) = sync_channel::<Bytes>(PIECES_AHEAD);
        std::thread::scope(|scope| {
            let sending = scope.spawn(move || {
                let mut hash = Context::new(&SHA256);
                for piece in made {
                    hash.update(&piece);
                    self.send(piece)?;
                }
                Ok::<_, io::Error>((self, hash))
            });
            let mut pages = Pages {
                pieces,
                piece: BytesMut::with_capacity(PIECE_BYTES),
            };
            let written = write(&mut pages);
            drop(pages);
            let sent = sending.join().unwrap_or_else(|panic| resume_unwind(panic));
            let (mut this, hash) = sent?;
            written?;
            this.send(Bytes::copy_from_slice(hash.finish().as_ref()))
        })
    }

    fn send(&mut self, blob: Bytes) -> io::Result<()> {
        self.remaining = self.remaining.saturating_sub(blob.len() as u64);
        let piece = SnapshotResponse {
            header: None,
            remaining_bytes: self.remaining,
            blob,
            version: self.version.clone(),
        };
        let sent = self.answers.blocking_send(Ok(piece));
        sent.map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}

/// Takes the file, and passes it on in pieces.
struct Pages {
    pieces: SyncSender<Bytes>,
    piece: BytesMut,
}

impl Write for Pages {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(PIECE_BYTES - self.piece.len());
        self.piece.extend_from_slice(&bytes[..taken]);
        if self.piece.len() == PIECE_BYTES {
            self.flush()?;
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.piece.is_empty() {
            return Ok(());
        }
        let next = BytesMut::with_capacity(PIECE_BYTES);
        let piece = std::mem::replace(&mut self.piece, next);
        let sent = self.pieces.send(piece.freeze());
        sent.map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}
