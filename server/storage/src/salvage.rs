//! Saves the state of a diverged member before it is replaced, and reports the keys in which it differs from the majority.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use baton_proto::mvccpb::KeyValue;
use baton_state_machine::{REVISION_BUMP_KEY, Rev, Size, Table};
use bytes::Bytes;
use prost::Message;
use xxhash_rust::xxh3::xxh3_64;

use super::backup::Backup;
use super::fs_util::{sync_dir, write_atomically};
use super::state_digest::compact_revision;
use crate::{AllRows, Snapshot, read_position};

/// Maximum number of saved states. None is ever deleted automatically, so a member that keeps diverging stops at this limit
/// instead of filling its disk.
const SAVED_MAX: usize = 5;
/// Number of differing keys that are named in the server log.
const LOGGED_KEYS: usize = 10;
/// Name of a file while it is being written.
const TEMP: &str = "partial";

/// A diverged state that was saved as `<index>.db`.
pub struct Salvage {
    backup: PathBuf,
    view: Arc<dyn Snapshot>,
}

impl Salvage {
    /// Saves `view`, the state after the entry `index`, in `dir`.
    pub fn save(dir: &Path, index: u64, view: Arc<dyn Snapshot>, size: Size) -> io::Result<Self> {
        let backup = dir.join(format!("{index}.db"));
        let save = || {
            DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
            dir.parent().map_or(Ok(()), sync_dir)?;
            check_capacity(dir, &backup)?;
            write_atomically(&backup, &dir.join(TEMP), 0o666, |out| {
                Backup::new(Arc::clone(&view), size, &|| Ok(()))?.write_file(out)
            })
        };
        save().map_err(|error| {
            io::Error::other(format!(
                "this member has diverged, and its state cannot be saved in {}: {error}. Nothing was replaced. Fix the \
                 cause and start the member again",
                dir.display()
            ))
        })?;
        Ok(Self { backup, view })
    }

    /// Lists the keys that differ from the `majority`'s rows in `<index>.txt`.
    pub fn report(self, member: u64, majority: &dyn Snapshot) -> io::Result<()> {
        let differences = differences(member, &*self.view, majority)?;
        let report = self.backup.with_extension("txt");
        let lines = || {
            let line = |(key, kind): &(Bytes, &str)| format!("{kind}\t{}", key.escape_ascii());
            differences.iter().map(line)
        };
        write_atomically(&report, &report.with_file_name(TEMP), 0o666, |out| {
            lines().try_for_each(|line| writeln!(out, "{line}"))
        })?;
        tracing::warn!(
            backup = %self.backup.display(),
            report = %report.display(),
            keys = differences.len(),
            first = ?lines().take(LOGGED_KEYS).collect::<Vec<_>>(),
            "saved the diverged state. Review the keys that differ: it may hold writes that the cluster lacks"
        );
        Ok(())
    }
}

/// Saves and reports the state in `view` if the `incoming` snapshot, which ends at the entry `last`, lacks some of its history.
/// Either this member or the sender has then diverged, and installing the snapshot would destroy the evidence.
pub fn save_if_contradicted(
    dir: &Path,
    member: u64,
    (view, size): (Arc<dyn Snapshot>, Size),
    (last, incoming): (u64, &dyn Snapshot),
) -> io::Result<()> {
    let (applied, _) = read_position(|key| view.get(Table::Meta, key))?;
    let index = applied.map_or(0, |applied| applied.index);
    if index > last || !is_contradicted(&*view, incoming)? {
        return Ok(());
    }
    tracing::error!(
        "found data inconsistency with peers: the leader's snapshot contradicts this member's history"
    );
    Salvage::save(dir, index, view, size)?.report(member, incoming)
}

