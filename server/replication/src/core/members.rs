//! Membership changes. Any member accepts the request; the leader validates it and commits it as a single Raft entry.
//!
//! An observer is a Raft learner that serves clients like a follower and is never promoted. Its [`Member`] has `is_learner` set too,
//! so `!is_learner` always selects the voters.

use std::collections::BTreeMap;
use std::time::Duration;

use baton_proto::etcdserverpb::Member;
use baton_proto::log::{Node, StoredMembership};
use baton_proto::peer::member_change::Kind;
use baton_proto::peer::{
    ChangeMembersRequest, ChangeMembersResponse, MemberChange, MemberRefusal, Purpose, call, reply,
};
use batond_base::config::MemberRules;
use batond_base::feature_level::FLOOR;
use batond_startup::Position;
use tokio::sync::watch;

use super::autopilot::stored_size;
use super::{Core, Leadership, ProposeError};
use crate::peer::CallError;
use crate::raft::ChangeMembersError;

/// Minimum time that a member must have been connected to count as healthy.
const HEALTHY_AFTER: Duration = Duration::from_secs(5);
/// Fraction of the leader's log that a learner must have before it is promoted.
const READY_FRACTION: f64 = 0.9;
/// Delay before retrying a change that was not made, for example because a concurrent change came first.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Why a membership change failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MembersError {
    /// The leader rejected the change.
    #[error("refused: {0:?}")]
    Refused(MemberRefusal),
    /// The request timed out, or this member is stopping. The outcome is unknown.
    #[error(transparent)]
    Failed(#[from] ProposeError),
}

/// The outcome of one request to the leader for a membership change.
enum ChangeOutcome {
    Response(ChangeMembersResponse),
    NotApplied,
    Unknown,
}

/// The members and their leader, as this member sees them, and the changes to both.
#[derive(Clone, Copy)]
pub struct Membership<'a> {
    pub(super) core: &'a Core,
}

impl Membership<'_> {
    /// Changes the membership and returns the resulting members.
    ///
    /// # Errors
    /// See [`MembersError`].
    pub async fn change(self, change: Kind) -> Result<Vec<Member>, MembersError> {
        let mut stopping = self.core.stopping();
        let limit = self.core.shared.identity.request_timeout;
        let mut removed = self.removed();
        let is_leaving = removes(&change, self.core.member_id());
        tokio::select! {
            biased;
            changed = self.core.change_until_known(&change) => changed?,
            // The leader disconnects a removed member, so its response can be lost.
            Ok(_) = removed.wait_for(|removed| *removed), if is_leaving => {}
            _ = stopping.wait_for(|stopping| *stopping) => return Err(ProposeError::Stopped.into()),
            () = tokio::time::sleep(limit) => return Err(ProposeError::Timeout.into()),
        }
        let state = self.core.stale_state();
        // A removed member may never receive the entry that removes it.
        let stay = state
            .members()
            .values()
            .filter(|it| !removes(&change, it.id));
        Ok(stay.cloned().collect())
    }

    /// Whether the member `id` was permanently removed from the cluster.
    pub fn was_removed(self, id: u64) -> bool {
        self.core.shared.membership.lock().removed.contains(&id)
    }

    /// Watches the peer URLs of all members.
    pub fn peer_urls(self) -> watch::Receiver<BTreeMap<u64, Vec<String>>> {
        self.core.shared.peers.members()
    }

    /// Becomes true once this member is known to have been removed from the cluster.
    pub fn removed(self) -> watch::Receiver<bool> {
        self.core.shared.peers.removed()
    }

    /// Returns the position of this member's Raft log.
    pub fn last_log(self) -> Position {
        self.core.shared.raft.last_entry().into()
    }

    /// Records that this member was removed from the cluster, as a peer has reported.
    pub fn set_removed(self) {
        self.core.shared.peers.forget(self.core.member_id());
    }

    /// Returns the name that a member has published in an entry that is not applied here yet.
    pub fn unapplied_name(self, id: u64) -> Option<String> {
        let lineage = self.core.shared.peers.lineage();
        lineage.lock().unapplied_names.get(&id).cloned()
    }
}

impl Core {
    /// Whether all members understand every kind of membership change. Below the floor, only an
    /// expected size proves that. Autopilot must then go on, or an upgrade could not finish.
    pub(super) fn knows_all_changes(&self) -> bool {
        self.feature_level() >= FLOOR || self.membership().expected_size().is_some()
    }

