//! Cluster feature levels, which gate new kinds of log entries during a rolling upgrade.
//!
//! All members must apply an entry identically, even if they run different releases. Each member publishes the level of its release,
//! and the cluster's level is the minimum. A new kind of entry, or a field that changes an entry's effect, belongs to a new level and
//! is proposed only once the cluster has reached it. A member that meets an entry above its own level stops, because skipping the
//! entry would make it diverge.
//!
//! Level 0 stands for releases that publish no level and skip unknown entries.

use std::io;

use baton_proto::log::Command;
use baton_proto::log::command::Op;
use baton_recipes_core::hold_ids;
use baton_state_machine::{State, v2};
use bytes::Bytes;
use prost::Message;

/// Feature level of this release.
pub const LEVEL: u32 = 21;
/// First feature level that supports authentication.
pub const WITH_USERS: u32 = 2;
/// First feature level that supports membership changes.
pub const WITH_MEMBERS: u32 = 3;
/// First feature level that identifies a diverged member, and records the auth revision at which a caller was authenticated.
pub const WITH_DATA_CHECKS: u32 = 4;
/// First feature level that supports etcd's v2 keyspace.
pub const WITH_V2: u32 = 5;
/// First feature level that supports v2 authentication. Older releases would list v2 users as keys and serve any client.
pub const WITH_V2_USERS: u32 = 6;
/// First feature level that supports write guards, request deduplication, sub-second leases and hold history.
pub const WITH_GUARDS: u32 = 7;
/// First feature level that deduplicates calls whose writes depend on their reads.
pub const WITH_CALLS: u32 = 8;
/// First feature level that revokes a call's lease when the call ends.
pub const WITH_ENDED_LEASES: u32 = 9;
/// First feature level that supports automatic divergence detection and revision bumps.
pub const WITH_DIVERGENCE_CHECKS: u32 = 10;
/// First feature level at which keys that the server attaches to a lease need no permission from the lease's owner.
pub const WITH_SERVER_KEYS: u32 = 10;
/// First feature level that supports quotas and the storage reserve.
pub const WITH_QUOTAS: u32 = 11;
/// First feature level at which the state machine chooses the jobs to claim.
pub const WITH_QUEUE_STEPS: u32 = 12;
/// First feature level that supports client-renewed sessions. Older releases would report deadlocks between their independent holds.
pub const WITH_SESSIONS: u32 = baton_state_machine::NUMBERED_WRITERS_LEVEL;
/// First feature level at which a session is bound to its user and auth token.
pub const WITH_SESSION_BINDINGS: u32 = 14;
/// First feature level at which a session's hold can be a candidate with a priority. Older releases would report it as the leader.
pub const WITH_SESSION_PRIORITIES: u32 = 14;
/// First feature level at which each user has its own request IDs, and a late retry fails instead of taking effect again.
pub const WITH_SCOPED_REQUEST_IDS: u32 = baton_state_machine::SCOPED_REQUEST_IDS_LEVEL;
/// First feature level at which job metadata counts toward a byte quota.
pub const WITH_QUOTA_METADATA: u32 = baton_state_machine::QUOTA_METADATA_LEVEL;
/// First feature level that supports the options of jobs and policies, follow-ups, enforced time limits and shard failures.
pub const WITH_JOB_OPTIONS: u32 = 14;
/// First feature level at which the state machine adds to a counter.
pub const WITH_COUNTER_ADDITIONS: u32 = 15;
/// First feature level that supports permanent non-voting members.
pub const WITH_OBSERVERS: u32 = 15;
/// First feature level at which the membership has an expected size, and learners that autopilot promotes.
pub const WITH_AUTOPILOT: u32 = 16;
/// First feature level at which queue steps name the version of their rules.
pub const WITH_QUEUE_RULES: u32 = 17;
/// First feature level at which several commands can share a log entry.
pub const WITH_BATCHES: u32 = 17;
/// First feature level at which a hold ID can have a tombstone. Older releases would accept the ID.
pub const WITH_HOLD_TOMBSTONES: u32 = baton_state_machine::HOLD_TOMBSTONES_LEVEL;
/// First feature level at which taken-over markers are deleted. Older releases could miss one.
pub const WITH_MARKER_EXPIRY: u32 = 18;
/// First feature level at which autopilot promotes only up to the expected size.
pub const WITH_STANDBYS: u32 = 18;
/// First feature level with commands that open a session, and that acquire and release its holds.
pub const WITH_SESSION_COMMANDS: u32 = 19;
/// First feature level with tenants, sets, supersession and an isolation budget.
pub const WITH_JOB_RELATIONS: u32 = 20;
/// First feature level at which an overfilled queue withholds its sources' claims, and a batch can
/// be empty.
pub const WITH_JOB_PIPELINES: u32 = baton_recipes_core::job_queue::step::RULES_LEVEL;

