//! The causes with which a `Hold` call reports a loss.

use baton_proto::etcdserverpb::RangeRequest;
use baton_proto::v1 as pb;
use baton_proto::v1::hold_response::Event;
use baton_proto::v1::lost::Code;

use super::Hold;
use crate::common::lease::Ended;
use crate::job_queue::Queue;
use crate::sessions::target::Target;

/// The cause of a loss. Older clients have only the text to tell the causes apart, so the texts must not change.
#[derive(Clone, Copy, Debug)]
pub(super) struct Loss(Code, &'static str);

impl Loss {
    pub(super) const DENIED: Self = Self(
        Code::PermissionDenied,
        "the user was deleted or no longer has permission for this hold",
    );
    pub(super) const TASK_COMPLETED: Self = Self(Code::Released, "the task has completed");
    pub(super) const TIME_LIMIT: Self = Self(Code::TimeLimit, "its time limit is over");
}

impl From<Ended> for Loss {
    fn from(ended: Ended) -> Self {
        match ended {
            Ended::Expired => Self(
                Code::SessionExpired,
                "its lease has expired, or somebody revoked it",
            ),
            Ended::RenewalFailed => Self(
                Code::RenewalFailed,
                "its lease could not be renewed in time",
            ),
        }
    }
}

impl From<Loss> for Event {
    fn from(Loss(code, reason): Loss) -> Self {
        Self::Lost(pb::Lost {
            reason: reason.to_owned(),
            code: code.into(),
        })
    }
}

impl Hold {
    /// Returns the cause of the loss of the call's keys.
    pub(super) async fn loss(&self) -> Loss {
        let core = self.coordinator.core();
        if core.stale_state().lease(self.session.lease).is_none() {
            return Ended::Expired.into();
        }
        match &self.target {
            Target::Job { queue, .. } => Loss(
                Box::pin(self.job_loss(queue)).await,
                "the job was acknowledged, or somebody took it away",
            ),
            Target::Presence(_) => Loss(
                Code::Replaced,
                "somebody else has taken its place, or removed it",
            ),
            Target::Election(_) => Loss(
                Code::Released,
                "it was handed over, or somebody else released it",
            ),
            Target::Lock(_) => Loss(Code::Released, "somebody else released it"),
        }
    }

    async fn job_loss(&self, queue: &Queue) -> Code {
        let claim = match self.held_keys.get() {
            Some(keys) => keys.first().cloned(),
            None if self.resumed > 0 => {
                let (key, range_end) = queue.claims().bounds_on_wire();
                let claims = RangeRequest {
                    key,
                    range_end,
                    ..RangeRequest::default()
                };
                match self.resumed_key_at(claims, self.resumed).await {
                    Ok(claim) => claim,
                    // Without the history, the job is unknown. This code does not suggest that the job is done.
                    Err(_) => return Code::ClaimEnded,
                }
            }
            None => None,
        };
        match claim {
            Some(claim) if queue.has_job_of(&self.coordinator, &claim) => Code::ClaimEnded,
            Some(_) => Code::JobRemoved,
            // The worker was still waiting.
            None => Code::Released,
        }
    }
}
