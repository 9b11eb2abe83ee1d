//! Gathers the evidence for the [decision](Round::decide) of a member that has neither data nor
//! autopilot.

use std::collections::BTreeMap;
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use baton_proto::peer::{
    Hello, JoinRequest, JoinResponse, MembersResponse, TookPartRequest, call, reply,
};
use batond_base::config::{Bootstrap, BootstrapMember, Config, InitialClusterState, member_id};
use batond_replication::peer::PeerNet;
use batond_startup::first_start::{Round, best, is_empty};
use batond_startup::{Action, Mode, Reason};
use batond_storage::autopilot_files::Marker;
use batond_storage::{Identity, Origin};
use futures_util::future::join_all;

use super::advice::{WaitLog, advice};
use super::join_listener::JoinListener;
use super::peer_query::{anonymous_hello, members_at, query_peer, query_timeout};
use super::{BootError, Host, discovery, survey};

/// Pause before all members of a running cluster are asked again.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The first pause of a founder, which doubles. Founders that start together respond at once.
const FIRST_FOUNDER_PAUSE: Duration = Duration::from_millis(10);

/// Retries of the membership query to peers that know this member. A peer that has just started responds by then; one on an
/// older release never does.
const KNOWN_PEER_RETRIES_MAX: u32 = 3;

/// A member's identity and its view of the cluster at startup.
pub(super) struct Membership {
    pub identity: Identity,
    /// Peer URLs by member ID.
    pub members: BTreeMap<u64, Vec<String>>,
    pub origin: Origin,
}

pub(super) fn mode(config: &Config) -> Mode {
    match (&config.autopilot, config.first_start.cluster_state) {
        (Some(_), _) => Mode::Autopilot,
        (None, InitialClusterState::New) => Mode::New,
        (None, InitialClusterState::Existing) => Mode::Existing,
    }
}

/// Returns the membership of the new cluster that the flags describe.
pub(super) fn of_new_cluster(bootstrap: &Bootstrap) -> Membership {
    let members = bootstrap.members.iter();
    Membership {
        identity: Identity {
            cluster_id: bootstrap.cluster_id,
            member_id: bootstrap.member_id,
        },
        members: members.map(|m| (m.id, m.peer_urls.clone())).collect(),
        origin: Origin::default(),
    }
}

/// Determines the membership of a member that starts for the first time.
///
/// A member that lost its disk restarts with its original flags, and may meanwhile have been replaced by a new member with the
/// same URLs. So peers are queried even if the flags describe a new cluster. If the flags list no peers, any peer that dials in
/// is queried.
pub(super) async fn resolve(config: &Config, host: &dyn Host) -> Result<Membership, BootError> {
    let bootstrap = discovery::bootstrap(config).await?;
    let mut listener = None;
    let membership = find_membership(config, host, &bootstrap, &mut listener).await;
    if let Some(listener) = listener {
        listener.leave().await;
    }
    membership
}

