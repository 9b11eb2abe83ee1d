//! Autopilot's decisions. Each is one step that depends only on the current membership, so any leader can continue after an
//! interruption.

use std::collections::BTreeMap;
use std::time::Duration;

use baton_proto::etcdserverpb::Member;
use baton_proto::peer::member_change::Kind;

/// Election timeouts for which a learner must be in sync before it is promoted.
const PROMOTION_TIMEOUTS: u32 = 3;
/// Election timeouts for which a voter must be in sync before it gets leadership, so that a crash loop does not cause elections.
const LEADERSHIP_TIMEOUTS: u32 = 10;
/// Minimum number of election timeouts for which a voter is unreachable before it is removed.
pub(super) const REMOVAL_TIMEOUTS: u32 = 10;
/// Election timeouts after which an unreachable learner's join counts as abandoned.
const ABANDONED_TIMEOUTS: u32 = 60;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Voter,
    /// A learner that autopilot admitted.
    Staged,
    /// A learner, observer or future voter that an operator added.
    Manual,
}

/// The membership as of one entry.
pub(super) struct Roster {
    pub members: Vec<(Member, Role)>,
    /// 0 if it was never set.
    pub expected_size: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Liveness {
    Unreachable,
    /// The member responds, but lags or is unhealthy.
    Unstable,
    InSync {
        leader_priority: u32,
    },
}

/// The liveness of each member other than the leader, and how long it has lasted.
pub(super) type Observations = BTreeMap<u64, (Liveness, Duration)>;

/// The leader's settings.
#[derive(Clone, Copy)]
pub(super) struct Policy {
    pub election_timeout: Duration,
    pub remove_dead_after: Option<Duration>,
    pub min_size: usize,
    pub leader_priority: u32,
}

#[derive(Debug, PartialEq)]
pub(super) enum JoinStep {
    Change(Kind),
    /// The joiner may start under this ID.
    Admit(u64),
}

impl Roster {
    pub fn with_role(&self, role: Role) -> impl Iterator<Item = &Member> {
        let members = self.members.iter().filter(move |(_, it)| *it == role);
        members.map(|(member, _)| member)
    }

    /// Returns the other members that have a peer URL of `joiner`.
    pub fn predecessors(&self, joiner: &Member) -> impl Iterator<Item = &(Member, Role)> {
        self.members.iter().filter(move |(it, _)| {
            it.id != joiner.id
                && it
                    .peer_ur_ls
                    .iter()
                    .any(|url| joiner.peer_ur_ls.contains(url))
        })
    }

    /// Returns the next step for a member without data, whose predecessors are down.
    pub fn join_step(&self, joiner: &Member) -> JoinStep {
        let is_added = self.members.iter().any(|(it, _)| it.id == joiner.id);
        // The addition precedes the removal, so that an interruption does not lose the predecessor's role.
        JoinStep::Change(match self.predecessors(joiner).next() {
            None if is_added => return JoinStep::Admit(joiner.id),
            Some((old, _)) if is_added => Kind::Remove(old.id),
            // `member add` has reserved this ID, which has never voted.
            Some((old, Role::Manual)) if old.name.is_empty() => return JoinStep::Admit(old.id),
            Some((old, Role::Manual)) => Kind::Add(Member {
                is_learner: old.is_learner,
                is_observer: old.is_observer,
                ..joiner.clone()
            }),
            _ => Kind::Stage(joiner.clone()),
        })
    }

