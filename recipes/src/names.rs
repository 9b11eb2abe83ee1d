//! TEMP-ALIAS: delete this file and its `mod` line.

pub(crate) use crate::name::check_segment;
