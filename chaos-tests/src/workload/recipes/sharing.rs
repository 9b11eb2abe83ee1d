//! Recipe operations for semaphores, read-write locks, multi-locks and elections.

use baton_proto::v1::HoldRequest;
use baton_proto::v1::hold_request::What as Wanted;
use baton_recipes::{Error, Grant, LossReason, SessionId};
use rand::RngExt;
use rand::seq::{IndexedRandom, IteratorRandom};

use super::rpc::Call;
use super::{Actor, Done, HoldRecord, Incarnation};
use crate::history::{Nanos, RecipeEvent, Share};

/// The election; its key layout is etcd's.
pub const ELECTION: &str = "recipes/lead";
/// Initial limit of the semaphore.
pub const PERMITS: u32 = 3;

pub(super) const LOCKS: [&str; 3] = ["recipes/lock/a", "recipes/lock/b", "recipes/lock/c"];

impl Actor {
    /// Acts as the holder of `names` for a while, and records the hold.
    async fn use_grant(
        &mut self,
        life: &Incarnation,
        names: &[&str],
        started_at: Nanos,
        grant: &Grant,
        share: Share,
    ) {
        let mut belief = self.belief(names, started_at, grant.token().revision(), share);
        self.use_it(life, &mut belief, || grant.is_held()).await;
    }

    pub(super) async fn take_permits(&mut self, life: &Incarnation) -> Done {
        let title = format!("s{}", self.rng.random_range(0..2));
        let name = format!("permits/{title}");
        let started_at = self.now();
        let at = |error| ("permits", started_at, error);
        let semaphore = life.baton.semaphore(&title, PERMITS).map_err(at)?;
        if self.rng.random_range(0..12) == 0 {
            let limit = self.rng.random_range(1..=5);
            // Until acknowledged, the change may take effect at any time.
            let mut set = self.recipe_op(&name, started_at, RecipeEvent::Limit(limit));
            let done = semaphore.set_limit(limit).await;
            set.told = done.as_ref().map_or(Nanos::MAX, |()| self.now());
            drop(HoldRecord::new(&self.context.recorder, [set]));
            return done.map_err(at);
        }
        let wanted = self.rng.random_range(1..=3);
        let permit = match self.rng.random_range(0..4) {
            0 => semaphore.try_acquire_many(wanted).await,
            _ => self.wait("permits", semaphore.acquire_many(wanted)).await,
        };
        let permit = match permit {
            Ok(Some(permit)) => permit,
            Ok(None) | Err(Error::TooManyPermits { .. }) => return Ok(()),
            Err(error) => return Err(at(error)),
        };
        let believed = if self.carelessly { wanted + 2 } else { wanted };
        let grant = permit.grant();
        let token = grant.token().revision();
        let mut belief = self.belief(&[&name], started_at, token, Share::Permits(believed));
        if self.rng.random_range(0..3) == 0
            && let Ok(slots) = permit.slots().await
        {
            let slots: Vec<_> = slots.iter().map(|slot| format!("{name}/{slot}")).collect();
            let mut slots = self.belief(&slots, started_at, token, Share::Alone);
            belief.recipe_ops.append(&mut slots.recipe_ops);
        }
        self.use_it(life, &mut belief, || grant.is_held()).await;
        drop(belief);
        if self.rng.random() {
            // If this fails, the permit is released with the session.
            let _ = permit.release().await;
        }
        Ok(())
    }

    pub(super) async fn lock(&mut self, life: &Incarnation) -> Done {
        let name = *LOCKS.choose(&mut self.rng).unwrap_or(&LOCKS[0]);
        let (started_at, baton) = (self.now(), &life.baton);
        let at = |error| ("locks", started_at, error);
        let is_tried = self.rng.random_range(0..4) == 0;
        // Only multi-locks can be misused.
        let kind = match self.carelessly {
            true => 3,
            false => self.rng.random_range(0..4),
        };
        match kind {
            0 => self.read(life, name).await.map_err(at),
            1 => self.write(life, name).await.map_err(at),
            2 => {
                let lock = baton.mutex(name);
                let guard = match is_tried {
                    true => lock.try_lock().await,
                    false => self.wait("locks", lock.lock()).await,
                };
                if let Some(guard) = guard.map_err(at)? {
                    self.use_grant(life, &[name], started_at, guard.grant(), Share::Alone)
                        .await;
                }
                Ok(())
            }
            _ => {
                let names = LOCKS.sample(&mut self.rng, 2).copied();
                let names: Vec<&str> = names.collect();
                let wanted = if self.carelessly { 1 } else { names.len() };
                let lock = baton.multi_lock(&names[..wanted]);
                let guard = match is_tried {
                    true => lock.try_lock().await,
                    false => self.wait("locks", lock.lock()).await,
                };
                if let Some(guard) = guard.map_err(at)? {
                    self.use_grant(life, &names, started_at, guard.grant(), Share::Alone)
                        .await;
                }
                Ok(())
            }
        }
    }

