//! Re-exports `baton-wire` under its former package name, for users who depend on it through git.

pub use baton_wire::*;
