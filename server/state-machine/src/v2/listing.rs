//! Incremental reads of v2 nodes and directories.

use std::collections::BTreeMap;
use std::ops::Bound;

use baton_proto::log::{V2Action, V2Event, V2Node};
use bytes::Bytes;

use super::{Refusal, Tree, directory_end, is_private, parents, with};

/// An incremental read of a node and, for a directory, its contents. Nodes that change between steps are reread, so the
/// result is consistent as of the last step.
#[derive(Debug)]
pub struct Listing {
    key: Bytes,
    is_recursive: bool,
    /// The tree's index at the last step.
    index: u64,
    /// Where the next step begins.
    next: Bound<Bytes>,
    found: BTreeMap<Bytes, V2Node>,
}

impl Listing {
    /// Lists all descendants if `is_recursive`, otherwise one level. Hidden nodes are omitted.
    pub fn new(key: Bytes, is_recursive: bool) -> Self {
        Self {
            next: Bound::Included(with(&key, b'/').into()),
            key,
            is_recursive,
            index: 0,
            found: BTreeMap::new(),
        }
    }

    /// Visits up to `limit` more nodes. Returns true when the listing is complete.
    ///
    /// # Errors
    /// There is no such node, or not any more.
    pub fn step(&mut self, tree: &Tree, limit: usize) -> Result<bool, Refusal> {
        let node = tree.find(&self.key)?;
        if self.index != 0 {
            match tree.since(self.index + 1) {
                Ok(events) => events.for_each(|event| self.correct(tree, event)),
                // The history no longer covers the changes, so start over.
                Err(_) => *self = Self::new(self.key.clone(), self.is_recursive),
            }
        }
        self.index = tree.index();
        self.found.insert(self.key.clone(), node.clone());
        if !node.dir {
            return Ok(true);
        }
        let end = Bytes::from(directory_end(&self.key));
        let range = |next| tree.nodes.range((next, Bound::Excluded(end.clone())));
        let mut rest = range(self.next.clone());
        for _ in 0..limit {
            let Some((key, node)) = rest.next() else {
                return Ok(true);
            };
            match self.left_out(key) {
                Some(above) if above == key => self.next = Bound::Excluded(key.clone()),
                Some(above) => {
                    self.next = Bound::Included(directory_end(above).into());
                    rest = range(self.next.clone());
                }
                None => {
                    self.next = Bound::Excluded(key.clone());
                    self.found.insert(key.clone(), node.clone());
                }
            }
        }
        Ok(false)
    }

    /// Rereads the nodes that an event changed.
    fn correct(&mut self, tree: &Tree, event: &V2Event) {
        let Some(node) = &event.node else {
            return;
        };
        if node.dir && matches!(event.action(), V2Action::Delete | V2Action::Expire) {
            let first = Bytes::from(with(&node.key, b'/'));
            let gone = self
                .found
                .range(first..Bytes::from(directory_end(&node.key)));
            for key in gone.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
                self.found.remove(&key);
            }
        }
        // The event may have created parent directories.
        for path in parents(&node.key).chain([&node.key[..]]) {
            let below = path.strip_prefix(&self.key[..]);
            let is_shown =
                below.is_some_and(|below| below.starts_with(b"/")) && self.left_out(path).is_none();
            match tree.nodes.get(path) {
                Some(now) if is_shown => drop(self.found.insert(now.key.clone(), now.clone())),
                _ => drop(self.found.remove(path)),
            }
        }
    }

    /// Returns the shortest prefix of a descendant's path whose contents are omitted because it is hidden or too deep.
    fn left_out<'a>(&self, path: &'a [u8]) -> Option<&'a [u8]> {
        let mut begin = self.key.len() + 1;
        loop {
            let is_hidden = path[begin..].starts_with(b"_") || is_private(&path[begin - 1..]);
            let slash = path[begin..].iter().position(|byte| *byte == b'/');
            match slash.map(|at| begin + at) {
                None => return is_hidden.then_some(path),
                Some(end) if is_hidden || !self.is_recursive => return Some(&path[..end]),
                Some(end) => begin = end + 1,
            }
        }
    }

    /// Returns the nodes with their depths, in preorder and sorted by path.
    pub fn into_nodes(self) -> Vec<(usize, V2Node)> {
        let own = self.key.len();
        let found = self.found.into_values();
        let found = found.map(|node| (parts(&node.key[own..]).count() - 1, node));
        let mut nodes: Vec<_> = found.collect();
        nodes.sort_by(|(_, a), (_, b)| parts(&a.key[own..]).cmp(parts(&b.key[own..])));
        nodes
    }
}

fn parts(path: &[u8]) -> impl Iterator<Item = &[u8]> {
    path.split(|byte| *byte == b'/')
}

impl Tree {
    /// A whole [`Listing`] at once.
    ///
    /// # Errors
    /// There is no such node.
    pub fn list(&self, key: &[u8], is_recursive: bool) -> Result<Vec<(usize, V2Node)>, Refusal> {
        let mut listing = Listing::new(Bytes::copy_from_slice(key), is_recursive);
        while !listing.step(self, usize::MAX)? {}
        Ok(listing.into_nodes())
    }
}
