//! The steps of a stopping voter in a cluster that reaches its expected size without it.
//!
//! A signal does not say whether the member will return. The voters beyond the expected size, in
//! the order of their names, are the surplus, as in a StatefulSet, and leave at once. Any other
//! voter is presumed to restart. It keeps voting while the surplus leaves. It is removed only if
//! the members that keep running reach the expected size, and would otherwise have no quorum.

use std::sync::atomic::Ordering;

use baton_proto::peer::member_change::Kind;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout};

use super::plan::{Role, Roster};
use crate::core::{Core, Membership};

/// Election timeouts in which the other members of one operation get their signals too.
const GRACE_TIMEOUTS: u32 = 5;
/// Election timeouts after which a member exits in any case.
const LIMIT_TIMEOUTS: u32 = 60;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Presence {
    Running,
    Stopping,
    Down,
}

#[derive(Debug, PartialEq)]
enum Step {
    Exit,
    Wait,
    /// The exit costs quorum, and no change can prevent that.
    GiveUp,
    Change(Kind),
}

/// The cluster as a stopping member sees it.
#[derive(Clone, Debug)]
struct Scene {
    /// In the order of their names.
    voters: Vec<(u64, Presence)>,
    /// Running learners that can replace a voter.
    standbys: Vec<u64>,
    expected_size: usize,
}

impl Scene {
    fn with(&self, presence: Presence) -> impl DoubleEndedIterator<Item = u64> {
        let voters = self.voters.iter().filter(move |(_, it)| *it == presence);
        voters.map(|(id, _)| *id)
    }

    fn is_surplus(&self, id: u64) -> bool {
        self.voters
            .iter()
            .skip(self.expected_size)
            .any(|it| it.0 == id)
    }

    fn step(&self, me: u64, is_grace_over: bool) -> Step {
        let count = self.voters.len();
        let running = self.with(Presence::Running).count();
        let down = self.with(Presence::Down).count();
        let is_oversized = count > self.expected_size;
        let is_replaced = running + self.standbys.len() >= self.expected_size;
        // The remaining voters must commit the removal.
        if self.is_surplus(me) && 2 * down < count - 1 {
            return Step::Change(Kind::Leave(me));
        }
        if 2 * running > count && (is_grace_over || !is_oversized) {
            return Step::Exit;
        }
        if 2 * down >= count || !(is_oversized || is_replaced) {
            return Step::GiveUp;
        }
        // One member acts at a time.
        if !is_grace_over || self.with(Presence::Stopping).next_back() != Some(me) {
            return Step::Wait;
        }
        let next = self.with(Presence::Down).next_back().unwrap_or(me);
        match self.standbys.first() {
            Some(&standby) if !is_oversized => Step::Change(Kind::Promote(standby)),
            _ if is_replaced || self.is_surplus(next) => Step::Change(Kind::Leave(next)),
            // A voter that is down may return, and the surplus may yet be told to stop.
            _ => Step::Wait,
        }
    }
}

impl Roster {
    /// Returns the voters in the order of their names, in which `n9` precedes `n10`.
    fn ranked_voters(&self) -> Vec<u64> {
        let mut voters = Vec::from_iter(self.with_role(Role::Voter));
        voters.sort_by_key(|it| (it.name.len(), &it.name, &it.peer_ur_ls));
        voters.iter().map(|it| it.id).collect()
    }
}

impl Membership<'_> {
    /// Reports to the peers, from now on, that this member was told to stop.
    pub fn announce_stop(self) {
        self.core
            .shared
            .is_stop_requested
            .store(true, Ordering::Relaxed);
        if let Some(size) = self.expected_size() {
            let mut surplus = self.core.roster().1.ranked_voters().into_iter().skip(size);
            let is_surplus = surplus.any(|id| id == self.core.member_id());
            self.core
                .shared
                .is_leaving
                .store(is_surplus, Ordering::Relaxed);
        }
    }
}

