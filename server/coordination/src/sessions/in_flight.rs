//! The releases that this member has started.

#[derive(Default)]
pub(crate) struct InFlightReleases {}
