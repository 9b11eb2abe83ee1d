//! The spans and metrics of acquisitions, holds and jobs, named as in the SDKs.

use std::fmt::Display;

use metrics::{Label, counter, gauge, histogram};
use tokio::time::Instant;
use tracing::Span;
use tracing::field::{Empty, display};

use crate::Token;

macro_rules! operation_span {
    ($name:literal, $parent:expr) => {
        tracing::info_span!(
            parent: $parent,
            $name,
            baton.resource = Empty,
            baton.name = Empty,
            baton.outcome = Empty,
            baton.fencing_token = Empty,
            baton.job.id = Empty,
        )
    };
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    Acquire,
    Hold,
    Job,
}

/// An operation in progress, which is recorded when it is dropped.
pub(crate) struct Operation {
    pub(crate) span: Span,
    /// `cancelled`, unless the operation runs to its end.
    pub(crate) outcome: &'static str,
    stage: Stage,
    labels: Vec<Label>,
    began: Instant,
}

impl Operation {
    pub(crate) fn start(stage: Stage, resource: &'static str, name: &str, parent: &Span) -> Self {
        let span = match stage {
            Stage::Acquire => operation_span!("baton.acquire", parent),
            Stage::Hold => operation_span!("baton.hold", parent),
            Stage::Job => operation_span!("baton.job", parent),
        };
        span.record("baton.resource", resource)
            .record("baton.name", name);
        let mut labels = vec![Label::new("baton.resource", resource)];
        // The names of locks often contain IDs, and would make the number of series unbounded.
        if matches!(resource, "election" | "queue") {
            labels.push(Label::new("baton.name", name.to_owned()));
        }
        if stage == Stage::Hold {
            gauge!("baton.client.holds", labels.clone()).increment(1);
        }
        Self {
            span,
            outcome: "cancelled",
            stage,
            labels,
            began: Instant::now(),
        }
    }

    pub(crate) fn set_token(&self, token: Token) {
        self.span.record("baton.fencing_token", token.get());
    }

    pub(crate) fn set_job(&self, id: impl Display) {
        self.span.record("baton.job.id", display(id));
    }
}

impl Drop for Operation {
    fn drop(&mut self) {
        self.span.record("baton.outcome", self.outcome);
        let mut labels = std::mem::take(&mut self.labels);
        let duration = match self.stage {
            Stage::Acquire => "baton.client.acquire.duration",
            Stage::Hold => {
                gauge!("baton.client.holds", labels.clone()).decrement(1);
                "baton.client.hold.duration"
            }
            Stage::Job => "baton.client.job.duration",
        };
        labels.push(Label::new("baton.outcome", self.outcome));
        histogram!(duration, labels).record(self.began.elapsed());
    }
}

/// Counts a session's change to `connected`, `at_risk`, `suspended`, `lost` or `closed`.
pub(crate) fn count_transition(state: &'static str) {
    counter!("baton.client.session.transitions", "baton.state" => state).increment(1);
}
