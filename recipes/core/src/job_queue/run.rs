//! The state of a running attempt that its claim cannot hold: the deadline, isolation and progress.

use baton_proto::mvccpb::KeyValue;
use baton_proto::v1 as pb;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::options::is_default;

/// The value of a key in [`Dir::Run`](super::Dir::Run), stored as JSON. Most claims have none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Run {
    /// The enforced time limit, or 0 for none.
    #[serde(skip_serializing_if = "is_default")]
    pub time_limit_ms: u32,
    /// When the time limit ends, or the start timeout of a pending suspect, as Unix time in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deadline: Option<u64>,
    /// The worker's maximum number of attempts, or 0 for none. It applies when the deadline passes.
    #[serde(skip_serializing_if = "is_default")]
    pub attempts: u32,
    /// Whether the worker renews the claim's lease itself, so that the claim must stay with that lease.
    #[serde(skip_serializing_if = "is_default")]
    pub client_renews: bool,
    /// Whether the job was delivered as a suspect.
    #[serde(skip_serializing_if = "is_default")]
    pub is_isolated: bool,
    /// Whether the job is a suspect that runs beside other jobs, because similar ones have succeeded.
    #[serde(skip_serializing_if = "is_default")]
    pub is_on_trial: bool,
    /// Whether this is the last retry of a job that is not a suspect. A crash would dead-letter the job.
    #[serde(skip_serializing_if = "is_default")]
    pub is_last_retry: bool,
    /// Whether the worker has yet to start the suspect.
    #[serde(skip_serializing_if = "is_default")]
    pub is_pending: bool,
    /// The last reported percentage and message.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub progress: Option<(u32, String)>,
}

impl Run {
    /// Returns the stored form.
    pub fn encode(&self) -> Bytes {
        serde_json::to_vec(self).unwrap_or_default().into()
    }

    /// Parses the stored form. An invalid value counts as empty.
    pub fn decode(value: &[u8]) -> Self {
        serde_json::from_slice(value).unwrap_or_default()
    }

    /// Parses the key of the claim with this fencing token. Returns `None` for a key that an earlier claim has left behind, as
    /// a claim does that is ended by a plain transaction.
    pub fn of_claim(pair: &KeyValue, token: i64) -> Option<Self> {
        (pair.mod_revision >= token).then(|| Self::decode(&pair.value))
    }

    /// Whether one of two runs on the same worker is a suspect whose crash would dead-letter the other.
    pub(super) fn conflicts_with(&self, other: &Self) -> bool {
        self.is_suspect() && other.is_last_retry || other.is_suspect() && self.is_last_retry
    }

    pub(super) fn is_suspect(&self) -> bool {
        self.is_isolated || self.is_on_trial
    }

    /// Starts the time limit, if there is one.
    pub(super) fn start(&mut self, now: u64) {
        self.is_pending = false;
        self.deadline =
            (self.time_limit_ms > 0).then(|| now.saturating_add(self.time_limit_ms.into()));
    }

    /// Adds the attempt's time limit and isolation to a claimed job.
    pub(super) fn describe(&self, job: &mut pb::Job) {
        job.time_limit_ms = self.time_limit_ms;
        job.isolated = self.is_isolated;
    }
}
