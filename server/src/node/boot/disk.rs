//! The data directory's part of the evidence: its markers, and whether it was copied or moved since the last start.

use std::io;

use serde::{Deserialize, Serialize};

use super::Host;
use super::decision::Disk;
use crate::config::Config;
use crate::storage::autopilot_files::Marker;
use crate::storage::identity_file;

/// The host and the files that a member runs on.
#[derive(PartialEq, Serialize, Deserialize)]
struct Placement {
    name: String,
    peer_urls: Vec<String>,
    /// `None` once the files are known to be a copy.
    file_id: Option<u64>,
}

impl Placement {
    fn new(config: &Config, file_id: Option<u64>) -> Self {
        Self {
            name: config.name.clone(),
            peer_urls: config.advertised_peer_urls(),
            file_id,
        }
    }

    fn current(config: &Config, host: &dyn Host) -> Self {
        Self::new(config, Some(host.file_id(&identity_file(&config.data_dir))))
    }

    fn last(config: &Config) -> Option<Self> {
        serde_json::from_str(&Marker::placement(&config.data_dir).read()?).ok()
    }

    /// Only warns of a failure, because a full disk must not prevent a start.
    fn save(&self, config: &Config) {
        let json = serde_json::to_string(self).map_err(io::Error::from);
        if let Err(error) = json.and_then(|it| Marker::placement(&config.data_dir).write(&it)) {
            tracing::warn!(%error, "cannot record where this member runs");
        }
    }
}

/// Classifies a claimed directory. `registered` are the member's peer URLs according to its data, if it lists them.
pub(super) fn classify(config: &Config, host: &dyn Host, registered: &[String]) -> Disk {
    let path = &config.data_dir;
    let markers = [
        (Marker::twin(path), Disk::Twin),
        (Marker::removed(path), Disk::Removed),
        (Marker::stale(path), Disk::Stale),
        (Marker::restored(path), Disk::Restored),
    ];
    if let Some((_, disk)) = markers.iter().find(|(marker, _)| marker.exists()) {
        return *disk;
    }
    let now = Placement::current(config, host);
    match Placement::last(config) {
        // An earlier release wrote the directory.
        None if registered.is_empty() || registered == now.peer_urls => Disk::Own,
        None => Disk::Readdressed,
        Some(last) => match (last.peer_urls == now.peer_urls, last.file_id == now.file_id) {
            (true, true) => Disk::Own,
            (true, false) => Disk::Copied,
            (false, true) if last.name == now.name => Disk::Readdressed,
            (false, _) => Disk::Relocated,
        },
    }
}

/// Makes the next start an ordinary restart, and uses up the operator's one-time permissions.
pub(super) fn settle(config: &Config, host: &dyn Host) -> io::Result<()> {
    let now = Placement::current(config, host);
    if Placement::last(config).as_ref() != Some(&now) {
        now.save(config);
    }
    Marker::restored(&config.data_dir).clear()?;
    Marker::create_cluster(&config.data_dir).clear()?;
    Marker::ignore_peers(&config.data_dir).clear()
}

/// Makes the next start treat the directory as a copy.
pub(super) fn mark_copied(config: &Config) {
    Placement::new(config, None).save(config);
}
