//! The target of a fault, and the conditions under which a hold can be targeted.

use std::collections::BTreeSet;

use crate::fault_kind::FaultKind;
use crate::history::{GroupName, History, Hold, Nanos};
use crate::position::Position;

/// A fault that is due now.
pub struct Target {
    pub kind: FaultKind,
    pub hold: usize,
    pub group: GroupName,
    pub replica: u8,
    /// The median hold time. `None` if no hold has been released yet, as in an election.
    pub typical: Option<Nanos>,
    pub fraction: f64,
    /// Whether the hold spans many units of work, as a leadership does.
    pub is_long_lived: bool,
    /// The longest known time between two units of work.
    pub idle_time: Nanos,
    pub is_at_message: bool,
    /// The positions of the group that still need this kind of fault.
    pub untested: BTreeSet<Position>,
    /// Set if the holder waits at a breakpoint, for as long as the trace exists.
    pub catch: Option<Catch>,
}

impl Target {
    /// Whether a hold can take the place of the targeted one.
    pub fn includes(&self, history: &History, index: usize) -> bool {
        let is_similar = history.holds[index].resource == history.holds[self.hold].resource
            || history.group_of_hold(index) == self.group;
        is_similar && is_suitable(history, &history.holds[index])
    }
}

/// The place at which a trace has caught a holder.
pub struct Catch {
    pub hold: usize,
    pub position: Option<Position>,
    /// See [`Fault::unwritten_since`](crate::history::Fault::unwritten_since).
    pub unwritten_since: Option<Nanos>,
}

/// Whether a fault has already affected the claimed job. Repeated faults would use up its attempts.
pub fn is_redelivery(history: &History, hold: &Hold) -> bool {
    hold.job.is_some_and(|job| {
        history.jobs[job]
            .claims
            .iter()
            .any(|it| history.holds[*it].is_disturbed)
    })
}

pub fn is_suitable(history: &History, hold: &Hold) -> bool {
    hold.replica.is_some() && !hold.is_orphaned && !is_redelivery(history, hold)
}
