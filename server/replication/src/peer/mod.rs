//! Peer communication: frame streams between members, one per peer and purpose.
//!
//! [`PeerNet`] abstracts the network: gRPC in production, seeded channels in simulation. Everything above it, including
//! request-response calls, is the same in both.

mod calls;
mod grpc;
mod routes;
mod tls;
mod traffic;

pub use calls::{CallError, Peers};
pub use grpc::{Accept, GrpcNet, NOT_FOR_CLIENTS, serve};
pub use routes::dialed_within;
pub use traffic::{Direction, HeartbeatStats, Transfer};

use std::io;
use std::time::Duration;

use baton_proto::peer::{Frame, Hello};
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use prost::Message;
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::SendError;

/// Lowest and highest supported peer protocol version. Version 2 added offers and relaying.
pub const PROTOCOL_VERSIONS: (u32, u32) = (1, 2);

/// Number of frames buffered in each direction before the sender waits.
pub const FRAMES_BUFFERED: usize = 256;

/// Approximate number of bytes that [`send_paced`] lets a stream buffer.
const BYTES_BUFFERED: usize = 4 << 20;

/// The error kind for rejecting a stream from a removed member.
pub const REMOVED: io::ErrorKind = io::ErrorKind::PermissionDenied;

/// Returns the longest expected round trip. It follows the election timeout, which is raised for distant members.
pub fn round_trip_max(election_timeout: Duration) -> Duration {
    election_timeout.max(Duration::from_secs(1))
}

/// One open stream between two members.
pub struct PeerStream {
    /// Towards the other member. Dropping it ends the stream.
    pub tx: mpsc::Sender<Frame>,
    /// From the other member; ends when the stream breaks.
    pub rx: BoxStream<'static, Frame>,
}

/// Sends a frame that may be large. The larger it is, the fewer frames may be buffered ahead of it.
///
/// # Errors
/// The stream is closed.
pub async fn send_paced(tx: &mpsc::Sender<Frame>, frame: Frame) -> Result<(), SendError<()>> {
    let ahead = BYTES_BUFFERED / frame.encoded_len().max(1);
    let free = tx.max_capacity().saturating_sub(ahead).max(1);
    let permit = tx.reserve_many(free).await?.next();
    permit.ok_or(SendError(()))?.send(frame);
    Ok(())
}

/// Returns the dialing and the accepting member for this hop of a stream.
pub fn ends(hello: &Hello) -> (u64, u64) {
    match (hello.through, hello.passed_on) {
        (0, _) => (hello.from, hello.to),
        (through, false) => (hello.from, through),
        (through, true) => (through, hello.to),
    }
}

/// Opens streams to other members.
pub trait PeerNet: Send + Sync + 'static {
    /// Opens a stream to the member reached at one of `urls` and sends `hello` first.
    ///
    /// # Errors
    /// No member responds there, or the responder is a different member or in a different cluster. The kind is [`REMOVED`]
    /// if the peer knows that this member was removed.
    fn open(&self, urls: Vec<String>, hello: Hello) -> BoxFuture<'static, io::Result<PeerStream>>;

    /// Returns the [longest expected round trip](round_trip_max).
    fn round_trip_max(&self) -> Duration {
        round_trip_max(Duration::ZERO)
    }

    /// Dials `url` on a new connection, and returns the reason if either side rejects the other's certificate.
    fn tls_rejection(&self, _url: &str) -> BoxFuture<'static, Option<String>> {
        Box::pin(std::future::ready(None))
    }
}
