//! Service discovery and group membership.

pub(crate) mod directory;
pub(super) mod presence;
