//! The store of etcd's v2 API: a tree of files and directories, separate from the v3 keys and with its own index.
//!
//! Each change increments the index and appends an event to the [history]. The leader proposes expiries ([`V2Expire`]), so this
//! module reads no clock.
//!
//! | Table | Key | Value |
//! |---|---|---|
//! | Meta | `v2/event/` index (8 bytes) | `log.V2Event` |
//! | Meta | `v2/key` path | `log.V2Node` |

mod changes;
mod history;
mod listing;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use baton_proto::log::{V2Action, V2Change, V2Expire, V2Node};
use bytes::Bytes;
use prost::Message;

use crate::{RowChange, Table};
use history::History;
pub use listing::Listing;

/// Key prefix of the v2 store's rows.
pub(crate) const ROWS: &[u8] = b"v2/";
const EVENT: &[u8] = b"v2/event/";
const KEY: &[u8] = b"v2/key";

/// The directory for the v2 API's internal data. Clients cannot reach it, because path normalization removes `.`.
pub const USERS: &[u8] = b"/.";

/// Whether a path is internal.
pub fn is_private(path: &[u8]) -> bool {
    let below = path.strip_prefix(USERS);
    below.is_some_and(|below| below.is_empty() || below[0] == b'/')
}

/// etcd's v2 error codes.
pub mod code {
    #![allow(missing_docs)]
    pub const KEY_NOT_FOUND: u16 = 100;
    pub const COMPARE_FAILED: u16 = 101;
    pub const NOT_A_FILE: u16 = 102;
    pub const NOT_A_DIRECTORY: u16 = 104;
    pub const KEY_EXISTS: u16 = 105;
    pub const ROOT_IS_READ_ONLY: u16 = 107;
    pub const DIRECTORY_NOT_EMPTY: u16 = 108;
    pub const HISTORY_CLEARED: u16 = 401;
}

/// A v2 API error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// One of [`code`], or a code for an error that is detected before the store is accessed.
    pub code: u16,
    /// The offending key or value, as raw bytes.
    pub cause: Bytes,
    /// The index of the tree.
    pub index: u64,
}

/// The v2 nodes and their recent events.
#[derive(Clone, Debug, PartialEq)]
pub struct Tree {
    /// By their paths. The root is always there.
    nodes: BTreeMap<Bytes, V2Node>,
    /// Nodes with a TTL, as (expiration, created index, path).
    expiring: BTreeSet<(u64, u64, Bytes)>,
    history: History,
    /// Bytes of the rows.
    bytes: u64,
}

impl Default for Tree {
    fn default() -> Self {
        let root = V2Node {
            dir: true,
            ..V2Node::default()
        };
        Self {
            nodes: BTreeMap::from([(Bytes::new(), root)]),
            expiring: BTreeSet::new(),
            history: History::default(),
            bytes: 0,
        }
    }
}

impl Tree {
    /// Returns the index of the last change.
    pub fn index(&self) -> u64 {
        self.history.index()
    }

    /// Returns the node at a path.
    pub fn get(&self, path: &[u8]) -> Option<&V2Node> {
        self.nodes.get(path)
    }

    /// When the next key expires, in nanoseconds since 1970.
    pub fn next_expiration(&self) -> Option<u64> {
        self.expiring.first().map(|(expiration, ..)| *expiration)
    }

    /// Whether a change takes more room than what it replaces.
    pub fn grows_by(&self, change: &V2Change) -> bool {
        match change.action() {
            V2Action::Delete | V2Action::CompareAndDelete => false,
            _ => match self.nodes.get(&change.key).filter(|_| !change.in_order) {
                Some(node) => change.value.len() > node.value.as_ref().map_or(0, Bytes::len),
                None => true,
            },
        }
    }

    /// Number of nodes, without the root.
    pub(crate) fn node_count(&self) -> usize {
        self.nodes.len() - 1
    }

    /// Bytes of its rows.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// How many nodes a change removes, `limit` if there are more.
    pub(crate) fn removed_by(&self, change: &V2Change, limit: usize) -> usize {
        match change.action() {
            V2Action::Delete if change.recursive => self.below(&change.key).take(limit).count(),
            _ => 0,
        }
    }

    /// Counts the nodes that an expiry removes, capped at `limit`.
    pub(crate) fn removed_by_expiry(&self, expire: &V2Expire, limit: usize) -> usize {
        let due = self.expiring.iter();
        let due = due.take_while(|(expiration, ..)| *expiration <= expire.time);
        let removed = due.flat_map(|(.., key)| {
            let below = self.below(key).map(|_| ());
            std::iter::once(()).chain(below)
        });
        removed.take(limit).count()
    }

    /// Returns the node at a path, or an error that names the missing or non-directory component.
    fn find(&self, key: &[u8]) -> Result<&V2Node, Refusal> {
        if let Some(node) = self.nodes.get(key) {
            return Ok(node);
        }
        for above in parents(key) {
            match self.nodes.get(above) {
                None => return Err(self.refusal(code::KEY_NOT_FOUND, above)),
                Some(node) if !node.dir => {
                    return Err(self.refusal(code::NOT_A_DIRECTORY, above));
                }
                Some(_) => {}
            }
        }
        Err(self.refusal(code::KEY_NOT_FOUND, key))
    }

