//! Applies committed Raft entries to the state machine and notifies the parts that wait for their effects.

pub(crate) mod activity;
pub(crate) mod apply_loop;
pub(crate) mod apply_thread;
pub(crate) mod delete_notify;
pub mod lessor;
pub(crate) mod lock_traffic;
pub(crate) mod pending_proposals;
