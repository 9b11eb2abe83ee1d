//! Publishes this member's name, client URLs and version. The first leader of a cluster also
//! draws its [`Incarnation`], and fixes its [`Epoch`].

use std::time::Duration;

use baton_proto::log::Publish;
use baton_proto::log::command::Op;
use baton_proto::peer::Epoch;
use batond_base::incarnation::Incarnation;
use batond_base::{epoch, new_cluster};
use tokio::time::{Instant, sleep};

use super::NodeOptions;
use crate::core::proposal::INTERNAL_CALLER;
use crate::core::{Core, ReadBarrier};

/// Pause while this member waits for the first leader.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Election timeouts for which a follower waits for the first leader to publish. After that, the cluster stays unmarked.
const LEADER_TIMEOUTS: u32 = 10;

enum Step {
    Done(Option<Incarnation>),
    /// The leader publishes first, so that all members copy one incarnation.
    AfterLeader(Publish),
    /// This member is the first leader of a created, restored or forced cluster.
    Found(Publish),
    Propose(Publish),
}

/// Returns once the applied state has this member's current attributes. A recovered cluster must
/// have raised its revision before, because its epoch records it.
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
        let has_waited = waited >= LEADER_TIMEOUTS * core.identity().election_timeout;
        match next_step(barrier, options, leadership.leader) {
            Step::Done(incarnation) => {
                let incarnation = incarnation.unwrap_or(core.incarnation());
                core.set_incarnation(incarnation);
                return;
            }
            Step::Found(publish) => {
                lineage.lock().is_new = false;
                // A retry in a later term could follow the incarnation of another leader.
                if !core
                    .commit_in_term(leadership.term, Op::Publish(publish))
                    .await
                {
                    sleep(POLL_INTERVAL).await;
                }
            }
            Step::AfterLeader(_) if !has_waited => sleep(POLL_INTERVAL).await,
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
    let is_created = leader == me && new_cluster::versions(&state).next().is_none();
    let cluster_id = barrier.core().identity().cluster_id;
    let published = epoch::of(&state, cluster_id);
    let is_forked = !options.ancestors.is_empty();
    let is_alone = || barrier.core().membership().voters() == [me];
    let begins = published.is_none() && (is_created || is_forked && is_alone());
    let new_epoch = || Epoch {
        revision: match state.revision() {
            ..=1 if !is_forked => 0,
            revision => revision.cast_unsigned(),
        },
        time_ms: barrier.core().clock().now_ms(),
    };
    let mut version = new_cluster::version_to_publish(&state, &options.version);
    if let Some(it) = incarnation.or_else(|| is_created.then(|| draw_incarnation(barrier.core()))) {
        version = it.mark(&version);
    }
    if let Some(it) = published.or_else(|| begins.then(new_epoch)) {
        version = epoch::mark(&version, cluster_id, it);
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
    if begins {
        Step::Found(publish)
    } else if leader == me || incarnation.is_some() || has_published(leader) || has_published(me) {
        Step::Propose(publish)
    } else {
        Step::AfterLeader(publish)
    }
}

fn draw_incarnation(core: &Core) -> Incarnation {
    let id = batond_base::seeded_id::hash(&[core.seed()]).max(1);
    let cluster_id = core.identity().cluster_id;
    Incarnation { id, cluster_id }
}
