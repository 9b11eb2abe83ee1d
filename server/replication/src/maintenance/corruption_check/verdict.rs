//! Decides from the members' hashes which of them have diverged, and raises the alarm.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use baton_proto::etcdserverpb::alarm_request::AlarmAction;
use baton_proto::etcdserverpb::{AlarmRequest, AlarmType};
use baton_proto::log::DataDiffers;
use futures_util::future::join_all;
use tokio::time::{Instant, timeout};

use crate::core::Core;
use crate::core::proposal::INTERNAL_CALLER;

/// Revisions to skip beyond a diverged member's lead. The lead can grow by one per log entry until the alarm is applied, which
/// takes seconds.
const BUMP_MARGIN: u64 = 1_000_000;
/// How long to wait for absent voters to break a tie before the whole cluster stops serving.
const TIE_GRACE: Duration = Duration::from_secs(5);
/// The member ID under which an alarm applies to the whole cluster.
const WHOLE_CLUSTER: u64 = 0;

/// A member's state at the point of comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Fingerprint {
    pub hash: u64,
    pub revision: i64,
}

/// The fingerprints of the members that responded.
#[derive(Debug)]
pub(super) struct Comparison {
    pub fingerprints: BTreeMap<u64, Fingerprint>,
    /// All voters, including those that did not respond. Learners are checked but never decide.
    pub voters: BTreeSet<u64>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// A majority of the voters responded, and all members that responded agree.
    Consistent,
    /// The voters that responded agree, but they are not a majority.
    Inconclusive,
    /// These members differ from the majority. Each is listed with the number of revisions by which it is ahead.
    Diverged(BTreeMap<u64, u64>),
    /// Voters disagree, and no majority agrees.
    NoMajority,
}

impl Comparison {
    pub fn verdict(&self) -> Verdict {
        let mut votes = BTreeMap::<Fingerprint, usize>::new();
        for voter in &self.voters {
            if let Some(fingerprint) = self.fingerprints.get(voter) {
                *votes.entry(*fingerprint).or_default() += 1;
            }
        }
        let majority = votes.iter().find(|(_, n)| 2 * **n > self.voters.len());
        let Some((majority, _)) = majority else {
            return match votes.len() {
                0 | 1 => Verdict::Inconclusive,
                _ => Verdict::NoMajority,
            };
        };
        let lead = |it: &Fingerprint| u64::try_from(it.revision - majority.revision).unwrap_or(0);
        let minority = self.fingerprints.iter().filter(|(_, it)| *it != majority);
        let minority: BTreeMap<_, _> = minority.map(|(id, it)| (*id, lead(it))).collect();
        match minority.is_empty() {
            true => Verdict::Consistent,
            false => Verdict::Diverged(minority),
        }
    }

    fn has_all_voters(&self) -> bool {
        let has_responded = |voter| self.fingerprints.contains_key(voter);
        self.voters.iter().all(has_responded)
    }
}

/// Returns all members, and the voters among them, as of the last applied entry.
pub(super) fn members(core: &Core) -> (Vec<u64>, BTreeSet<u64>) {
    let stored = core.applied_membership();
    let current = stored.membership.iter();
    let members = current.clone().flat_map(|it| it.nodes.keys().copied());
    let voters = current.flat_map(|it| &it.configs).flat_map(|it| &it.ids);
    (members.collect(), voters.copied().collect())
}

/// Asks `members` concurrently. Omits those that do not respond within `limit`.
pub(super) async fn query_all<T, F: Future<Output = Option<T>>>(
    members: Vec<u64>,
    limit: Duration,
    query: impl Fn(u64) -> F,
) -> BTreeMap<u64, T> {
    let mut calls = Vec::new();
    for member in members {
        let call = timeout(limit, query(member));
        calls.push(async move { Some((member, call.await.ok()??)) });
    }
    join_all(calls).await.into_iter().flatten().collect()
}

/// Acts on the successive comparisons of one check.
#[derive(Default)]
pub(super) struct Enforcer {
    no_majority_since: Option<Instant>,
}

impl Enforcer {
    /// Raises the alarms that `comparison` calls for, and returns its verdict.
    pub async fn enforce(&mut self, core: &Core, comparison: &Comparison) -> Verdict {
        let verdict = comparison.verdict();
        let since = self.no_majority_since.take();
        match &verdict {
            Verdict::Consistent | Verdict::Inconclusive => {}
            Verdict::Diverged(members) => evict_all(core, members).await,
            Verdict::NoMajority => {
                let since = *self
                    .no_majority_since
                    .insert(since.unwrap_or_else(Instant::now));
                if comparison.has_all_voters() || since.elapsed() >= TIE_GRACE {
                    stop_cluster(core, comparison).await;
                }
            }
        }
        verdict
    }
}

