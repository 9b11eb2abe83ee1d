//! The shortcut to the leader, which saves a busy client's short calls the follower's round trip.
//! The rules are in `docs/internals/session-protocol.md`.

use tokio::time::{Instant, timeout_at};
use tonic::{Response, Status};

use crate::connection::Raw;
use crate::endpoints::Endpoint;
use crate::retry::{self, Failure};
use crate::{Client, Error, Outcome, Refusal, RequestId};

/// Metadata in which a follower names the leader's client URLs.
const HINT: &str = "baton-leader";
/// Divides the attempt timeout into the timeout of an attempt at the leader, which thus ends long
/// before a hung leader is replaced.
const SHORTCUTS_PER_ATTEMPT: u32 = 5;

impl Client {
    /// Sends a write to the leader if a hint names it, and otherwise or after a failure to the
    /// client's endpoint. `send` must attach `id`, because both attempts may arrive.
    pub(crate) async fn short_call<T, F>(
        &self,
        id: &RequestId,
        send: impl Fn(Raw) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let core = &self.shared.core;
        let mut policy = self.job_policy(id);
        let mut unknown_outcome = None;
        if !self.is_namespaced()
            && let Some(leader) = core.endpoints.shortcut()
        {
            let started = Instant::now();
            // Both attempts are boxed to keep the callers' futures small.
            match Box::pin(self.call_leader(&leader, &send)).await {
                Some(Ok(response)) => return Ok(response.into_inner()),
                Some(Err(status)) => match retry::classify(&status) {
                    Failure::Refused => return Err(Refusal::from(&status).into()),
                    Failure::NotDone | Failure::Unauthenticated => {}
                    Failure::Unknown | Failure::Failed => {
                        unknown_outcome = Some(format!("{}: {}", leader.address, status.message()));
                    }
                },
                None => {}
            }
            leader.shun();
            policy.limit = policy.limit.map(|it| it.saturating_sub(started.elapsed()));
        }
        let with_hint = |via| {
            let response = send(via);
            async move {
                let response = response.await?;
                let hint = response.metadata().get(HINT).cloned();
                Ok::<_, Status>(response.map(|message| (message, hint)))
            }
        };
        let result = Box::pin(self.job_call(policy, with_hint)).await;
        match (result, unknown_outcome) {
            (Ok((message, hint)), _) => {
                if let Some(urls) = hint.as_ref().and_then(|it| it.to_str().ok()) {
                    core.endpoints.note_leader(urls);
                }
                Ok(message)
            }
            (Err(error), Some(reason)) if error.outcome() == Outcome::NotDone => {
                let reason = format!("{reason}; the retry failed: {error}");
                Err(Error::Unknown { reason })
            }
            (Err(error), _) => Err(error),
        }
    }

    /// Makes one attempt, which never moves the client. Returns `None` if nothing was sent.
    async fn call_leader<T, F>(
        &self,
        leader: &Endpoint,
        send: impl Fn(Raw) -> F,
    ) -> Option<Result<Response<T>, Status>>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let (core, options) = (&self.shared.core, &self.shared.core.options);
        let limit = options.attempt_timeout.min(options.request_timeout) / SHORTCUTS_PER_ATTEMPT;
        let deadline = Instant::now() + limit;
        let connection = timeout_at(deadline, leader.connection(&core.lane)).await;
        let connection = connection.ok()?.ok()?;
        let token = timeout_at(deadline, core.token_for(&connection, limit)).await;
        let via = Raw {
            connection,
            token: token.ok()?.ok()?,
            require_leader: true,
        };
        let response = timeout_at(deadline, send(via)).await;
        Some(response.unwrap_or_else(|_| Err(Status::deadline_exceeded("request timed out"))))
    }
}