async fn find_membership(
    config: &Config,
    host: &dyn Host,
    bootstrap: &Bootstrap,
    listener: &mut Option<JoinListener>,
) -> Result<Membership, BootError> {
    let net = &*host.net();
    let joins = mode(config) == Mode::Existing;
    let is_alone = other_members(bootstrap).next().is_none();
    let own = config.advertised_peer_urls();
    // If all URLs changed since bootstrap, no ID can be derived from the flags.
    let is_its_own = |running: &MembersResponse| {
        let mut members = running.members.iter();
        matches_bootstrap(running, bootstrap) || members.any(|member| is_reached_at(member, &own))
    };
    let is_replaced = |responses: &[MembersResponse], running: &MembersResponse| {
        let token = &config.first_start.token;
        !joins
            && !matches_bootstrap(running, bootstrap)
            && replaces(token, &own, running, responses)
    };
    let takes_calls = joins || is_alone;
    let authorization = Marker::create_cluster(&config.data_dir);
    // A survivor that has lost its identity is not empty, and does not wait for the lost members.
    let forces_remains = config.force_new_cluster
        && batond_storage::has_remains(&config.data_dir, config.wal_dir.as_deref());
    let (mut last_logged, mut founder_log) = (None, WaitLog::default());
    let (mut known, mut founder_pause) = (0, FIRST_FOUNDER_PAUSE);
    loop {
        let ((starting, awaited), responses) = tokio::join!(
            query_phases(net, config, bootstrap),
            query_peers(net, bootstrap)
        );
        let candidates = responses.iter().filter(|it| !is_replaced(&responses, it));
        let mut running = best(candidates).cloned();
        if running.is_none() && takes_calls {
            let listener = match listener {
                Some(listener) => listener,
                None => listener.insert(JoinListener::listen(config, host, true)?),
            };
            let is_meant = |running: &MembersResponse| {
                is_its_own(running) && !is_replaced(std::slice::from_ref(running), running)
            };
            running = listener.running_cluster(net, bootstrap, is_meant).await;
        }
        let is_known = listener
            .as_ref()
            .is_some_and(JoinListener::is_known_to_peers);
        let is_known =
            running.is_none() && !joins && (is_known || is_known_to_peers(net, bootstrap).await);
        let members = running.as_ref().map_or(&[][..], |it| &it.members);
        let me = match running.as_ref().is_some_and(|it| !it.may_be_old) {
            true => find(config, &own, members).await,
            false => None,
        };
        let round = Round {
            mode: mode(config),
            running: running.as_ref(),
            is_own: running.as_ref().is_some_and(is_its_own),
            me,
            starting: &starting,
            is_all_empty: awaited.is_empty(),
            is_authorized: authorization.exists() || forces_remains,
            has_served: is_known,
            is_complete: !is_known || known == KNOWN_PEER_RETRIES_MAX,
        };
        let action = round.decide();
        let member = me.map_or(bootstrap.member_id, |it| it.id);
        if matches!(action, Action::Wait(_)) && listener.is_none() {
            *listener = Some(JoinListener::listen(config, host, takes_calls)?);
        }
        if round.forfeits_creation() {
            authorization.clear().map_err(BootError::Start)?;
        }
        let running = running.unwrap_or_default();
        match action {
            Action::Create => return Ok(of_new_cluster(bootstrap)),
            Action::Join => return Ok(of_joined_cluster(&running, member)),
            Action::Refuse(Reason::NotAdded) => {
                return Err(BootError::NotAdded {
                    cluster: running.cluster_id,
                    name: config.name.clone(),
                    urls: own.join(","),
                });
            }
            Action::Refuse(_) => {
                let path = config.data_dir.display().to_string();
                return Err(BootError::DataLost { path, member });
            }
            Action::Wait(reason @ Reason::NotAllEmpty) => {
                founder_log.note(reason, &awaited.join("; "));
                tokio::time::sleep(founder_pause).await;
                founder_pause = survey::INTERVAL.min(2 * founder_pause);
                continue;
            }
            Action::Wait(reason) => {
                if last_logged.replace(reason) != Some(reason) {
                    tracing::warn!("{}", advice(reason));
                }
            }
            Action::Ask => known += 1,
            Action::Serve | Action::Force | Action::RequestId => {
                unreachable!("the member has neither data nor autopilot")
            }
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Whether a running cluster is the one that the flags describe. A restore changes the cluster ID and members come and go, but
/// each remaining founder keeps the ID derived from its URLs and the token.
fn matches_bootstrap(running: &MembersResponse, bootstrap: &Bootstrap) -> bool {
    let is_first = |id: u64| bootstrap.members.iter().any(|first| first.id == id);
    running.cluster_id == bootstrap.cluster_id || running.members.iter().any(|it| is_first(it.id))
}

/// Whether a member with `token` and the peer URLs `own` provably belongs to a new cluster that reuses the addresses of `running`.
///
/// One of the `responses` from that cluster must know the token that it was created with, and none may use `token`: members that
/// were restored or added later can have any token in their flags, and lose their disks too.
fn replaces(
    token: &str,
    own: &[String],
    running: &MembersResponse,
    responses: &[MembersResponse],
) -> bool {
    let peers = || {
        responses
            .iter()
            .filter(|it| it.cluster_id == running.cluster_id)
    };
    let Some(theirs) = peers().find_map(|it| it.bootstrap_token.as_deref()) else {
        return false;
    };
    // `member add` has reserved this address.
    let is_expected = |member: &pb::Member| {
        let is_founder = member.id == member_id(&member.peer_ur_ls, theirs, None);
        member.name.is_empty() && !is_founder && is_reached_at(member, own)
    };
    theirs != token
        && peers().all(|it| it.configured_token != token && !it.members.iter().any(is_expected))
}

fn is_reached_at(member: &pb::Member, own: &[String]) -> bool {
    let urls = &member.peer_ur_ls;
    urls.len() == own.len() && own.iter().all(|url| urls.contains(url))
}

/// Returns the membership of a running cluster, which this member joins as `member_id`.
pub(super) fn of_joined_cluster(running: &MembersResponse, member_id: u64) -> Membership {
    let cluster_id = running.cluster_id;
    tracing::info!(
        cluster = format!("{cluster_id:x}"),
        member = format!("{member_id:x}"),
        "joining a running cluster"
    );
    let members = running.members.iter();
    Membership {
        identity: Identity {
            cluster_id,
            member_id,
        },
        members: members.map(|m| (m.id, m.peer_ur_ls.clone())).collect(),
        origin: Origin {
            has_joined: true,
            token: running.bootstrap_token.clone(),
            ..Origin::default()
        },
    }
}

/// Finds the member with this member's peer URLs. Resolves host names only if no URLs match literally.
async fn find<'a>(
    config: &Config,
    own: &[String],
    members: &'a [pb::Member],
) -> Option<&'a pb::Member> {
    if let Some(me) = members.iter().find(|member| is_reached_at(member, own)) {
        return Some(me);
    }
    for member in members {
        if config.is_reached_at(&member.peer_ur_ls).await {
            return Some(member);
        }
    }
    None
}

fn other_members(bootstrap: &Bootstrap) -> impl Iterator<Item = &BootstrapMember> {
    let members = bootstrap.members.iter();
    members.filter(|member| member.id != bootstrap.member_id)
}

/// Queries the peers for the membership, which is empty while the cluster is forming. Returns the responses that arrive.
async fn query_peers(net: &dyn PeerNet, bootstrap: &Bootstrap) -> Vec<MembersResponse> {
    let queries = other_members(bootstrap).map(|member| members_at(net, &member.peer_urls));
    join_all(queries).await.into_iter().flatten().collect()
}

/// Asks the peers for their phase. Returns the responses that arrive, and describes each member that
/// has not responded as empty.
async fn query_phases(
    net: &dyn PeerNet,
    config: &Config,
    bootstrap: &Bootstrap,
) -> (Vec<JoinResponse>, Vec<String>) {
    let request = JoinRequest {
        token: config.first_start.token.clone(),
        ..JoinRequest::default()
    };
    let query = |url| tokio::time::timeout(query_timeout(net), survey::send(net, url, &request));
    let queries = other_members(bootstrap)
        .map(|member| join_all(member.peer_urls.iter().map(|url| query(url.as_str()))));
    let (mut responses, mut awaited) = (Vec::new(), Vec::new());
    for (member, results) in other_members(bootstrap).zip(join_all(queries).await) {
        let (mut own, mut failure) = (Vec::new(), "no response".to_owned());
        for result in results.into_iter().flatten() {
            match result {
                Ok(response) => own.push(response),
                Err(error) => failure = error.to_string(),
            }
        }
        let urls = member.peer_urls.join(",");
        if own.is_empty() {
            awaited.push(format!("{urls}: {failure}"));
        } else if !own.iter().all(is_empty) {
            awaited.push(format!(
                "{urls}: has data, or another --initial-cluster-token"
            ));
        }
        responses.extend(own);
    }
    (responses, awaited)
}

/// Whether a peer remembers this member taking part in the cluster.
async fn is_known_to_peers(net: &dyn PeerNet, bootstrap: &Bootstrap) -> bool {
    let queries = other_members(bootstrap).map(|member| async {
        let hello = Hello {
            cluster_id: bootstrap.cluster_id,
            from: bootstrap.member_id,
            to: member.id,
            ..anonymous_hello()
        };
        let question = call::Question::TookPart(TookPartRequest {
            member_id: bootstrap.member_id,
        });
        let reply = async {
            let opened = net.open(member.peer_urls.clone(), hello).await;
            query_peer(opened.ok()?, question).await
        };
        let reply = tokio::time::timeout(query_timeout(net), reply).await;
        matches!(reply, Ok(Some(reply::Answer::TookPart(reply))) if reply.took_part)
    });
    join_all(queries).await.contains(&true)
}
