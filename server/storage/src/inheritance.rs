//! The expected size and the observers that a restored or forced cluster takes over from the lost one.
//!
//! A recovery replaces the Raft membership, which holds both. It first saves them in the data directory, where they outlast a crash
//! before autopilot has committed them again.

use std::io;
use std::path::Path;

use baton_proto::log::Membership;
use baton_snapshot::{Database, bucket};
use baton_state_machine::Table;
use prost::Message;
use serde::{Deserialize, Serialize};

use super::autopilot_files::Marker;
use super::wal::{Log, Payload};
use super::{SCAN_BYTES, StateStore, read_position};

/// Key of the [`Inheritance`] in a backup's settings.
pub(super) const BACKUP_KEY: &[u8] = b"autopilot";

/// The part of a membership that a recovery needs. Stored as JSON.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Inheritance {
    /// Expected number of voters.
    pub expected_size: u32,
    /// The peer URLs of each observer.
    pub observers: Vec<Vec<String>>,
    /// The peer URLs of the voters, which a restored member asks even if its `--join` omits them.
    #[serde(default)]
    pub voters: Vec<String>,
}

impl Inheritance {
    /// Returns `None` unless autopilot has set an expected size.
    pub(super) fn of(membership: &Membership) -> Option<Self> {
        let expected_size = membership.nodes.values().next()?.expected_size;
        let observers = membership.nodes.values().filter(|it| it.is_observer);
        let voters = membership.configs.iter().flat_map(|it| &it.ids);
        let voters = voters.filter_map(|id| membership.nodes.get(id));
        (expected_size > 0).then(|| Self {
            expected_size,
            observers: observers.map(|it| it.peer_urls.clone()).collect(),
            voters: voters.flat_map(|it| it.peer_urls.clone()).collect(),
        })
    }

    fn save(&self, data_dir: &Path) -> io::Result<()> {
        Marker::inheritance(data_dir).write(&serde_json::to_string(self)?)
    }
}

/// Saves the inheritance of a backup, if it has one.
pub(crate) fn save_from_backup(data_dir: &Path, backup: &Database) -> io::Result<()> {
    for row in backup.rows(bucket::SETTINGS).map_err(io::Error::other)? {
        let (key, value) = row.map_err(io::Error::other)?;
        if key == BACKUP_KEY {
            serde_json::from_slice::<Inheritance>(&value)?.save(data_dir)?;
        }
    }
    Ok(())
}

/// Saves the inheritance of the last membership that has one, which may not be applied yet.
pub fn save_from_log(data_dir: &Path, store: &dyn StateStore, log: &Log) -> io::Result<()> {
    let (applied, stored) = read_position(|key| store.get(Table::Meta, key))?;
    let mut last = stored.membership.as_ref().and_then(Inheritance::of);
    let skipped = applied
        .map(|it| it.index)
        .max(log.state().purged.map(|it| it.index));
    let mut next = skipped.map_or(0, |index| index + 1);
    loop {
        let entries = log.entries(next, u64::MAX, SCAN_BYTES)?;
        if entries.is_empty() {
            return last.map_or(Ok(()), |it| it.save(data_dir));
        }
        for entry in entries {
            next = entry.id.index + 1;
            if let Payload::Membership(encoded) = entry.payload {
                last = Inheritance::of(&Membership::decode(encoded)?).or(last);
            }
        }
    }
}

/// Returns the saved inheritance. All addresses are omitted unless one of them is in `known_urls`,
/// because a host that tests a backup must not dial them.
pub fn load_if_known(data_dir: &Path, known_urls: &[String]) -> Option<Inheritance> {
    let json = Marker::inheritance(data_dir).read()?;
    let mut saved: Inheritance = serde_json::from_str(&json).ok()?;
    let is_known = |urls: &Vec<String>| urls.iter().any(|url| known_urls.contains(url));
    if !is_known(&saved.voters) && !saved.observers.iter().any(is_known) {
        saved.voters.clear();
        saved.observers.clear();
    }
    Some(saved)
}

/// Returns the inheritance of the member at `own_urls`. An observer there is omitted, because the
/// recovery has made this member a voter.
pub fn load(data_dir: &Path, own_urls: &[String]) -> Option<Inheritance> {
    let mut saved = load_if_known(data_dir, own_urls)?;
    let is_own = |urls: &Vec<String>| urls.iter().any(|url| own_urls.contains(url));
    saved.observers.retain(|urls| !is_own(urls));
    Some(saved)
}