    /// Returns the next promotion or removal, and its reason.
    pub fn upkeep_step(&self, seen: &Observations, policy: Policy) -> Option<(Kind, &'static str)> {
        let timeout = policy.election_timeout;
        let down_for = |role, limit: Duration| {
            let outages = self
                .with_role(role)
                .filter_map(|it| match seen.get(&it.id)? {
                    (Liveness::Unreachable, time) => Some((*time, it.id)),
                    _ => None,
                });
            let (time, id) = outages.max()?;
            (time >= limit.max(REMOVAL_TIMEOUTS * timeout)).then_some(Kind::Remove(id))
        };
        // A member that has published its name has also stored the cluster's incarnation.
        let stable = self.with_role(Role::Staged).find(|it| {
            !it.name.is_empty()
                && priority_if_stable(seen, it.id, PROMOTION_TIMEOUTS * timeout).is_some()
        });
        let voters = self.with_role(Role::Voter).count();
        let is_oversized = voters + usize::from(stable.is_some()) > self.expected_size as usize;
        let surplus = down_for(Role::Voter, Duration::ZERO).filter(|_| is_oversized);
        let stable = stable.filter(|_| !is_oversized);
        let dead_after = policy
            .remove_dead_after
            .filter(|_| voters > policy.min_size);
        let dead = dead_after.and_then(|limit| down_for(Role::Voter, limit));
        let abandoned = down_for(Role::Staged, ABANDONED_TIMEOUTS * timeout);
        let steps = [
            (
                stable.map(|it| Kind::Promote(it.id)),
                "the learner is stable",
            ),
            (
                surplus,
                "the voter is down, and the cluster reaches its expected size without it",
            ),
            (dead, "the voter has been down for --remove-dead-after"),
            (abandoned, "the learner did not finish joining"),
        ];
        steps
            .into_iter()
            .find_map(|(change, why)| Some((change?, why)))
    }