    async fn change_until_known(&self, change: &Kind) -> Result<(), MembersError> {
        if !matches!(change, Kind::Remove(_)) && !self.knows_all_changes() {
            return Err(MembersError::Refused(MemberRefusal::MembersTooOld));
        }
        loop {
            let leadership = self.leader().await?;
            match self.request_change(leadership, change).await {
                ChangeOutcome::Response(reply) => {
                    let refusal = reply.refusal();
                    if refusal != MemberRefusal::None {
                        return Err(MembersError::Refused(refusal));
                    }
                    if !removes(change, self.member_id()) {
                        self.until_applied(reply.index).await;
                    }
                    return Ok(());
                }
                ChangeOutcome::NotApplied => tokio::time::sleep(RETRY_INTERVAL).await,
                ChangeOutcome::Unknown => {
                    let mut applied = self.shared.applied.clone();
                    loop {
                        let term = applied.borrow_and_update().map_or(0, |id| id.term);
                        if self.has_changed(change) {
                            return Ok(());
                        }
                        if term > leadership.term {
                            break;
                        }
                        if applied.changed().await.is_err() {
                            return Err(ProposeError::Stopped.into());
                        }
                    }
                }
            }
        }
    }

    fn has_changed(&self, change: &Kind) -> bool {
        let state = self.stale_state();
        let find = |id: &u64| state.members().get(id);
        match change {
            Kind::Add(member) | Kind::Stage(member) => find(&member.id).is_some(),
            Kind::Remove(id) | Kind::Leave(id) => find(id).is_none(),
            Kind::Resize(size) => stored_size(&self.shared.membership.lock()) == *size,
            Kind::Update(member) => {
                find(&member.id).is_some_and(|m| m.peer_ur_ls == member.peer_ur_ls)
            }
            Kind::Promote(id) => find(id).is_some_and(|member| !member.is_learner),
        }
    }

    async fn request_change(&self, target: Leadership, change: &Kind) -> ChangeOutcome {
        let Leadership { term, leader, .. } = target;
        if leader == self.member_id() {
            return match self.change_members_local(term, change).await {
                Ok(reply) => ChangeOutcome::Response(reply),
                Err(ChangeMembersError::Unknown) => ChangeOutcome::Unknown,
                Err(ChangeMembersError::NotLeader | ChangeMembersError::Overtaken) => {
                    ChangeOutcome::NotApplied
                }
            };
        }
        let question = call::Question::ChangeMembers(ChangeMembersRequest {
            term,
            change: Some(MemberChange {
                kind: Some(change.clone()),
            }),
        });
        let reply = self.shared.peers.call(leader, Purpose::Calls, question);
        let mut leadership = self.shared.leadership.clone();
        let reply = tokio::select! {
            biased;
            reply = reply => reply,
            // A leader that lost power never responds.
            _ = leadership.wait_for(|now| now.term > term) => return ChangeOutcome::Unknown,
        };
        match reply {
            Ok(reply::Answer::ChangeMembers(reply)) => ChangeOutcome::Response(reply),
            Ok(_) | Err(CallError::Lost(_)) => ChangeOutcome::Unknown,
            Err(CallError::Unreachable(..) | CallError::Refused(_)) => ChangeOutcome::NotApplied,
        }
    }

    /// Waits until this member is promoted, if `is_joining` accepts its node. Otherwise returns at once.
    pub(crate) async fn wait_until_voter(&self, is_joining: fn(&Node) -> bool) {
        let mut applied = self.shared.applied.clone();
        let voted = applied.wait_for(|_| {
            let joining = joining(&self.shared.membership.lock(), is_joining);
            !joining.contains(&self.member_id())
        });
        let _ = voted.await;
    }

    /// While this member leads, promotes each joining member to voter as soon as it has caught up. Never returns.
    pub(crate) async fn promote_new_members(self) {
        let mut tick = tokio::time::interval(self.shared.identity.election_timeout / 5);
        loop {
            tick.tick().await;
            if !self.membership().is_leader() {
                continue;
            }
            let (base, ids) = {
                let stored = self.shared.membership.lock();
                (stored.log_id, joining(&stored, |node| node.joins))
            };
            let is_ready = |id: &u64| {
                let progress = self.shared.raft.progress(*id);
                let is_in_sync = progress.is_some_and(|has| has >= READY_FRACTION);
                is_in_sync && self.shared.peers.connected_for(*id).is_some()
            };
            if let Some(id) = ids.into_iter().find(is_ready) {
                let term = self.shared.leadership.borrow().term;
                let promote = Kind::Promote(id);
                // A failed promotion is retried on the next tick.
                let promoted = self.shared.raft.change_members(term, base, &promote).await;
                if promoted.is_ok() {
                    tracing::info!(member = format!("{id:x}"), "promoted a new member to voter");
                }
            }
        }
    }

