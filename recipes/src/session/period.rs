//! The time from a session's opening or confirmation until its suspension or end.

use std::sync::Arc;
use std::time::Duration;

use baton_client::BootInstant;
use tokio::sync::watch;

use super::state::{Expiry, LossReason, Lost, SessionState};

/// One uninterrupted stretch of a session. Holds, jobs and subscribers belong to a period, so a
/// confirmation of the session revives none of them.
pub(crate) struct Period {
    pub(super) state: watch::Sender<SessionState>,
    pub(super) lost: watch::Sender<Option<LossReason>>,
    /// The loss that a passed deadline means.
    at_deadline: LossReason,
}

impl Period {
    pub(super) fn new(until: BootInstant, grace: Duration) -> Self {
        Self {
            state: watch::Sender::new(SessionState::Safe { until }),
            lost: watch::Sender::new(None),
            at_deadline: match grace.is_zero() {
                true => LossReason::DeadlinePassed,
                false => LossReason::Suspended,
            },
        }
    }

    /// Returns the time until the deadline; zero once the period has ended.
    pub(crate) fn remaining(&self) -> Duration {
        match *self.state.borrow() {
            SessionState::Safe { until } | SessionState::Jeopardy { until } => until.remaining(),
            SessionState::Lost(_) => Duration::ZERO,
        }
    }

    /// Returns why the period has ended, judging by the local clock too.
    pub(crate) fn loss(&self) -> Option<LossReason> {
        match *self.state.borrow() {
            SessionState::Safe { until } | SessionState::Jeopardy { until } => {
                until.remaining().is_zero().then_some(self.at_deadline)
            }
            SessionState::Lost(reason) => Some(reason),
        }
    }

    pub(crate) fn lost(&self) -> Lost {
        Lost::new(self.lost.subscribe())
    }

    /// Like [`lost`](Self::lost), with its own timer.
    pub(crate) fn lost_by_deadline(self: &Arc<Self>) -> Lost {
        self.lost().or_at(self.clone())
    }
}

impl Expiry for Period {
    fn remaining(&self) -> Duration {
        Period::remaining(self)
    }

    /// Ends the period at its deadline. The keep-alive task then ends or suspends the session.
    fn expire(&self) -> Option<LossReason> {
        self.loss()?;
        let mut loss = None;
        self.state.send_if_modified(|state| match *state {
            SessionState::Safe { until } | SessionState::Jeopardy { until } => {
                loss = until.remaining().is_zero().then_some(self.at_deadline);
                if let Some(reason) = loss {
                    *state = SessionState::Lost(reason);
                    self.lost.send_replace(loss);
                }
                loss.is_some()
            }
            SessionState::Lost(reason) => {
                loss = Some(reason);
                false
            }
        });
        loss
    }
}
