//! The wait of a member without data, until it is admitted to a cluster or may create one.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use baton_proto::etcdserverpb::Member;
use baton_proto::peer::join_response::Phase;
use baton_proto::peer::{JoinRequest, JoinResponse, MembersResponse, Purpose, call, reply};
use tokio::sync::mpsc;

use super::survey::{INTERVAL, Survey, WaitLog};
use crate::base::chaos::{Mutant, planted};
use crate::config::{Autopilot, Config, Url};
use crate::node::boot::first_start::{Membership, of_joined_cluster};
use crate::node::boot::{BootError, join_listener, peer_query, peer_server};
use crate::node::founding::founders;
use crate::node::peer_handler::TOKEN_MISMATCH;
use crate::peer::{Accept, GrpcNet, PeerStream};
use crate::storage::autopilot_files::Marker;
use crate::storage::{DataDir, DataDirError, Identity, Origin};
use crate::tls::Tls;

const NOT_ADMITTED: &str = "this member has no data, and no leader has admitted it yet. Autopilot changes nothing without \
    quorum: start the members that have data, or see docs/autopilot.md#when-quorum-is-lost";
const NOT_ALL_EMPTY: &str =
    "waiting for all members to start before the cluster is created. --join must list each of them";
const NO_CLUSTER: &str = "this member has no data, and finds no cluster at --join. To create a new cluster, run `batond init` \
    once with this member's flags or config file. If the cluster existed before, start the members that have data, or see \
    docs/autopilot.md#when-quorum-is-lost";

/// A member without data.
struct Joiner {
    peer_urls: Vec<String>,
    token: String,
    authorization: Marker,
}

/// Waits until this member is admitted to a cluster or may create one.
pub(in crate::node::boot) async fn resolve(
    config: &Config,
    settings: &Autopilot,
    net: &GrpcNet,
    tls: Option<&Arc<Tls>>,
) -> Result<Membership, BootError> {
    // An unusable directory must fail before the join, or every restart would change the membership.
    let data_dir = DataDir::open(&config.data_dir)?;
    if let Some(wal_dir) = &config.wal_dir {
        data_dir.set_log_dir(wal_dir)?;
    }
    if Marker::expected_size(&config.data_dir).exists() {
        return Err(DataDirError::IdentityMissing(config.data_dir.clone()).into());
    }
    let joiner = Arc::new(Joiner {
        peer_urls: config.advertised_peer_urls(),
        token: config.first_start.token.clone(),
        authorization: Marker::create_cluster(&config.data_dir),
    });
    let (offered, offers) = mpsc::channel(1);
    let server = peer_server::start_temporary(config, tls, Arc::clone(&joiner).acceptor(offered))?;
    let membership = joiner.wait(config, settings, net, offers).await;
    server.stop().await;
    let membership = membership.map_err(BootError::Start)?;
    // If this member crashes and is removed before it gets the log, only these peers can tell it.
    data_dir
        .save_members(&membership.members)
        .map_err(BootError::Start)?;
    Ok(membership)
}

