//! Applies committed Raft entries to the state machine and notifies the parts that wait for their effects.

pub mod activity;
pub mod apply_loop;
pub mod apply_thread;
pub mod delete_notify;
pub mod lessor;
pub mod pending_proposals;
