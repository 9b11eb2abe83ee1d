//! `member/fence`: the record that this member's data was restored or forced.
//!
//! The member serves only once its cluster has fenced the lost one. Fencing compacts beyond the
//! recovered revision, so the replicated state shows whether it is done, and the file can stay.

use std::io;
use std::path::Path;

use baton_snapshot::Recovery;
use serde::{Deserialize, Serialize};

use super::autopilot_files::Marker;

/// A recovery that the first leader must complete.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Fence {
    /// Revision of the recovered data. A forced member learns it once it has applied its log.
    pub revision: Option<i64>,
    /// Amount to add to every counter, if the operator has chosen one.
    pub bump_counters: Option<i64>,
}

impl Fence {
    /// Records a recovery of the data at `revision`, in place of any earlier one. A planned move
    /// keeps the earlier one, which may be incomplete.
    pub fn begin(data_dir: &Path, recovery: Recovery, revision: Option<i64>) -> io::Result<()> {
        if recovery.is_planned_move {
            return Ok(());
        }
        let fence = Self {
            revision,
            bump_counters: recovery.bump_counters,
        };
        fence.save(data_dir)
    }

    /// Returns the last recovery of this data directory, if there was one.
    pub fn load(data_dir: &Path) -> io::Result<Option<Self>> {
        let path = Marker::fence(data_dir).path();
        let load = || match std::fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            json => Ok(Some(serde_json::from_slice(&json?)?)),
        };
        let explain = |error: io::Error| {
            io::Error::new(
                error.kind(),
                format!("cannot read {}: {error}", path.display()),
            )
        };
        load().map_err(explain)
    }

    /// Durably replaces the record.
    pub fn save(self, data_dir: &Path) -> io::Result<()> {
        Marker::fence(data_dir).write(&serde_json::to_string(&self)?)
    }
}
