//! Derives the status of a hold from this member's state, and follows its changes.

use std::future::ready;
use std::pin::pin;
use std::time::Duration;

use baton_proto::log::Caller;
use baton_proto::log::hold_record::Kind;
use baton_proto::v1 as pb;
use baton_proto::v1::hold_status::State;
use baton_proto::v1::lost::Code;
use baton_recipes_core::session_holds::{Stage, StoredHold, registration_key};
use baton_recipes_core::wait_queue::Position;
use baton_recipes_core::wait_queue::foreign::ForeignKey;
use baton_recipes_core::wait_queue::keys::release_request;
use bytes::Bytes;

use crate::Coordinator;
use crate::common::ChangeListener;
use crate::discovery::presence;
use crate::locks::metrics::{self, Waiting};
use crate::locks::release_requests::ReleaseRequests;
use crate::locks::wait_queue::{OnForeignKey, WaitError, Waiter, with_stage};
use crate::rpc::error::RpcError;

/// Delay after a failed promotion.
const PROMOTION_RETRY: Duration = Duration::from_secs(1);

/// A hold whose status this member can tell.
pub(super) struct Tracked<'a> {
    coordinator: &'a Coordinator,
    pub(super) stored: StoredHold,
    /// `None` for a registration.
    waiter: Option<Waiter>,
}

pub(super) fn session_expired() -> pb::Lost {
    lost(
        Code::SessionExpired,
        "the session has expired or was closed",
    )
}

fn lost(code: Code, reason: &str) -> pb::Lost {
    pb::Lost {
        reason: reason.to_owned(),
        code: code.into(),
    }
}

impl<'a> Tracked<'a> {
    pub(super) fn new(coordinator: &'a Coordinator, stored: StoredHold) -> Self {
        Self::of(coordinator, with_stage(coordinator.core(), stored))
    }

    fn of(coordinator: &'a Coordinator, stored: StoredHold) -> Self {
        let (keys, token) = stored.held();
        let position = |key: &Bytes| Position::parse(key, stored.lease);
        let positions = match stored.registered_key() {
            Some(_) => None,
            None => keys.iter().map(position).collect(),
        };
        Self {
            coordinator,
            waiter: positions.map(|positions| Waiter::existing(positions, token)),
            stored,
        }
    }

    /// Returns a candidate with a priority in its current stage.
    async fn advanced(&self) -> Result<Self, RpcError> {
        let settled = self.coordinator.wait_queues.settle(self.stored.clone());
        Ok(Self::of(self.coordinator, settled.await?))
    }

    pub(super) fn waiter(&self) -> Option<&Waiter> {
        self.waiter.as_ref()
    }

    /// Returns the keys that carry release requests for the hold.
    pub(super) fn release_request_keys(&self) -> Vec<Bytes> {
        let positions = self.waiter.iter().flat_map(Waiter::positions);
        let key = |position: &Position| release_request(&position.name(), self.stored.lease);
        positions.map(key).collect()
    }

    /// Describes the loss of the hold's keys while its session lives.
    pub(super) fn loss(&self) -> pb::Lost {
        match self.stored.registered_key() {
            Some(_) => lost(Code::Replaced, "the registration was replaced or removed"),
            None => lost(Code::Released, "another client released the hold"),
        }
    }

    fn in_state(&self, state: State) -> pb::HoldStatus {
        let (keys, fencing_token) = self.stored.held();
        pb::HoldStatus {
            id: self.stored.id,
            state: state.into(),
            fencing_token,
            key: keys[0].clone(),
            lost: (state == State::Lost).then(|| self.loss()),
            ..pb::HoldStatus::default()
        }
    }

    fn warned(&self, warning: String) -> pb::HoldStatus {
        pb::HoldStatus {
            warning,
            ..self.in_state(State::Waiting)
        }
    }

    /// Ends a wait behind a foreign key. The client reports it like the same error of Acquire.
    fn collided(&self, why: &str) -> pb::HoldStatus {
        pb::HoldStatus {
            lost: Some(lost(Code::NameCollision, why)),
            ..self.in_state(State::Lost)
        }
    }

