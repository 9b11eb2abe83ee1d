//! Deletes old backups, but only those that the newest one supersedes.
//!
//! The decision rests on the contents of the files. Names and timestamps are wrong after a clock change, and a cluster that was
//! replaced can have the same ID and a higher revision.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fs;
use std::hash::{DefaultHasher, Hasher};
use std::path::Path;

use baton_recipes_core::RESERVED;
use baton_snapshot::{Contents, Database, Error, LastBackup, bucket};

use super::directory::{self, Marker};
use super::in_file;
use crate::error::Failure;
use crate::output::print_stderr;

/// Keeps `keep` intact backups, including `newest`. Marks a backup that is damaged or not superseded, and never deletes it.
pub(super) fn prune(directory: &Path, newest: &Path, keep: usize) -> Result<(), Failure> {
    let current = directory::open_verified(newest).and_then(|it| Inventory::of(&it));
    let current = current.map_err(in_file(newest))?;
    let mut others = directory::backups(directory)?;
    others.retain(|it| it != newest && !Marker::Keep.of(it).exists());
    others.sort_by_cached_key(|path| {
        let index = Database::open(path).and_then(|it| applied_index(&it));
        Reverse((index.unwrap_or_default(), path.clone()))
    });
    let mut kept = 1;
    for path in others {
        // Comparing the most recent backup too reports a loss when it happens.
        let is_compared = kept == 1 || kept == keep;
        let loss = directory::open_verified(&path).and_then(|database| match is_compared {
            true => Ok(current.loss_since(&Inventory::of(&database)?)),
            false => Ok(None),
        });
        match loss.unwrap_or_else(|damage| Some(damage.to_string())) {
            Some(reason) => {
                print_stderr(format_args!(
                    "Warning: keeping {} in addition to --keep, until you delete it: {reason}",
                    path.display()
                ));
                let marker = Marker::Keep.of(&path);
                fs::write(&marker, reason + "\n").map_err(in_file(&marker))?;
            }
            None if kept < keep => kept += 1,
            None => delete(&path)?,
        }
    }
    Ok(())
}

fn delete(backup: &Path) -> Result<(), Failure> {
    fs::remove_file(backup).map_err(in_file(backup))?;
    let marker = Marker::Pending.of(backup);
    if marker.exists() {
        print_stderr(format_args!(
            "Warning: --keep deleted {}, which was never uploaded",
            backup.display()
        ));
        fs::remove_file(&marker).map_err(in_file(&marker))?;
    }
    Ok(())
}

/// Returns the index of the last Raft log entry in a backup.
fn applied_index(database: &Database) -> Result<u64, Error> {
    let meta: BTreeMap<_, _> = database.rows(bucket::META)?.collect::<Result<_, _>>()?;
    let index = meta
        .get(&b"consistent_index"[..])
        .and_then(|it| it.first_chunk());
    Ok(index.map_or(0, |it| u64::from_be_bytes(*it)))
}

/// The keys that exist in a backup.
struct Inventory {
    applied_index: u64,
    revision: i64,
    /// By the hash of the key.
    keys: BTreeMap<u64, Key>,
}

#[derive(PartialEq)]
struct Key {
    create_revision: i64,
    mod_revision: i64,
    value_hash: u64,
    is_leased: bool,
    is_of_recipe: bool,
}

fn hash(bytes: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(bytes);
    hasher.finish()
}

impl Inventory {
    fn of(database: &Database) -> Result<Self, Error> {
        let (mut revision, mut keys) =
            (Contents::read(database)?.compact_revision, BTreeMap::new());
        for change in Contents::changes(database)? {
            let change = change?;
            let pair = change.pair;
            revision = revision.max(change.revision);
            if change.is_deletion || pair.key.is_empty() {
                keys.remove(&hash(&pair.key));
                continue;
            }
            let key = Key {
                create_revision: pair.create_revision,
                mod_revision: pair.mod_revision,
                value_hash: hash(&pair.value),
                is_leased: pair.lease != 0,
                is_of_recipe: pair.key.starts_with(RESERVED.as_bytes()),
            };
            keys.insert(hash(&pair.key), key);
        }
        Ok(Self {
            applied_index: applied_index(database)?,
            revision,
            keys,
        })
    }

    /// Returns the reason why this backup does not supersede `old`, if there is one.
    fn loss_since(&self, old: &Self) -> Option<String> {
        if !self.continues(old) {
            return Some("the cluster was replaced or restored after this backup".to_owned());
        }
        // Nothing deletes the job's own key in normal operation.
        let record = |it: &Self| {
            Some(
                it.keys
                    .get(&hash(LastBackup::KEY.as_bytes()))?
                    .create_revision,
            )
        };
        let is_emptied = self.keys.is_empty() && old.keys.values().any(|key| !key.is_leased);
        if is_emptied || record(old).is_some_and(|it| record(self) != Some(it)) {
            return Some("the cluster was emptied or replaced after this backup".to_owned());
        }
        let (before, now) = (old.durable().count(), self.durable().count());
        let gone = old
            .durable()
            .filter(|it| !self.keys.contains_key(it))
            .count();
        let is_loss = gone > 0 && (2 * now < before || gone == before);
        is_loss.then(|| format!("{gone} of its {before} keys were deleted after this backup"))
    }

    /// Whether this backup agrees with `old` about everything that happened up to the revision of `old`.
    fn continues(&self, old: &Self) -> bool {
        let agrees = |(name, key): (&u64, &Key)| match old.keys.get(name) {
            _ if key.create_revision > old.revision => true,
            Some(earlier) if key.mod_revision > old.revision => {
                earlier.create_revision == key.create_revision
            }
            earlier => earlier == Some(key),
        };
        self.applied_index >= old.applied_index
            && self.revision >= old.revision
            && self.keys.iter().all(agrees)
    }

    /// Returns the keys that are meant to last. Holds and jobs come and go in normal operation.
    fn durable(&self) -> impl Iterator<Item = u64> {
        let keys = self
            .keys
            .iter()
            .filter(|(_, key)| !key.is_leased && !key.is_of_recipe);
        keys.map(|(name, _)| *name)
    }
}