    /// Returns the voter that should lead instead of the current leader.
    pub fn preferred_leader(&self, seen: &Observations, policy: Policy) -> Option<u64> {
        let stable_for = LEADERSHIP_TIMEOUTS * policy.election_timeout;
        let ranked = |it: &Member| Some((priority_if_stable(seen, it.id, stable_for)?, it.id));
        let (priority, id) = self.with_role(Role::Voter).filter_map(ranked).max()?;
        (priority > policy.leader_priority).then_some(id)
    }
}

fn priority_if_stable(seen: &Observations, id: u64, limit: Duration) -> Option<u32> {
    match *seen.get(&id)? {
        (Liveness::InSync { leader_priority }, time) if time >= limit => Some(leader_priority),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POLICY: Policy = Policy {
        election_timeout: Duration::from_secs(1),
        remove_dead_after: None,
        min_size: 3,
        leader_priority: 1,
    };
    const IN_SYNC: Liveness = Liveness::InSync { leader_priority: 0 };

    fn member(id: u64, host: u64) -> Member {
        Member {
            id,
            peer_ur_ls: vec![format!("http://m{host}:2380")],
            ..Member::default()
        }
    }

    /// `roles` has one letter per member: `v` a voter, `s` staged, `o` an observer, `u` added but not started.
    fn roster(roles: &str, expected_size: u32) -> Roster {
        let members = (1..).zip(roles.chars()).map(|(id, letter)| {
            let mut member = member(id, id);
            member.name = if letter == 'u' { "" } else { "m" }.to_owned();
            member.is_observer = letter == 'o';
            let role = match letter {
                'v' => Role::Voter,
                's' => Role::Staged,
                _ => Role::Manual,
            };
            (member, role)
        });
        Roster {
            members: members.collect(),
            expected_size,
        }
    }

    /// Returns the step after the last member has had `liveness` for some `seconds`.
    fn upkeep(roster: &Roster, liveness: Liveness, seconds: u64, policy: Policy) -> Option<Kind> {
        let seen = [(
            roster.members.len() as u64,
            (liveness, Duration::from_secs(seconds)),
        )];
        roster
            .upkeep_step(&seen.into(), policy)
            .map(|(change, _)| change)
    }

    #[test]
    fn an_emptied_voter_is_admitted_under_a_new_id_once_its_old_one_is_removed() {
        let (mut roster, joiner) = (roster("vvv", 3), member(9, 2));
        assert_eq!(
            roster.join_step(&joiner),
            JoinStep::Change(Kind::Stage(joiner.clone()))
        );
        roster.members.push((joiner.clone(), Role::Staged));
        assert_eq!(roster.join_step(&joiner), JoinStep::Change(Kind::Remove(2)));
        roster.members.remove(1);
        assert_eq!(roster.join_step(&joiner), JoinStep::Admit(9));
    }

    #[test]
    fn an_emptied_observer_stays_an_observer() {
        let step = roster("vvvo", 3).join_step(&member(9, 4));
        assert!(matches!(step, JoinStep::Change(Kind::Add(it)) if it.is_observer && it.id == 9));
    }

    #[test]
    fn a_member_that_an_operator_added_keeps_its_id() {
        assert_eq!(
            roster("vvvu", 3).join_step(&member(9, 4)),
            JoinStep::Admit(4)
        );
    }

    #[test]
    fn an_additional_member_does_not_change_the_expected_size() {
        for (roles, size) in [("v", 1), ("vvv", 3), ("vvs", 3)] {
            let step = roster(roles, size).join_step(&member(9, 9));
            assert_eq!(step, JoinStep::Change(Kind::Stage(member(9, 9))));
        }
    }

    #[test]
    fn only_a_stable_staged_learner_is_promoted_and_only_up_to_the_expected_size() {
        for (roles, liveness, seconds, step) in [
            ("vvs", IN_SYNC, 3, Some(Kind::Promote(3))),
            ("vvs", IN_SYNC, 2, None),
            ("vvs", Liveness::Unstable, 99, None),
            ("vvvs", IN_SYNC, 99, None),
            ("vvo", IN_SYNC, 99, None),
        ] {
            assert_eq!(upkeep(&roster(roles, 3), liveness, seconds, POLICY), step);
        }
    }

    #[test]
    fn by_default_only_surplus_voters_and_abandoned_learners_are_removed() {
        for (roles, size, seconds, is_removed) in [
            ("vvvv", 3, 10, true),
            ("vvvv", 3, 9, false),
            ("vvvv", 4, 999, false),
            ("vvsv", 3, 999, false),
            ("vvvs", 3, 60, true),
            ("vvvo", 3, 999, false),
        ] {
            let step = upkeep(&roster(roles, size), Liveness::Unreachable, seconds, POLICY);
            assert_eq!(step, is_removed.then_some(Kind::Remove(4)), "{roles}");
        }
    }

    #[test]
    fn a_replacement_on_another_host_is_promoted_only_after_the_dead_voter_is_removed() {
        for (seconds, step) in [(5, None), (10, Some(Kind::Remove(3)))] {
            let time = Duration::from_secs(seconds);
            let seen = [(3, (Liveness::Unreachable, time)), (4, (IN_SYNC, time))].into();
            assert_eq!(
                roster("vvvs", 3).upkeep_step(&seen, POLICY).map(|it| it.0),
                step
            );
        }
    }

    #[test]
    fn dead_voters_are_removed_down_to_the_minimum() {
        let policy = Policy {
            remove_dead_after: Some(Duration::from_secs(30)),
            ..POLICY
        };
        for (roles, seconds, step) in [
            ("vvvv", 30, Some(Kind::Remove(4))),
            ("vvvv", 29, None),
            ("vvv", 999, None),
        ] {
            assert_eq!(
                upkeep(&roster(roles, 5), Liveness::Unreachable, seconds, policy),
                step
            );
        }
    }

    #[test]
    fn only_a_stable_voter_with_a_higher_priority_gets_leadership() {
        for (roles, leader_priority, seconds, leader) in [
            ("vv", 2, 10, Some(2)),
            ("vv", 1, 10, None),
            ("vv", 2, 9, None),
            ("vo", 2, 10, None),
        ] {
            let seen = [(
                2,
                (
                    Liveness::InSync { leader_priority },
                    Duration::from_secs(seconds),
                ),
            )];
            assert_eq!(
                roster(roles, 3).preferred_leader(&seen.into(), POLICY),
                leader
            );
        }
    }
}
