//! Rebuilds etcd's member list from its last Raft snapshot and the membership changes after it.
//!
//! The database has a member list too, but before 3.6 etcd does not rely on it, and it can be wrong: a restore by etcd 3.4 keeps
//! the members of the old cluster there. Every release writes the members into its snapshots, as part of the v2 store.

use std::collections::{BTreeMap, BTreeSet};

use baton_proto::log::{Membership, Node, membership::Voters};
use prost::Message;
use serde::Deserialize;

use super::wal::ConfChange;

/// Types of a [`ConfChange`].
pub(super) const ADD: i32 = 0;
pub(super) const REMOVE: i32 = 1;
pub(super) const UPDATE: i32 = 2;
pub(super) const ADD_LEARNER: i32 = 3;

/// A `.snap` file.
#[derive(Clone, PartialEq, Message)]
pub(super) struct SnapshotFile {
    #[prost(uint32, tag = "1")]
    pub crc: u32,
    /// An encoded [`RaftSnapshot`].
    #[prost(bytes = "vec", tag = "2")]
    pub data: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct RaftSnapshot {
    /// A [`V2Store`], as JSON.
    #[prost(bytes = "vec", tag = "1")]
    pub data: Vec<u8>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct V2Store {
    root: V2Node,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct V2Node {
    value: String,
    children: Option<BTreeMap<String, V2Node>>,
}

impl V2Node {
    fn child(&self, name: &str) -> Option<&Self> {
        self.children.as_ref()?.get(name)
    }

    /// Lists the directory at `path`, which need not exist.
    fn list(&self, path: &[&str]) -> impl Iterator<Item = (&String, &Self)> {
        let directory = path.iter().try_fold(self, |node, name| node.child(name));
        let children = directory.and_then(|node| node.children.as_ref());
        children.into_iter().flatten()
    }
}

/// A member's Raft attributes, in a snapshot or a membership change.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Attributes {
    #[serde(rename = "peerURLs")]
    peer_urls: Option<Vec<String>>,
    is_learner: bool,
    is_promote: bool,
}

impl Attributes {
    fn parse(json: &[u8]) -> Result<Self, String> {
        serde_json::from_slice(json).map_err(|error| format!("a member is malformed: {error}"))
    }

    fn urls(&self) -> &[String] {
        self.peer_urls.as_deref().unwrap_or_default()
    }
}

/// The members of an etcd cluster.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Members {
    current: BTreeMap<u64, Attributes>,
    removed: BTreeSet<u64>,
}

impl Members {
    /// Parses a `.snap` file. Also returns whether it has keys of the v2 API.
    pub fn from_snapshot(file: &[u8]) -> Result<(Self, bool), String> {
        let file = SnapshotFile::decode(file).map_err(|error| error.to_string())?;
        if crc32c::crc32c(&file.data) != file.crc {
            return Err("its checksum is wrong".to_owned());
        }
        let snapshot = RaftSnapshot::decode(&file.data[..]).map_err(|error| error.to_string())?;
        let V2Store { root } = serde_json::from_slice(&snapshot.data)
            .map_err(|error| format!("its member list is malformed: {error}"))?;
        let id = |hex: &str| {
            u64::from_str_radix(hex, 16).map_err(|_| format!("{hex:?} is not a valid member ID"))
        };
        let mut members = Self::default();
        for (hex, member) in root.list(&["0", "members"]) {
            let json = member.child("raftAttributes").map_or("", |it| &it.value);
            let attributes = Attributes::parse(json.as_bytes())?;
            members.current.insert(id(hex)?, attributes);
        }
        for (hex, _) in root.list(&["0", "removed_members"]) {
            members.removed.insert(id(hex)?);
        }
        let has_v2_keys = root.list(&["1"]).next().is_some();
        Ok((members, has_v2_keys))
    }