/// Whether `own` and a `later` state differ in a change that neither has compacted, up to the revision of `own`.
fn is_contradicted(own: &dyn Snapshot, later: &dyn Snapshot) -> io::Result<bool> {
    let (ours, theirs) = (compact_revision(own)?, compact_revision(later)?);
    let (mut is_contradicted, mut newest) = (false, 0);
    own.each(Table::Rev, &mut |key, value| {
        newest = Rev::from_row_key(key).map_or(newest, |(rev, _)| rev.main);
        if newest > theirs {
            is_contradicted |= later.get(Table::Rev, key)?.as_deref() != Some(value);
        }
        Ok(())
    })?;
    // Below its compact revision, the later state still has the changes that nothing has overwritten.
    let only_ours = ours + 1..=theirs.min(newest);
    if !only_ours.is_empty() {
        // A merge join, because point reads are slow in a view that has been scanned.
        let mut own_rows = AllRows::of(own);
        later.each(Table::Rev, &mut |key, value| {
            if Rev::from_row_key(key).is_some_and(|(rev, _)| only_ours.contains(&rev.main)) {
                let next =
                    own_rows.find(|row| !matches!(row, Ok((Table::Rev, at, _)) if at[..] < *key));
                is_contradicted |= next.transpose()?.is_none_or(|(table, at, stored)| {
                    (table, &at[..], &stored[..]) != (Table::Rev, key, value)
                });
            }
            Ok(())
        })?;
    }
    Ok(is_contradicted)
}

/// Returns the paths of the states that are saved in `dir`.
pub fn saved_states(dir: &Path) -> io::Result<impl Iterator<Item = PathBuf>> {
    let paths = fs::read_dir(dir)?.flatten().map(|entry| entry.path());
    Ok(paths.filter(|path| path.extension().is_some_and(|it| it == "db")))
}

fn check_capacity(dir: &Path, backup: &Path) -> io::Result<()> {
    match saved_states(dir)?.filter(|path| path != backup).count() {
        ..SAVED_MAX => Ok(()),
        saved => Err(io::Error::other(format!(
            "the directory already holds {saved} saved states, so this machine's disk or memory may be failing; review them \
             and move them elsewhere"
        ))),
    }
}

/// The compared properties of a key.
#[derive(PartialEq)]
struct Summary {
    /// The hash of the value, and the lease.
    content: (u64, i64),
    /// The create revision, the mod revision and the version.
    revisions: [i64; 3],
}

/// Returns the keys that differ between the diverged member and the majority, each with the kind of difference.
fn differences(
    member: u64,
    own: &dyn Snapshot,
    majority: &dyn Snapshot,
) -> io::Result<Vec<(Bytes, &'static str)>> {
    let our_compacted = compact_revision(own)?;
    let their_compacted = compact_revision(majority)?;
    // The majority has moved on. The marker of the alarm's revision bump is the same log entry on both sides. Without it, the
    // same revision is the best approximation.
    let markers = (
        find_marker(own, member, our_compacted)?,
        find_marker(majority, member, their_compacted)?,
    );
    let (our_end, their_end) = match markers {
        (Some(ours), Some(theirs)) => (ours, theirs),
        _ => {
            let mut end = our_compacted + 1;
            each_change(own, |revision, _, _| end = end.max(revision + 1))?;
            (end, end.max(their_compacted + 1))
        }
    };
    let (ours, theirs) = (
        keys_before(own, our_end)?,
        keys_before(majority, their_end)?,
    );
    let keys: BTreeSet<_> = ours.keys().chain(theirs.keys()).collect();
    let difference = |key: &Bytes| {
        let kind = match (ours.get(key), theirs.get(key)) {
            (Some(ours), Some(theirs)) if ours == theirs => return None,
            (Some(ours), Some(theirs)) if ours.content == theirs.content => "revision",
            (Some(_), Some(_)) => "value",
            (Some(_), None) => "extra",
            (None, _) => "missing",
        };
        Some((key.clone(), kind))
    };
    let mut differences: Vec<_> = keys.into_iter().filter_map(difference).collect();
    // One repeated entry shifts the revisions of all later writes, which would bury the keys that matter.
    differences.sort_by_key(|(_, kind)| *kind == "revision");
    Ok(differences)
}

/// Calls `visit` with each change: its revision, whether it is a deletion, and the key-value pair.
fn each_change(view: &dyn Snapshot, mut visit: impl FnMut(i64, bool, KeyValue)) -> io::Result<()> {
    view.each(Table::Rev, &mut |key, value| {
        if let Some((rev, is_deletion)) = Rev::from_row_key(key) {
            visit(rev.main, is_deletion, KeyValue::decode(value)?);
        }
        Ok(())
    })
}

