//! The peer port of a member that has not decided yet: reports its phase, and collects what callers reveal.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use baton_proto::peer::join_response::Phase;
use baton_proto::peer::{JoinRequest, JoinResponse, Purpose, call, reply};
use batond_base::config::Config;
use batond_replication::node::TOKEN_MISMATCH;
use batond_replication::peer::{Accept, PeerStream};
use batond_startup::Calls;
use batond_storage::autopilot_files::Marker;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::peer_query;

/// How long a member backs a claimant that has fallen silent, which may be loading its data.
const BACKING_TIME: Duration = Duration::from_secs(30);

pub(super) struct Responder {
    /// The part of each response that does not change.
    pub response: JoinResponse,
    token: String,
    pub authorization: Marker,
    pub heard: Mutex<Heard>,
}

#[derive(Default)]
pub(super) struct Heard {
    pub calls: Calls,
    pub has_live_cluster: bool,
    /// Peer URLs of the one member whose recovery this member backs, and the time of its last claim.
    backed: Option<(Vec<String>, Instant)>,
}

impl Heard {
    /// Records whether the member at `urls` claims the recovery, and returns whether another member holds the claim. Two
    /// claimants that cannot reach each other therefore do not both get a majority.
    pub fn update_claim(&mut self, urls: &[String], claims: bool) -> bool {
        self.backed
            .take_if(|(backed, at)| backed == urls || at.elapsed() > BACKING_TIME);
        let backs_another = self.backed.is_some();
        if claims && !backs_another {
            self.backed = Some((urls.to_vec(), Instant::now()));
        }
        backs_another
    }
}

impl Responder {
    pub fn new(config: &Config, response: JoinResponse) -> Self {
        Self {
            response,
            token: config.first_start.token.clone(),
            authorization: Marker::create_cluster(&config.data_dir),
            heard: Mutex::default(),
        }
    }

    /// Responds to the one request on an anonymous stream, in the background.
    pub fn serve(self: Arc<Self>, stream: PeerStream) {
        tokio::spawn(peer_query::respond(
            stream,
            move |question| match question {
                call::Question::Join(request) => Some(reply::Answer::Join(self.respond(request))),
                _ => None,
            },
        ));
    }

    /// Responds to anonymous requests, and passes streams that running members offer to `offered`.
    pub fn acceptor(self: Arc<Self>, offered: mpsc::Sender<PeerStream>) -> Accept {
        Arc::new(move |hello, stream| {
            if hello.to == 0 {
                Arc::clone(&self).serve(stream);
                return Ok(());
            }
            let is_offer = hello.purpose() == Purpose::Offer;
            let own = (self.response.cluster_id, self.response.responder_id);
            self.heard.lock().calls.was_dialed |= is_offer && own == (hello.cluster_id, hello.to);
            match is_offer && offered.try_send(stream).is_ok() {
                true => Ok(()),
                false => Err(io::Error::other("this member is still starting")),
            }
        })
    }

    fn respond(&self, request: JoinRequest) -> JoinResponse {
        let mut response = self.response.clone();
        if request.token != self.token {
            response.refusal = TOKEN_MISMATCH.to_owned();
            return response;
        }
        if response.phase() == Phase::Waiting {
            if request.create
                && let Err(error) = self.authorization.write("")
            {
                response.refusal = error.to_string();
            } else if self.authorization.exists() {
                response.set_phase(Phase::Creating);
            }
        }
        let mut heard = self.heard.lock();
        response.backs_another =
            heard.update_claim(&request.from_urls, request.claims) || heard.has_live_cluster;
        heard.calls.record(request);
        response
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_claim_excludes_others_until_it_is_withdrawn_or_expires() {
        let mut heard = Heard::default();
        let mut is_excluded = |url: &str, claims| heard.update_claim(&[url.to_owned()], claims);
        assert!(!is_excluded("a", true) && is_excluded("b", true));
        assert!(!is_excluded("a", false) && !is_excluded("b", true) && is_excluded("a", true));
        tokio::time::advance(2 * BACKING_TIME).await;
        assert!(!is_excluded("a", true));
    }
}
