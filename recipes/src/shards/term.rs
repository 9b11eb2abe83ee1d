//! A term: the time that a worker spends in its group with one session. It starts a handler for each ownership, keeps the
//! deadlines, and releases the shards whose handlers have returned.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use baton_client::{BootInstant, v1};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Fuse, FusedFuture};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::handler::{Handler, Releaser};
use super::membership::Membership;
use super::shard::Shard;
use crate::timer::Alarm;
use crate::{Error, LossReason, SessionState, Token};

/// Maximum number of shards in one release.
const RELEASE_BATCH_MAX: usize = 1000;
/// How long to wait for the lease of a lost session to be revoked. The revocation continues in the background.
const CLOSE_TIMEOUT_MIN: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Member,
    Leaving,
    Left { is_replaced: bool },
}

pub(super) struct Term {
    membership: Membership,
    handler: Arc<Handler>,
    phase: Phase,
    /// The ownerships of the last sync. Includes finished ones, which must not start again while the server lists them.
    listed: BTreeMap<(String, Token), Shard>,
    /// The deadline of the last sync.
    synced_until: BootInstant,
    /// The deadline of the ownerships, unless it has passed and they know it.
    expiry: Option<BootInstant>,
    running: JoinSet<()>,
    releaser: Releaser,
    releases: mpsc::UnboundedReceiver<(v1::OwnedShard, String)>,
    /// By the error to report, which is empty for a handoff.
    unreleased: BTreeMap<String, Vec<v1::OwnedShard>>,
}

impl Term {
    pub(super) fn new(membership: Membership, handler: Arc<Handler>) -> Self {
        let (sender, releases) = mpsc::unbounded_channel();
        Self {
            membership,
            handler,
            phase: Phase::Member,
            listed: BTreeMap::new(),
            synced_until: BootInstant::now(),
            expiry: None,
            running: JoinSet::new(),
            releaser: Releaser { sender },
            releases,
            unreleased: BTreeMap::new(),
        }
    }

    /// Works until the worker has handed off all shards, after `shutdown` or the end of its registration.
    ///
    /// # Errors
    /// [`Error::Lost`] or a permanent error, as soon as it occurs: the shards are then lost, and their handlers may still run.
    /// [`Error::Replaced`] after the handoff.
    pub(super) async fn serve(&mut self, shutdown: impl Future<Output = ()>) -> Result<(), Error> {
        let result = self.follow(shutdown).await;
        let reason = match result {
            Err(Error::Lost { reason, .. }) => reason,
            _ => LossReason::NotExtended,
        };
        self.listed.values().for_each(|shard| shard.disown(reason));
        result
    }

    /// Waits for the handlers, and closes the session, which releases whatever it still has.
    pub(super) async fn finish(mut self) {
        let mut running = std::mem::take(&mut self.running);
        tokio::select! {
            biased;
            () = async { while running.join_next().await.is_some() {} } => {}
            () = self.release_finished() => {}
        }
        let Membership { owner, session, .. } = self.membership;
        let _ = timeout(session.remaining().max(CLOSE_TIMEOUT_MIN), owner.shutdown()).await;
    }

    /// Releases each shard once its handler has ended, so that a slow handler blocks no other
    /// shard.
    async fn release_finished(&mut self) {
        self.phase = Phase::Left { is_replaced: false };
        let mut ended = Vec::new();
        loop {
            while let Some(release) = self.next_write() {
                let _ = release.await;
            }
            self.releases.recv_many(&mut ended, RELEASE_BATCH_MAX).await;
            for (shard, error) in ended.drain(..) {
                self.unreleased.entry(error).or_default().push(shard);
            }
        }
    }

