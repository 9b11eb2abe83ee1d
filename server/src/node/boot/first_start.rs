//! Where a member without data belongs: in a new cluster, or in a running one that it was added to.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use baton_proto::peer::{
    Call, Frame, Hello, MembersRequest, MembersResponse, Purpose, Reply, TookPartRequest, call,
    frame, reply,
};
use futures_util::StreamExt;
use futures_util::future::join_all;

use super::join_listener::Callers;
use super::{BootError, discovery};
use crate::config::{Bootstrap, BootstrapMember, Config, InitialClusterState};
use crate::peer::{self, GrpcNet, PeerNet, PeerStream};
use crate::storage::Identity;
use crate::tls::Tls;

/// How long another member is given to answer.
pub(super) const ANSWER_TIME: Duration = Duration::from_secs(2);
/// Pause before all members of a running cluster are asked again.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// How often members that know this one are asked again who the members are. One that has just started answers then; one of an
/// older release never does.
const KNOWN_MAX: u32 = 3;

/// A member's place in a cluster.
pub(super) struct Place {
    pub identity: Identity,
    /// All members, and where they are reached.
    pub members: BTreeMap<u64, Vec<String>>,
    /// The cluster was there before.
    pub has_joined: bool,
}

/// In the new cluster that the flags describe.
pub(super) fn of_new_cluster(bootstrap: &Bootstrap) -> Place {
    let members = bootstrap.members.iter();
    Place {
        identity: Identity {
            cluster_id: bootstrap.cluster_id,
            member_id: bootstrap.member_id,
        },
        members: members.map(|m| (m.id, m.peer_urls.clone())).collect(),
        has_joined: false,
    }
}

/// Finds the place of a member that starts for the first time.
///
/// Whoever lost its disk, and may have been replaced by a new member with the same addresses, starts with the flags that it
/// always had. So the others are asked even if these tell of a new cluster; and where they tell of nobody who could be asked,
/// whoever calls is.
pub(super) async fn place(
    config: &Config,
    net: &GrpcNet,
    tls: Option<&Arc<Tls>>,
) -> Result<Place, BootError> {
    let bootstrap = discovery::bootstrap(config).await?;
    let mut callers = None;
    let place = find_place(config, net, tls, &bootstrap, &mut callers).await;
    if let Some(callers) = callers {
        callers.leave().await;
    }
    place
}

