//! Classification of transient errors, and exponential backoff.

use std::time::Duration;

use baton_client::{Code, Error as ClientError, WatchError};

use crate::{Error, LossReason};

/// Log target for a recipe that cannot do its job although the cluster is available, and for its recovery. batonctl prints
/// these events.
pub(crate) const OUTAGE: &str = "baton_recipes::outage";

const BACKOFF_FIRST: Duration = Duration::from_millis(20);
/// Longest pause between two attempts.
pub(crate) const BACKOFF_MAX: Duration = Duration::from_millis(500);

/// Exponential backoff between attempts.
pub(crate) struct Backoff(Duration);

impl Backoff {
    pub(crate) fn new() -> Self {
        Self(BACKOFF_FIRST)
    }

    pub(crate) async fn pause(&mut self) {
        tokio::time::sleep(self.0).await;
        self.0 = (self.0 * 2).min(BACKOFF_MAX);
    }
}

/// Whether a retry may succeed: no member was reachable, there was no leader, or the connection broke. Other errors, such as
/// a denied permission or an expired lease, are permanent.
pub(crate) fn is_transient(error: &ClientError) -> bool {
    match error {
        ClientError::Unavailable { .. } | ClientError::Unknown { .. } => true,
        ClientError::Refused(refusal) if refusal.is_rate_limited() => true,
        ClientError::Refused(refusal) => matches!(
            refusal.code,
            Code::Unavailable
                | Code::DeadlineExceeded
                | Code::Cancelled
                | Code::Aborted
                | Code::Unknown
                | Code::Internal
        ),
        _ => false,
    }
}

/// Whether the error says that its session has expired, was suspended or was revoked.
pub(crate) fn is_session_loss(error: &Error) -> bool {
    match error {
        Error::Lost { reason, .. } => reason.is_unconfirmed() || *reason == LossReason::Revoked,
        Error::Client(error) => error.refusal().is_some_and(|it| it.is_lease_not_found()),
        _ => false,
    }
}

/// Whether work that ended with this error may succeed with a live session, once the cluster is reachable.
pub(crate) fn is_outage(error: &Error) -> bool {
    is_session_loss(error) || matches!(error, Error::Client(error) if is_transient(error))
}

/// Like [`is_outage`], but also examines the causes of an application's error.
pub(crate) fn is_caused_by_outage(error: &Error) -> bool {
    let is_cause = |cause: &(dyn std::error::Error + 'static)| {
        cause.downcast_ref().is_some_and(is_caused_by_outage)
            || cause.downcast_ref().is_some_and(is_transient)
    };
    match error {
        Error::Application(error) => error.chain().any(is_cause),
        Error::PartlyPushed { source, .. } | Error::PartlyApplied { source, .. } => {
            is_caused_by_outage(source)
        }
        error => is_outage(error),
    }
}

impl Error {
    /// Whether the same call on a [handle](crate::Baton) may succeed later: the cluster was
    /// unreachable, the session or the hold was lost, or the resource was busy or full. Check
    /// [`outcome`](Self::outcome) before you retry a write.
    ///
    /// An [application's error](Self::Application) is transient if an outage of Baton caused it.
    #[doc(alias = "is_retryable")]
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Lost { reason, .. } => {
                !matches!(reason, LossReason::Closed | LossReason::Released)
            }
            Self::TimedOut { .. }
            | Self::Stale { .. }
            | Self::Full { .. }
            | Self::Contended { .. } => true,
            Self::PartlyPushed { source, .. } | Self::PartlyApplied { source, .. } => {
                source.is_transient()
            }
            error => is_caused_by_outage(error),
        }
    }
}

/// Whether a new read and a new watch may succeed, as they do after a compaction, a disconnect or a cluster reset.
pub(crate) fn is_transient_watch(error: &WatchError) -> bool {
    match error {
        WatchError::Failed(error) => is_transient(error),
        _ => true,
    }
}

/// Converts the permanent failure of a watch.
pub(crate) fn watch_failure(error: WatchError) -> ClientError {
    match error {
        WatchError::Failed(error) => error,
        other => ClientError::Malformed(other.to_string()),
    }
}
