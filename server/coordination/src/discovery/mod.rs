//! Service discovery and group membership.

pub mod directory;
pub(super) mod presence;
