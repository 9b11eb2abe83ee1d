//! The replicated member list, with the attributes that each member publishes.

use std::collections::BTreeMap;

use baton_proto::etcdserverpb::Member;
use baton_proto::log::{Membership, Publish};

use crate::{RowChange, rows};

/// Members by id. Addresses and roles come from raft's membership, names and client addresses from
/// the members themselves.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Members {
    members: BTreeMap<u64, Member>,
    versions: BTreeMap<u64, String>,
}

impl Members {
    pub fn all(&self) -> &BTreeMap<u64, Member> {
        &self.members
    }

    /// Returns the version that the member published, if any.
    pub fn version(&self, id: u64) -> Option<&str> {
        self.versions.get(&id).map(String::as_str)
    }

    /// Applies a Raft membership. Returns the rows of added, changed and removed members.
    pub fn set(&mut self, membership: &Membership) -> Vec<RowChange> {
        let mut changed = Vec::new();
        for id in self
            .members
            .keys()
            .filter(|id| !membership.nodes.contains_key(id))
        {
            changed.push(rows::removed_member(*id));
            self.versions.remove(id);
        }
        self.members
            .retain(|id, _| membership.nodes.contains_key(id));
        for (id, node) in &membership.nodes {
            let is_new = !self.members.contains_key(id);
            let member = self.members.entry(*id).or_insert_with(|| Member {
                id: *id,
                ..Default::default()
            });
            let is_learner = !node.joins
                && !membership
                    .configs
                    .iter()
                    .any(|voters| voters.ids.contains(id));
            let role = (is_learner, node.is_observer);
            if is_new
                || member.peer_ur_ls != node.peer_urls
                || (member.is_learner, member.is_observer) != role
            {
                member.peer_ur_ls.clone_from(&node.peer_urls);
                (member.is_learner, member.is_observer) = role;
                changed.push(self.row(*id));
            }
        }
        changed
    }

    /// Stores the attributes that a member publishes. Ignores IDs that are not current members.
    pub fn publish(&mut self, publish: &Publish) -> Option<RowChange> {
        let member = self.members.get_mut(&publish.member_id)?;
        let same_version = self.versions.get(&publish.member_id) == Some(&publish.version);
        if same_version && member.name == publish.name && member.client_ur_ls == publish.client_urls
        {
            return None;
        }
        member.name.clone_from(&publish.name);
        member.client_ur_ls.clone_from(&publish.client_urls);
        self.versions
            .insert(publish.member_id, publish.version.clone());
        Some(self.row(publish.member_id))
    }

    pub fn restore(&mut self, member: Member, version: String) {
        if !version.is_empty() {
            self.versions.insert(member.id, version);
        }
        self.members.insert(member.id, member);
    }

    fn row(&self, id: u64) -> RowChange {
        rows::member(&self.members[&id], self.version(id).unwrap_or_default())
    }
}
