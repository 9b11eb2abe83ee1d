//! Deterministic simulation testing: the real server, client and workloads run in one thread on a virtual clock, and all
//! randomness comes from one seed. The same seed reproduces the same run.
//!
//! Each member has its own runtime ([`machine`]), so that it can be paused or killed at any point. The clients, the peer
//! network ([`batond::node::sim`]) and the client network ([`client_net`]) share another runtime. The [`cluster`] advances each
//! runtime by a millisecond in turn and checks the Raft [`invariants`] after every step. The [`nemesis`] injects the faults of
//! a plan, and an [`episode`] runs a plan from cluster start to verdict.

pub mod campaign;
pub mod client_net;
pub mod cluster;
pub mod command;
mod coverage;
mod cpu_usage;
pub mod episode;
pub mod failpoints;
pub mod generate;
pub mod invariants;
pub mod machine;
pub mod nemesis;
mod operator;
mod silent_stall;
