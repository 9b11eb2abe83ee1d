//! The availability benchmark: runs a [catalogue] of faults against two products under the same load, measures the downtime at
//! each member ([outage]) and compares the results ([comparison]).
//!
//! The checkers verify the safety of these runs, too. This module measures only availability.

pub mod catalogue;
pub mod comparison;
pub mod outage;
pub mod table;