    /// Applies a committed change, unless etcd rejected it when it applied it.
    ///
    /// The limit on learners depends on etcd's flags, so a new learner counts only if it is in `recorded`: the IDs of all current
    /// and removed members in the database.
    pub fn apply(&mut self, change: &ConfChange, recorded: &BTreeSet<u64>) -> Result<(), String> {
        let id = change.member_id;
        if change.kind == REMOVE {
            if self.current.remove(&id).is_some() {
                self.removed.insert(id);
            }
            return Ok(());
        }
        let new = Attributes::parse(&change.context)?;
        let mut others = self.current.iter().filter(|(other, _)| **other != id);
        let is_url_taken =
            others.any(|(_, other)| other.urls().iter().any(|url| new.urls().contains(url)));
        match (change.kind, self.current.get_mut(&id)) {
            (ADD | ADD_LEARNER, Some(member)) if new.is_promote => member.is_learner = false,
            (ADD | ADD_LEARNER, None) => {
                let is_rejected = new.is_promote
                    || is_url_taken
                    || self.removed.contains(&id)
                    || (new.is_learner && !recorded.contains(&id));
                if !is_rejected {
                    self.current.insert(id, new);
                }
            }
            (UPDATE, Some(member)) if !is_url_taken => member.peer_urls = new.peer_urls,
            (ADD | ADD_LEARNER | UPDATE, _) => {}
            (kind, _) => return Err(format!("a membership change has the unknown type {kind}")),
        }
        Ok(())
    }

    /// Returns the members as a Raft membership.
    pub fn membership(&self) -> Membership {
        let voters = self.current.iter().filter(|(_, it)| !it.is_learner);
        let nodes = self.current.iter().map(|(id, member)| {
            let peer_urls = member.urls().to_vec();
            (
                *id,
                Node {
                    peer_urls,
                    ..Node::default()
                },
            )
        });
        Membership {
            configs: vec![Voters {
                ids: voters.map(|(id, _)| *id).collect(),
            }],
            nodes: nodes.collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Applies `changes` to a cluster of member 1 at URL "a", and describes the result. Only learner 2 is in the database.
    fn after(changes: &[(i32, u64, &str)]) -> String {
        let mut members = Members::default();
        for (kind, member_id, context) in [(ADD, 1, r#"{"peerURLs":["a"]}"#)].iter().chain(changes)
        {
            let change = ConfChange {
                kind: *kind,
                member_id: *member_id,
                context: context.as_bytes().to_vec(),
            };
            members.apply(&change, &BTreeSet::from([2])).unwrap();
        }
        let Membership { configs, nodes } = members.membership();
        let nodes = nodes.iter().map(|(id, node)| {
            let role = if configs[0].ids.contains(id) { "" } else { "?" };
            format!("{id}{}{role}", node.peer_urls.concat())
        });
        nodes.collect::<Vec<_>>().join(" ")
    }

    const AT_B: &str = r#"{"id":2,"peerURLs":["b"],"name":"n"}"#;
    const LEARNER: &str = r#"{"peerURLs":["b"],"isLearner":true}"#;
    const PROMOTE: &str = r#"{"peerURLs":null,"isPromote":true}"#;

    #[test]
    fn accepted_changes_are_applied() {
        assert_eq!(after(&[(ADD, 2, AT_B)]), "1a 2b");
        assert_eq!(after(&[(ADD_LEARNER, 2, LEARNER)]), "1a 2b?");
        assert_eq!(
            after(&[(ADD_LEARNER, 2, LEARNER), (ADD, 2, PROMOTE)]),
            "1a 2b"
        );
        assert_eq!(after(&[(UPDATE, 1, AT_B)]), "1b");
        assert_eq!(after(&[(ADD, 2, AT_B), (REMOVE, 1, "")]), "2b");
    }

    #[test]
    fn changes_that_etcd_rejected_are_skipped() {
        assert_eq!(after(&[(ADD, 1, AT_B)]), "1a");
        assert_eq!(after(&[(ADD, 2, AT_B), (ADD, 3, AT_B)]), "1a 2b");
        assert_eq!(after(&[(ADD, 2, AT_B), (UPDATE, 1, AT_B)]), "1a 2b");
        assert_eq!(
            after(&[(ADD, 2, AT_B), (REMOVE, 2, ""), (ADD, 2, AT_B)]),
            "1a"
        );
        assert_eq!(after(&[(ADD_LEARNER, 3, LEARNER)]), "1a");
        assert_eq!(after(&[(ADD, 2, PROMOTE), (UPDATE, 2, AT_B)]), "1a");
    }
}
