//! An index of the jobs that have ended while a successor waits for them.
//!
//! Queue steps read it, so it must depend only on the live keys.

use std::collections::BTreeSet;

use baton_recipes_core::job_queue::{Dir, Keys, PREFIX};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Predecessors {
    /// Number of keys in the `config/after/` of all queues.
    awaited: usize,
    /// The keys in `config/after/` whose job has no payload or is dead.
    ended: BTreeSet<String>,
}

impl Predecessors {
    /// Takes note of the creation or deletion of a key of any kind. `exists` reflects that change.
    pub fn update(&mut self, key: &[u8], is_live: bool, exists: impl Fn(&[u8]) -> bool) {
        let Some(rest) = key.strip_prefix(PREFIX.as_bytes()) else {
            return;
        };
        let Some(slash) = rest.iter().position(|byte| *byte == b'/') else {
            return;
        };
        let (queue, tail) = rest.split_at(slash);
        let id = match tail.strip_prefix(b"/config/after/") {
            Some(id) => {
                self.awaited = if is_live {
                    self.awaited + 1
                } else {
                    self.awaited - 1
                };
                Some(id)
            }
            None if self.awaited == 0 => None,
            None => tail
                .strip_prefix(b"/body/")
                .or(tail.strip_prefix(b"/dead/")),
        };
        let parse = |id| {
            Some((
                Keys::new(str::from_utf8(queue).ok()?).ok()?,
                str::from_utf8(id).ok()?,
            ))
        };
        let Some((keys, id)) = id.and_then(parse) else {
            return;
        };
        let (key, has) = (keys.path(Dir::Successor, id), |dir| {
            exists(&keys.key(dir, id))
        });
        match has(Dir::Successor) && (!has(Dir::Body) || has(Dir::Dead)) {
            true => self.ended.insert(key),
            false => self.ended.remove(&key),
        };
    }

    /// Returns the IDs of a queue's ended predecessors.
    pub fn ended(&self, keys: &Keys) -> impl Iterator<Item = &str> {
        let prefix = (!self.ended.is_empty()).then(|| keys.path(Dir::Successor, ""));
        prefix.into_iter().flat_map(|prefix| {
            let from = self.ended.range(prefix.clone()..);
            from.map_while(move |key| key.strip_prefix(&prefix))
        })
    }
}