    /// Validates and commits a membership change on this member, as the leader of `term`.
    ///
    /// # Errors
    /// See [`ChangeMembersError`]. `Overtaken` is retried and never returned.
    pub(crate) async fn change_members_local(
        &self,
        term: u64,
        change: &Kind,
    ) -> Result<ChangeMembersResponse, ChangeMembersError> {
        loop {
            self.caught_up()
                .await
                .ok_or(ChangeMembersError::NotLeader)?;
            let base = {
                let state = self.stale_state();
                let view = LeaderView {
                    me: self.member_id(),
                    members: state.members(),
                    expected_size: self
                        .identity()
                        .autopilot
                        .as_ref()
                        .map(|_| self.membership().expected_size().unwrap_or(usize::MAX)),
                    connected: &|id| self.shared.peers.connected_for(id),
                    progress: &|id| self.shared.raft.progress(id),
                };
                if let Some(refusal) = view.refusal(self.shared.identity.member_rules, change) {
                    return Ok(ChangeMembersResponse {
                        refusal: refusal.into(),
                        index: 0,
                    });
                }
                self.shared.membership.lock().log_id
            };
            if removes(change, self.member_id())
                && let Some(&to) = self.membership().successors().first()
                && self.membership().transfer_leader(to).await.is_ok()
            {
                // The new leader removes this member, which avoids waiting for an election timeout.
                return Err(ChangeMembersError::NotLeader);
            }
            match self.shared.raft.change_members(term, base, change).await {
                Ok(index) => {
                    return Ok(ChangeMembersResponse {
                        refusal: MemberRefusal::None.into(),
                        index,
                    });
                }
                Err(ChangeMembersError::Overtaken) if self.membership().is_leader() => {
                    tokio::time::sleep(RETRY_INTERVAL).await;
                }
                Err(ChangeMembersError::Overtaken) => return Err(ChangeMembersError::NotLeader),
                Err(error) => return Err(error),
            }
        }
    }
}

fn removes(change: &Kind, member: u64) -> bool {
    matches!(change, Kind::Remove(id) | Kind::Leave(id) if *id == member)
}

/// Returns the members that `is_joining` accepts and that have not been promoted yet.
fn joining(stored: &StoredMembership, is_joining: fn(&Node) -> bool) -> Vec<u64> {
    let Some(membership) = &stored.membership else {
        return Vec::new();
    };
    let votes = |id| membership.configs.iter().any(|c| c.ids.contains(id));
    let nodes = membership.nodes.iter();
    let joining = nodes.filter(|(id, node)| is_joining(node) && !votes(id));
    joining.map(|(id, _)| *id).collect()
}

/// The leader's view of the members.
struct LeaderView<'a> {
    me: u64,
    members: &'a BTreeMap<u64, Member>,
    /// Number of voters below which none may leave, or `None` without autopilot.
    expected_size: Option<usize>,
    /// How long another member has been connected.
    connected: &'a dyn Fn(u64) -> Option<Duration>,
    /// The fraction of the leader's log that another member has.
    progress: &'a dyn Fn(u64) -> Option<f64>,
}

