//! Tells clusters that were created with compaction under pressure from older ones, which keep their history by default.
//!
//! The founders mark the version that they publish, and every member that publishes later copies the mark. Older releases store a
//! version unchanged, so unlike a new kind of log entry, the mark prevents neither a mixed cluster nor a rollback. A cluster that
//! is restored from a backup is new: none of its members has published a version yet.

use baton_state_machine::State;

/// Build metadata in a published version. It must precede the feature level, which older releases expect at the end.
const MARK: &str = "+compacts";

/// Returns the versions that the members have published.
pub fn versions(state: &State) -> impl Iterator<Item = &str> {
    let members = state.members().keys();
    members.filter_map(|id| state.member_version(*id))
}

/// Whether the cluster compacts under pressure without being configured to.
pub fn compacts_by_default(state: &State) -> bool {
    versions(state).any(|version| version.contains(MARK))
}

/// Returns `version` as this member must publish it. `state` must be current, or an old cluster could look new.
pub fn version_to_publish(state: &State, version: &str) -> String {
    if versions(state).next().is_some() && !compacts_by_default(state) {
        return version.to_owned();
    }
    with_mark(version, MARK)
}

/// Inserts `mark` before the other build metadata of `version`.
pub fn with_mark(version: &str, mark: &str) -> String {
    let (release, metadata) = version.split_at(version.find('+').unwrap_or(version.len()));
    [release, mark, metadata].concat()
}

#[cfg(test)]
mod tests {
    use baton_proto::log::command::Op;
    use baton_proto::log::{Command, Membership, Node, Publish};

    use super::*;
    use crate::feature_level::{self, LEVEL};

    fn set_members(state: &mut State, ids: &[u64]) {
        state.set_membership(&Membership {
            nodes: ids.iter().map(|id| (*id, Node::default())).collect(),
            ..Membership::default()
        });
    }

    fn publish(state: &mut State, member_id: u64, version: String) {
        let publish = Publish {
            member_id,
            version,
            ..Publish::default()
        };
        let command = Command {
            op: Some(Op::Publish(publish)),
            ..Command::default()
        };
        state.apply(1, &command, None);
    }

    fn start(state: &mut State, member_id: u64) {
        let version = version_to_publish(state, &feature_level::published("3.7.1"));
        publish(state, member_id, version);
    }

    #[test]
    fn the_mark_outlives_the_founders() {
        let mut state = State::new();
        set_members(&mut state, &[1]);
        start(&mut state, 1);
        set_members(&mut state, &[1, 2]);
        start(&mut state, 2);
        set_members(&mut state, &[2]);
        start(&mut state, 2);
        assert!(compacts_by_default(&state));
        assert_eq!(feature_level::of_cluster(&state), LEVEL);
    }

    #[test]
    fn an_upgraded_cluster_gets_no_mark() {
        let mut state = State::new();
        set_members(&mut state, &[1, 2]);
        publish(&mut state, 1, "3.7.1+level.9".into());
        start(&mut state, 2);
        start(&mut state, 1);
        assert!(!compacts_by_default(&state));
    }
}
