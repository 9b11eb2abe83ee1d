//! A layer of `batond`: the WAL, the state store, the apply loop, leases and watches.
//! It promises no stable API.

pub mod apply;
pub mod storage;
pub mod watch;