impl Joiner {
    async fn wait(
        &self,
        config: &Config,
        settings: &Autopilot,
        net: &GrpcNet,
        mut offers: mpsc::Receiver<PeerStream>,
    ) -> io::Result<Membership> {
        let founding = Marker::founding(&config.data_dir);
        let mut urls: BTreeSet<String> = settings.join.iter().map(Url::to_string).collect();
        let is_first = urls.first().is_some_and(|url| self.peer_urls.contains(url));
        let (mut id, mut log) = (random_id(), WaitLog::default());
        loop {
            // A cluster that has outgrown the join addresses still dials this member's predecessor.
            if let Ok(offer) = offers.try_recv()
                && let Some(cluster) = join_listener::query_offered(offer).await
                && cluster.configured_token == self.token
            {
                urls.extend(peer_urls_in(&cluster));
            }
            urls.retain(|url| !self.peer_urls.contains(url));
            // Read before the survey: of two authorized members, at least one then sees the other.
            let is_authorized = self.authorization.exists();
            let survey = Survey::take(net, &urls, &self.request(id, config, settings)).await;
            if let Some((id, cluster)) = survey.admission() {
                founding.clear()?;
                return Ok(of_joined_cluster(cluster, id));
            }
            let has_cluster = survey.clusters().next().is_some();
            let rival = survey.creators().filter(|it| **it != self.peer_urls).min();
            // With too few join addresses, an emptied member would not see the rest of its cluster.
            let seen = survey
                .responses
                .iter()
                .map(|it| &it.peer_urls)
                .chain([&self.peer_urls]);
            let sees_enough = BTreeSet::from_iter(seen).len() >= founders(settings.expected_size);
            if is_authorized && survey.is_all_empty() && sees_enough && rival.is_none()
                || is_first && !has_cluster && planted(Mutant::AutopilotCreates)
            {
                founding.write("")?;
                return Ok(self.new_cluster(id));
            }
            if has_cluster || rival.is_some_and(|it| *it < self.peer_urls) {
                self.authorization.clear()?;
            }
            if survey
                .responses
                .iter()
                .any(|it| it.cluster.is_some() && !it.refusal.is_empty())
            {
                id = random_id();
            }
            urls.extend(survey.clusters().flat_map(peer_urls_in));
            let reason = match (has_cluster, is_authorized || rival.is_some()) {
                (true, _) => NOT_ADMITTED,
                (false, true) => NOT_ALL_EMPTY,
                (false, false) => NO_CLUSTER,
            };
            log.note(reason, &survey);
            tokio::time::sleep(INTERVAL).await;
        }
    }

    fn request(&self, id: u64, config: &Config, settings: &Autopilot) -> JoinRequest {
        JoinRequest {
            member: Some(Member {
                id,
                name: config.name.clone(),
                peer_ur_ls: self.peer_urls.clone(),
                ..Member::default()
            }),
            expected_size: settings.expected_size,
            token: self.token.clone(),
            create: false,
        }
    }

    fn new_cluster(&self, member_id: u64) -> Membership {
        let cluster_id = random_id();
        tracing::info!(
            cluster = format!("{cluster_id:x}"),
            "creating a new cluster"
        );
        Membership {
            identity: Identity {
                cluster_id,
                member_id,
            },
            members: [(member_id, self.peer_urls.clone())].into(),
            origin: Origin::default(),
        }
    }

    /// Responds to other members without data and to `batond init`, and passes streams that running members offer to `offered`.
    fn acceptor(self: Arc<Self>, offered: mpsc::Sender<PeerStream>) -> Accept {
        Arc::new(move |hello, stream| {
            if hello.to == 0 {
                let joiner = Arc::clone(&self);
                tokio::spawn(peer_query::respond(
                    stream,
                    move |question| match question {
                        call::Question::Join(request) => {
                            Some(reply::Answer::Join(joiner.respond(&request)))
                        }
                        _ => None,
                    },
                ));
            } else if hello.purpose() != Purpose::Offer || offered.try_send(stream).is_err() {
                return Err(io::Error::other(
                    "this member has no data, and waits to join",
                ));
            }
            Ok(())
        })
    }

    fn respond(&self, request: &JoinRequest) -> JoinResponse {
        let mut response = JoinResponse {
            peer_urls: self.peer_urls.clone(),
            ..JoinResponse::default()
        };
        response.set_phase(Phase::Waiting);
        if request.token != self.token {
            response.refusal = TOKEN_MISMATCH.to_owned();
        } else if request.create
            && let Err(error) = self.authorization.write("")
        {
            response.refusal = error.to_string();
        } else if self.authorization.exists() {
            response.set_phase(Phase::Creating);
        }
        response
    }
}

fn peer_urls_in(cluster: &MembersResponse) -> impl Iterator<Item = String> {
    cluster.members.iter().flat_map(|it| it.peer_ur_ls.clone())
}

#[allow(clippy::disallowed_methods, reason = "the real process, not simulated")]
fn random_id() -> u64 {
    rand::random::<u64>().max(1)
}