impl LeaderView<'_> {
    /// Returns the reason to reject a change, if any, by etcd's rules.
    fn refusal(&self, rules: MemberRules, change: &Kind) -> Option<MemberRefusal> {
        use MemberRefusal::{
            AutopilotOff, IdExists, IsObserver, NotALearner, NotEnoughStarted, NotFound, NotInSync,
            TooManyLearners, Unhealthy,
        };
        let refuse = |is_refused: bool, why| is_refused.then_some(why);
        match change {
            // An observer never changes the quorum, so it may be added while a voter is down.
            Kind::Add(member) if member.is_observer => {
                refuse(self.members.contains_key(&member.id), IdExists)
                    .or(self.url_conflict(member))
            }
            Kind::Resize(_) => refuse(self.expected_size.is_none(), AutopilotOff),
            Kind::Leave(id) => {
                let Some(expected_size) = self.expected_size else {
                    return Some(AutopilotOff);
                };
                let others = || self.voters().filter(|it| it.id != *id);
                let up =
                    others().filter(|it| it.id == self.me || (self.connected)(it.id).is_some());
                refuse(!self.members.contains_key(id), NotFound)
                    .or(refuse(
                        self.started(Some(*id)) < expected_size,
                        NotEnoughStarted,
                    ))
                    .or(refuse(
                        up.count() < quorum_size(others().count()),
                        Unhealthy,
                    ))
            }
            Kind::Add(member) | Kind::Stage(member) => {
                let voters = self.voters().count();
                // A single-member cluster may add a second voter, although it then has no quorum until that voter starts.
                let is_first = voters == 1 && self.started(None) == 1;
                let lacks_started =
                    !member.is_learner && !is_first && self.started(None) < quorum_size(voters + 1);
                let is_unhealthy = voters > 1 && self.healthy() < quorum_size(voters + 1);
                let learners = self.members.values().filter(|it| !it.is_observer).count() - voters;
                refuse(rules.is_strict && lacks_started, NotEnoughStarted)
                    .or(refuse(rules.is_strict && is_unhealthy, Unhealthy))
                    .or(refuse(self.members.contains_key(&member.id), IdExists))
                    .or(self.url_conflict(member))
                    .or(refuse(
                        member.is_learner && learners >= rules.learners_max,
                        TooManyLearners,
                    ))
            }
            Kind::Remove(id) => {
                let Some(member) = self.members.get(id) else {
                    return Some(NotFound);
                };
                if member.is_learner {
                    return None;
                }
                let voters = self.voters().count();
                // The cluster's incarnation is stored with the attributes of the members that have started.
                if self.started(Some(*id)) == 0 {
                    return Some(NotEnoughStarted);
                }
                let lacks_started = self.started(Some(*id)) < quorum_size(voters - 1);
                let is_up = *id == self.me || (self.connected)(*id).is_some();
                let is_unhealthy = is_up && self.healthy() <= voters.div_ceil(2);
                refuse(rules.is_strict && lacks_started, NotEnoughStarted)
                    .or(refuse(rules.is_strict && is_unhealthy, Unhealthy))
            }
            Kind::Update(member) => refuse(!self.members.contains_key(&member.id), NotFound)
                .or(self.url_conflict(member)),
            Kind::Promote(id) => {
                let Some(member) = self.members.get(id) else {
                    return Some(NotFound);
                };
                let lacks_started = self.started(None) + 1 < quorum_size(self.voters().count() + 1);
                let is_in_sync = (self.progress)(*id).is_some_and(|has| has >= READY_FRACTION);
                refuse(!member.is_learner, NotALearner)
                    .or(refuse(member.is_observer, IsObserver))
                    .or(refuse(!is_in_sync, NotInSync))
                    .or(refuse(rules.is_strict && lacks_started, NotEnoughStarted))
            }
        }
    }

    fn voters(&self) -> impl Iterator<Item = &Member> {
        self.members.values().filter(|member| !member.is_learner)
    }

    /// Counts the voters that have ever started, excluding `without`.
    fn started(&self, without: Option<u64>) -> usize {
        let voters = self.voters().filter(|member| Some(member.id) != without);
        voters.filter(|member| !member.name.is_empty()).count()
    }

    /// Counts the voters that have been connected for at least [`HEALTHY_AFTER`], including this member.
    fn healthy(&self) -> usize {
        let is_healthy = |member: &&Member| {
            member.id == self.me
                || (self.connected)(member.id).is_some_and(|time| time >= HEALTHY_AFTER)
        };
        self.voters().filter(is_healthy).count()
    }

    fn url_conflict(&self, member: &Member) -> Option<MemberRefusal> {
        let others = self.members.values().filter(|other| other.id != member.id);
        let mut urls = others.flat_map(|other| &other.peer_ur_ls);
        urls.any(|url| member.peer_ur_ls.contains(url))
            .then_some(MemberRefusal::UrlExists)
    }
}

fn quorum_size(members: usize) -> usize {
    members / 2 + 1
}

#[cfg(test)]
mod tests {
    use MemberRefusal::{
        NotALearner, NotEnoughStarted, NotFound, NotInSync, TooManyLearners, Unhealthy, UrlExists,
    };

    use super::*;

    const STRICT: MemberRules = MemberRules {
        is_strict: true,
        learners_max: 1,
    };
    const LOOSE: MemberRules = MemberRules {
        is_strict: false,
        learners_max: 1,
    };

    fn member(id: u64, name: &str, is_learner: bool) -> Member {
        Member {
            id,
            name: name.to_owned(),
            peer_ur_ls: vec![format!("http://m{id}:2380")],
            is_learner,
            ..Member::default()
        }
    }

