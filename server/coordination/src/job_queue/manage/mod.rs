//! Queue management: executes the operations of [`baton_recipes_core::job_queue::manage`] on this member.

mod age;
mod change;
pub mod claims;
mod deadlines;
mod inspect;
mod local;
mod names;
mod retention;
mod settings;
mod upkeep;
mod wait;

use batond_base::background::join_loops;

pub use change::{bulk, cancel, prepare_revival, purge, run_now};
pub use inspect::{all_queues, direct_jobs, get_job, get_queue, list_jobs, list_queues};
pub(crate) use names::queues;
pub use settings::{pause, resume, set_policy};
pub use wait::wait_for_job;

use crate::Coordinator;
use crate::common::leader_task::while_leader;

/// Enforces the retentions, time limits and due times of all queues whenever this member is the leader.
pub(crate) async fn sweep(coordinator: Coordinator) {
    let sweeps = || async {
        join_loops!(
            retention::sweep(&coordinator),
            deadlines::sweep(&coordinator),
            upkeep::sweep(&coordinator)
        );
    };
    while_leader(coordinator.core(), sweeps).await;
}
