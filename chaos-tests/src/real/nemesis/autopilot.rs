//! Faults for a cluster with autopilot: lost disks and removed members.
//!
//! The nemesis only starts and stops processes and sets the expected size. Each fault lasts until the cluster has all its voters
//! again. Unlike in `wipe.rs`, the workloads can reach the wiped members, which must never form a cluster of their own.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use baton_proto::etcdserverpb as pb;
use baton_proto::v1::ResizeClusterRequest;
use baton_proto::v1::baton_client::BatonClient;
use futures_util::future::join_all;
use pb::cluster_client::ClusterClient;
use rand::RngExt;
use tokio::time::timeout;

use super::admin::{CALL_TIMEOUT, NEMESIS, client};
use super::process::{kill_all, start, stop_gracefully};
use super::{FaultResult, Injection, idle, names, need, parties, partition, wipe};
use crate::client::ROOT;
use crate::fault::{Interruption, Removal, Survivor};
use crate::history::{MemberEvent, Outcome};
use crate::plan::Target;
use crate::real::net::{Rule, between};
use crate::real::node::Node;
use crate::real::wait::until;
use crate::workload::kv_ops;

pub(super) async fn wipe(
    injection: &mut Injection,
    target: Target,
    interruption: Option<Interruption>,
) -> FaultResult {
    let node = injection.take(target).await?.remove(0);
    let header = || async { node.status().await.ok()?.header };
    let Some(old) = injection.await_event(header).await else {
        return idle("the member ID is unknown");
    };
    injection.installing();
    restart_empty(&node).await?;
    injection.proved(format!("m{} restarted without its data", node.member));
    if let Some(interruption) = interruption {
        let others = all_except(injection, &node);
        let is_removed = || async {
            let members = list(injection, &others[0]).await.ok()?.members;
            let is_listed = members.iter().any(|it| it.id == old.member_id);
            (!is_listed).then_some(())
        };
        injection.await_event(is_removed).await;
        let delay = injection.rng.random_range(Duration::ZERO..=injection.hold);
        tokio::time::sleep(delay).await;
        match interruption {
            Interruption::Wipe => restart_empty(&node).await?,
            Interruption::Kill => node.kill().await,
            Interruption::KillOthers => {
                injection.members = injection.everybody();
                kill_all(&others).await;
            }
        }
    }
    injection.healing();
    heal(injection).await
}

pub(super) async fn wipe_isolated(injection: &mut Injection, target: Target) -> FaultResult {
    need("nft")?;
    let nodes = injection.take(target).await?;
    let everybody = parties(&injection.everybody());
    let pairs = between(&parties(&injection.members), &everybody);
    let _network = injection.on_the_network();
    injection.installing();
    let rule = Rule::install(&pairs, "").await?;
    for node in &nodes {
        restart_empty(node).await?;
    }
    partition::prove(injection, &pairs, &rule, "wiped and isolated").await?;
    observe(injection, &nodes).await;
    injection.healing();
    rule.remove().await?;
    heal(injection).await
}

pub(super) async fn wipe_majority(injection: &mut Injection, state: Survivor) -> FaultResult {
    let target = match state {
        Survivor::Leader => Target::Leader,
        // The first member, which created the cluster, must be among the wiped ones.
        Survivor::Down | Survivor::Stale => Target::Member(injection.cluster().voters),
    };
    let survivor = injection.take(target).await?.remove(0);
    let members = partition::others(injection, &[survivor.member])?;
    let wiped = injection.claim(&members)?;
    injection.members = members;
    injection.installing();
    if state != Survivor::Leader {
        survivor.kill().await;
        // The survivor must miss acknowledged writes.
        injection.await_service().await;
    }
    kill_all(&wiped).await;
    wipe::set_aside(&wiped)?;
    if state == Survivor::Stale {
        survivor.start()?;
    }
    start(&wiped)?;
    injection.proved(format!(
        "{} restarted without their data",
        names(&injection.members)
    ));
    observe(injection, &wiped).await;
    injection.healing();
    kill_all(&wiped).await;
    wipe::restore(&wiped)?;
    heal(injection).await
}

