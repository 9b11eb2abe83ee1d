//! The data directory's part of the evidence: its markers, and whether it was copied or moved since the last start.

use std::io;
use std::path::Path;

use batond_base::config::Config;
use batond_startup::Disk;
use batond_storage::autopilot_files::Marker;
use serde::{Deserialize, Serialize};

use super::Host;

/// The host and the files that a member runs on.
#[derive(Serialize, Deserialize)]
struct Placement {
    name: String,
    peer_urls: Vec<String>,
    /// The ID of the file that holds this record, or `None` once the files are known to be a copy. Each start replaces that
    /// file, so that even `rsync`, which skips unchanged files, cannot put an older copy back unnoticed.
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
        Self::new(
            config,
            Some(host.file_id(&Marker::placement(&config.data_dir).path())),
        )
    }

    fn last(config: &Config) -> Option<Self> {
        serde_json::from_str(&Marker::placement(&config.data_dir).read()?).ok()
    }

    /// Only warns of a failure, because a full disk must not prevent a start.
    fn save(config: &Config, file_id: impl FnOnce(&Path) -> Option<u64>) {
        let json = |file: &Path| Ok(serde_json::to_string(&Self::new(config, file_id(file)))?);
        if let Err(error) = Marker::placement(&config.data_dir).write_with(json) {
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
        None if has_moved(config, registered) => Disk::Readdressed,
        None => Disk::Own,
        Some(last) => match (last.peer_urls == now.peer_urls, last.file_id == now.file_id) {
            (true, true) => Disk::Own,
            (true, false) => Disk::Copied,
            (false, true) if last.name == now.name => Disk::Readdressed,
            (false, _) => Disk::Relocated,
        },
    }
}

/// Whether the data was last used with other peer URLs, whatever its markers say.
pub(super) fn has_moved(config: &Config, registered: &[String]) -> bool {
    let last = Placement::last(config).map_or_else(|| registered.to_vec(), |it| it.peer_urls);
    !last.is_empty() && last != config.advertised_peer_urls()
}

/// Uses up the operator's one-time permissions.
pub(super) fn settle(config: &Config) -> io::Result<()> {
    Marker::restored(&config.data_dir).clear()?;
    Marker::refused(&config.data_dir).clear()?;
    Marker::create_cluster(&config.data_dir).clear()?;
    Marker::ignore_peers(&config.data_dir).clear()
}

/// Makes the next start an ordinary restart.
pub(super) fn mark_own(config: &Config, host: &dyn Host) {
    Placement::save(config, |file| Some(host.file_id(file)));
}

/// Makes the next start treat the directory as a copy.
pub(super) fn mark_copied(config: &Config) {
    Placement::save(config, |_| None);
}
