//! Fences the lost cluster, before any member of a restored or forced cluster serves.
//!
//! One entry raises the revision, compacts, bumps the counters and revokes all holds. The entries
//! before it create the keys that [delay new holds](baton_recipes_core::recovery), and are harmless
//! to repeat. Every release can apply them all.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use baton_proto::etcdserverpb::PutRequest;
use baton_proto::log::command::Op;
use baton_proto::log::{BumpRevision, EndLeases, EndedLease, GrantLease, Invalidate};
use baton_recipes_core::recovery::{self, WAITS};
use baton_recipes_core::session::DEFAULT_TTL_MS;
use baton_state_machine::State;
use batond_storage::fence_file::Fence;
use bytes::Bytes;
use tokio::time::sleep;

use super::divergence_alarm;
use crate::core::Core;

const DEFAULT_TTL: Duration = Duration::from_millis(DEFAULT_TTL_MS as u64);
/// Pause while this member waits for the leader.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Maximum number of keys or leases in one entry.
const BATCH_MAX: usize = 512;

/// Refuses to recover `state` if it has counters, and the operator has chosen no amount for them.
///
/// # Errors
/// The message lists the counters.
pub fn check_counters(state: &State, bump_counters: Option<i64>) -> Result<(), String> {
    let flag = "--force-new-cluster-bump-counters";
    match bump_counters {
        Some(_) => Ok(()),
        None => recovery::check_no_counters(state.counter_names(), flag),
    }
}

/// Returns once the last recovery of `data_dir`, if any, has fenced the lost cluster.
///
/// # Errors
/// The member must stop, for the returned reason.
pub(super) async fn complete(core: &Core, data_dir: &Path) -> Result<(), String> {
    let Some(mut fence) = Fence::load(data_dir).map_err(|error| error.to_string())? else {
        return Ok(());
    };
    let is_done = |fence: Fence, state: &State| {
        let compacted = state.compact_revision();
        fence.revision.is_some_and(|revision| compacted > revision)
    };
    while !is_done(fence, &core.stale_state()) {
        let leadership = *core.membership().leadership().borrow();
        if leadership.leader == core.member_id()
            && let Ok(barrier) = core.read_barrier().await
            && !is_done(fence, &barrier.state())
        {
            check_counters(&barrier.state(), fence.bump_counters)?;
            if fence.revision.is_none() {
                fence.revision = Some(barrier.state().revision());
                fence.save(data_dir).map_err(|error| error.to_string())?;
            }
            // The alarm of a sole member refuses leases.
            divergence_alarm::clear(core).await;
            let amount = fence.bump_counters.unwrap_or(0);
            if delay_holds(core, leadership.term).await
                && commit(core, leadership.term, amount).await
            {
                continue;
            }
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Creates the keys that delay holds, and ends the leases without keys. Returns whether all
/// entries were committed in `term`.
async fn delay_holds(core: &Core, term: u64) -> bool {
    let (waits, unused) = {
        let state = core.stale_state();
        (waits(&state), unused_leases(&state))
    };
    let longest = waits.keys().last().copied().unwrap_or_default();
    tracing::warn!(
        default_wait = ?DEFAULT_TTL,
        longest_wait = ?longest,
        "recovering: all holds are revoked, and new ones wait until the old holders have given up"
    );
    let mut entries = Vec::new();
    for leases in unused.chunks(BATCH_MAX) {
        let leases = leases.to_vec();
        entries.push(vec![Op::EndLeases(EndLeases { leases })]);
    }
    for (ttl, keys) in waits {
        for keys in keys.chunks(BATCH_MAX) {
            entries.push(leased_keys(core, ttl, keys));
        }
    }
    for ops in entries {
        if !core.commit_batch_in_term(term, ops).await {
            return false;
        }
    }
    let Ok(barrier) = core.read_barrier().await else {
        return false;
    };
    if barrier.state().lease_of(WAITS.as_bytes()).is_none() {
        // A quota or an alarm has refused the key, so the whole cluster waits.
        sleep(DEFAULT_TTL).await;
    }
    true
}

/// Returns the keys that delay holds, by the longest TTL that `state` shows for their resource.
fn waits(state: &State) -> BTreeMap<Duration, Vec<Bytes>> {
    let mut ttls = BTreeMap::from([(Bytes::from_static(WAITS.as_bytes()), DEFAULT_TTL)]);
    for (id, lease) in state.leases_from(i64::MIN) {
        let ttl = lease.time_to_live();
        for key in lease.keys.iter().filter(|_| ttl > DEFAULT_TTL) {
            // The wait of an earlier recovery must not get shorter.
            let earlier = || key.starts_with(WAITS.as_bytes()).then(|| key.clone());
            if let Some(wait) = earlier().or_else(|| recovery::wait_key(key, id)) {
                let longest = ttls.entry(wait).or_default();
                *longest = ttl.max(*longest);
            }
        }
    }
    let mut waits = BTreeMap::<_, Vec<_>>::new();
    for (key, ttl) in ttls {
        waits.entry(ttl).or_default().push(key);
    }
    waits
}

/// Returns the leases without keys. An etcd client may have acquired a lock with one since, and
/// learns of the loss only if that lease ends.
fn unused_leases(state: &State) -> Vec<EndedLease> {
    let leases = state.leases_from(i64::MIN);
    let unused = leases.filter(|(_, lease)| lease.keys.is_empty());
    let ended = unused.map(|(id, _)| EndedLease {
        id,
        keys: Vec::new(),
    });
    ended.collect()
}

/// Returns the commands that create `keys` on a new lease.
fn leased_keys(core: &Core, ttl: Duration, keys: &[Bytes]) -> Vec<Op> {
    let id = batond_base::seeded_id::lease(core.seed(), core.unique_id());
    let ttl_ms = u32::try_from(ttl.as_millis()).unwrap_or(u32::MAX);
    let puts = keys.iter().map(|key| {
        Op::Put(PutRequest {
            key: key.clone(),
            lease: id,
            ..PutRequest::default()
        })
    });
    let grant = Op::GrantLease(GrantLease { id, ttl_ms });
    [grant].into_iter().chain(puts).collect()
}

/// Commits the entry that completes the recovery. On false, the outcome is unknown.
async fn commit(core: &Core, term: u64, bump_counters: i64) -> bool {
    if !core.clock().is_of_majority() {
        core.probe_voters().await;
    }
    let revision = core.stale_state().revision();
    let bump = BumpRevision {
        by: recovery::revisions_to_skip(revision, core.clock().now_ms()),
        mark_compacted: true,
    };
    let invalidate = Invalidate {
        bump_counters,
        revoke_holds: true,
    };
    tracing::info!(
        revision,
        skipped = bump.by,
        bump_counters,
        "fencing the lost cluster"
    );
    let ops = vec![Op::BumpRevision(bump), Op::Invalidate(invalidate)];
    core.commit_batch_in_term(term, ops).await
}
