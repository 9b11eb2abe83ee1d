//! The list, describe and overview calls, which the web UI, `batonctl` and the metrics share.
//!
//! No index lists the locks or the services. A [`Survey`] finds them by scanning the keys of all leases, without authorization,
//! and a [`Viewer`](viewer::Viewer) then removes what the caller may not read.

mod backup;
pub mod barriers;
mod cluster;
mod conditions;
pub mod directories;
mod leased_key;
mod lock_names;
mod lock_status;
pub mod locks;
pub mod monitoring;
pub mod overview;
pub mod permissions;
pub mod possible_deadlocks;
pub mod problems;
mod queue_page;
mod recovery;
mod resource;
pub mod sessions;
mod survey;
mod viewer;
pub mod waits;

pub(crate) use lock_status::LockStatus;
pub(crate) use survey::{Survey, SurveyCache};