impl Core {
    pub(super) fn is_stop_requested(&self) -> bool {
        self.shared.is_stop_requested.load(Ordering::Relaxed)
    }

    /// Whether this member is stopping as a surplus voter, and so refuses leadership.
    pub(crate) fn is_leaving(&self) -> bool {
        self.shared.is_leaving.load(Ordering::Relaxed)
    }

    /// Returns once a member that has [announced its stop](Self::announce_stop) may exit. Returns
    /// whether it has left the cluster.
    pub(crate) async fn depart(&self) -> bool {
        let (me, tick, began) = (
            self.member_id(),
            self.identity().election_timeout,
            Instant::now(),
        );
        let (grace, mut removed) = (GRACE_TIMEOUTS * tick, self.membership().removed());
        if *removed.borrow() || !self.is_stop_requested() {
            return false;
        }
        let steps = async {
            let (mut has_logged, mut viable_at) = (false, began);
            while let Some(scene) = self.scene().await {
                let step = scene.step(me, began.elapsed() >= grace);
                if step != Step::GiveUp {
                    viable_at = Instant::now();
                }
                match step {
                    Step::Exit => break,
                    // One failed probe must not end a handover.
                    Step::GiveUp if viable_at.elapsed() < grace => {}
                    Step::GiveUp => {
                        tracing::warn!("stopping although the running members have no quorum");
                        break;
                    }
                    Step::Wait if std::mem::replace(&mut has_logged, true) => {}
                    Step::Wait => {
                        tracing::info!("waiting for surplus voters to leave before stopping")
                    }
                    Step::Change(change) => match self.membership().change(change.clone()).await {
                        Ok(_) if change == Kind::Leave(me) => return true,
                        Ok(_) => {
                            tracing::info!(?change, "changed the membership to preserve quorum")
                        }
                        Err(error) => {
                            tracing::info!(?change, %error, "cannot change the membership yet")
                        }
                    },
                }
                sleep(tick / 5).await;
            }
            false
        };
        let has_left = tokio::select! {
            biased;
            // The leader may disconnect a removed member before it responds.
            Ok(_) = removed.wait_for(|it| *it) => true,
            has_left = timeout(LIMIT_TIMEOUTS * tick, steps) => has_left.unwrap_or(false),
        };
        if has_left {
            tracing::info!("left the cluster, which had more voters than expected");
        }
        has_left
    }