    /// Returns the status of a hold that is known to be granted.
    pub(super) async fn granted(&self) -> Result<pb::HoldStatus, RpcError> {
        let mut status = self.in_state(State::Held);
        if self.stored.record.kind() == Kind::Instance {
            let draining = presence::is_draining(self.coordinator.core(), &status.key);
            status.draining = Box::pin(draining).await?;
        }
        Ok(status)
    }

    /// Returns the current status.
    pub(super) async fn status(&self) -> Result<pb::HoldStatus, RpcError> {
        match self.stored.stage {
            Some(_) => Box::pin(async { self.advanced().await?.status_in_stage().await }).await,
            None => self.status_in_stage().await,
        }
    }

    async fn status_in_stage(&self) -> Result<pb::HoldStatus, RpcError> {
        match self.stored.stage {
            Some(Stage::Waiting) => return Ok(self.in_state(State::Waiting)),
            Some(Stage::Removed) => return Ok(self.in_state(State::Lost)),
            Some(Stage::Elected { .. }) | None => {}
        }
        let Some(waiter) = &self.waiter else {
            return match self.is_registered() {
                true => self.granted().await,
                false => Ok(self.in_state(State::Lost)),
            };
        };
        let is_delayed = self.is_delayed();
        tokio::select! {
            biased;
            status = self.after_wait(waiter, OnForeignKey::Wait) => status,
            () = waiter.blocked() => Ok(self.in_state(State::Waiting)),
            () = ready(()), if is_delayed => Ok(self.in_state(State::Waiting)),
        }
    }

    /// Whether a client of a lost cluster may still rely on the resource.
    fn is_delayed(&self) -> bool {
        let (keys, _) = self.stored.held();
        self.coordinator.core().delays_hold(keys, self.stored.lease)
    }

    /// Waits until the hold is no longer delayed. Returns false if it is lost first.
    async fn outlasts_delay(&self) -> bool {
        let (coordinator, (keys, token)) = (self.coordinator, self.stored.held());
        tokio::select! {
            biased;
            () = coordinator.wait_queues.gone(keys, token) => false,
            () = coordinator.core().wait_while(|| self.is_delayed()) => true,
        }
    }

    /// Waits until the hold is granted, is lost, or cannot be granted.
    async fn after_wait(
        &self,
        waiter: &Waiter,
        reaction: OnForeignKey<'_>,
    ) -> Result<pb::HoldStatus, RpcError> {
        if self.is_delayed() && !Box::pin(self.outlasts_delay()).await {
            return Ok(self.in_state(State::Lost));
        }
        let wait_queues = &self.coordinator.wait_queues;
        match wait_queues.wait_with(waiter, reaction).await {
            Ok(_) => {
                wait_queues.wake_successor(waiter);
                Ok(self.in_state(State::Held))
            }
            Err(WaitError::Expired) => Ok(self.in_state(State::Lost)),
            Err(WaitError::NameCollision(why)) => Ok(self.collided(&why)),
            Err(WaitError::TooManyPermits | WaitError::InvalidLimit) => Ok(pb::HoldStatus {
                exceeds_limit: true,
                ..self.in_state(State::Waiting)
            }),
            Err(error) => Err(error.into()),
        }
    }

    /// Whether the key is attached to the session, and none of the session's other holds has registered it since.
    fn is_registered(&self) -> bool {
        let StoredHold { lease, token, .. } = self.stored;
        let state = self.coordinator.core().stale_state();
        self.stored.registered_key().is_some_and(|key| {
            state.lease_of(key) == Some(lease)
                && state.mod_revision(&registration_key(lease, key)) == Some(token)
        })
    }

