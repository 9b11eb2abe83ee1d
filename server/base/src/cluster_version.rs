//! The etcd version that the cluster reports: as in etcd, the version of its oldest member.

use std::fmt;

use baton_state_machine::State;

/// Major and minor version, displayed as `3.7`. Where etcd reports three components, the patch version is 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClusterVersion {
    major: u32,
    minor: u32,
}

impl ClusterVersion {
    /// Returns the lowest version that a member has published, or `None` if no member has published one.
    pub fn of(state: &State) -> Option<Self> {
        let members = state.members().keys();
        let versions = members.filter_map(|id| state.member_version(*id));
        versions.filter_map(Self::parse).min()
    }

    /// Parses `3.7`, `3.7.1`, or a published version such as `3.7.1+level.3`.
    pub fn parse(text: &str) -> Option<Self> {
        let version = text.split(['+', '-']).next()?;
        let numbers: Result<Vec<u32>, _> = version.split('.').map(str::parse).collect();
        match numbers.ok()?[..] {
            [major, minor] | [major, minor, _] => Some(Self { major, minor }),
            _ => None,
        }
    }

    /// Formats the version as etcd's storage version, such as `3.7.0`.
    pub fn to_storage_version(self) -> String {
        format!("{self}.0")
    }

    /// Returns the previous minor version, the only downgrade target that etcd allows.
    pub fn before(self) -> Option<Self> {
        let minor = self.minor.checked_sub(1)?;
        Some(Self { minor, ..self })
    }
}

impl fmt::Display for ClusterVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.major, self.minor)
    }
}

#[cfg(test)]
mod tests {
    use baton_proto::log::command::Op;
    use baton_proto::log::{Command, Membership, Node, Publish};

    use super::*;

    #[test]
    fn the_patch_version_is_optional() {
        let version = ClusterVersion { major: 3, minor: 7 };
        for text in ["3.7", "3.7.0", "3.7.1+level.3", "3.7.0-rc.1"] {
            assert_eq!(ClusterVersion::parse(text), Some(version), "{text}");
        }
        for text in ["", "3", "3.x", "3.7.1.0", "v3.7", "3.-7"] {
            assert_eq!(ClusterVersion::parse(text), None, "{text}");
        }
    }

    #[test]
    fn the_cluster_version_is_the_lowest_published_version() {
        let mut state = State::new();
        let nodes = (1..=3).map(|id| (id, Node::default())).collect();
        state.set_membership(&Membership {
            nodes,
            ..Membership::default()
        });
        assert_eq!(ClusterVersion::of(&state), None);
        let mut publish = |member_id, version: &str| {
            let op = Some(Op::Publish(Publish {
                member_id,
                version: version.to_owned(),
                ..Publish::default()
            }));
            let command = Command {
                op,
                ..Command::default()
            };
            state.apply(1, &command, None);
            ClusterVersion::of(&state).map(|version| version.to_string())
        };
        assert_eq!(publish(1, "3.7.1+level.3").as_deref(), Some("3.7"));
        assert_eq!(publish(2, "3.6.14+level.3").as_deref(), Some("3.6"));
        assert_eq!(publish(2, "3.10.0").as_deref(), Some("3.7"));
    }
}