    async fn read(&mut self, life: &Incarnation, name: &str) -> Result<(), Error> {
        let started_at = self.now();
        let lock = life.baton.rw_lock(name);
        let Some(guard) = self.wait("locks", lock.read()).await? else {
            return Ok(());
        };
        self.use_grant(life, &[name], started_at, guard.grant(), Share::Read)
            .await;
        if self.rng.random()
            && let Ok(guard) = guard.try_upgrade().await?
        {
            self.use_grant(life, &[name], started_at, guard.grant(), Share::Alone)
                .await;
        }
        Ok(())
    }

    async fn write(&mut self, life: &Incarnation, name: &str) -> Result<(), Error> {
        let started_at = self.now();
        let lock = life.baton.rw_lock(name);
        let Some(guard) = self.wait("locks", lock.write()).await? else {
            return Ok(());
        };
        self.use_grant(life, &[name], started_at, guard.grant(), Share::Alone)
            .await;
        if self.rng.random() {
            let guard = guard.downgrade().await?;
            self.use_grant(life, &[name], started_at, guard.grant(), Share::Read)
                .await;
        }
        Ok(())
    }

    /// Acquires the same holds by RPC.
    pub(super) async fn hold_by_call(&mut self, life: &Incarnation) {
        let names = LOCKS.sample(&mut self.rng, 2).copied();
        let mut names: Vec<String> = names.map(str::to_owned).collect();
        let mut request = HoldRequest::default();
        let mut share = Share::Alone;
        match self.rng.random_range(0..6) {
            // Both locks, or only one.
            0 => {
                request.what = Some(Wanted::Lock(names[0].clone()));
                request.also = vec![names[1].clone()];
            }
            1 => {
                let permits = self.rng.random_range(1..=3);
                let title = format!("s{}", self.rng.random_range(0..2));
                names = vec![format!("permits/{title}")];
                request.what = Some(Wanted::Semaphore(title));
                (request.permits, request.limit) = (permits, PERMITS);
                share = Share::Permits(permits);
            }
            2 => {
                names = vec![ELECTION.to_owned()];
                request.what = Some(Wanted::Election(ELECTION.to_owned()));
                request.priority = Some(self.rng.random_range(0..4)).filter(|it| *it > 0);
            }
            kind => {
                names.truncate(1);
                request.what = Some(Wanted::Lock(names[0].clone()));
                request.read = kind == 3;
                share = if request.read { Share::Read } else { share };
            }
        }
        let started_at = self.now();
        let Some(call) = self.hold(life, &names[0], request.clone()).await else {
            return;
        };
        self.count_on(life, started_at, &names, share, &call).await;
        if call.is_safe() {
            return;
        }
        // The member may have stopped. Another member resumes the hold unless it has passed to another client.
        request.session = call.session;
        request.fencing_token = call.held.fencing_token;
        request.wait_ms = Some(0);
        let started_at = self.now();
        if let Some(call) = self.hold(life, &names[0], request).await {
            self.count_on(life, started_at, &names, share, &call).await;
        }
    }

    /// Uses a hold acquired by RPC, sometimes long enough to require renewal.
    async fn count_on(
        &mut self,
        life: &Incarnation,
        started_at: Nanos,
        names: &[String],
        share: Share,
        call: &Call,
    ) {
        let mut belief = self.belief(names, started_at, call.held.fencing_token, share);
        match self.rng.random_range(0..20) {
            0 => belief.lasts(life.ttl, || call.is_safe()).await,
            _ => self.use_it(life, &mut belief, || call.is_safe()).await,
        }
    }

    pub(super) async fn lead(&mut self, life: &Incarnation) -> Done {
        let started_at = self.now();
        let at = |error| ("leaderships", started_at, error);
        let election = life.baton.election(ELECTION);
        let leadership = match self.rng.random_range(0..4) {
            0 => self.wait("leaderships", election.campaign("")).await,
            priority => {
                let campaign = election.campaign("").priority(priority);
                self.wait("leaderships", campaign).await
            }
        };
        let Some(leadership) = leadership.map_err(at)? else {
            return Ok(());
        };
        self.use_grant(
            life,
            &[ELECTION],
            started_at,
            leadership.grant(),
            Share::Alone,
        )
        .await;
        let successors = election.successors().await.unwrap_or_default();
        let successors = successors.iter().map(|candidate| candidate.session);
        let successor: Option<SessionId> = successors.choose(&mut self.rng);
        let started_at = self.now();
        let handed_over = match successor {
            // Resign without a successor.
            _ if self.carelessly => leadership.resign().await,
            Some(successor) => leadership.hand_over(successor).await,
            None => return Ok(()),
        };
        match handed_over {
            Ok(revision) => self.record(ELECTION, started_at, RecipeEvent::HandedOver(revision)),
            Err(
                Error::NoSuccessor { .. }
                | Error::Lost {
                    reason: LossReason::DeadlinePassed,
                    ..
                },
            ) => {}
            Err(error) => return Err(at(error)),
        }
        Ok(())
    }
}
