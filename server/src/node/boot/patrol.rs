//! The queries that a member sends in the background once it runs, so that they delay no restart.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use baton_proto::peer::JoinRequest;
use batond_base::config::Config;
use batond_replication::core::Core;
use batond_replication::peer::PeerNet;
use batond_startup::{Reason, Standing, Verdict};
use futures_util::future::join_all;
use tokio::time::sleep;

use super::advice::advice;
use super::survey::{self, send};
use super::{disk, inquiry};

/// Pause between two introductions to one host.
pub(super) const INTRODUCTION_INTERVAL: Duration = Duration::from_millis(500);
/// Pause before a member asks again for its own address, or for other clusters.
const ADDRESS_INTERVAL: Duration = Duration::from_secs(2);

/// `is_recovered` tells whether this member's data was restored or forced.
pub(super) async fn run(
    config: Config,
    net: Arc<dyn PeerNet>,
    core: Core,
    process_id: u64,
    is_recovered: bool,
) {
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
        match until_replaced(&*net, &core, &config, is_recovered).await {
            Verdict::Removed => core.membership().set_removed(),
            Verdict::Superseded { url, cluster_id } => {
                let finding = format!(
                    "found a second cluster with this --initial-cluster-token: cluster {cluster_id:x} serves at {url}. It was \
                     restored or forced later than this member's cluster {:x}, or is its original, so it takes precedence",
                    core.identity().cluster_id
                );
                core.give_way(Some(&config.data_dir), &finding);
            }
        }
    };
    tokio::join!(introductions, check, succession);
}

/// Returns once a host in this member's flags, or a cluster that has called it, has replaced it.
/// After a majority has moved, the member's own data names no address of the forced cluster.
async fn until_replaced(
    net: &dyn PeerNet,
    core: &Core,
    config: &Config,
    is_recovered: bool,
) -> Verdict {
    let (listed, own_urls) = (inquiry::listed_urls(config), config.advertised_peer_urls());
    let (me, token) = (core.identity(), &config.first_start.token);
    let mut is_leaderless = false;
    loop {
        let (members, epoch) = (core.membership().peer_urls().borrow().clone(), core.epoch());
        let member_urls = Vec::from_iter(members.values().flatten().cloned());
        // etcd ignores `--initial-cluster` after the first start, so it often lists former members.
        // Their hosts may since run an unrelated cluster with the default token. The list is current
        // only until a recovered member has been given new peers.
        let is_list_current = config.autopilot.is_some() || is_recovered && members.len() == 1;
        let mut named = listed.clone();
        named.retain(|it| is_list_current || member_urls.contains(it));
        named.extend(core.rival_urls());
        let connected = members.iter().filter(|(id, _)| core.is_connected_to(**id));
        let connected = BTreeSet::from_iter(connected.flat_map(|(_, urls)| urls));
        let mut urls = named.clone();
        urls.retain(|it| epoch.is_some() && !connected.contains(it));
        urls.extend(listed.iter().filter(|_| is_leaderless).cloned());
        urls.retain(|it| !own_urls.contains(it));
        let request = |url: &String| {
            let mut request = JoinRequest {
                token: token.clone(),
                ..JoinRequest::default()
            };
            // Before that, the addresses may be those of the cluster that this one was forced from.
            if epoch.is_some() && named.contains(url) {
                (request.cluster_id, request.member_urls) = (me.cluster_id, member_urls.clone());
            }
            request
        };
        let survey = survey::take(net, &urls, request).await;
        let standing = Standing {
            cluster_id: me.cluster_id,
            member_id: me.member_id,
            token,
            epoch,
            leaderless_at: is_leaderless.then(|| core.membership().last_log()),
            named: &named,
        };
        if let Some(verdict) = standing.verdict(&survey) {
            return verdict;
        }
        sleep(ADDRESS_INTERVAL).await;
        is_leaderless = core.membership().leadership().borrow().leader == 0;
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
