//! etcd's corruption checks, which compare the hash of all keys at one revision.
//!
//! They are off by default. Unlike the default checks, they cover the values cached in memory.

use std::time::Duration;

use baton_proto::peer::{DataHashRequest, DataHashResponse, call, reply};
use batond_base::config::DataChecks;
use tokio::time::sleep;

use super::verdict::{self, Comparison, Enforcer, Fingerprint, Verdict, query_all};
use crate::core::Core;
use crate::core::scan::{self, ScanError};

/// How long a member may take to reach the revision and hash it.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the hash of this member's keys at `revision`, once it has that revision.
///
/// # Errors
/// The revision is compacted, or values cannot be read.
pub async fn hash(core: &Core, revision: i64) -> Result<DataHashResponse, ScanError> {
    core.until_revision(revision).await;
    let (found, _) = scan::hash(core, revision).await?;
    Ok(DataHashResponse {
        compact_revision: found.compact_revision,
        hash: found.hash,
    })
}

/// Runs the periodic check and the check after compactions while this member leads.
pub(super) async fn run(checks: DataChecks, core: &Core) {
    let periodic = async {
        let Some(interval) = checks.interval else {
            return;
        };
        let mut enforcer = Enforcer::default();
        loop {
            sleep(interval).await;
            if core.membership().is_leader() {
                check(core, &mut enforcer).await;
                tracing::info!("finished peer corruption check");
            }
        }
    };
    let after_compactions = async {
        let Some(interval) = checks.compaction_interval else {
            return;
        };
        let mut enforcer = Enforcer::default();
        let mut checked = core.stale_state().compact_revision();
        loop {
            sleep(interval).await;
            let compacted = core.stale_state().compact_revision();
            if core.membership().is_leader() && compacted != checked {
                if check(core, &mut enforcer).await {
                    checked = compacted;
                }
                tracing::info!(revision = compacted, "finished compaction hash check");
            }
        }
    };
    tokio::join!(periodic, after_compactions);
}

/// Compares this member with the others before it serves, and takes it out of service if it has diverged.
pub async fn check_at_start(core: Core) {
    let me = core.member_id();
    match compare(&core).await.verdict() {
        Verdict::Diverged(members) if members.contains_key(&me) => {
            verdict::evict(&core, me, 0).await;
        }
        Verdict::NoMajority => tracing::error!(
            "found data inconsistency with peers, and no majority agrees. See `batonctl endpoint hashkv --cluster`"
        ),
        // The leader checks the other members.
        _ => tracing::info!("initial corruption checking passed; no corruption"),
    }
}

/// Compares the members and raises alarms. Returns whether the check is complete.
async fn check(core: &Core, enforcer: &mut Enforcer) -> bool {
    let comparison = compare(core).await;
    let is_suspicious = matches!(
        comparison.verdict(),
        Verdict::Diverged(_) | Verdict::NoMajority
    );
    if is_suspicious && compare(core).await.verdict() != comparison.verdict() {
        return false;
    }
    enforcer.enforce(core, &comparison).await;
    comparison.fingerprints.len() == verdict::members(core).0.len()
}

/// Asks all members for their hash at this member's revision.
async fn compare(core: &Core) -> Comparison {
    let revision = core.stale_state().revision();
    let (members, voters) = verdict::members(core);
    let hashes = query_all(members, RESPONSE_TIMEOUT, |id| {
        query_hash(core, id, revision)
    })
    .await;
    // The hash depends on the compact revision. A member that has applied another compaction waits for the next check.
    let own = hashes.get(&core.member_id());
    let compact_revision = own.map(|hash| hash.compact_revision);
    let fingerprints = hashes
        .into_iter()
        .filter(|(_, it)| Some(it.compact_revision) == compact_revision)
        .map(|(id, it)| {
            let hash = it.hash.into();
            (id, Fingerprint { hash, revision })
        });
    Comparison {
        fingerprints: fingerprints.collect(),
        voters,
    }
}

/// Returns `None` if the member is unreachable or has compacted the revision.
async fn query_hash(core: &Core, member: u64, revision: i64) -> Option<DataHashResponse> {
    if member == core.member_id() {
        return hash(core, revision).await.ok();
    }
    let question = call::Question::DataHash(DataHashRequest { revision });
    match core.call_peer(member, question).await {
        Ok(reply::Answer::DataHash(hash)) => Some(hash),
        _ => None,
    }
}
