//! The wait-for graph of all wait queues, and the detection of its cycles.

mod actor;
mod all_waits;
mod report;
mod search;
mod session_waits;
pub mod wait_graph;
mod waits_around;

pub use actor::Actor;
pub use all_waits::AllWaits;
pub(super) use search::Searches;
pub use wait_graph::Wait;
