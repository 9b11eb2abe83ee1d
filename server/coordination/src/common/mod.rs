//! Tools that several recipes share.

mod change_listener;
pub(super) mod dedup;
pub(super) mod duplicate_calls;
pub(super) mod events;
pub(super) mod leader_task;
pub(super) mod lease;
pub mod page;
mod permission;
mod upgrade;

pub(super) use change_listener::ChangeListener;
