//! Finds members whose data differ from those of the others: by a fault of their disk, their memory, or the program.
//!
//! Members hash all keys at the same revision and compare. What a majority holds is right. Whoever holds something else is named
//! in an alarm, upon which it ends, and takes over the data of another member when it is started again; the others go on. Where
//! no majority agrees nobody can tell what is right, and the whole cluster refuses to serve, as etcd does.

use std::collections::BTreeMap;
use std::time::Duration;

use baton_proto::etcdserverpb::alarm_request::AlarmAction;
use baton_proto::etcdserverpb::{AlarmRequest, AlarmType};
use baton_proto::log::DataDiffers;
use baton_proto::peer::{DataHashRequest, DataHashResponse, call, reply};
use futures_util::future::join_all;

use crate::config::DataChecks;
use crate::core::{Core, ProposeError};
use crate::proposal::ITSELF;
use crate::scan::{self, ScanError};

/// How long a member may take to reach the revision and to hash it.
const ANSWER_TIME: Duration = Duration::from_secs(60);

/// What is left to a member whose data differ.
pub const DIFFERENT_DATA_HELP: &str = "this member's data differs from the majority's. Start it again, and it takes over the data of another member. If \
     this happens again, its disk or memory is failing: replace the machine, then the member with `batonctl member \
     replace NAME`";

/// What all keys of this member hash to at `revision`, once it has that.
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

/// Has members compare their data whenever that is due, while this member leads.
pub async fn run(checks: DataChecks, core: Core) {
    let by_clock = async {
        let Some(interval) = checks.interval else {
            return;
        };
        loop {
            tokio::time::sleep(interval).await;
            if core.is_leader() {
                check(&core).await;
                tracing::info!("finished peer corruption check");
            }
        }
    };
    let after_compactions = async {
        let Some(interval) = checks.compaction_interval else {
            return;
        };
        let mut checked = core.state().read().compact_revision();
        loop {
            tokio::time::sleep(interval).await;
            let compacted = core.state().read().compact_revision();
            if core.is_leader() && compacted != checked {
                if check(&core).await {
                    checked = compacted;
                }
                tracing::info!(revision = compacted, "finished compaction hash check");
            }
        }
    };
    tokio::join!(by_clock, after_compactions);
}

/// Compares this member with the others before it serves. If it differs it names itself.
pub async fn check_at_start(core: Core) {
    let me = core.member_id();
    match compare(&core).await.verdict() {
        Verdict::Differ(members) if members.contains(&me) => accuse(&core, &[me]).await,
        Verdict::Undecided => tracing::error!(
            "found data inconsistency with peers: the members that answer hold different data, and no majority holds the same. Look \
             at `batonctl endpoint hashkv --cluster`"
        ),
        // The others are looked at by the leader, or when they start.
        Verdict::Same | Verdict::Differ(_) => {
            tracing::info!("initial corruption checking passed; no corruption")
        }
    }
}

/// Compares all members and raises alarms. True once all of them were compared.
async fn check(core: &Core) -> bool {
    let comparison = compare(core).await;
    let verdict = comparison.verdict();
    if verdict == Verdict::Same {
        return comparison.is_complete();
    }
    // Much hangs on it, and a look costs little.
    if compare(core).await.verdict() != verdict {
        return false;
    }
    match verdict {
        Verdict::Same => {}
        Verdict::Differ(members) => accuse(core, &members).await,
        Verdict::Undecided => {
            tracing::error!(
                hashes = ?comparison.by_hash,
                "found data inconsistency with peers: no majority holds the same, so nobody can tell what is right. \
                 The cluster refuses requests until you decide: restore it from a backup, or keep the member whose data \
                 is right. For that, remove the others with `batonctl member remove ID`, run `batonctl alarm disarm`, and \
                 add them again with `batonctl member add` and empty data directories"
            );
            let alarm = AlarmRequest {
                action: AlarmAction::Activate.into(),
                member_id: 0,
                alarm: AlarmType::Corrupt.into(),
            };
            if let Err(error) = core.propose(ITSELF, alarm).await {
                tracing::warn!(%error, "the alarm could not be raised");
            }
        }
    }
    true
}