    /// `members` has one letter per member, the leader first: `s` stable, `n` newly connected, `d` down, `u` not started yet, `l`
    /// a learner in sync, `b` a learner that is behind, `o` an observer.
    fn refusal(members: &str, rules: MemberRules, change: Kind) -> Option<MemberRefusal> {
        let kinds: BTreeMap<u64, char> = (1..).zip(members.chars()).collect();
        let members = kinds.iter().map(|(id, kind)| {
            let name = if *kind == 'u' { "" } else { "m" };
            let mut member = member(*id, name, "lbo".contains(*kind));
            member.is_observer = *kind == 'o';
            (*id, member)
        });
        let view = LeaderView {
            me: 1,
            members: &members.collect(),
            expected_size: Some(3),
            connected: &|id| match kinds[&id] {
                'd' | 'u' => None,
                'n' => Some(Duration::from_secs(1)),
                _ => Some(HEALTHY_AFTER),
            },
            progress: &|id| Some(if kinds[&id] == 'b' { 0.5 } else { 1.0 }),
        };
        view.refusal(rules, &change)
    }

    #[test]
    fn adding_a_voter_requires_a_healthy_quorum() {
        let add = || Kind::Add(member(9, "", false));
        for (members, refused) in [
            ("s", None),
            ("ss", None),
            ("sss", None),
            ("sd", Some(Unhealthy)),
            ("ssd", Some(Unhealthy)),
            ("snn", Some(Unhealthy)),
            ("su", Some(NotEnoughStarted)),
            ("ssu", Some(NotEnoughStarted)),
            ("sssd", None),
            ("ssdo", Some(Unhealthy)),
        ] {
            assert_eq!(refusal(members, STRICT, add()), refused, "{members}");
            assert_eq!(refusal(members, LOOSE, add()), None, "{members}");
        }
    }

    #[test]
    fn duplicate_urls_excess_learners_and_unknown_members_are_rejected() {
        let mut taken = member(9, "", false);
        taken.peer_ur_ls = member(2, "", false).peer_ur_ls;
        let learner = || Kind::Add(member(9, "", true));
        assert_eq!(
            refusal("sss", STRICT, Kind::Add(taken.clone())),
            Some(UrlExists)
        );
        assert_eq!(refusal("sss", STRICT, learner()), None);
        assert_eq!(refusal("sssl", STRICT, learner()), Some(TooManyLearners));
        taken.id = 1;
        assert_eq!(refusal("sss", STRICT, Kind::Update(taken)), Some(UrlExists));
        let unknown = Kind::Update(member(9, "", false));
        assert_eq!(refusal("sss", STRICT, unknown), Some(NotFound));
    }

    #[test]
    fn observers_are_exempt_from_the_learner_limit_and_the_health_check() {
        let mut new = member(9, "", true);
        assert_eq!(refusal("sssoo", STRICT, Kind::Add(new.clone())), None);
        new.is_observer = true;
        assert_eq!(refusal("ssdlo", STRICT, Kind::Add(new)), None);
    }

    #[test]
    fn removing_a_voter_must_preserve_quorum() {
        for (members, id, refused) in [
            ("sss", 1, None),
            ("sss", 3, None),
            ("ssd", 3, None),
            ("ssd", 2, Some(Unhealthy)),
            ("ssn", 2, Some(Unhealthy)),
            ("ss", 2, None),
            ("suu", 2, Some(NotEnoughStarted)),
            ("su", 2, None),
            ("ssl", 3, None),
            ("ssdo", 4, None),
            ("ssdo", 2, Some(Unhealthy)),
            ("sss", 4, Some(NotFound)),
        ] {
            let refusal = refusal(members, STRICT, Kind::Remove(id));
            assert_eq!(refusal, refused, "{id} of {members}");
        }
        for rules in [STRICT, LOOSE] {
            let refusal = refusal("sl", rules, Kind::Remove(1));
            assert_eq!(refusal, Some(NotEnoughStarted), "no voter would remain");
        }
    }

    #[test]
    fn the_last_started_voter_is_never_removed() {
        assert_eq!(
            refusal("su", LOOSE, Kind::Remove(1)),
            Some(NotEnoughStarted)
        );
    }

    #[test]
    fn a_voter_leaves_only_if_the_expected_size_and_a_quorum_remain() {
        for (members, refused) in [
            ("ssss", None),
            ("ssnd", None),
            ("sssl", Some(NotEnoughStarted)),
            ("sssdd", Some(Unhealthy)),
        ] {
            assert_eq!(
                refusal(members, LOOSE, Kind::Leave(2)),
                refused,
                "{members}"
            );
        }
    }

    #[test]
    fn only_a_caught_up_learner_is_promoted() {
        for (members, id, refused) in [
            ("sssl", 4, None),
            ("ssso", 4, Some(MemberRefusal::IsObserver)),
            ("sssb", 4, Some(NotInSync)),
            ("sss", 3, Some(NotALearner)),
            ("sss", 4, Some(NotFound)),
        ] {
            let refusal = refusal(members, STRICT, Kind::Promote(id));
            assert_eq!(refusal, refused, "{id} of {members}");
        }
    }
}
