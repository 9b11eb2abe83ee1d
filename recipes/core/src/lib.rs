//! The definition of each recipe: key layout, name rules, limits and state transitions.
//!
//! Everything here is a pure function. Callers supply the time, random numbers and the keys they have read, and execute the
//! transactions that come back. The crate is internal to Baton and promises no stable API.

pub mod txn;

/// Prefix of all keys that recipes reserve.
pub const RESERVED: &str = "baton.recipes/";
