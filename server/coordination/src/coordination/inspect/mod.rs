//! The list, describe and overview calls, which the web UI, `batonctl` and the metrics share.
//!
//! No index lists the locks or the services. A [`Survey`] finds them by scanning the keys of all leases, without authorization,
//! and a [`Viewer`](viewer::Viewer) then removes what the caller may not read.

mod backup;
pub(crate) mod barriers;
mod cluster;
mod conditions;
pub(crate) mod directories;
mod leased_key;
mod lock_status;
pub(crate) mod locks;
pub(crate) mod monitoring;
pub(crate) mod overview;
mod problems;
mod resource;
pub(crate) mod sessions;
mod survey;
mod viewer;
pub(crate) mod waits;

pub(crate) use lock_status::LockStatus;
pub(crate) use survey::{Survey, SurveyCache};
