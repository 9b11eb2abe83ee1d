//! Cluster feature levels, which gate new kinds of log entries during a rolling upgrade.
//!
//! All members must apply an entry identically, even if they run different releases. Each member
//! publishes the level of its release, and the cluster's level is the minimum. Each entry is
//! stamped with a level, which selects the rules by which it is applied. A member stops at an entry
//! above its own level, because skipping the entry would make it diverge.
//!
//! Entries are stamped with [`FLOOR`], below which the cluster accepts no writes. A new kind of
//! entry, or a field that changes an entry's effect, must be stamped with [`LEVEL`], and may be
//! proposed only once the cluster has reached that level.

use std::io;

use baton_proto::log::Command;
use baton_state_machine::State;
use bytes::Bytes;
use prost::Message;

use crate::config::BATON_VERSION;

/// Feature level of this release.
pub const LEVEL: u32 = 22;
/// Feature level of the previous release, which is the oldest that may run beside this one.
pub const FLOOR: u32 = 21;

/// Precedes the level in a member's published version.
const MARK: &str = "+level.";

/// Returns the version to publish, with the level as build metadata. Older releases store the string unchanged.
pub fn published(version: &str) -> String {
    let level = crate::chaos::feature_level().unwrap_or(LEVEL);
    format!("{version}{MARK}{level}")
}

/// Names the release that has `level`, for messages.
pub fn release(level: u32) -> &'static str {
    match level {
        LEVEL.. => BATON_VERSION,
        FLOOR => "0.1.5",
        _ => "a release before 0.1.5",
    }
}

/// Parses the level from a published version. The first release published none.
fn of(version: &str) -> u32 {
    let level = version
        .rfind('+')
        .and_then(|at| version[at..].strip_prefix(MARK));
    level.and_then(|level| level.parse().ok()).unwrap_or(0)
}

/// Returns a member's feature level, or `None` if the member has not started yet.
pub fn of_member(state: &State, id: u64) -> Option<u32> {
    state.member_version(id).map(of)
}

/// Returns the cluster's feature level: the minimum over the members that have started. A member
/// that is down counts with the level that it published last. A new cluster starts at the floor.
pub fn of_cluster(state: &State) -> u32 {
    let levels = crate::new_cluster::versions(state).map(of);
    levels.min().unwrap_or(FLOOR).min(LEVEL)
}

/// Returns the commands that share an entry, or else the entry's only command.
pub fn parts(entry: &Command) -> &[Command] {
    match entry.batch.is_empty() {
        true => std::slice::from_ref(entry),
        false => &entry.batch,
    }
}

/// Decodes the command of the log entry at `index`.
///
/// # Errors
/// The command is malformed or needs a newer release.
pub fn decode(index: u64, command: Bytes) -> io::Result<Command> {
    let unknown = |why: String| {
        io::Error::new(
            io::ErrorKind::InvalidData,
            format!(
                "entry {index} of the log was written by a later release: {why}. Restart this member on the same data \
                 directory with the release that the other members run"
            ),
        )
    };
    let command = Command::decode(command).map_err(|error| unknown(error.to_string()))?;
    let level = parts(&command)
        .iter()
        .fold(command.level, |level, it| level.max(it.level));
    if level > LEVEL {
        return Err(unknown(format!(
            "it requires feature level {level}, but this release supports up to level {LEVEL}"
        )));
    }
    if parts(&command).iter().any(|it| it.op.is_none()) {
        return Err(unknown(
            "its command type is unknown to this release".to_owned(),
        ));
    }
    Ok(command)
}

#[cfg(test)]
mod tests {
    use baton_proto::etcdserverpb::PutRequest;
    use baton_proto::log::command::Op;
    use baton_proto::log::{Membership, Node, Publish};

    use super::*;

    #[test]
    fn a_cluster_has_the_level_of_its_oldest_member() {
        let mut state = State::new();
        assert_eq!(of_cluster(&state), FLOOR);
        let nodes = (1..=2).map(|id| (id, Node::default())).collect();
        state.set_membership(&Membership {
            nodes,
            ..Membership::default()
        });
        let mut publish = |member_id, version: &str| {
            let publish = Publish {
                member_id,
                version: version.to_owned(),
                ..Publish::default()
            };
            let op = Some(Op::Publish(publish));
            state.apply(
                1,
                &Command {
                    op,
                    ..Command::default()
                },
                None,
            );
            of_cluster(&state)
        };
        assert_eq!(
            publish(1, &published("3.6.14")),
            LEVEL,
            "member 2 has not started and is assumed to match"
        );
        assert_eq!(
            publish(2, "3.6.14"),
            0,
            "member 2 runs a release without feature levels"
        );
        assert_eq!(publish(2, &published("3.6.14")), LEVEL);
    }

    #[test]
    fn newer_unknown_and_malformed_commands_are_rejected() {
        let put = Command {
            op: Some(Op::Put(PutRequest::default())),
            ..Command::default()
        };
        let decode = |command: &Command| decode(7, command.encode_to_vec().into());
        assert_eq!(decode(&put).unwrap(), put);
        let newer = Command {
            level: LEVEL + 1,
            ..put
        };
        assert!(decode(&newer).unwrap_err().to_string().contains("entry 7"));
        let batch = Command {
            batch: vec![newer],
            ..Command::default()
        };
        assert!(decode(&batch).is_err());
        // Field 99, as a later release might write it, and no known field.
        let unknown_kind = Bytes::from_static(&[0x9a, 0x06, 0]);
        assert!(super::decode(7, unknown_kind).is_err());
        assert!(super::decode(7, Bytes::from_static(b"\xff")).is_err());
    }
}