/// Returns the revision of the last bump on account of `member`, if the history before it is not compacted.
fn find_marker(view: &dyn Snapshot, member: u64, compacted: i64) -> io::Result<Option<i64>> {
    let (value, mut found) = (format!("{member:x}"), None);
    each_change(view, |revision, _, kv| {
        if kv.key == REVISION_BUMP_KEY && kv.value == value {
            found = Some(revision);
        }
    })?;
    Ok(found.filter(|revision| *revision > compacted))
}

/// Returns the keys that existed just before the revision `end`.
fn keys_before(view: &dyn Snapshot, end: i64) -> io::Result<BTreeMap<Bytes, Summary>> {
    let mut keys = BTreeMap::new();
    each_change(view, |revision, is_deletion, kv| {
        if revision >= end {
            return;
        }
        if is_deletion {
            keys.remove(&kv.key);
            return;
        }
        let summary = Summary {
            content: (xxh3_64(&kv.value), kv.lease),
            revisions: [kv.create_revision, kv.mod_revision, kv.version],
        };
        keys.insert(kv.key, summary);
    })?;
    Ok(keys)
}

#[cfg(test)]
mod tests {
    use baton_proto::etcdserverpb::{CompactionRequest, PutRequest};
    use baton_proto::log::command::Op;
    use baton_proto::log::{BumpRevision, Command};
    use baton_state_machine::State;

    use super::*;
    use crate::{MemStore, StateStore};

    /// Returns a store with these writes applied. The key `bump` stands for a revision bump on account of member 0.
    fn store(writes: &[(&'static str, &'static str)]) -> Arc<dyn Snapshot> {
        let (mut state, store) = (State::new(), MemStore::new());
        for &(key, value) in writes {
            let op = match key {
                "bump" => Op::BumpRevision(BumpRevision {
                    by: 100,
                    mark_compacted: false,
                }),
                "compact" => Op::Compact(CompactionRequest {
                    revision: state.revision(),
                    physical: false,
                }),
                _ => Op::Put(PutRequest {
                    key: key.into(),
                    value: value.into(),
                    ..PutRequest::default()
                }),
            };
            let command = Command {
                op: Some(op),
                ..Command::default()
            };
            store.write(state.apply(1, &command, None).rows).unwrap();
        }
        store.snapshot()
    }

    fn compare(own: &dyn Snapshot, majority: &dyn Snapshot) -> Vec<(Bytes, &'static str)> {
        differences(0, own, majority).unwrap()
    }

    #[test]
    fn each_kind_of_difference_is_named() {
        let own = store(&[("same", ""), ("v", "1"), ("e", ""), ("e", ""), ("a", "")]);
        let majority = store(&[("same", ""), ("v", "2"), ("m", ""), ("a", "")]);
        let expected = [
            ("e", "extra"),
            ("m", "missing"),
            ("v", "value"),
            ("a", "revision"),
        ];
        assert_eq!(
            compare(&*own, &*majority),
            expected.map(|(key, kind)| (key.into(), kind))
        );
    }

    #[test]
    fn writes_after_the_alarm_are_not_differences() {
        let own = store(&[("k", "1"), ("bump", "")]);
        let majority = store(&[("k", "1"), ("bump", ""), ("k", "2"), ("later", "")]);
        assert_eq!(compare(&*own, &*majority), []);
    }

    #[test]
    fn only_a_snapshot_with_another_history_is_a_contradiction() {
        let own = store(&[("k", "1")]);
        let contradicts = |later: Arc<dyn Snapshot>| is_contradicted(&*own, &*later).unwrap();
        assert!(!contradicts(store(&[("k", "1"), ("k", "2")])));
        assert!(contradicts(store(&[("k", "2"), ("k", "1")])));
    }

    #[test]
    fn a_member_that_keeps_diverging_does_not_fill_its_disk() {
        let dir = tempfile::tempdir().unwrap();
        let save = |index| Salvage::save(dir.path(), index, store(&[]), Size::default()).is_ok();
        assert!((0..SAVED_MAX as u64).all(save));
        assert!(!save(SAVED_MAX as u64));
    }

    #[test]
    fn a_compacted_snapshot_contradicts_through_the_keys_that_it_still_has() {
        let own = store(&[("a", "1")]);
        let is_contradicted_by =
            |first| is_contradicted(&*own, &*store(&[first, ("c", "1"), ("compact", "")])).unwrap();
        assert_eq!(
            [("a", "1"), ("b", "1")].map(is_contradicted_by),
            [false, true]
        );
    }
}
