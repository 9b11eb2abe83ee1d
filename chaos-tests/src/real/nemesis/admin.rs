//! Administrative operations under load: compaction, defragmentation, backup and leader transfer. The cluster must tolerate all
//! of them.

use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use rand::seq::SliceRandom;

use super::process::{kill_all, restart_stopped};
use super::{FaultResult, Injection, Nemesis, idle, names};
use crate::client::Client;
use crate::history::{Member, Outcome, Response};
use crate::plan::Target;
use crate::real::backup;
use crate::real::wait::until;

/// The name of this client in histories.
pub(super) const NEMESIS: &str = "nemesis";

/// Default timeout for a call.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Timeout for a defragmentation.
const DEFRAGMENT_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) async fn compact(injection: &mut Injection, behind: i64) -> FaultResult {
    let mut order = injection.everybody();
    order.shuffle(&mut injection.rng);
    injection.installing();
    for member in order {
        injection.members = vec![member];
        let mut client = client(injection, member);
        let look = pb::RangeRequest {
            key: b"\0".as_slice().into(),
            count_only: true,
            ..Default::default()
        };
        let Outcome::Ok(response) = client.call(look).await else {
            continue;
        };
        let newest = response.header().revision;
        let revision = newest - behind;
        if revision < 2 {
            return idle("there is no history to compact yet");
        }
        let witnessed = &injection.nemesis.witnessed;
        if !witnessed.has(revision, CALL_TIMEOUT).await {
            return idle("no witness has seen the revisions to compact yet");
        }
        let request = pb::CompactionRequest {
            revision,
            physical: false,
        };
        match client.call(request).await {
            Outcome::Ok(_) => injection.proved(format!(
                "compacted at revision {revision}; the latest is {newest}"
            )),
            // Another client has compacted further.
            Outcome::Failed(error) => return idle(error.message),
            Outcome::Unknown(_) => continue,
        }
        return nothing_to_heal(injection);
    }
    idle("no member responds")
}

pub(super) async fn defragment(injection: &mut Injection, target: Target) -> FaultResult {
    let targets = injection.aim(target).await?;
    injection.installing();
    let mut done = Vec::new();
    for member in targets {
        let mut client = client(injection, member);
        let call = client.call_within(pb::DefragmentRequest {}, DEFRAGMENT_TIMEOUT);
        if let Outcome::Ok(_) = call.await {
            done.push(member);
        }
    }
    if done.is_empty() {
        return idle("no target responds");
    }
    injection.proved(format!("completed by {}", names(&done)));
    nothing_to_heal(injection)
}

pub(super) async fn backup(injection: &mut Injection, target: Target) -> FaultResult {
    let targets = injection.aim(target).await?;
    injection.installing();
    let mut done = Vec::new();
    for node in targets
        .iter()
        .filter_map(|member| injection.cluster().node(*member))
    {
        if let Ok(bytes) =
            backup::take(node, &injection.nemesis.dial, &injection.nemesis.recorder).await
        {
            done.push(format!("{bytes} bytes from m{}", node.member));
        }
    }
    if done.is_empty() {
        return idle("no target sent a backup");
    }
    injection.proved(format!("downloaded {}", done.join(", ")));
    nothing_to_heal(injection)
}

pub(super) async fn move_leader(injection: &mut Injection) -> FaultResult {
    let (leader, successor) = leader_and_successor(injection).await?;
    injection.members = vec![leader, successor];
    injection.installing();
    let request = request_to_lead(injection, successor).await?;
    let mut at_leader = client(injection, leader);
    match at_leader.call(request).await {
        Outcome::Ok(_) => {}
        Outcome::Failed(error) | Outcome::Unknown(error) => return idle(error.message),
    }
    let other = || async { injection.cluster().leader().filter(|now| *now != leader) };
    until(CALL_TIMEOUT, other).await;
    let now = injection.cluster().leader();
    let leads = now.map_or("unknown".to_owned(), |now| format!("m{now}"));
    let text =
        format!("m{leader} transferred leadership to m{successor}; the leader is now {leads}");
    // Other faults may prevent an immediate election, so any loss of leadership counts.
    injection.proved_if(now != Some(leader), text);
    nothing_to_heal(injection)
}

pub(super) async fn move_leader_to_dead(injection: &mut Injection) -> FaultResult {
    let (leader, successor) = leader_and_successor(injection).await?;
    injection.members = vec![successor];
    let nodes = injection.claim(&[successor])?;
    let request = request_to_lead(injection, successor).await?;
    injection.installing();
    kill_all(&nodes).await;
    let response = match client(injection, leader).call(request).await {
        Outcome::Ok(_) => "the call reported success".to_owned(),
        Outcome::Failed(error) | Outcome::Unknown(error) => error.message,
    };
    injection.proved(format!(
        "m{leader} was asked to transfer leadership to m{successor}, which was down: {response}"
    ));
    injection.hold().await;
    injection.healing();
    injection.healed(restart_stopped(&nodes).await?);
    Ok(())
}

fn nothing_to_heal(injection: &Injection) -> FaultResult {
    injection.healing();
    injection.healed("nothing to undo");
    Ok(())
}

/// Returns the leader and a random other member.
async fn leader_and_successor(injection: &mut Injection) -> FaultResult<(Member, Member)> {
    let leader = injection.aim(Target::Leader).await?[0];
    let mut others = injection.everybody();
    others.retain(|member| *member != leader && *member <= injection.cluster().voters);
    others.shuffle(&mut injection.rng);
    match others.first() {
        Some(successor) => Ok((leader, *successor)),
        None => idle("no other member can take over as leader"),
    }
}

/// Builds the request that transfers leadership to `successor`.
async fn request_to_lead(
    injection: &Injection,
    successor: Member,
) -> FaultResult<pb::MoveLeaderRequest> {
    let call = client(injection, successor)
        .call(pb::StatusRequest::default())
        .await;
    let Outcome::Ok(Response::Status(status)) = call else {
        return idle(format!("m{successor} does not respond"));
    };
    Ok(pb::MoveLeaderRequest {
        target_id: status.header.unwrap_or_default().member_id,
    })
}

pub(super) fn client(injection: &Injection, member: Member) -> Client {
    let Nemesis { dial, recorder, .. } = &*injection.nemesis;
    Client::new(dial, recorder, NEMESIS, member, CALL_TIMEOUT)
}
