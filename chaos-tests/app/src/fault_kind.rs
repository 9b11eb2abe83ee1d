//! The kinds of fault that a plan schedules and the history records.

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum FaultKind {
    /// Stops a holder until its lease has expired and its successor has worked.
    Pause,
    /// Cuts a holder off from the cluster for the same time.
    CutOff,
    /// Sends SIGKILL to a holder, or to a producer around a push.
    Kill,
    /// Lets a worker finish a job, discards the acknowledgement, and kills the worker.
    KillBeforeAck,
    /// Kills a worker just after its acknowledgement, before it sends anything else.
    KillAfterAck,
    /// Drops the responses to a holder, and then closes its connections.
    DropResponse,
    /// Sends SIGTERM to a holder, as a deployment does.
    Terminate,
    /// Kills and restarts the Raft leader.
    Member,
    /// Kills all members after the other faults, and restarts them when every session is lost.
    Outage,
}

impl FaultKind {
    /// Returns the name on the command line.
    pub fn name(self) -> String {
        let value = self.to_possible_value().expect("no variant is skipped");
        value.get_name().to_owned()
    }
}
