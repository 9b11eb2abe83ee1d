//! Gathers the evidence for the [decision](super::decision) of a member that has neither data nor autopilot.

use std::collections::BTreeMap;
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use baton_proto::peer::{Hello, MembersResponse, TookPartRequest, call, reply};
use batond_base::config::{Bootstrap, BootstrapMember, Config, InitialClusterState, member_id};
use batond_replication::peer::PeerNet;
use batond_storage::{Identity, Origin};
use futures_util::future::join_all;

use super::decision::{Action, Cluster, Disk, Evidence, Listing, Mode, Peers, Reason, decide};
use super::join_listener::JoinListener;
use super::peer_query::{QUERY_TIMEOUT, anonymous_hello, members_at, query_peer};
use super::{BootError, Host, discovery};

/// Pause before all members of a running cluster are asked again.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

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
    let mut last_logged = None;
    let mut known = 0;
    loop {
        let responses = query_peers(net, bootstrap).await;
        let candidates = responses.iter().filter(|it| !is_replaced(&responses, it));
        let mut running = candidates
            .max_by_key(|it| (!it.may_be_old, it.members.len()))
            .cloned();
        if running.is_none() && (joins || is_alone) {
            let listener = match listener {
                Some(listener) => listener,
                None => listener.insert(JoinListener::listen(config, host)?),
            };
            let is_meant = |running: &MembersResponse| {
                is_its_own(running) && !is_replaced(std::slice::from_ref(running), running)
            };
            running = listener.running_cluster(bootstrap, is_meant).await;
        }
        let is_known = listener
            .as_ref()
            .is_some_and(JoinListener::is_known_to_peers);
        let is_known =
            running.is_none() && !joins && (is_known || is_known_to_peers(net, bootstrap).await);
        let cluster = match &running {
            Some(it) if it.migration.is_some() && is_its_own(it) => Cluster::Migrating,
            Some(it) if it.members.is_empty() || !(joins || is_its_own(it)) => Cluster::None,
            Some(it) if it.may_be_old => Cluster::NoQuorum,
            Some(_) => Cluster::Live,
            None => Cluster::None,
        };
        let running = running
            .filter(|_| cluster == Cluster::Live)
            .unwrap_or_default();
        let me = find(config, &own, &running.members).await;
        let peers = Peers {
            cluster,
            listing: match me {
                Some(me) if me.name.is_empty() => Listing::Reserved,
                None if !is_known => Listing::Absent,
                _ => Listing::Served,
            },
            is_complete: !is_known || known == KNOWN_PEER_RETRIES_MAX,
            ..Peers::default()
        };
        let evidence = Evidence {
            disk: Disk::Empty,
            is_alone,
            names_members: false,
            mode: mode(config),
            forces: config.force_new_cluster,
            was_refused: false,
            ignores_peers: false,
            peers: Some(peers),
        };
        let member = me.map_or(bootstrap.member_id, |it| it.id);
        match decide(&evidence) {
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
            Action::Wait(reason) => {
                if last_logged.replace(reason) != Some(reason) {
                    tracing::warn!("{}", reason.advice());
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
        let reply = tokio::time::timeout(QUERY_TIMEOUT, reply).await;
        matches!(reply, Ok(Some(reply::Answer::TookPart(reply))) if reply.took_part)
    });
    join_all(queries).await.contains(&true)
}
