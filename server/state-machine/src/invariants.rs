//! A full check of the invariants that hold between any two entries.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::changes::Change;
use crate::entry::KeyEntry;
use crate::index::Size;
use crate::{KeyRange, State};

impl State {
    /// Checks the parts of the state against each other, visiting all of it.
    ///
    /// # Errors
    /// Describes the first violated invariant, which indicates a bug or damaged rows.
    pub fn check_invariants(&self) -> Result<(), String> {
        if self.compact_revision > self.revision {
            return Err(format!(
                "compact revision {} is above revision {}",
                self.compact_revision, self.revision
            ));
        }
        let mut size = Size::default();
        let mut places = BTreeSet::new();
        let mut attached: BTreeMap<i64, BTreeSet<Bytes>> = BTreeMap::new();
        for entry in self.index.all_after(&KeyRange::all(), None) {
            let key = Bytes::copy_from_slice(entry.key());
            check_key(entry, self.revision).map_err(|what| format!("key {key:?}: {what}"))?;
            for (change, _) in entry.changes() {
                size.add(&change);
                if !places.insert(change.rev()) {
                    return Err(format!(
                        "key {key:?}: {:?} is used by another change",
                        change.rev()
                    ));
                }
            }
            if let Some((Change { lease, .. }, _)) = entry.live()
                && lease != 0
            {
                attached.entry(lease).or_default().insert(key);
            }
        }
        if !self.index.check() {
            return Err(
                "the index's live and deleted keys are mixed or unsorted, or its directories are not in \
                 creation order".to_owned(),
            );
        }
        if size != self.index.size() {
            let counted = self.index.size();
            return Err(format!(
                "the rows' size is {size:?}, but the index tracks {counted:?}"
            ));
        }
        for (id, lease) in self.leases.from(i64::MIN) {
            let keys = attached.remove(&id).unwrap_or_default();
            if keys != *lease.keys {
                return Err(format!(
                    "lease {id} lists keys {:?}, but the attached keys are {keys:?}",
                    lease.keys
                ));
            }
        }
        let mut recounted = self.quotas.clone();
        recounted.recount(&self.index);
        let mut quotas = self.quotas.by_prefix.iter().zip(&recounted.by_prefix);
        if let Some((tracked, counted)) = quotas.find(|(tracked, counted)| tracked != counted) {
            return Err(format!(
                "the keys amount to quota {counted:?}, but the state tracks {tracked:?}"
            ));
        }
        self.v2.check()?;
        self.queue_cursors.check(&self.index)?;
        match attached.first_key_value() {
            Some((id, keys)) => Err(format!(
                "{keys:?} are attached to lease {id}, which does not exist"
            )),
            None => Ok(()),
        }
    }
}

fn check_key(entry: &KeyEntry, revision: i64) -> Result<(), String> {
    let mut before = None;
    for (change, value) in entry.changes() {
        let rev = change.rev();
        if change.main > revision {
            return Err(format!("{rev:?} is above revision {revision}"));
        }
        if change.is_tombstone() && value.is_some_and(|value| !value.is_empty()) {
            return Err(format!("the tombstone at {rev:?} has a value"));
        }
        let Some(last) = before.replace(change) else {
            continue;
        };
        if last.rev() >= rev {
            return Err(format!(
                "{rev:?} is out of order: it follows {:?}",
                last.rev()
            ));
        }
        let (create_revision, version) = match (last.is_tombstone(), change.is_tombstone()) {
            (true, true) => return Err(format!("{rev:?} deletes a key that is already deleted")),
            (false, true) => (0, 0),
            (true, false) => (change.main, 1),
            (false, false) => (last.create_revision, last.version + 1),
        };
        if (create_revision, version) != (change.create_revision, change.version) {
            return Err(format!("{change:?} cannot follow {last:?}"));
        }
    }
    Ok(())
}
