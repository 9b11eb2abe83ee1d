//! Decides under which identity a member starts, and which members may exchange Raft messages.
//!
//! The crate has no IO, clock or randomness, so `tests/model/` can explore it exhaustively. It is a
//! part of `batond`, and promises no stable API.

mod decision;
pub mod first_start;
mod inquiry;
mod lineage;
mod naming;
mod position;
mod rivalry;
mod survey;

pub use decision::{Action, Cluster, Disk, Mode, Reason};
pub use inquiry::{Calls, Data, Inquiry, LostMembers, Permissions, Process};
pub use lineage::{Lineage, LineageConflict};
pub use position::Position;
pub use rivalry::{Standing, Verdict};
pub use survey::Survey;