async fn accuse(core: &Core, members: &[u64]) {
    for &member_id in members {
        let member = format!("{member_id:x}");
        tracing::error!(
            member,
            "found data inconsistency with peers: a member's data differs from the majority's"
        );
        match core
            .propose(
                ITSELF,
                DataDiffers {
                    member_id,
                    bump_revision_by: 0,
                },
            )
            .await
        {
            Ok(_) => {}
            Err(ProposeError::MembersTooOld) => tracing::error!(
                member,
                "it keeps serving until all members run this release. Replace it now with `batonctl member replace NAME`"
            ),
            Err(error) => tracing::warn!(member, %error, "the alarm could not be raised"),
        }
    }
}

/// What members hold at one revision.
#[derive(Debug)]
struct Comparison {
    /// Those that answered, by what their data hash to.
    by_hash: BTreeMap<u32, Vec<u64>>,
    members: usize,
}

#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    /// Nobody was found to differ.
    Same,
    /// These differ from the majority.
    Differ(Vec<u64>),
    /// Some differ, and no majority is known to hold the same.
    Undecided,
}

impl Comparison {
    fn is_complete(&self) -> bool {
        self.by_hash.values().map(Vec::len).sum::<usize>() == self.members
    }

    fn verdict(&self) -> Verdict {
        if self.by_hash.len() < 2 {
            return Verdict::Same;
        }
        let is_majority = |members: &Vec<u64>| 2 * members.len() > self.members;
        if !self.by_hash.values().any(is_majority) {
            return Verdict::Undecided;
        }
        let others = self
            .by_hash
            .values()
            .filter(|members| !is_majority(members));
        Verdict::Differ(others.flatten().copied().collect())
    }
}

/// Has all members hash their data at the revision of this one.
async fn compare(core: &Core) -> Comparison {
    let (revision, members) = {
        let state = core.state().read();
        let members: Vec<u64> = state.members().keys().copied().collect();
        (state.revision(), members)
    };
    let hashes = members.iter().map(|&member| async move {
        let hash = hash_of(core, member, revision);
        let hash = tokio::time::timeout(ANSWER_TIME, hash).await.ok().flatten();
        hash.map(|hash| (member, hash))
    });
    let hashes: Vec<_> = join_all(hashes).await.into_iter().flatten().collect();
    // Below another compact revision others things are readable. Members compact at the same entry, so the next look will do.
    let mine = hashes
        .iter()
        .find(|(member, _)| *member == core.member_id());
    let compact_revision = mine.map(|(_, hash)| hash.compact_revision);
    let mut by_hash = BTreeMap::<u32, Vec<u64>>::new();
    for (member, hash) in hashes {
        if Some(hash.compact_revision) == compact_revision {
            by_hash.entry(hash.hash).or_default().push(member);
        }
    }
    Comparison {
        by_hash,
        members: members.len(),
    }
}

/// `None` where it does not tell: it is away, of an earlier release, or has compacted the revision.
async fn hash_of(core: &Core, member: u64, revision: i64) -> Option<DataHashResponse> {
    if member == core.member_id() {
        return hash(core, revision).await.ok();
    }
    let question = call::Question::DataHash(DataHashRequest { revision });
    match core.ask(member, question).await {
        Ok(reply::Answer::DataHash(hash)) => Some(hash),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verdict(members: usize, hashes: &[(u64, u32)]) -> Verdict {
        let mut by_hash = BTreeMap::<u32, Vec<u64>>::new();
        for (member, hash) in hashes {
            by_hash.entry(*hash).or_default().push(*member);
        }
        Comparison { by_hash, members }.verdict()
    }

    #[test]
    fn what_a_majority_of_all_members_holds_is_right() {
        assert_eq!(verdict(3, &[(1, 7), (2, 7), (3, 7)]), Verdict::Same);
        assert_eq!(
            verdict(3, &[(1, 7), (2, 8), (3, 7)]),
            Verdict::Differ(vec![2])
        );
        assert_eq!(
            verdict(5, &[(1, 9), (2, 7), (3, 8), (4, 7), (5, 7)]),
            Verdict::Differ(vec![3, 1])
        );
    }

    #[test]
    fn without_a_majority_nobody_is_accused() {
        assert_eq!(verdict(2, &[(1, 7), (2, 8)]), Verdict::Undecided);
        assert_eq!(
            verdict(3, &[(1, 7), (2, 8)]),
            Verdict::Undecided,
            "the third may hold either"
        );
        assert_eq!(
            verdict(3, &[(1, 7)]),
            Verdict::Same,
            "nobody to compare with"
        );
    }
}