    /// Reports each change of the status after `known`. Returns the final status once the hold is lost. Promotes a
    /// candidate with a priority on behalf of `caller`.
    pub(super) async fn follow(
        &self,
        caller: &Caller,
        known: pb::HoldStatus,
        report: impl Fn(pb::HoldStatus) + Sync,
    ) -> Result<pb::HoldStatus, RpcError> {
        match &self.waiter {
            _ if known.state() == State::Lost => return Ok(known),
            Some(_) if self.stored.stage.is_some() => {
                return Box::pin(self.follow_candidate(caller, known, report)).await;
            }
            Some(waiter) => return self.follow_waiter(waiter, known, report).await,
            None => Box::pin(self.follow_registration(known, report)).await?,
        }
        Ok(self.in_state(State::Lost))
    }

    async fn follow_candidate(
        &self,
        caller: &Caller,
        known: pb::HoldStatus,
        report: impl Fn(pb::HoldStatus) + Sync,
    ) -> Result<pb::HoldStatus, RpcError> {
        let is_waiting = known.state() == State::Waiting;
        let waiting = is_waiting.then(|| Waiting::new(metrics::Kind::Election));
        let warn = |key: &ForeignKey| report(self.warned(key.to_string()));
        let wait_queues = &self.coordinator.wait_queues;
        let mut hold = self.advanced().await?;
        while let (Some(Stage::Waiting), Some(candidacy)) = (&hold.stored.stage, &hold.waiter) {
            let reaction = OnForeignKey::WarnOrFail(&warn);
            let promoted = wait_queues.promote(caller, &hold.stored, candidacy, reaction);
            match promoted.await {
                Ok(()) => {}
                Err(WaitError::NameCollision(why)) => return Ok(hold.collided(&why)),
                // A full store or quota must not end the feed, which also serves the session's other holds.
                Err(WaitError::Failed(error)) => {
                    report(hold.warned(format!("cannot elect the candidate yet: {error}")));
                    tokio::time::sleep(PROMOTION_RETRY).await;
                }
                Err(error) => return Err(error.into()),
            }
            hold = self.advanced().await?;
        }
        let status = hold.status_in_stage().await?;
        let (State::Held, Some(leader)) = (status.state(), &hold.waiter) else {
            return Ok(status);
        };
        if let Some(waiting) = waiting {
            waiting.granted();
            report(status.clone());
        }
        hold.follow_waiter(leader, status, report).await
    }

    async fn follow_waiter(
        &self,
        waiter: &Waiter,
        mut status: pb::HoldStatus,
        report: impl Fn(pb::HoldStatus) + Sync,
    ) -> Result<pb::HoldStatus, RpcError> {
        if status.state() == State::Waiting && !status.exceeds_limit {
            let waiting = Waiting::new(match self.stored.record.kind() {
                Kind::Election => metrics::Kind::Election,
                _ => metrics::Kind::Lock,
            });
            let warn = |key: &ForeignKey| report(self.warned(key.to_string()));
            status = Box::pin(self.after_wait(waiter, OnForeignKey::WarnOrFail(&warn))).await?;
            match status.state() {
                State::Lost => return Ok(status),
                State::Held => waiting.granted(),
                _ => {}
            }
            report(status.clone());
        }
        let (held, token) = self.stored.held();
        let mut gone = pin!(self.coordinator.wait_queues.gone(held, token));
        let keys = self.release_request_keys();
        let mut requests = ReleaseRequests::new(self.coordinator.core(), keys, token);
        loop {
            tokio::select! {
                biased;
                () = &mut gone => return Ok(self.in_state(State::Lost)),
                request = requests.next() => status.release_requested = Some(request?),
            }
            report(status.clone());
        }
    }

    async fn follow_registration(
        &self,
        mut known: pb::HoldStatus,
        report: impl Fn(pb::HoldStatus),
    ) -> Result<(), RpcError> {
        let keys = self.stored.record.keys.iter().cloned();
        let changes = ChangeListener::of_keys(self.coordinator.core(), keys);
        loop {
            let status = self.status().await?;
            if status.state() == State::Lost {
                return Ok(());
            }
            if status != known {
                report(status.clone());
                known = status;
            }
            changes.next().await;
        }
    }
}
