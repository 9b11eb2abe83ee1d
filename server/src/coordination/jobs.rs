//! Former location of the polling worker API.

pub(crate) use super::job_queue::poll::{extend, take}; // TEMP-ALIAS
