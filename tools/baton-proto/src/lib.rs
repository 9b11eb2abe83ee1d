//! All of `baton-wire`, under the name it had before it was published.

pub use baton_wire::*;
