//! Tracks Raft leadership, and expires leases while this member leads.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use baton_proto::log::command::Op;
use baton_proto::log::{Expire, LogId};
use baton_state_machine::{Effect, State, cost};
use batond_base::chaos::{Point, reach};
use batond_base::core_thread::pausable;
use batond_base::feature_level;
use batond_storage::FAILED_DISK_HELP;
use batond_storage::apply::activity::Activity;
use batond_storage::apply::lessor::{Lessor, Unapplied};
use batond_storage::wal::{Log, Payload};
use tokio::sync::watch::Sender;
use tokio::time::Instant;

use crate::core::proposal::INTERNAL_CALLER;
use crate::core::{Core, Leadership, ProposeError};

/// Number of leases that a new leader loads between yields. No heartbeat is sent during a batch.
const LEASE_BATCH: usize = 4096;
/// Size of the end of the log in which a starting member looks for announcements.
const RECALL_BYTES: u64 = 1 << 20;

/// Derives [`Leadership`] from Raft's state, and starts and stops the lessor accordingly.
pub(super) async fn watch(
    core: Core,
    lessor: Arc<Lessor>,
    activity: Arc<Activity>,
    leadership: Sender<Leadership>,
    fatal: Arc<dyn Fn(String) + Send + Sync>,
) {
    let raft = core.raft().clone();
    let me = core.member_id();
    let silence_max = 2 * core.identity().election_timeout;
    let mut applied = core.applied();
    // The term this member leads, and since when.
    let mut elected: Option<(u64, Instant)> = None;
    let mut leading = None;
    let changed = Arc::new(tokio::sync::Notify::new());
    let notify = Arc::clone(&changed);
    let on_change = raft.on_change(move || notify.notify_one());
    let mut on_change = std::pin::pin!(on_change);
    let mut tick = tokio::time::interval(core.identity().election_timeout / 5);
    loop {
        let view = raft.view();
        if *core.stopping().borrow() {
            return;
        }
        if view.failed {
            fatal(format!(
                "Raft stopped on a storage error. {FAILED_DISK_HELP}"
            ));
            return;
        }
        if view.leads {
            activity.lead(view.term);
        }
        elected = view.leads.then(|| match elected {
            Some((term, at)) if term == view.term => (term, at),
            _ => (view.term, Instant::now()),
        });
        // Report no leader if this member leads without reaching quorum, or if the leader has gone silent.
        let silence = match elected {
            Some((_, at)) => view.since_quorum_ack.unwrap_or_else(|| at.elapsed()),
            None => raft.silence(),
        };
        let leader = if silence > silence_max {
            0
        } else {
            view.leader
        };
        leadership.send_if_modified(|current| {
            let same = current.term == view.term && current.leader == leader;
            if !same {
                *current = Leadership {
                    term: view.term,
                    leader,
                    since: Instant::now(),
                };
            }
            !same
        });
        let (term, heard_at) = raft.leader_contact();
        lessor.note_leader(term, heard_at);
        if view.leads && view.leader == me {
            let opened = applied.borrow().is_some_and(|id| id.term == view.term);
            let quorum_at = raft.quorum_acked_at(&view);
            lessor.note_leader(view.term, quorum_at);
            if opened && leading != Some(view.term) {
                leading = Some(view.term);
                lead(&core, &lessor, view.term).await;
            }
            lessor.note_quorum(quorum_at);
        } else if leading.take().is_some() {
            lessor.follow();
        }
        let awaits_first_entry = view.leads && leading.is_none();
        let has_ended = tokio::select! {
            biased;
            () = &mut on_change => true,
            () = changed.notified() => false,
            // An error means that the apply loop has ended.
            changed = applied.changed(), if awaits_first_entry => changed.is_err(),
            _ = tick.tick() => false,
        };
        if has_ended {
            if !*core.stopping().borrow() {
                fatal(
                    "Raft stopped unexpectedly: see the errors above. If other members have lost data, this member may hold the \
                     only copy of committed writes, so copy its data directory before you restart it"
                        .to_owned(),
                );
            }
            return;
        }
    }
}

