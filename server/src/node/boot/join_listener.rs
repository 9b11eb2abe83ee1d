//! Who tries to reach a member that has no data yet.
//!
//! Its flags may name nobody whom it could ask: those of the first member name only itself if the cluster grew later. But the
//! others know its address, and keep trying to connect to it.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use baton_proto::peer::{Frame, Hello, MembersResponse, Purpose, frame};
use futures_util::{FutureExt, StreamExt};
use http::{Response, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout, timeout_at};

use super::BootError;
use super::first_start::{ANSWER_TIME, ask_for_members, nobody};
use crate::api::grpc::{Guarded, Routes};
use crate::api::http::{Handler, Paths};
use crate::api::transport::{ConnectionLimits, Handlers, Protocols, Runtimes, Server, Slots, bind};
use crate::config::{Bootstrap, Config};
use crate::peer::{self, Accept, PeerStream};
use crate::telemetry::metrics::Calls;
use crate::tls::Tls;

/// Calls that wait to be looked at. Others are made again.
const WAITING_MAX: usize = 64;

/// Listens in place of the member, until that has found its cluster.
pub(super) struct Callers {
    calls: mpsc::Receiver<(Hello, PeerStream)>,
    server: Server,
    /// How long to wait for the first.
    patience: Duration,
    /// Somebody wanted to reach just this member.
    know_this_one: bool,
}

impl Callers {
    /// Listens where other members are told to reach this one.
    pub(super) fn listen(config: &Config, tls: Option<&Arc<Tls>>) -> Result<Self, BootError> {
        if let Some(tls) = tls {
            tls.make_certificate().map_err(BootError::Tls)?;
        }
        let (called, calls) = mpsc::channel(WAITING_MAX);
        let accept: Accept = Arc::new(move |hello, stream| {
            // Only an offer can be used to ask something. Whoever asks itself has no data either.
            let is_offer = hello.purpose() == Purpose::Offer;
            if hello.to != 0 && called.try_send((hello, stream)).is_ok() && is_offer {
                return Ok(());
            }
            Err(io::Error::other("this member has only just started"))
        });
        let slots = Slots::prepare(config.rpc_threads).map_err(io::Error::other);
        let handlers = Handlers {
            routes: Guarded::open(Routes::new(peer::NOT_FOR_CLIENTS).with(peer::serve(accept))),
            calls: Calls::new(false),
            http: unavailable(),
            slow_call: None,
            slots: slots.map_err(BootError::Listen)?,
            tls: tls.cloned(),
        };
        let listeners = bind(&config.addresses.listen_peers, false).map_err(BootError::Listen)?;
        let listeners = listeners
            .into_iter()
            .map(|listener| (listener, Protocols::All(Paths::Peer)));
        let server = Server::start(
            listeners.collect(),
            &handlers,
            &ConnectionLimits::of_members(),
            &Runtimes::one(Handle::current()),
        );
        Ok(Self {
            calls,
            server: server.map_err(BootError::Listen)?,
            patience: peer::called_within(&config.advertised_peer_urls(), config.election_timeout),
            know_this_one: false,
        })
    }

    /// What somebody who calls tells of its cluster, if `is_meant` says that this member belongs there. `None` if nobody calls
    /// within the time that a running cluster needs for it.
    pub(super) async fn running_cluster(
        &mut self,
        bootstrap: &Bootstrap,
        is_meant: impl Fn(&MembersResponse) -> bool,
    ) -> Option<MembersResponse> {
        let deadline = Instant::now() + self.patience;
        let mut old = None;
        // Whoever was asked calls again at once.
        while Instant::now() < deadline
            && let Ok(Some((hello, stream))) = timeout_at(deadline, self.calls.recv()).await
        {
            self.know_this_one |= hello.to == bootstrap.member_id;
            if hello.purpose() != Purpose::Offer {
                continue;
            }
            match ask(stream).await.filter(&is_meant) {
                Some(running) if !running.may_be_old => return Some(running),
                running => old = running.or(old),
            }
        }
        old
    }

    /// Whether somebody wanted to reach the member that the flags describe.
    pub(super) fn know_this_one(&self) -> bool {
        self.know_this_one
    }

    /// Makes room for the member, which listens itself from now on.
    pub(super) async fn leave(self) {
        drop(self.calls);
        self.server.stop().await;
    }
}

/// Over a stream that somebody offers, who takes it then for one that was opened from here.
async fn ask(mut offer: PeerStream) -> Option<MembersResponse> {
    let answer = async {
        let kind = Some(frame::Kind::Hello(nobody()));
        offer.tx.send(Frame { kind }).await.ok()?;
        match offer.rx.next().await?.kind? {
            frame::Kind::Hello(_) => ask_for_members(offer).await,
            _ => None,
        }
    };
    timeout(ANSWER_TIME, answer).await.ok()?
}

fn unavailable() -> Handler {
    Arc::new(|_, _| {
        let mut answer = Response::new(UnsyncBoxBody::default());
        *answer.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
        std::future::ready(answer).boxed()
    })
}