async fn find_place(
    config: &Config,
    net: &GrpcNet,
    tls: Option<&Arc<Tls>>,
    bootstrap: &Bootstrap,
    callers: &mut Option<Callers>,
) -> Result<Place, BootError> {
    let joins = config.first_start.cluster_state == InitialClusterState::Existing;
    let is_alone = others(bootstrap).next().is_none() && !config.force_new_cluster;
    let own = config.advertised_peer_urls();
    // Where all addresses have changed since its first start, no id comes from the flags any more.
    let is_its_own = |running: &MembersResponse| {
        let mut members = running.members.iter();
        is_of_flags(running, bootstrap) || members.any(|member| is_reached_at(member, &own))
    };
    let mut told = "";
    let mut known = 0;
    loop {
        let mut running = running_cluster(net, bootstrap).await;
        if running.is_none() && (joins || is_alone) {
            let callers = match callers {
                Some(callers) => callers,
                None => callers.insert(Callers::listen(config, tls)?),
            };
            running = callers.running_cluster(bootstrap, is_its_own).await;
        }
        let is_known = callers.as_ref().is_some_and(Callers::know_this_one);
        let waits_for = match running {
            Some(running) if !running.members.is_empty() && (joins || is_its_own(&running)) => {
                let place = join(config, &running).await;
                // One of the first members may be needed for the majority that would confirm it.
                let is_first =
                    |place: &Place| !joins && place.identity.member_id == bootstrap.member_id;
                if !running.may_be_old || place.as_ref().is_ok_and(is_first) {
                    return place.inspect(tell);
                }
                "only members without a majority answer, and who the members are may have changed; trying again until a \
                 majority runs. If it is lost for good, one member can go on alone with --force-new-cluster, and others be \
                 added to it"
            }
            _ if joins => {
                "--initial-cluster-state=existing, but no other member of --initial-cluster answers; trying again until one does"
            }
            Some(_) => return Ok(of_new_cluster(bootstrap)),
            None if !is_known && !know_this_one(net, bootstrap).await => {
                return Ok(of_new_cluster(bootstrap));
            }
            None if known == KNOWN_MAX => return Err(data_lost(config, bootstrap.member_id)),
            None => {
                known += 1;
                "another member knows this one, and does not say who the members are; asking again"
            }
        };
        if std::mem::replace(&mut told, waits_for) != waits_for {
            tracing::warn!("{waits_for}");
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Whether a running cluster is the one that the flags describe. Since its first start it may have been restored, and has another
/// id then, or its members may have changed. But whoever is left has the id that comes from its addresses and the token.
fn is_of_flags(running: &MembersResponse, bootstrap: &Bootstrap) -> bool {
    let is_first = |id: u64| bootstrap.members.iter().any(|first| first.id == id);
    running.cluster_id == bootstrap.cluster_id || running.members.iter().any(|it| is_first(it.id))
}

fn is_reached_at(member: &pb::Member, own: &[String]) -> bool {
    let urls = &member.peer_ur_ls;
    urls.len() == own.len() && own.iter().all(|url| urls.contains(url))
}

fn tell(place: &Place) {
    tracing::info!(
        cluster = format!("{:x}", place.identity.cluster_id),
        member = format!("{:x}", place.identity.member_id),
        "joining a running cluster"
    );
}

async fn join(config: &Config, running: &MembersResponse) -> Result<Place, BootError> {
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
    let members = running.members.iter();
    Ok(Place {
        identity: Identity {
            cluster_id: running.cluster_id,
            member_id: me.id,
        },
        members: members.map(|m| (m.id, m.peer_ur_ls.clone())).collect(),
        has_joined: true,
    })
}

/// The member that is reached where this one is. Hosts are looked up only if no addresses are spelled alike.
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

fn others(bootstrap: &Bootstrap) -> impl Iterator<Item = &BootstrapMember> {
    let members = bootstrap.members.iter();
    members.filter(|member| member.id != bootstrap.member_id)
}

/// What another member tells of the cluster, which has no members yet where it is just being formed. `None` if nobody answers,
/// or all are of a release that does not know the question.
async fn running_cluster(net: &GrpcNet, bootstrap: &Bootstrap) -> Option<MembersResponse> {
    let asked = others(bootstrap).map(|member| async {
        let answer = async {
            let opened = net.open(member.peer_urls.clone(), nobody()).await;
            ask_for_members(opened.ok()?).await
        };
        tokio::time::timeout(ANSWER_TIME, answer).await.ok()?
    });
    let answers = join_all(asked).await.into_iter().flatten();
    answers.max_by_key(|answer| (!answer.may_be_old, answer.members.len()))
}

/// Whether another member knows this one from an earlier life.
async fn know_this_one(net: &GrpcNet, bootstrap: &Bootstrap) -> bool {
    let asked = others(bootstrap).map(|member| async {
        let hello = Hello {
            cluster_id: bootstrap.cluster_id,
            from: bootstrap.member_id,
            to: member.id,
            ..nobody()
        };
        let question = call::Question::TookPart(TookPartRequest {
            member_id: bootstrap.member_id,
        });
        let answer = async {
            let opened = net.open(member.peer_urls.clone(), hello).await;
            ask(opened.ok()?, question).await
        };
        let answer = tokio::time::timeout(ANSWER_TIME, answer).await;
        matches!(answer, Ok(Some(reply::Answer::TookPart(answer))) if answer.took_part)
    });
    join_all(asked).await.contains(&true)
}

/// How a member introduces itself that does not know its cluster yet.
pub(super) fn nobody() -> Hello {
    Hello {
        purpose: Purpose::Calls.into(),
        version_min: peer::PROTOCOL_VERSIONS.0,
        version_max: peer::PROTOCOL_VERSIONS.1,
        ..Hello::default()
    }
}

/// `None` if there is no answer, or only that of a release that does not know the question.
pub(super) async fn ask_for_members(stream: PeerStream) -> Option<MembersResponse> {
    match ask(stream, call::Question::Members(MembersRequest {})).await? {
        reply::Answer::Members(members) => Some(members),
        _ => None,
    }
}

async fn ask(mut stream: PeerStream, question: call::Question) -> Option<reply::Answer> {
    let call = Call {
        id: 1,
        question: Some(question),
    };
    let kind = Some(frame::Kind::Call(call));
    stream.tx.send(Frame { kind }).await.ok()?;
    match stream.rx.next().await?.kind? {
        frame::Kind::Reply(Reply { answer, .. }) => answer,
        _ => None,
    }
}