    async fn follow(&mut self, shutdown: impl Future<Output = ()>) -> Result<(), Error> {
        let (session, enclosing) = (
            self.membership.session.clone(),
            self.handler.enclosing.clone(),
        );
        let mut enclosing_lost = std::pin::pin!(enclosing.lost());
        let (mut lost, mut state, mut alarm) = (session.lost(), session.own_state(), Alarm::new());
        let mut shutdown = std::pin::pin!(shutdown.fuse());
        let mut sync = self.membership.clone().sync(0).boxed();
        let mut write = Fuse::terminated();
        loop {
            if self.running.is_empty() {
                match self.phase {
                    _ if shutdown.is_terminated() => return Ok(()),
                    Phase::Left { is_replaced: true } => return Err(self.replaced()),
                    Phase::Left { is_replaced: false } => return Ok(()),
                    Phase::Member | Phase::Leaving => {}
                }
            }
            if write.is_terminated()
                && let Some(next) = self.next_write()
            {
                write = next.fuse();
            }
            let expiry = self.expiry;
            tokio::select! {
                biased;
                reason = &mut lost => return Err(Error::lost(reason)),
                reason = &mut enclosing_lost => return Err(Error::lost(reason)),
                () = alarm.at(expiry.unwrap_or(self.synced_until)), if expiry.is_some() => self.extend(),
                Ok(()) = state.changed() => self.extend(),
                () = &mut shutdown, if !shutdown.is_terminated() => self.leave(),
                written = &mut write, if !write.is_terminated() => {
                    self.phase = written?.unwrap_or(self.phase);
                }
                synced = &mut sync => {
                    let (response, until) = synced?;
                    sync = self.membership.clone().sync(response.version).boxed();
                    self.apply(response, until);
                }
                Some((shard, error)) = self.releases.recv() => self.unreleased.entry(error).or_default().push(shard),
                // The handler's panics are caught, so only a runtime that shuts down ends the task.
                Some(ended) = self.running.join_next() => ended.map_err(|_| Error::lost(LossReason::Closed))?,
            }
        }
    }

    fn replaced(&self) -> Error {
        Error::Replaced {
            group: self.membership.group.name().to_owned(),
            worker: self.membership.worker.clone(),
        }
    }

    /// Returns the next request, which resolves to the phase that it leads to. Leaving comes first, so that the released shards
    /// are not granted to this worker again.
    fn next_write(&mut self) -> Option<BoxFuture<'static, Result<Option<Phase>, Error>>> {
        if self.phase == Phase::Leaving {
            let leave = self.membership.clone().leave();
            let left = async {
                let is_replaced = leave.await?;
                Ok(Some(Phase::Left { is_replaced }))
            };
            return Some(left.boxed());
        }
        let (error, mut batch) = self.unreleased.pop_first()?;
        if batch.len() > RELEASE_BATCH_MAX {
            let rest = batch.split_off(RELEASE_BATCH_MAX);
            self.unreleased.insert(error.clone(), rest);
        }
        let release = self.membership.clone().release(batch, error);
        Some(release.map(|result| result.map(|()| None)).boxed())
    }

    fn leave(&mut self) {
        if self.phase == Phase::Member {
            self.phase = Phase::Leaving;
            self.listed.values().for_each(Shard::request_stop);
        }
    }

    fn apply(&mut self, response: v1::SyncShardsResponse, until: BootInstant) {
        self.synced_until = self.synced_until.max(until);
        if !response.is_member {
            self.leave();
        }
        if !response.unchanged {
            self.replace_listed(response.shards);
        }
        self.extend();
    }

    fn replace_listed(&mut self, shards: Vec<v1::OwnedShard>) {
        let (mut before, state) = (std::mem::take(&mut self.listed), self.state());
        let Membership { group, session, .. } = &self.membership;
        for owned in shards {
            let Some(token) = Token::from_revision(owned.fencing_token) else {
                continue;
            };
            let key = (owned.shard, token);
            let known = before.remove(&key);
            let is_new = known.is_none();
            let enclosing = &self.handler.enclosing;
            let new = || {
                Shard::new(
                    session,
                    &group.keys,
                    key.0.clone(),
                    token,
                    state,
                    enclosing.clone(),
                )
            };
            let shard = known.unwrap_or_else(new);
            if owned.release_requested || self.phase != Phase::Member {
                shard.request_stop();
            }
            if is_new {
                self.running.spawn(
                    self.handler
                        .clone()
                        .own(shard.clone(), self.releaser.clone()),
                );
            }
            self.listed.insert(key, shard);
        }
        for gone in before.values() {
            gone.disown(LossReason::ShardRevoked);
        }
    }

    /// Returns the session's state, with the earlier of its deadline and that of the last sync.
    fn state(&self) -> SessionState {
        let mut state = *self.membership.session.own_state().borrow();
        if let SessionState::Safe { until } | SessionState::Jeopardy { until } = &mut state {
            *until = self.synced_until.min(*until);
        }
        state
    }

    /// Gives the ownerships their current deadline, and ends those whose deadline has passed.
    fn extend(&mut self) {
        let state = self.state();
        // The clock is read before the updates, so a deadline that passes during them still rings the alarm.
        self.expiry = match state {
            SessionState::Safe { until } | SessionState::Jeopardy { until } => {
                Some(until).filter(|until| !until.remaining().is_zero())
            }
            SessionState::Lost(_) => None,
        };
        self.listed.values().for_each(|shard| shard.update(state));
    }
}