pub(super) async fn remove(injection: &mut Injection, target: Target, by: Removal) -> FaultResult {
    let node = injection.take(target).await?.remove(0);
    let others = all_except(injection, &node);
    injection.installing();
    if by != Removal::Timeout {
        resize(injection, &others[0], others.len()).await?;
    }
    if by == Removal::ResizeAndStop {
        stop_gracefully(std::slice::from_ref(&node)).await;
    }
    node.kill().await;
    injection.proved(format!("m{} is down until it is removed", node.member));
    if converge(injection, &others).await {
        node.record(MemberEvent::Retired);
        resize(injection, &others[0], others.len() + 1).await?;
    }
    injection.healing();
    heal(injection).await
}

fn all_except(injection: &Injection, node: &Node) -> Vec<Arc<Node>> {
    let mut nodes = injection.cluster().nodes.clone();
    nodes.retain(|other| other.member != node.member);
    nodes
}

async fn restart_empty(node: &Node) -> FaultResult {
    node.kill().await;
    node.erase_data()?;
    node.record(MemberEvent::Retired);
    node.start()?;
    Ok(())
}

/// Reads from wiped members that cannot reach a quorum, for the fault's duration. Gives up if one responds.
async fn observe(injection: &Injection, wiped: &[Arc<Node>]) {
    for node in wiped {
        wipe::await_start(injection, node).await;
    }
    let serves = || async {
        let reads = wiped.iter().map(|node| async {
            let mut client = client(injection, node.member);
            let limit = injection.hold.min(CALL_TIMEOUT);
            client.call_within(kv_ops::get(NEMESIS), limit).await
        });
        let mut outcomes = join_all(reads).await.into_iter();
        outcomes.find(|outcome| matches!(outcome, Outcome::Ok(_)))
    };
    if until(injection.hold, serves).await.is_some() {
        injection.nemesis.give_up();
    }
}

/// Starts the stopped members, and waits until all members vote and serve.
async fn heal(injection: &Injection) -> FaultResult {
    let nodes = &injection.cluster().nodes;
    if !injection.nemesis.has_given_up() {
        start(nodes)?;
        if converge(injection, nodes).await {
            injection.healed(format!("the cluster has {} voters again", nodes.len()));
            injection.await_service().await;
            return Ok(());
        }
    }
    injection.healed("the run ends before the cluster has recovered");
    Ok(())
}

/// Waits until `voters` are the only members, and records the result. Gives up and returns false if that does not happen.
async fn converge(injection: &Injection, voters: &[Arc<Node>]) -> bool {
    let check = || async {
        for node in voters {
            let checked = ensure_voter(injection, node, voters.len()).await;
            checked.with_context(|| format!("m{}", node.member))?;
        }
        anyhow::Ok(())
    };
    let result = match injection.await_event(|| async { check().await.ok() }).await {
        Some(()) => Ok(()),
        None if *injection.over.borrow() => return false,
        None => check().await,
    };
    voters[0].record(match &result {
        Ok(()) => MemberEvent::Converged,
        Err(error) => {
            injection.nemesis.give_up();
            MemberEvent::NotConverged(format!("{error:#}"))
        }
    });
    result.is_ok()
}

/// Verifies that `node` belongs to a cluster of `size` voters and no learners.
async fn ensure_voter(injection: &Injection, node: &Node, size: usize) -> anyhow::Result<()> {
    let response = list(injection, node).await?;
    let (id, members) = (
        response.header.unwrap_or_default().member_id,
        response.members,
    );
    ensure!(
        members.len() == size
            && members.iter().all(|member| !member.is_learner)
            && members.iter().any(|member| member.id == id),
        "expected {size} voters including {id:x}, found {members:x?}"
    );
    Ok(())
}

/// Lists the members. The call is not recorded, because the `members` checker would look for the client that made each change.
async fn list(injection: &Injection, node: &Node) -> anyhow::Result<pb::MemberListResponse> {
    let mut client = ClusterClient::new(injection.nemesis.dial.channel(node.member, ROOT));
    let call = client.member_list(pb::MemberListRequest { linearizable: true });
    Ok(timeout(CALL_TIMEOUT, call).await??.into_inner())
}

/// Sets the expected size through `node`.
async fn resize(injection: &Injection, node: &Node, size: usize) -> FaultResult {
    let call = || async {
        let mut client = BatonClient::new(injection.nemesis.dial.channel(node.member, ROOT));
        let call = client.resize_cluster(ResizeClusterRequest { size: size as u32 });
        timeout(CALL_TIMEOUT, call).await.ok()?.ok()
    };
    if injection.await_event(call).await.is_none() && !*injection.over.borrow() {
        return Err(anyhow!("cannot resize the cluster to {size} voters").into());
    }
    Ok(())
}
