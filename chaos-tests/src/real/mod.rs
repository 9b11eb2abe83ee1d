//! Runs real server processes in private namespaces and injects faults with the kernel's tools.
//!
//! Every fault records proof that it took effect and that it was healed. A fault that the host cannot inject is reported as
//! skipped.

pub mod address;
mod backup;
mod cgroup;
pub mod clock;
pub mod cluster;
pub mod disk;
pub mod episode;
pub mod fsfreeze;
pub mod hashes;
pub mod host;
pub mod http;
pub mod interrupt;
pub mod nemesis;
pub mod net;
pub mod node;
pub mod probe;
pub mod sandbox;
pub mod shaper;
mod slow_dns;
pub mod tls;
pub mod tool;
pub mod udp_probe;
pub mod wait;