    /// Probes the other members, unless this one does not vote or is needed in any case.
    async fn scene(&self) -> Option<Scene> {
        let expected_size = self.membership().expected_size()?;
        let (_, roster) = self.roster();
        let mut ids = roster.ranked_voters();
        let count = ids.len();
        let learners = roster
            .with_role(Role::Staged)
            .filter(|it| !it.name.is_empty());
        ids.extend(learners.map(|it| it.id));
        if ids.len() <= expected_size || !ids[..count].contains(&self.member_id()) {
            return None;
        }
        let probe = |id| async move {
            match timeout(self.identity().election_timeout, self.health_of(id)).await {
                Ok(Ok(report)) if report.is_stopping => (id, Presence::Stopping),
                Ok(Ok(_)) => (id, Presence::Running),
                _ => (id, Presence::Down),
            }
        };
        let mut voters = join_all(ids.into_iter().map(probe)).await;
        let mut learners = voters.split_off(count);
        learners.retain(|(_, it)| *it == Presence::Running);
        Some(Scene {
            voters,
            standbys: learners.iter().map(|(id, _)| *id).collect(),
            expected_size,
        })
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::SmallRng;
    use rand::seq::{IndexedRandom, SliceRandom};
    use rand::{RngExt, SeedableRng};

    use super::*;

    /// Returns a random cluster with surplus voters.
    fn oversized(rng: &mut SmallRng) -> Scene {
        let count = rng.random_range(2..=9);
        Scene {
            voters: (0..count).map(|id| (id, Presence::Running)).collect(),
            standbys: Vec::new(),
            expected_size: rng.random_range(1..count) as usize,
        }
    }

    impl Scene {
        fn set(&mut self, ids: &[u64], presence: Presence) {
            let voters = self.voters.iter_mut().filter(|(id, _)| ids.contains(id));
            voters.for_each(|(_, it)| *it = presence);
        }

        /// Signals `ids` together, and lets them act in a random order until all have exited.
        fn stop(&mut self, ids: &[u64], rng: &mut SmallRng) {
            self.set(ids, Presence::Stopping);
            for turn in 0..2000 {
                let Some(&me) = Vec::from_iter(self.with(Presence::Stopping)).choose(rng) else {
                    return;
                };
                match self.step(me, turn > 500) {
                    Step::Exit | Step::GiveUp => self.set(&[me], Presence::Down),
                    Step::Wait => {}
                    Step::Change(Kind::Leave(id)) => self.voters.retain(|it| it.0 != id),
                    Step::Change(_) => self
                        .voters
                        .push((self.standbys.remove(0), Presence::Running)),
                }
            }
            panic!("{ids:?} wait forever in {self:?}");
        }

        fn has_quorum(&self) -> bool {
            2 * self.with(Presence::Running).count() > self.voters.len()
        }
    }

    fn for_seeds(check: impl Fn(Scene, &mut SmallRng)) {
        for mut rng in (0..300).map(SmallRng::seed_from_u64) {
            check(oversized(&mut rng), &mut rng);
        }
    }

    #[test]
    fn voters_that_restart_while_the_surplus_stops_remain() {
        for_seeds(|mut scene, rng| {
            let kept = scene.expected_size as u64;
            let ids = Vec::from_iter((0..9).filter(|id| *id >= kept || rng.random()));
            scene.stop(&ids, rng);
            assert!(scene.voters.iter().map(|it| it.0).eq(0..kept), "{scene:?}");
        });
    }

    #[test]
    fn a_voter_that_restarts_alone_remains_if_the_others_have_quorum() {
        for_seeds(|mut scene, rng| {
            let count = scene.voters.len();
            scene.stop(&[rng.random_range(0..scene.expected_size as u64)], rng);
            assert_eq!(scene.voters.len() == count, count > 2, "{scene:?}");
        });
    }

    #[test]
    fn any_voters_beyond_the_expected_number_can_stop_in_any_groups() {
        for_seeds(|mut scene, rng| {
            let mut ids = Vec::from_iter(scene.with(Presence::Running));
            ids.shuffle(rng);
            for group in ids[scene.expected_size..].chunks(rng.random_range(1..9)) {
                scene.stop(group, rng);
                assert!(scene.has_quorum(), "{ids:?}: {scene:?}");
            }
        });
    }

    #[test]
    fn no_expected_voter_is_removed_unless_enough_others_keep_running() {
        for_seeds(|mut scene, rng| {
            let mut ids = Vec::from_iter(scene.with(Presence::Running));
            ids.shuffle(rng);
            for id in &ids[scene.expected_size - 1..] {
                scene.set(
                    &[*id],
                    *[Presence::Stopping, Presence::Down].choose(rng).unwrap(),
                );
            }
            for me in scene.with(Presence::Stopping) {
                if let Step::Change(Kind::Leave(id)) = scene.step(me, true) {
                    assert!(scene.is_surplus(id), "{id} in {scene:?}");
                }
            }
        });
    }

    #[test]
    fn a_sole_voter_hands_over_to_a_standby() {
        let voters = vec![(1, Presence::Running)];
        let mut scene = Scene {
            voters,
            standbys: vec![2],
            expected_size: 1,
        };
        scene.stop(&[1], &mut SmallRng::seed_from_u64(0));
        assert_eq!(scene.voters, [(2, Presence::Running)]);
    }
}