async fn evict_all(core: &Core, members: &BTreeMap<u64, u64>) {
    let me = core.member_id();
    for (member, lead) in members.iter().filter(|(member, _)| **member != me) {
        evict(core, *member, *lead).await;
    }
    // A voter that was absent has broken the tie.
    if is_cluster_stopped(core) {
        set_cluster_alarm(core, AlarmAction::Deactivate).await;
    }
    // Last, because this member proposes nothing afterwards.
    if let Some(lead) = members.get(&me) {
        evict(core, me, *lead).await;
    }
}

/// Takes a member out of service, and moves the revision past the tokens that it issued while `lead` revisions ahead.
pub(super) async fn evict(core: &Core, member_id: u64, lead: u64) {
    if core.stale_state().has_diverged(member_id) {
        return;
    }
    let member = format!("{member_id:x}");
    tracing::error!(
        member,
        "found data inconsistency with peers: a member has diverged from the majority"
    );
    let found = DataDiffers {
        member_id,
        bump_revision_by: lead + BUMP_MARGIN,
    };
    match core.propose(INTERNAL_CALLER, found).await {
        Err(error) if !*core.health().divergence().borrow() => {
            tracing::warn!(member, %error, "cannot raise the CORRUPT alarm");
        }
        _ => {}
    }
}

fn is_cluster_stopped(core: &Core) -> bool {
    let alarm = (WHOLE_CLUSTER, AlarmType::Corrupt);
    core.stale_state().alarms().contains(&alarm)
}

async fn stop_cluster(core: &Core, comparison: &Comparison) {
    if is_cluster_stopped(core) {
        return;
    }
    let describe = |(id, it): (&u64, &Fingerprint)| {
        format!("{id:x}: hash {:016x} at revision {}", it.hash, it.revision)
    };
    let members: Vec<_> = comparison.fingerprints.iter().map(describe).collect();
    tracing::error!(
        members = members.join(", "),
        "found data inconsistency with peers, and no majority agrees: the cluster refuses requests. Start any voter that \
         is down, so that it can break the tie. Otherwise follow \"When no majority agrees\" in docs/monitoring.md"
    );
    set_cluster_alarm(core, AlarmAction::Activate).await;
}

async fn set_cluster_alarm(core: &Core, action: AlarmAction) {
    let alarm = AlarmRequest {
        action: action.into(),
        member_id: WHOLE_CLUSTER,
        alarm: AlarmType::Corrupt.into(),
    };
    if let Err(error) = core.propose(INTERNAL_CALLER, alarm).await {
        tracing::warn!(%error, ?action, "cannot change the CORRUPT alarm");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Members 1 to `voters` vote. Each response is a member, its hash and its revision.
    fn verdict(voters: u64, responses: &[(u64, u64, i64)]) -> Verdict {
        let fingerprint = |&(id, hash, revision)| (id, Fingerprint { hash, revision });
        let comparison = Comparison {
            fingerprints: responses.iter().map(fingerprint).collect(),
            voters: (1..=voters).collect(),
        };
        comparison.verdict()
    }

    #[test]
    fn an_agreeing_majority_is_consistent() {
        assert_eq!(verdict(3, &[(1, 7, 5), (3, 7, 5)]), Verdict::Consistent);
    }

    #[test]
    fn the_minority_has_diverged_by_its_lead() {
        let responses = [(1, 9, 8), (2, 7, 5), (3, 8, 4), (4, 7, 5), (5, 7, 5)];
        let leads = [(1, 3), (3, 0)].into();
        assert_eq!(verdict(5, &responses), Verdict::Diverged(leads));
    }

    #[test]
    fn learners_cannot_outvote_the_voters() {
        let responses = [(1, 7, 5), (2, 8, 5), (3, 8, 5)];
        let leads = [(2, 0), (3, 0)].into();
        assert_eq!(verdict(1, &responses), Verdict::Diverged(leads));
    }

    #[test]
    fn an_absent_voter_supports_neither_side() {
        assert_eq!(verdict(3, &[(1, 7, 5), (2, 8, 5)]), Verdict::NoMajority);
    }

    #[test]
    fn a_learner_that_disagrees_with_a_minority_decides_nothing() {
        assert_eq!(verdict(3, &[(1, 7, 5), (4, 8, 5)]), Verdict::Inconclusive);
    }
}
