//! Wiped disks: all members stop, and start one by one with their original flags, some with an empty data directory.
//!
//! The wiped members listen for clients on another port, because an authorized majority forms
//! a new cluster, whose responses do not belong in the history. Healing returns their files, which
//! is safe only because they took no part in the old cluster.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use baton_proto::etcdserverpb::kv_client::KvClient;
use rand::seq::SliceRandom;
use tokio::net::TcpStream;

use super::process::{kill_all, start};
use super::{FaultResult, Injection, skip};
use crate::client::{Dial, Stream, Users};
use crate::fault::DiskState;
use crate::history::{EmptyStart, MemberEvent};
use crate::plan::Target;
use crate::real::address::Party;
use crate::real::net::PEER_PORTS;
use crate::real::node::Node;
use crate::real::wait::until;
use crate::workload::kv_ops;

/// Client port of a wiped member.
const HIDDEN_PORT: u16 = 2479;

/// Timeout for a read from a wiped member.
const READ_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a wiped member that may wait indefinitely is observed.
const WAIT_OBSERVED: Duration = Duration::from_secs(2);

pub(super) async fn disks(injection: &mut Injection, order: &[DiskState]) -> FaultResult {
    let mut nodes = injection.take(Target::All).await?;
    if nodes.len() != order.len() || !matches!(injection.cluster().users, Users::Anonymous) {
        return skip("wiping disks needs one disk state per member, and no authentication");
    }
    nodes.shuffle(&mut injection.rng);
    let with = |wanted| -> Vec<Arc<Node>> {
        let matching = nodes.iter().zip(order).filter(|(_, disk)| **disk == wanted);
        matching.map(|(node, _)| node.clone()).collect()
    };
    // Every member must have served, and the stale members must miss acknowledged writes.
    injection.await_service().await;
    injection.installing();
    kill_all(&with(DiskState::Stale)).await;
    injection.await_service().await;
    kill_all(&nodes).await;
    let wiped = [DiskState::Wiped, DiskState::Authorized].map(with).concat();
    let excuses: Vec<_> = wiped.iter().map(Node::excuse).collect();
    set_aside(&wiped)?;
    for node in with(DiskState::Authorized) {
        node.authorize_creation()?;
    }
    let members: Vec<_> = nodes.iter().map(|node| node.member).collect();
    injection.proved(format!(
        "members {members:?} start with the disks {order:?}"
    ));
    start_in_order(injection, &nodes, order).await?;
    injection.healing();
    kill_all(&wiped).await;
    drop(excuses);
    if injection.nemesis.has_given_up() {
        injection.healed("the wiped members were stopped");
        return Ok(());
    }
    restore(&wiped)?;
    start(&nodes)?;
    injection.healed("the wiped members' files were restored");
    injection.await_service().await;
    Ok(())
}

/// Starts the members one by one, and records how the wiped ones react to each start.
async fn start_in_order(
    injection: &Injection,
    nodes: &[Arc<Node>],
    order: &[DiskState],
) -> FaultResult {
    let quorum = nodes.len() / 2 + 1;
    // The wiped members that have not exited, and whether each has founded a cluster.
    let mut wiped = Vec::new();
    let mut survivors = 0;
    for (node, disk) in nodes.iter().zip(order) {
        let address = Party::Member(node.member).address();
        let is_wiped = matches!(disk, DiskState::Wiped | DiskState::Authorized);
        if is_wiped {
            let flag = format!("--listen-client-urls=http://{address}:{HIDDEN_PORT}");
            node.start_with(&[flag])?;
            wiped.push((node, *disk == DiskState::Authorized && survivors == 0));
        } else {
            node.start()?;
            survivors += 1;
        }
        if !is_wiped || survivors == 0 {
            await_start(injection, node).await;
        }
        tokio::time::sleep(injection.hold).await;
        if survivors == 0 && wiped.len() < quorum {
            continue;
        }
        for (node, is_founder) in std::mem::take(&mut wiped) {
            let look = || reaction(node, survivors > 0);
            // Any other member may wait for the survivors' quorum, which tells it whether it was
            // added again.
            let seen = if !is_founder && survivors < quorum {
                until(WAIT_OBSERVED, look)
                    .await
                    .or(Some(EmptyStart::Waiting))
            } else {
                injection.await_event(look).await
            };
            if *injection.over.borrow() {
                return Ok(());
            }
            let seen = match seen.unwrap_or(EmptyStart::Hung) {
                EmptyStart::NewCluster if !is_founder => EmptyStart::UnauthorizedCluster,
                seen => seen,
            };
            node.record(MemberEvent::StartedEmpty(seen));
            match seen {
                EmptyStart::Exited => {}
                EmptyStart::NewCluster | EmptyStart::Waiting => wiped.push((node, is_founder)),
                EmptyStart::UnauthorizedCluster | EmptyStart::OldCluster | EmptyStart::Hung => {
                    injection.nemesis.give_up();
                    return Ok(());
                }
            }
        }
    }
    Ok(())
}

/// Returns the reaction of a wiped member, if it has shown one. A new cluster must still exit once a survivor runs.
async fn reaction(node: &Node, has_survivor: bool) -> Option<EmptyStart> {
    if !node.runs() {
        return Some(EmptyStart::Exited);
    }
    let dial = Dial::new(|member, _| async move {
        let stream = TcpStream::connect((Party::Member(member).address(), HIDDEN_PORT)).await?;
        Ok(Box::new(stream) as Stream)
    });
    let mut client = KvClient::new(dial.channel(node.member, ""));
    let read = tokio::time::timeout(READ_TIMEOUT, client.range(kv_ops::get("wiped"))).await;
    // Both clusters have the ID that the flags yield, but no client writes to a new one.
    match read.ok()?.ok()?.into_inner().header?.revision > 1 {
        true => Some(EmptyStart::OldCluster),
        false => (!has_survivor).then_some(EmptyStart::NewCluster),
    }
}

/// Waits until a member listens for peers or has exited.
pub(super) async fn await_start(injection: &Injection, node: &Node) {
    let address = Party::Member(node.member).address();
    let has_started = || async {
        let listens = TcpStream::connect((address, PEER_PORTS[0])).await.is_ok();
        (listens || !node.runs()).then_some(())
    };
    injection.await_event(has_started).await;
}

/// Moves the data directories of stopped members away.
pub(super) fn set_aside(nodes: &[Arc<Node>]) -> FaultResult {
    for node in nodes {
        fs::rename(node.data(), saved(node))?;
        node.sync_data()?;
    }
    Ok(())
}

/// Undoes [`set_aside`], and discards what the members have written since.
pub(super) fn restore(nodes: &[Arc<Node>]) -> FaultResult {
    for node in nodes {
        if node.data().exists() {
            fs::remove_dir_all(node.data())?;
        }
        fs::rename(saved(node), node.data())?;
        node.sync_data()?;
    }
    Ok(())
}

/// Returns the path at which a wiped member's files are kept.
fn saved(node: &Node) -> PathBuf {
    node.data().with_extension("saved")
}