/// Replays the recent announcements among the entries that were applied before this start, so that
/// a leader that restarts again and again still expires abandoned leases.
pub(super) fn recall_announcements(
    lessor: &Lessor,
    log: &Log,
    applied: Option<LogId>,
) -> io::Result<()> {
    let Some(applied) = applied else {
        return Ok(());
    };
    let first = log.state().purged.map_or(0, |it| it.index + 1);
    let mut next = first.max(log.first_within(RECALL_BYTES));
    let mut commands = Vec::new();
    while next <= applied.index {
        let entries = log.entries(next, applied.index + 1, usize::MAX)?;
        let Some(last) = entries.last() else {
            // A retraction may be among the entries that the log lacks.
            return Ok(());
        };
        next = last.id.index + 1;
        commands.extend(entries.into_iter().filter_map(|it| match it.payload {
            Payload::Command(command) if it.id.term == applied.term => Some((it.id.index, command)),
            _ => None,
        }));
    }
    let mut changes = Unapplied::default();
    let indexed = commands
        .iter()
        .map(|(index, it)| (*index, Some(it.clone())));
    changes.record(0, indexed.collect());
    for (index, command) in commands {
        if let Some(Op::Expire(expire)) = feature_level::decode(index, command)?.op
            && expire.term == applied.term
        {
            // The ID of a lease that was granted or ended may have been reused.
            let left = expire
                .left
                .iter()
                .filter(|it| changes.last_affecting(it.id) == 0);
            lessor.effects(&Vec::from_iter(left.map(|it| Effect::LeaseLeft {
                id: it.id,
                left: it.ms.map(Duration::from_millis),
            })));
        }
    }
    Ok(())
}

/// Loads all leases into the lessor and activates it.
async fn lead(core: &Core, lessor: &Lessor, term: u64) {
    lessor.prepare(term);
    let mut next = Some(i64::MIN);
    while let Some(from) = next {
        let view = core.lease_view();
        let last = view.read_ttls(from, LEASE_BATCH, |leases| lessor.load_leases(leases));
        next = last.and_then(|last| last.checked_add(1));
        tokio::task::yield_now().await;
    }
    lessor.lead();
}

pub(super) async fn run_lessor(core: Core, lessor: Arc<Lessor>) {
    lessor
        .run(|expire| propose_in_parts(&core, &lessor, expire))
        .await;
}

/// Expires leases in [light](cost::LIGHT) entries, or one heavy lease at a time. Locks then commit in between.
async fn propose_in_parts(
    core: &Core,
    lessor: &Lessor,
    mut expire: Expire,
) -> Result<(), ProposeError> {
    while expire.lease_ids.len() > 1 {
        let len = pausable(async { light_prefix(&core.stale_state(), &expire.lease_ids) }).await;
        if len == expire.lease_ids.len() {
            break;
        }
        let part = Expire {
            term: expire.term,
            lease_ids: expire.lease_ids.drain(..len).collect(),
            left: Vec::new(),
        };
        propose(core, lessor, part).await?;
    }
    propose(core, lessor, expire).await
}

async fn propose(core: &Core, lessor: &Lessor, expire: Expire) -> Result<(), ProposeError> {
    reach(Point::LeaseExpire).await;
    if expire.lease_ids.is_empty() {
        let is_committed = core.commit_in_term(expire.term, Op::Expire(expire)).await;
        return is_committed.then_some(()).ok_or(ProposeError::Timeout);
    }
    core.caught_up().await.ok_or(ProposeError::Timeout)?;
    let mut leadership = core.membership().leadership();
    let Expire {
        term, lease_ids, ..
    } = expire.clone();
    let superseded = async move {
        tokio::select! {
            _ = leadership.wait_for(|l| l.term != term) => {}
            () = lessor.outdated(&lease_ids) => {}
        }
    };
    // Never retry while the first proposal may still be applied: the lease ID may have been granted again by then.
    core.propose_until_known(INTERNAL_CALLER, expire, superseded)
        .await
        .map(|_| ())
}

/// Returns how many of `leases` a light entry can end. At least 1.
fn light_prefix(state: &State, leases: &[i64]) -> usize {
    let mut total = cost::of_write(0, size_of_val(leases) as u64);
    let fitting = leases.iter().take_while(|id| {
        total += state.revoke_cost(**id);
        total < cost::LIGHT
    });
    fitting.count().max(1)
}
