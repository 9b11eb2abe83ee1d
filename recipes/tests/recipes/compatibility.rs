//! Code that programs written against earlier releases contain. These tests fail by not compiling.

use baton_recipes::{Error, JobId, LeaderEvent, LossReason, Queue};

/// Release 0e87526 allowed this, so `LeaderEvent` can neither gain a variant nor become `#[non_exhaustive]`.
#[test]
fn a_match_on_leader_event_needs_no_wildcard() {
    let name = |event: LeaderEvent| match event {
        LeaderEvent::Elected(_) => "elected",
        LeaderEvent::Updated(_) => "updated",
        LeaderEvent::NoLeader { at: _ } => "no leader",
        LeaderEvent::Resynced => "resynced",
    };
    assert_eq!(name(LeaderEvent::NoLeader { at: 1 }), "no leader");
}

/// The upgrade step in `CHANGELOG.md`: one wildcard arm after the variants of release 0e87526.
#[test]
fn a_wildcard_is_all_that_an_old_match_on_loss_reason_needs() {
    let age = |reason: LossReason| match reason {
        LossReason::DeadlinePassed
        | LossReason::Revoked
        | LossReason::Closed
        | LossReason::Detached
        | LossReason::Removed
        | LossReason::Released => "old",
        _ => "new",
    };
    assert_eq!(age(LossReason::TimeLimit), "new");
}

/// `Queue::push` took `impl AsRef<[u8]>` in release 0e87526.
#[expect(dead_code, reason = "it only has to compile")]
async fn push_accepts_any_bytes(queue: &Queue, payload: impl AsRef<[u8]>) -> Result<JobId, Error> {
    queue.push(payload).await
}
