//! Administrative operations under load: compaction, defragmentation, backup and leader transfer. The cluster must tolerate all
//! of them.

use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use rand::seq::SliceRandom;

use super::process::{kill_all, start_again};
use super::{Abort, Injection, idle, names};
use crate::client::Client;
use crate::history::{Answer, Member, Outcome};
use crate::plan::Target;
use crate::real::backup;
use crate::real::wait::until;

/// The name of this client in histories.
const NEMESIS: &str = "nemesis";

/// When a call is given up.
const PATIENCE: Duration = Duration::from_secs(5);

/// When giving space back is given up.
const DEFRAGMENTS: Duration = Duration::from_secs(30);

pub(super) async fn compact(act: &mut Injection, behind: i64) -> Result<(), Abort> {
    let mut order = act.everybody();
    order.shuffle(&mut act.rng);
    act.installing();
    for member in order {
        act.members = vec![member];
        let mut client = client(act, member);
        let look = pb::RangeRequest {
            key: b"\0".as_slice().into(),
            count_only: true,
            ..Default::default()
        };
        let Outcome::Ok(answer) = client.call(look).await else {
            continue;
        };
        let newest = answer.header().revision;
        let revision = newest - behind;
        if revision < 2 {
            return idle("there is no history to forget yet");
        }
        if !act.nemesis.witnessed.has(revision, PATIENCE).await {
            return idle("no witness has seen what would be forgotten");
        }
        let request = pb::CompactionRequest {
            revision,
            physical: false,
        };
        match client.call(request).await {
            Outcome::Ok(_) => act.proved(format!("compacted at {revision} of {newest}")),
            // Somebody else has compacted further.
            Outcome::Failed(error) => return idle(error.message),
            Outcome::Unknown(_) => continue,
        }
        act.healing();
        act.healed("there is nothing to take back");
        return Ok(());
    }
    idle("no member answers")
}

pub(super) async fn defragment(act: &mut Injection, target: Target) -> Result<(), Abort> {
    let targets = act.aim(target).await?;
    act.installing();
    let mut done = Vec::new();
    for member in targets {
        let mut client = client(act, member);
        let asked = client.call_within(pb::DefragmentRequest {}, DEFRAGMENTS);
        if let Outcome::Ok(_) = asked.await {
            done.push(member);
        }
    }
    if done.is_empty() {
        return idle("no target answers");
    }
    act.proved(format!("done by {}", names(&done)));
    act.healing();
    act.healed("there is nothing to take back");
    Ok(())
}

pub(super) async fn backup(act: &mut Injection, target: Target) -> Result<(), Abort> {
    let targets = act.aim(target).await?;
    act.installing();
    let mut done = Vec::new();
    for node in targets
        .iter()
        .filter_map(|member| act.cluster().node(*member))
    {
        if let Ok(bytes) = backup::take(node, &act.nemesis.dial, &act.nemesis.recorder).await {
            done.push(format!("{bytes} bytes from m{}", node.member));
        }
    }
    if done.is_empty() {
        return idle("no target sent a backup");
    }
    act.proved(format!("downloaded {}", done.join(", ")));
    act.healing();
    act.healed("there is nothing to take back");
    Ok(())
}

pub(super) async fn move_leader(act: &mut Injection) -> Result<(), Abort> {
    let (leader, heir) = leader_and_heir(act).await?;
    act.members = vec![leader, heir];
    act.installing();
    let request = request_to_lead(act, heir).await?;
    let mut at_leader = client(act, leader);
    match at_leader.call(request).await {
        Outcome::Ok(_) => {}
        Outcome::Failed(error) | Outcome::Unknown(error) => return idle(error.message),
    }
    let other = || async { act.cluster().leader().filter(|now| *now != leader) };
    until(PATIENCE, other).await;
    let now = act.cluster().leader();
    let leads = now.map_or("nobody".to_owned(), |now| format!("m{now}"));
    let text = format!("m{leader} handed leadership to m{heir}; {leads} leads now");
    // Whether anybody can follow at once is for other faults to say.
    act.proved_if(now != Some(leader), text);
    act.healing();
    act.healed("there is nothing to take back");
    Ok(())
}

pub(super) async fn move_leader_to_dead(act: &mut Injection) -> Result<(), Abort> {
    let (leader, heir) = leader_and_heir(act).await?;
    act.members = vec![heir];
    let nodes = act.claim(&[heir])?;
    let request = request_to_lead(act, heir).await?;
    act.installing();
    kill_all(&nodes).await;
    let answer = match client(act, leader).call(request).await {
        Outcome::Ok(_) => "it says that this is done".to_owned(),
        Outcome::Failed(error) | Outcome::Unknown(error) => error.message,
    };
    act.proved(format!(
        "m{leader} was to hand leadership to m{heir}, which was dead: {answer}"
    ));
    act.hold().await;
    act.healing();
    let text = start_again(&nodes).await?;
    act.healed(text);
    Ok(())
}

/// Who leads, and somebody else.
async fn leader_and_heir(act: &mut Injection) -> Result<(Member, Member), Abort> {
    let leader = act.aim(Target::Leader).await?[0];
    let mut others = act.everybody();
    others.retain(|member| *member != leader);
    others.shuffle(&mut act.rng);
    match others.first() {
        Some(heir) => Ok((leader, *heir)),
        None => idle("there is nobody to lead instead"),
    }
}

/// What the leader is asked for so that `heir` leads.
async fn request_to_lead(act: &Injection, heir: Member) -> Result<pb::MoveLeaderRequest, Abort> {
    let asked = client(act, heir).call(pb::StatusRequest::default()).await;
    let Outcome::Ok(Answer::Status(status)) = asked else {
        return idle(format!("m{heir} does not answer"));
    };
    Ok(pb::MoveLeaderRequest {
        target_id: status.header.unwrap_or_default().member_id,
    })
}

fn client(act: &Injection, member: Member) -> Client {
    Client::new(
        &act.nemesis.dial,
        &act.nemesis.recorder,
        NEMESIS,
        member,
        PATIENCE,
    )
}
