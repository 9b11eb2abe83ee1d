//! The single fault to which `--only` narrows a plan.

use serde::{Deserialize, Serialize};

use crate::fault_kind::FaultKind;
use crate::position::Position;

/// The value of `--only`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SingleFault {
    /// The fault.
    pub kind: FaultKind,
    /// The name of the targeted group. Empty if the target is a producer.
    pub on: String,
    /// The position.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before: Option<Position>,
    /// Without a position, the age of the hold, as a percentage of the typical hold time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub percent: Option<u8>,
}
