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
pub use routes::called_within;
pub use traffic::{Direction, HeartbeatStats, Transfer};

use std::io;
use std::time::Duration;

use baton_proto::peer::{Frame, Hello};
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use tokio::sync::mpsc;

/// Lowest and highest version of the peer protocol this build speaks. Since version 2 members offer streams, and pass them on.
pub const PROTOCOL_VERSIONS: (u32, u32) = (1, 2);

/// Frames under way in one direction before the sender waits.
pub const FRAMES_BUFFERED: usize = 256;

/// How a member refuses the stream of one that was removed from the cluster.
pub const REMOVED: io::ErrorKind = io::ErrorKind::PermissionDenied;

/// The longest that a message and its answer are expected to take. Members far apart are given a long election timeout.
fn round_trip_max(election_timeout: Duration) -> Duration {
    election_timeout.max(Duration::from_secs(1))
}

/// One open stream between two members.
pub struct PeerStream {
    /// Towards the other member. Dropping it ends the stream.
    pub tx: mpsc::Sender<Frame>,
    /// From the other member; ends when the stream breaks.
    pub rx: BoxStream<'static, Frame>,
}

/// The member that opens the stream of `hello`, and the one that it is opened to.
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
    /// If nobody answers there, or whoever answers is of another cluster or is another member; [`REMOVED`] if that knows this
    /// one to have left the cluster.
    fn open(&self, urls: Vec<String>, hello: Hello) -> BoxFuture<'static, io::Result<PeerStream>>;
}
