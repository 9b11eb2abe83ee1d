//! First start of a member without data: decides between bootstrapping a new cluster and joining a running one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use baton_proto::peer::{Hello, MembersResponse, TookPartRequest, call, reply};
use futures_util::future::join_all;

use super::join_listener::JoinListener;
use super::peer_query::{QUERY_TIMEOUT, anonymous_hello, members_at, query_peer};
use super::{BootError, autopilot, discovery};
use crate::config::{Bootstrap, BootstrapMember, Config, InitialClusterState, member_id};
use crate::peer::{GrpcNet, PeerNet};
use crate::storage::{Identity, Origin};
use crate::tls::Tls;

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
pub(super) async fn resolve(
    config: &Config,
    net: &GrpcNet,
    tls: Option<&Arc<Tls>>,
) -> Result<Membership, BootError> {
    if let Some(settings) = &config.autopilot {
        return autopilot::resolve(config, settings, net, tls).await;
    }
    let bootstrap = discovery::bootstrap(config).await?;
    let mut listener = None;
    let membership = find_membership(config, net, tls, &bootstrap, &mut listener).await;
    if let Some(listener) = listener {
        listener.leave().await;
    }
    membership
}

async fn find_membership(
    config: &Config,
    net: &GrpcNet,
    tls: Option<&Arc<Tls>>,
    bootstrap: &Bootstrap,
    listener: &mut Option<JoinListener>,
) -> Result<Membership, BootError> {
    let joins = config.first_start.cluster_state == InitialClusterState::Existing;
    let is_alone = other_members(bootstrap).next().is_none() && !config.force_new_cluster;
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
    let mut last_logged = "";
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
                None => listener.insert(JoinListener::listen(config, tls)?),
            };
            let is_meant = |running: &MembersResponse| {
                is_its_own(running) && !is_replaced(std::slice::from_ref(running), running)
            };
            running = listener.running_cluster(bootstrap, is_meant).await;
        }
        let is_known = listener
            .as_ref()
            .is_some_and(JoinListener::is_known_to_peers);
        let waits_for = match running {
            // If this member joined, the migrating members would take its response as proof of an identical import.
            Some(running) if running.migration.is_some() && is_its_own(&running) => {
                "the other members are migrating from etcd, but this member's data directory has no etcd data; waiting. Restart \
                 this member with etcd's --data-dir and --migrate-from-etcd. If its data is lost, go back to etcd and remove \
                 the member there first"
            }
            Some(running) if !running.members.is_empty() && (joins || is_its_own(&running)) => {
                // A stale member cannot tell a founder that starts late from one that has served since and lost its data.
                if !running.may_be_old {
                    return join(config, &running).await;
                }
                "the members that respond have no quorum, so their member list may be stale; retrying until quorum is restored. \
                 If quorum is permanently lost, restart one member with --force-new-cluster and then add the other members to \
                 it"
            }
            _ if joins => {
                "--initial-cluster-state=existing, but no other member of --initial-cluster responds; retrying until one does"
            }
            Some(_) => return Ok(of_new_cluster(bootstrap)),
            None if !is_known && !is_known_to_peers(net, bootstrap).await => {
                return Ok(of_new_cluster(bootstrap));
            }
            None if known == KNOWN_PEER_RETRIES_MAX => {
                return Err(data_lost(config, bootstrap.member_id));
            }
            None => {
                known += 1;
                "a peer recognizes this member but did not return the member list; retrying"
            }
        };
        if std::mem::replace(&mut last_logged, waits_for) != waits_for {
            tracing::warn!("{waits_for}");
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

async fn join(config: &Config, running: &MembersResponse) -> Result<Membership, BootError> {
    let own = config.advertised_peer_urls();
    let Some(me) = find(config, &own, &running.members).await else {
        return Err(BootError::NotAdded {
            cluster: running.cluster_id,
            name: config.name.clone(),
            urls: own.join(","),
        });
    };
    if !me.name.is_empty() {
        return Err(data_lost(config, me.id));
    }
    Ok(of_joined_cluster(running, me.id))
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

fn data_lost(config: &Config, member: u64) -> BootError {
    BootError::DataLost {
        path: config.data_dir.display().to_string(),
        member,
    }
}

fn other_members(bootstrap: &Bootstrap) -> impl Iterator<Item = &BootstrapMember> {
    let members = bootstrap.members.iter();
    members.filter(|member| member.id != bootstrap.member_id)
}

/// Queries the peers for the membership, which is empty while the cluster is forming. Returns the responses that arrive.
async fn query_peers(net: &GrpcNet, bootstrap: &Bootstrap) -> Vec<MembersResponse> {
    let queries = other_members(bootstrap).map(|member| members_at(net, &member.peer_urls));
    join_all(queries).await.into_iter().flatten().collect()
}

/// Whether a peer remembers this member taking part in the cluster.
async fn is_known_to_peers(net: &GrpcNet, bootstrap: &Bootstrap) -> bool {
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
