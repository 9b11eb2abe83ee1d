//! The checks that are on by default: running hashes every second, and full comparisons of the state store.

use std::collections::BTreeMap;
use std::time::Duration;

use baton_proto::log::{BeginStateHash, CompareState};
use baton_proto::peer::{StateHashRequest, StateHashResponse, call, reply};
use batond_base::config::DataChecks;
use batond_base::feature_level::FLOOR;
use metrics::counter;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use super::verdict::{self, Comparison, Enforcer, Fingerprint, Verdict, query_all};
use crate::core::Core;
use crate::core::proposal::INTERNAL_CALLER;

/// Interval between comparisons of the running hashes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long a member may take to apply the entry whose running hash is requested.
const POLL_TIMEOUT: Duration = Duration::from_secs(2);
/// Interval between periodic full comparisons, unless `--corrupt-check-time` sets one.
const FULL_INTERVAL: Duration = Duration::from_secs(600);
/// The default interval is at least this multiple of a comparison's duration, so it grows with the store.
const PERIODIC_SHARE: u32 = 100;
/// Minimum pause after any full comparison, as a multiple of its duration, however often members restart.
const TRIGGERED_SHARE: u32 = 10;
/// How much longer than the leader a member may take to compute its digest.
const DIGEST_TIMEOUT: Duration = Duration::from_secs(60);

/// The hash that a member is asked for.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    /// See [`batond_storage::state_hash`].
    Running,
    /// See [`batond_storage::state_digest`].
    Digest,
}

/// Responses by member ID.
type Responses = BTreeMap<u64, StateHashResponse>;

/// Returns this member's hash after the entry `index`, once it is applied. `None` if the member does not have that hash.
pub async fn respond(core: &Core, kind: Kind, index: u64) -> Option<StateHashResponse> {
    if !core.loaded().has_keys() {
        return None;
    }
    core.until_applied(index).await;
    let generation = core.history().ring().generation();
    let (hash, revision) = match kind {
        Kind::Running if !core.maintenance().state_hashes().is_comparable() => (None, 0),
        Kind::Running => {
            let checkpoint = core.maintenance().state_hashes().at(index)?;
            (Some(checkpoint.state.hash), checkpoint.revision)
        }
        Kind::Digest => {
            let digest = core.digests().at(index).await?;
            (Some(digest.hash), digest.revision)
        }
    };
    Some(StateHashResponse {
        hash,
        revision,
        incarnation: core.seed().wrapping_add(generation),
    })
}

/// Monitors the members during each term in which this one leads.
pub(super) async fn run(checks: DataChecks, core: &Core) {
    if !checks.is_automatic {
        return;
    }
    let me = core.member_id();
    let mut leadership = core.membership().leadership();
    loop {
        let Ok(term) = (leadership.wait_for(|it| it.leader == me).await).map(|it| it.term) else {
            return;
        };
        let (polled, latest) = watch::channel(Responses::new());
        tokio::select! {
            biased;
            deposed = leadership.wait_for(|it| it.leader != me || it.term != term) => {
                // Raft has stopped, and its last status names this member as the leader for good.
                if deposed.is_err() {
                    return;
                }
            }
            () = poll_running_hashes(core, polled) => {}
            () = compare_when_due(core, checks.interval, latest) => {}
        }
    }
}

async fn poll_running_hashes(core: &Core, polled: watch::Sender<Responses>) {
    let mut enforcer = Enforcer::default();
    loop {
        sleep(POLL_INTERVAL).await;
        let (members, voters) = verdict::members(core);
        // Below the floor, a member may not respond, which could turn a majority into a tie.
        if members.len() < 2 || core.feature_level() < FLOOR {
            continue;
        }
        let index = core.applied_index();
        let responses = query_all(members, POLL_TIMEOUT, |id| {
            query_hash(core, id, Kind::Running, index)
        })
        .await;
        let comparison = Comparison {
            fingerprints: fingerprints(&responses),
            voters,
        };
        enforcer.enforce(core, &comparison).await;
        polled.send_replace(responses);
    }
}

