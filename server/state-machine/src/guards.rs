//! Write guards: only the holder of a lock may change keys under a guarded prefix.
//!
//! A request proves that it holds the lock either with a fencing token or with a transaction condition on the create revision of the
//! holder's key. The proof is checked *when the entry is applied*, so a holder that was paused and lost the lock cannot write,
//! whichever client it uses.
//!
//! Lease expiry and revocation always delete the attached keys, because attaching them required the lock. A member's internal writes
//! are exempt as well.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::prefixes::prefixes_of;
use crate::visits::Counted;
use crate::{KeyRange, RowChange, rows};

/// All guards.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Guards {
    /// Lock names by guarded prefix.
    locks: BTreeMap<Bytes, Bytes>,
    /// Bytes of their rows.
    bytes: u64,
}

impl Guards {
    pub fn is_empty(&self) -> bool {
        self.locks.is_empty()
    }

    pub fn contains(&self, prefix: &Bytes) -> bool {
        self.locks.contains_key(prefix)
    }

    pub fn all(&self) -> impl Iterator<Item = (&Bytes, &Bytes)> {
        self.locks.iter().counted()
    }

    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Sets the lock of a prefix, or removes the guard. Returns the row.
    pub fn set(&mut self, prefix: &Bytes, lock: Option<Bytes>) -> RowChange {
        let before = match &lock {
            Some(lock) => self.locks.insert(prefix.clone(), lock.clone()),
            None => self.locks.remove(prefix),
        };
        if before.is_some() {
            self.bytes -= rows::guard(prefix, before).bytes();
        }
        let row = rows::guard(prefix, lock);
        if row.value.is_some() {
            self.bytes += row.bytes();
        }
        row
    }

    /// Returns the guards whose prefixes overlap `range`.
    pub fn over<'a>(&'a self, range: &KeyRange) -> Vec<(&'a Bytes, &'a Bytes)> {
        let start = range.start();
        let mut found: Vec<_> = prefixes_of(&self.locks, start).collect();
        if !range.is_single() {
            let inside = self.locks.range::<[u8], _>(range.bounds());
            found.extend(inside.filter(|(prefix, _)| *prefix != start));
        }
        found
    }

    /// Whether guarding `prefix` would make `lock` impossible to acquire: its wait queue would be under that guard, directly
    /// or through a chain of other guards.
    pub fn would_lock_out<'a>(&'a self, prefix: &Bytes, lock: &'a Bytes) -> bool {
        let mut looked_at: Vec<&'a Bytes> = Vec::new();
        let mut left = vec![lock];
        while let Some(lock) = left.pop() {
            if looked_at.contains(&lock) {
                continue;
            }
            looked_at.push(lock);
            let line = [lock, &b"/"[..]].concat();
            if line.starts_with(prefix) || prefix.starts_with(&line) {
                return true;
            }
            let line = KeyRange::new(line.into(), Bytes::new());
            left.extend(self.over(&line).into_iter().map(|(_, lock)| lock));
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every text of up to three letters.
    fn texts() -> Vec<Bytes> {
        let mut texts = vec![Vec::new()];
        for from in 0.. {
            if texts[from].len() == 3 {
                break;
            }
            let longer = |letter: u8| [&texts[from][..], &[letter]].concat();
            let longer = b"abc".map(longer);
            texts.extend(longer);
        }
        texts.into_iter().map(Bytes::from).collect()
    }

    #[test]
    fn the_guards_over_a_range_are_those_that_share_a_key_with_it() {
        let texts = texts();
        for step in 1..7 {
            let mut guards = Guards::default();
            for prefix in texts.iter().skip(1).step_by(step) {
                guards.set(prefix, Some(prefix.clone()));
            }
            for (start, end) in texts
                .iter()
                .flat_map(|start| texts.iter().map(move |end| (start, end)))
            {
                let range = KeyRange::new(start.clone(), end.clone());
                if range.is_empty() {
                    continue;
                }
                let mut found: Vec<_> = guards.over(&range).into_iter().map(|(p, _)| p).collect();
                found.sort();
                let shares = |prefix: &&Bytes| start.starts_with(prefix) || range.contains(prefix);
                let expected: Vec<_> = guards.locks.keys().filter(shares).collect();
                assert_eq!(found, expected, "{range:?}");
            }
        }
    }
}
