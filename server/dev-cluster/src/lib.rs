//! Disposable clusters of real server processes on loopback, with faults that need no privileges.
//!
//! [`run`] is `batond --dev --members N`. Baton's own test kit is built from the same members and proxies. This crate is
//! internal to `batond` and promises no API.

mod cluster;
mod control;
pub mod member;
mod monitor;
pub mod ports;
pub mod proxy;
pub mod sandbox;
mod supervisor;

pub use cluster::Options;
pub use supervisor::run;
