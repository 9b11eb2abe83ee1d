//! The queries that a member sends in the background once it runs, so that they delay no restart.

use std::sync::Arc;
use std::time::Duration;

use baton_proto::peer::JoinRequest;
use batond_base::config::Config;
use batond_replication::core::Core;
use batond_replication::peer::PeerNet;
use batond_startup::Reason;
use futures_util::future::join_all;
use tokio::time::sleep;

use super::advice::advice;
use super::survey::{self, send};
use super::{disk, inquiry};

/// Pause between two introductions to one host.
pub(super) const INTRODUCTION_INTERVAL: Duration = Duration::from_millis(500);
/// Pause before a member that has not reached itself, or has no leader, asks again.
const ADDRESS_INTERVAL: Duration = Duration::from_secs(2);

pub(super) async fn run(config: Config, net: Arc<dyn PeerNet>, core: Core, process_id: u64) {
    let request = JoinRequest {
        token: config.first_start.token.clone(),
        from_urls: config.advertised_peer_urls(),
        ..JoinRequest::default()
    };
    let join = config.autopilot.as_ref().map_or(&[][..], |it| &it.join);
    let introductions = join_all(
        join.iter()
            .map(|url| introduce(&*net, &core, url.to_string(), &request)),
    );
    let check = async {
        if finds_original(&*net, &core, &request, process_id).await {
            disk::mark_copied(&config);
            core.fail(advice(Reason::Clone).to_owned());
        }
    };
    let succession = async {
        until_replaced(&*net, &core, &config).await;
        core.membership().set_removed();
    };
    tokio::join!(introductions, check, succession);
}

/// Returns once this member has no leader, and a host in its flags has gone on without it.
/// After a majority has moved, the member's own data names no address of the forced cluster.
async fn until_replaced(net: &dyn PeerNet, core: &Core, config: &Config) {
    let mut urls = inquiry::listed_urls(config);
    urls.retain(|it| !config.advertised_peer_urls().contains(it));
    let request = JoinRequest {
        token: config.first_start.token.clone(),
        ..JoinRequest::default()
    };
    let me = core.identity();
    loop {
        sleep(ADDRESS_INTERVAL).await;
        if core.membership().leadership().borrow().leader != 0 {
            continue;
        }
        let survey = survey::take(net, &urls, |_| request.clone()).await;
        if survey.has_dropped(
            me.cluster_id,
            me.member_id,
            Some(core.membership().last_log()),
        ) {
            return;
        }
    }
}

/// Tells the host at `url` of this member whenever that host is not in the cluster. Its own `--join` may predate this member.
async fn introduce(net: &dyn PeerNet, core: &Core, url: String, request: &JoinRequest) {
    let mut members = core.membership().peer_urls();
    while members
        .wait_for(|all| !all.values().any(|it| it.contains(&url)))
        .await
        .is_ok()
    {
        let _ = send(net, &url, request).await;
        sleep(INTRODUCTION_INTERVAL).await;
    }
}

/// Returns true once this member's registered peer URLs lead to another process with its ID. Nothing on the disk reveals a
/// block-level clone with an identical configuration.
async fn finds_original(
    net: &dyn PeerNet,
    core: &Core,
    request: &JoinRequest,
    process_id: u64,
) -> bool {
    let (mut members, me) = (core.membership().peer_urls(), core.identity());
    let mut confirmed = None;
    loop {
        // Unrelated single servers with default flags share their IDs and their advertised URL.
        let unconfirmed = members.wait_for(|all| {
            (all.len() > 1 || me.autopilot.is_some())
                && all.get(&me.member_id) != confirmed.as_ref()
        });
        let Ok(urls) = unconfirmed.await.map(|all| all.get(&me.member_id).cloned()) else {
            return false;
        };
        for url in urls.clone().unwrap_or_default() {
            let Ok(response) = send(net, &url, request).await else {
                continue;
            };
            if response.process == process_id {
                confirmed.clone_from(&urls);
            } else if response.responder_id == me.member_id
                && response
                    .cluster
                    .is_some_and(|it| it.cluster_id == me.cluster_id)
            {
                return true;
            }
        }
        sleep(ADDRESS_INTERVAL).await;
    }
}
