//! Publishes this member's name, client URLs and version. The first leader of a cluster also draws its [`Incarnation`].

use std::time::Duration;

use baton_proto::log::Publish;
use baton_proto::log::command::Op;
use batond_base::incarnation::Incarnation;
use batond_base::new_cluster;
use tokio::time::{Instant, sleep};

use super::NodeOptions;
use crate::core::proposal::INTERNAL_CALLER;
use crate::core::{Core, ReadBarrier};

/// Pause while this member waits for other founders.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Election timeouts for which the first leader waits for all founders.
const FOUNDER_TIMEOUTS: u32 = 2;
/// Election timeouts for which a follower waits for the first leader to publish. After that, the cluster stays unmarked.
const LEADER_TIMEOUTS: u32 = 10;

enum Step {
    Done(Option<Incarnation>),
    /// The leader publishes first, so that all members copy one incarnation.
    AfterLeader(Publish),
    /// This member is the first leader.
    Found(Publish),
    Propose(Publish),
}

/// Returns once the applied state has this member's current attributes.
pub(super) async fn publish(core: &Core, options: &NodeOptions) {
    let lineage = core.peers().lineage();
    let mut has_quorum_since = None;
    loop {
        let leadership = *core.membership().leadership().borrow();
        let barrier = match core.read_barrier().await {
            Ok(barrier) => barrier,
            Err(error) => {
                tracing::warn!(%error, "cannot publish this member's attributes yet; retrying");
                continue;
            }
        };
        if lineage.lock().is_new {
            // Once this member has published, its peers take a start with an empty log for data loss.
            core.raft().synced().await;
        }
        let waited = has_quorum_since.get_or_insert_with(Instant::now).elapsed();
        let has_waited = |timeouts: u32| waited >= timeouts * core.identity().election_timeout;
        match next_step(barrier, options, leadership.leader) {
            Step::Done(incarnation) => {
                let incarnation = incarnation.unwrap_or(core.incarnation());
                core.set_incarnation(incarnation);
                return;
            }
            Step::Found(_) if !has_all_founders(core) && !has_waited(FOUNDER_TIMEOUTS) => {
                sleep(POLL_INTERVAL).await
            }
            Step::Found(mut publish) => {
                publish.version = draw_incarnation(core).mark(&publish.version);
                lineage.lock().is_new = false;
                // A retry in a later term could follow the incarnation of another leader.
                if !core
                    .commit_in_term(leadership.term, Op::Publish(publish))
                    .await
                {
                    sleep(POLL_INTERVAL).await;
                }
            }
            Step::AfterLeader(_) if !has_waited(LEADER_TIMEOUTS) => sleep(POLL_INTERVAL).await,
            Step::Propose(publish) | Step::AfterLeader(publish) => {
                lineage.lock().is_new = false;
                if let Err(error) = core.propose(INTERNAL_CALLER, publish).await {
                    tracing::warn!(%error, "cannot publish this member's attributes yet; retrying");
                }
            }
        }
    }
}

fn next_step(barrier: ReadBarrier<'_>, options: &NodeOptions, leader: u64) -> Step {
    let (state, me) = (barrier.state(), barrier.core().member_id());
    // Clients of an unmarked cluster keep seeing its ID after a fork, as in etcd.
    let first = options
        .ancestors
        .first()
        .filter(|_| new_cluster::versions(&state).next().is_some());
    let incarnation =
        Incarnation::of(&state).or(first.map(|it| Incarnation::unmarked(it.cluster_id)));
    let mut version = new_cluster::version_to_publish(&state, &options.version);
    if let Some(incarnation) = incarnation {
        version = incarnation.mark(&version);
    }
    let member = state.members().get(&me);
    if member.is_some_and(|it| it.name == options.name && it.client_ur_ls == options.client_urls)
        && state.member_version(me) == Some(&version)
    {
        return Step::Done(incarnation);
    }
    let publish = Publish {
        member_id: me,
        name: options.name.clone(),
        client_urls: options.client_urls.clone(),
        version,
    };
    let has_published = |id| state.member_version(id).is_some();
    if leader == me && new_cluster::versions(&state).next().is_none() {
        Step::Found(publish)
    } else if leader == me || incarnation.is_some() || has_published(leader) || has_published(me) {
        Step::Propose(publish)
    } else {
        Step::AfterLeader(publish)
    }
}

/// Whether every other voter has accepted this leader's log, which a member with the data of an earlier incarnation refuses.
fn has_all_founders(core: &Core) -> bool {
    let matched = core.raft().voters_matched(Duration::MAX);
    matched.values().filter(|(index, _)| *index > 0).count() + 1 == core.membership().voters().len()
}

fn draw_incarnation(core: &Core) -> Incarnation {
    // The seed also generates lease IDs, so it must stay secret.
    let digest = ring::digest::digest(&ring::digest::SHA256, &core.seed().to_be_bytes());
    let id =
        u64::from_be_bytes(*digest.as_ref().first_chunk().expect("SHA-256 has 32 bytes")).max(1);
    if has_all_founders(core) {
        let cluster_id = core.identity().cluster_id;
        return Incarnation { id, cluster_id };
    }
    tracing::warn!(
        cluster = format!("{id:x}"),
        "creating a cluster without all members of --initial-cluster. Clients get a random cluster ID, because an absent member \
         may hold the data of an earlier cluster"
    );
    Incarnation { id, cluster_id: id }
}
