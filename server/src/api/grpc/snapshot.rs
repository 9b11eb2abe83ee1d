//! The Snapshot RPC: streams a backup to the client without blocking writes.

use std::cell::Cell;
use std::io::{self, Write};
use std::panic::resume_unwind;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Duration;

use baton_proto::etcdserverpb::SnapshotResponse;
use batond_base::clock;
use batond_base::cluster_version::ClusterVersion;
use batond_coordination::rpc::error::RpcError;
use batond_replication::core::Core;
use batond_storage::backup::Backup;
use bytes::{Bytes, BytesMut};
use metrics::histogram;
use ring::digest::{Context, SHA256};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

/// Chunk size, as in etcd.
const CHUNK_BYTES: usize = 32 << 10;
/// Number of chunks buffered ahead of the client.
const CHUNKS_BUFFERED: usize = 32;
/// Under write load the backup thread uses 1/N of the CPU time of all cores. A low priority instead would starve it on a busy
/// machine.
const CPU_SHARE_DIVISOR: u32 = 40;

/// The response stream.
pub(super) type Responses = ReceiverStream<Result<SnapshotResponse, Status>>;

/// Starts streaming the current state: the backup file, then its SHA-256.
///
/// # Errors
/// The state store fails.
pub(super) async fn send(core: &Core) -> Result<Responses, Status> {
    let view = core.maintenance().state_view().await;
    let (view, size) = view.map_err(|error| failed(&error))?;
    let (responses, receiver) = mpsc::channel(CHUNKS_BUFFERED);
    let throttle = Throttle {
        core: core.clone(),
        last: Cell::default(),
        rest: sleep_ratio(),
    };
    let version = ClusterVersion::of(&core.stale_state());
    let version = version.map_or_else(String::new, ClusterVersion::to_storage_version);
    let work = move || {
        let started = Instant::now();
        let rest = || {
            if responses.is_closed() {
                return Err(io::ErrorKind::BrokenPipe.into());
            }
            throttle.rest();
            Ok(())
        };
        let sent = Backup::new(view, size, &rest).and_then(|backup| {
            let layout = backup.layout()?;
            let out = ChunkSender {
                responses: &responses,
                remaining: layout.bytes(),
                version,
            };
            out.send_all(|writer| backup.write(layout, writer))
        });
        match sent {
            Ok(()) => record(started.elapsed()),
            // The client disconnected.
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {}
            Err(error) => {
                let _ = responses.blocking_send(Err(failed(&error)));
            }
        }
    };
    #[allow(
        clippy::disallowed_methods,
        reason = "a backup's duration depends on the state size and the client's speed"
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
    tracing::error!(%error, "cannot create a backup");
    RpcError::BackupFailed.into()
}

/// Returns the ratio of sleep time to CPU time.
fn sleep_ratio() -> u32 {
    let processors = std::thread::available_parallelism().map_or(1, |count| count.get() as u32);
    (CPU_SHARE_DIVISOR / processors).saturating_sub(1).max(1)
}

/// Slows the backup down while entries are being applied.
struct Throttle {
    core: Core,
    /// The last applied entry and this thread's CPU time, as of the previous pause.
    last: Cell<(u64, Duration)>,
    rest: u32,
}

impl Throttle {
    #[allow(clippy::disallowed_methods)] // The thread has nothing else to do.
    fn rest(&self) {
        let (last, before) = self.last.get();
        let applied = self.core.applied_index();
        if applied != last {
            std::thread::sleep(self.rest * clock::thread_time().saturating_sub(before));
        }
        self.last.set((applied, clock::thread_time()));
    }
}

/// Sends chunks to the client in order.
struct ChunkSender<'a> {
    responses: &'a mpsc::Sender<Result<SnapshotResponse, Status>>,
    /// Bytes still to send, excluding the SHA-256.
    remaining: u64,
    /// The storage version, in etcd's format.
    version: String,
}

impl ChunkSender<'_> {
    /// Sends the output of `write`, then its SHA-256. Hashing is a quarter of the work, so it has its own thread.
    fn send_all(
        mut self,
        write: impl FnOnce(&mut ChunkWriter) -> io::Result<()>,
    ) -> io::Result<()> {
        let (chunks, made) = sync_channel::<Bytes>(CHUNKS_BUFFERED);
        std::thread::scope(|scope| {
            let sending = scope.spawn(move || {
                let mut hash = Context::new(&SHA256);
                for chunk in made {
                    hash.update(&chunk);
                    self.send(chunk)?;
                }
                Ok::<_, io::Error>((self, hash))
            });
            let mut writer = ChunkWriter {
                chunks,
                chunk: BytesMut::with_capacity(CHUNK_BYTES),
            };
            let written = write(&mut writer);
            drop(writer);
            let sent = sending.join().unwrap_or_else(|panic| resume_unwind(panic));
            let (mut this, hash) = sent?;
            written?;
            this.send(Bytes::copy_from_slice(hash.finish().as_ref()))
        })
    }

    fn send(&mut self, blob: Bytes) -> io::Result<()> {
        self.remaining = self.remaining.saturating_sub(blob.len() as u64);
        let chunk = SnapshotResponse {
            header: None,
            remaining_bytes: self.remaining,
            blob,
            version: self.version.clone(),
        };
        let sent = self.responses.blocking_send(Ok(chunk));
        sent.map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}

/// Splits the backup file into chunks.
struct ChunkWriter {
    chunks: SyncSender<Bytes>,
    chunk: BytesMut,
}

impl Write for ChunkWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(CHUNK_BYTES - self.chunk.len());
        self.chunk.extend_from_slice(&bytes[..taken]);
        if self.chunk.len() == CHUNK_BYTES {
            self.flush()?;
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.chunk.is_empty() {
            return Ok(());
        }
        let next = BytesMut::with_capacity(CHUNK_BYTES);
        let chunk = std::mem::replace(&mut self.chunk, next);
        let sent = self.chunks.send(chunk.freeze());
        sent.map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}