    /// Iterates over all descendants of a directory.
    fn below(&self, key: &[u8]) -> impl Iterator<Item = (&Bytes, &V2Node)> {
        let (first, end) = (with(key, b'/'), directory_end(key));
        self.nodes
            .range::<[u8], _>((Bound::Included(&first[..]), Bound::Excluded(&end[..])))
    }

    fn refusal(&self, code: u16, cause: &[u8]) -> Refusal {
        Refusal {
            code,
            cause: Bytes::copy_from_slice(cause),
            index: self.index(),
        }
    }

    fn insert(&mut self, node: V2Node) -> RowChange {
        let row = row_of(&node);
        self.bytes += row.bytes();
        if let Some(expiration) = node.expiration {
            let expiring = (expiration, node.created_index, node.key.clone());
            self.expiring.insert(expiring);
        }
        if let Some(before) = self.nodes.insert(node.key.clone(), node) {
            self.forget(&before);
        }
        row
    }

    fn remove(&mut self, key: &[u8]) -> Option<RowChange> {
        let node = self.nodes.remove(key)?;
        self.forget(&node);
        Some(RowChange {
            value: None,
            ..row_of(&V2Node {
                key: node.key,
                ..V2Node::default()
            })
        })
    }

    /// Removes a node's size and expiry bookkeeping. Another node may already have replaced it.
    fn forget(&mut self, node: &V2Node) {
        self.bytes -= (KEY.len() + node.key.len() + node.encoded_len()) as u64;
        if let Some(expiration) = node.expiration {
            let now = self.nodes.get(&node.key);
            let is_same = now.is_some_and(|now| {
                (now.expiration, now.created_index) == (node.expiration, node.created_index)
            });
            if !is_same {
                let expiring = (expiration, node.created_index, node.key.clone());
                self.expiring.remove(&expiring);
            }
        }
    }

    /// Loads a row. Node rows must arrive in path order.
    pub(crate) fn restore(&mut self, key: &[u8], value: Bytes) -> Result<(), &'static str> {
        if let Some(index) = key.strip_prefix(EVENT) {
            self.bytes += (key.len() + value.len()) as u64;
            return self.history.restore(index, value);
        }
        let path = key.strip_prefix(KEY).ok_or("unknown row type")?;
        let node = V2Node::decode(value).map_err(|_| "invalid v2 node")?;
        let above = parent(path).and_then(|above| self.nodes.get(above));
        if node.key != path || !above.is_some_and(|above| above.dir) {
            return Err("the v2 node does not match the row key, or has no parent directory");
        }
        self.insert(node);
        Ok(())
    }

    /// Checks its parts against each other, visiting all of it.
    pub(crate) fn check(&self) -> Result<(), String> {
        let mut bytes = self.history.bytes();
        let mut expiring = 0;
        for (path, node) in self.nodes.iter().filter(|(path, _)| !path.is_empty()) {
            let above = parent(path).and_then(|above| self.nodes.get(above));
            if node.key != path || !above.is_some_and(|above| above.dir) {
                return Err(format!(
                    "{node:?} is stored at {path:?}, which is not its key or has no parent directory"
                ));
            }
            if node.dir == node.value.is_some() || node.modified_index > self.index() {
                return Err(format!("{node:?} has an invalid value or modified index"));
            }
            if let Some(expiration) = node.expiration {
                expiring += 1;
                let due = (expiration, node.created_index, path.clone());
                if !self.expiring.contains(&due) {
                    return Err(format!("{node:?} is missing from the expiry queue"));
                }
            }
            bytes += row_of(node).bytes();
        }
        if (bytes, expiring) != (self.bytes, self.expiring.len()) {
            return Err(format!(
                "the rows have {bytes} bytes and {expiring} expiring nodes, but the tracked counts are {} and {}",
                self.bytes,
                self.expiring.len()
            ));
        }
        Ok(())
    }
}

fn row_of(node: &V2Node) -> RowChange {
    RowChange {
        table: Table::Meta,
        key: [KEY, &node.key].concat().into(),
        value: Some(node.encode_to_vec().into()),
    }
}

/// The path of the directory that a node is in. The root is in none.
fn parent(key: &[u8]) -> Option<&[u8]> {
    let slash = key.iter().rposition(|byte| *byte == b'/')?;
    Some(&key[..slash])
}

/// The paths of all directories above a node but the root, from the top.
fn parents(key: &[u8]) -> impl Iterator<Item = &[u8]> {
    let slashes = key.iter().enumerate().skip(1);
    let slashes = slashes.filter(|(_, byte)| **byte == b'/');
    slashes.map(|(at, _)| &key[..at])
}

/// Returns the exclusive upper bound of the paths in directory `key`.
fn directory_end(key: &[u8]) -> Vec<u8> {
    with(key, b'/' + 1)
}

fn with(key: &[u8], byte: u8) -> Vec<u8> {
    [key, &[byte]].concat()
}
