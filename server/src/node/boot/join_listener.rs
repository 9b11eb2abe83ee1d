//! A temporary peer listener through which a member without data finds its cluster, and tells the
//! other founders that it is empty.
//!
//! The flags may name no peer to query: the first member of a cluster that grew later lists only itself. Its peers know its
//! address, however, and keep dialing it.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use baton_proto::peer::join_response::Phase;
use baton_proto::peer::{Frame, Hello, JoinResponse, MembersResponse, Purpose, frame};
use batond_base::config::{Bootstrap, Config};
use batond_replication::peer::{self, Accept, PeerNet, PeerStream};
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout, timeout_at};

use super::peer_query::{anonymous_hello, query_members, query_timeout};
use super::responder::Responder;
use super::{BootError, Host};

/// Maximum number of queued peer streams. Peers retry rejected ones.
const WAITING_MAX: usize = 64;

/// Occupies the peer port until the member has found its cluster.
pub(super) struct JoinListener {
    calls: mpsc::Receiver<(Hello, PeerStream)>,
    stop: BoxFuture<'static, ()>,
    /// How long to wait for a peer to dial in.
    wait_time: Duration,
    /// A peer addressed this member by its ID.
    is_known_to_peers: bool,
}

impl JoinListener {
    /// Binds the peer URLs. Refuses the streams of running members unless it `takes_calls`.
    pub(super) fn listen(
        config: &Config,
        host: &dyn Host,
        takes_calls: bool,
    ) -> Result<Self, BootError> {
        let (called, calls) = mpsc::channel(WAITING_MAX);
        let empty = JoinResponse {
            phase: Phase::Waiting.into(),
            peer_urls: config.advertised_peer_urls(),
            ..JoinResponse::default()
        };
        let responder = Arc::new(Responder::new(config, empty));
        let accept: Accept = Arc::new(move |hello, stream| {
            if hello.to == 0 {
                Arc::clone(&responder).serve(stream);
                return Ok(());
            }
            // Only an offered stream can carry a query.
            let is_offer = hello.purpose() == Purpose::Offer;
            if takes_calls && called.try_send((hello, stream)).is_ok() && is_offer {
                return Ok(());
            }
            Err(io::Error::other("this member is still starting"))
        });
        Ok(Self {
            calls,
            stop: host.listen(accept)?,
            wait_time: peer::dialed_within(&config.advertised_peer_urls(), config.election_timeout),
            is_known_to_peers: false,
        })
    }

    /// Returns the membership reported by a peer that dials in, if `is_meant` accepts it. Returns `None` if no peer dials
    /// within a running cluster's retry interval.
    pub(super) async fn running_cluster(
        &mut self,
        net: &dyn PeerNet,
        bootstrap: &Bootstrap,
        is_meant: impl Fn(&MembersResponse) -> bool,
    ) -> Option<MembersResponse> {
        let deadline = Instant::now() + self.wait_time;
        let mut old = None;
        // A queried peer redials immediately, so the deadline has to be checked here too.
        while Instant::now() < deadline
            && let Ok(Some((hello, stream))) = timeout_at(deadline, self.calls.recv()).await
        {
            self.is_known_to_peers |= hello.to == bootstrap.member_id;
            if hello.purpose() != Purpose::Offer {
                continue;
            }
            match query_offered(net, stream).await.filter(&is_meant) {
                Some(running) if !running.may_be_old => return Some(running),
                running => old = running.or(old),
            }
        }
        old
    }

    /// Whether a peer addressed the member ID that the flags yield.
    pub(super) fn is_known_to_peers(&self) -> bool {
        self.is_known_to_peers
    }

    /// Releases the peer port for the member's own server.
    pub(super) async fn leave(self) {
        drop(self.calls);
        self.stop.await;
    }
}

/// Queries the membership over an offered stream, which the peer then treats as an inbound one.
pub(super) async fn query_offered(
    net: &dyn PeerNet,
    mut offer: PeerStream,
) -> Option<MembersResponse> {
    let pending = async {
        let kind = Some(frame::Kind::Hello(anonymous_hello()));
        offer.tx.send(Frame { kind }).await.ok()?;
        match offer.rx.next().await?.kind? {
            frame::Kind::Hello(_) => query_members(offer).await,
            _ => None,
        }
    };
    timeout(query_timeout(net), pending).await.ok()?
}
