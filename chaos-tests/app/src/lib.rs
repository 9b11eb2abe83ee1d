//! `chaos app`: runs a user's application against a development cluster, and aims faults at the replicas that hold something.
//!
//! The observer builds the [`history`] from the [`keyspace`], the replicas' traffic and their [`events`]. The nemesis reads it to
//! aim the faults of the [`plan`], and the checkers in [`check`] read nothing else.

mod aim;
mod breakpoint;
pub mod check;
mod command;
pub mod events;
mod explain;
pub mod fault_kind;
pub mod history;
pub mod keyspace;
mod logs;
mod message;
mod nemesis;
mod observer;
mod options;
mod outage;
pub mod plan;
pub mod position;
mod process_tree;
mod producer;
mod program;
mod replica;
mod report;
mod run;
mod seccomp;
mod service;
pub mod single_fault;
mod start_up;
pub mod statement;
mod supervisor;
pub mod sweep;
mod target;
mod trace;
mod traffic;

pub use command::run;
pub use options::Options;
pub use program::run_program;