/// Precedes the level in a member's published version.
const MARK: &str = "+level.";

/// Returns the version to publish, with the level as build metadata. Older releases store the string unchanged.
pub fn published(version: &str) -> String {
    let level = crate::chaos::feature_level().unwrap_or(LEVEL);
    format!("{version}{MARK}{level}")
}

/// Parses the level from a published version.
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

/// Returns the cluster's feature level, the minimum over all members. A member that has not started yet counts as level 0, unless
/// the started members support membership changes: then it is assumed to match them. With authentication enabled the level is at
/// least [`WITH_USERS`], because an older member would have stopped at the entry that enabled it.
pub fn of_cluster(state: &State) -> u32 {
    let mut versions = state.members().keys().map(|id| state.member_version(*id));
    let lowest = versions.clone().flatten().map(of).min().unwrap_or(0);
    let lowest = match lowest >= WITH_MEMBERS || versions.all(|it| it.is_some()) {
        true => lowest,
        false => 0,
    };
    if state.auth().is_enabled() {
        lowest.max(WITH_USERS)
    } else {
        lowest
    }
}

/// Returns the minimum level that can apply `op`.
pub fn needed_by(op: &Op) -> u32 {
    match op {
        Op::Txn(txn) if hold_ids::changes_tombstones(txn) => WITH_HOLD_TOMBSTONES,
        Op::Put(_)
        | Op::DeleteRange(_)
        | Op::Txn(_)
        | Op::Compact(_)
        | Op::LeaseGrant(_)
        | Op::LeaseRevoke(_)
        | Op::Alarm(_)
        | Op::Publish(_)
        | Op::Expire(_)
        | Op::BeginStateHash(_) => 0,
        Op::AuthEnable(_)
        | Op::AuthDisable(_)
        | Op::UserAdd(_)
        | Op::UserDelete(_)
        | Op::UserChangePassword(_)
        | Op::UserGrantRole(_)
        | Op::UserRevokeRole(_)
        | Op::RoleAdd(_)
        | Op::RoleDelete(_)
        | Op::RoleGrantPermission(_)
        | Op::RoleRevokePermission(_)
        | Op::AssignToken(_) => WITH_USERS,
        Op::DataDiffers(found) if found.bump_revision_by == 0 => WITH_DATA_CHECKS,
        Op::DataDiffers(_) | Op::BumpRevision(_) | Op::Invalidate(_) => WITH_DIVERGENCE_CHECKS,
        Op::V2Change(change) if v2::is_private(&change.key) => WITH_V2_USERS,
        Op::V2Change(_) | Op::V2Expire(_) => WITH_V2,
        Op::AddGuard(_) | Op::RemoveGuard(_) | Op::GrantLease(_) | Op::KeepHistory(_) => {
            WITH_GUARDS
        }
        Op::EndLeases(_) => WITH_ENDED_LEASES,
        Op::SetQuota(_) | Op::RemoveQuota(_) => WITH_QUOTAS,
        Op::QueueStep(step) if step.rules > 0 => step.rules,
        Op::QueueStep(step) if step.has_job_options => WITH_JOB_OPTIONS,
        Op::QueueStep(_) => WITH_QUEUE_STEPS,
        Op::BindSession(_) => WITH_SESSION_BINDINGS,
        Op::AddToCounter(_) => WITH_COUNTER_ADDITIONS,
        Op::OpenSession(_) | Op::AcquireHold(_) | Op::ReleaseHold(_) => WITH_SESSION_COMMANDS,
    }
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
    use baton_proto::log::{Membership, Node, Publish};

    use super::*;

    #[test]
    fn a_cluster_has_the_level_of_its_oldest_member() {
        let mut state = State::new();
        assert_eq!(of_cluster(&state), 0);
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
            publish(1, "3.6.14+level.2"),
            0,
            "member 2 has not published a version"
        );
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