/// Runs a full comparison when the interval is over, when a member has loaded a state that was not compared yet, and
/// when a member's running hash is not comparable.
async fn compare_when_due(
    core: &Core,
    interval: Option<Duration>,
    mut polled: watch::Receiver<Responses>,
) {
    let mut enforcer = Enforcer::default();
    // The incarnation in which each member was last compared.
    let (mut compared, mut due) = last_comparison(core, interval).await;
    while polled.changed().await.is_ok() {
        let present = polled.borrow_and_update().clone();
        let restart_hash = present.values().any(|it| it.hash.is_none());
        let is_new =
            |(id, it): (&u64, &StateHashResponse)| compared.get(id) != Some(&it.incarnation);
        if !restart_hash && !present.iter().any(is_new) && Instant::now() < due {
            continue;
        }
        let Some((mut responses, took)) = collect_digests(core, &present, restart_hash).await
        else {
            continue;
        };
        // A member that has restarted since it computed its digest may already be repaired.
        let is_stale = |id: &u64, it: &StateHashResponse| {
            let latest = polled.borrow().get(id).copied();
            latest.is_some_and(|latest| latest.incarnation != it.incarnation)
        };
        responses.retain(|id, it| !is_stale(id, it));
        let comparison = Comparison {
            fingerprints: fingerprints(&responses),
            voters: verdict::members(core).1,
        };
        let verdict = enforcer.enforce(core, &comparison).await;
        report(&verdict, responses.len(), took);
        // Any other verdict is repeated until it is resolved, in case an alarm was lost or disarmed.
        compared = match verdict {
            Verdict::Consistent => responses
                .iter()
                .map(|(id, it)| (*id, it.incarnation))
                .collect(),
            _ => BTreeMap::new(),
        };
        due = Instant::now() + pause_after(took, interval);
        sleep(took * TRIGGERED_SHARE).await;
        polled.mark_unchanged();
    }
}

fn pause_after(took: Duration, interval: Option<Duration>) -> Duration {
    interval.unwrap_or(FULL_INTERVAL.max(took * PERIODIC_SHARE))
}

/// Returns the incarnations that an earlier leader has found to be consistent, and when the next comparison is due. A member keeps
/// its last digest until it loads another state, so a leader change rereads nothing. Waits out the pause after that comparison.
async fn last_comparison(core: &Core, interval: Option<Duration>) -> (BTreeMap<u64, u64>, Instant) {
    let digests = core.digests();
    let Some((began, ended)) = digests.computed() else {
        return (BTreeMap::new(), Instant::now());
    };
    sleep_until(ended + (ended - began) * TRIGGERED_SHARE).await;
    let (index, members) = (digests.latest_index(), verdict::members(core).0);
    let responses = query_all(members, POLL_TIMEOUT, |id| {
        query_hash(core, id, Kind::Digest, index)
    })
    .await;
    let own = responses
        .get(&core.member_id())
        .map(|it| (it.hash, it.revision));
    let equal = responses
        .iter()
        .filter(|(_, it)| Some((it.hash, it.revision)) == own);
    let compared = equal.map(|(id, it)| (*id, it.incarnation)).collect();
    (compared, ended + pause_after(ended - began, interval))
}

/// Starts a full comparison. Returns the digests of the `present` members and the time that this member's took.
async fn collect_digests(
    core: &Core,
    present: &Responses,
    restart_hash: bool,
) -> Option<(Responses, Duration)> {
    let compare = Some(CompareState { restart_hash });
    core.propose(INTERNAL_CALLER, BeginStateHash { compare })
        .await
        .ok()?;
    let (index, started) = (core.digests().latest_index(), Instant::now());
    respond(core, Kind::Digest, index).await;
    let took = started.elapsed();
    let members = present.keys().copied().collect();
    let responses = query_all(members, took + DIGEST_TIMEOUT, |id| {
        query_hash(core, id, Kind::Digest, index)
    })
    .await;
    Some((responses, took))
}

fn report(verdict: &Verdict, members: usize, took: Duration) {
    let result = match verdict {
        Verdict::Consistent => "consistent",
        Verdict::Inconclusive => "inconclusive",
        Verdict::Diverged(_) | Verdict::NoMajority => "diverged",
    };
    counter!("baton_full_comparisons_total", "result" => result).increment(1);
    tracing::info!(
        result,
        members,
        ?took,
        "finished a full comparison of the members"
    );
}

async fn query_hash(core: &Core, member: u64, kind: Kind, index: u64) -> Option<StateHashResponse> {
    if member == core.member_id() {
        return respond(core, kind, index).await;
    }
    let question = match kind {
        Kind::Running => call::Question::RunningHash(StateHashRequest { index }),
        Kind::Digest => call::Question::StateDigest(StateHashRequest { index }),
    };
    match core.call_peer(member, question).await {
        Ok(reply::Answer::StateHash(response)) => Some(response),
        _ => None,
    }
}

fn fingerprints(responses: &Responses) -> BTreeMap<u64, Fingerprint> {
    let fingerprint = |(id, it): (&u64, &StateHashResponse)| {
        let (hash, revision) = (it.hash?, it.revision);
        Some((*id, Fingerprint { hash, revision }))
    };
    responses.iter().filter_map(fingerprint).collect()
}
