//! Permissions, write guards, quotas and alarms apply to steps as they do to transactions.

use baton_proto::authpb::permission::Type::Readwrite;
use baton_proto::etcdserverpb::alarm_request::AlarmAction;
use baton_proto::etcdserverpb::{AlarmRequest, AlarmType};
use baton_proto::log::{AddGuard, Command, QueueWrite, QuotaLimits, QuotaSubject, SetQuota};
use baton_state_machine::{ApplyError, QUOTA_METADATA_LEVEL};

use super::*;
use crate::auth::{allow, caller, with_auth_enabled};
use crate::world::{command, leased};

fn acknowledge_with_result(jobs: &[pb::Job], key: &str) -> QueueStep {
    let mut step = finish(jobs, Action::Acknowledge);
    step.finish[0].results.push(QueueWrite {
        key: bytes(key),
        value: bytes("v"),
        is_delete: false,
    });
    step
}

/// `ann` may use the queue, and `bob` may only push plain jobs.
fn with_users() -> World {
    let mut world = with_auth_enabled();
    world.apply(grant(LEASE, 60));
    for (role, name) in [("ann", "q"), ("bob", "q/job")] {
        let [start, end] = ['/', '0'].map(|last| format!("baton.recipes/queue/{name}{last}"));
        world.apply(allow(role, Readwrite, &start, &end));
    }
    world
}

#[test]
fn a_follow_up_needs_the_permissions_of_a_push() {
    let mut world = with_users();
    world.caller = caller("ann");
    world.step(push([job("a")]));
    let mut step = super::completion::continue_with(&world.take(1), [job("b")]);
    step.finish[0].follow_ups[0].queue = "other".into();
    assert_eq!(world.rejected(step), ApplyError::PermissionDenied);
}

#[test]
fn a_producer_with_narrow_permissions_can_only_push() {
    let mut world = with_users();
    world.caller = caller("bob");
    world.step(push([job("a")]));
    let delayed = QueuePush {
        due: NOW,
        ..job("b")
    };
    let elsewhere = QueueStep {
        queue: "other".into(),
        ..push([job("c")])
    };
    let lost = finish(&[pb::Job::default()], Action::Acknowledge);
    for step in [claim(1), push([delayed]), elsewhere, lost] {
        assert_eq!(world.rejected(step), ApplyError::PermissionDenied);
    }
}

#[test]
fn a_worker_needs_permission_for_its_results_and_its_lease() {
    let mut world = with_users();
    world.apply(grant(8, 60));
    world.apply(leased("secret", "", 8));
    world.caller = caller("ann");
    world.step(push([job("a"), job("b")]));
    let jobs = world.take(1);
    let foreign = QueueStep {
        claims: vec![worker(8, 1)],
        ..step()
    };
    for step in [acknowledge_with_result(&jobs, "z"), foreign] {
        assert_eq!(world.rejected(step), ApplyError::PermissionDenied);
    }
    world.step(acknowledge_with_result(&jobs, "a/result"));
}

#[test]
fn results_are_subject_to_write_guards() {
    let mut world = world();
    world.apply(AddGuard {
        prefix: bytes("state/"),
        lock: bytes("lock"),
    });
    world.apply(leased("lock/7", "", LEASE));
    let token = world.state.revision();
    world.caller = Some(Caller::default());
    world.step(push([job("a")]));
    let step = acknowledge_with_result(&world.take(1), "state/a");
    assert!(matches!(
        world.rejected(step.clone()),
        ApplyError::NotHeld(_)
    ));
    world.caller.as_mut().unwrap().fencing_tokens = vec![token];
    world.step(step);
}

#[test]
fn a_quota_refuses_a_whole_push_but_lets_the_queue_drain() {
    let mut world = world();
    world.apply(SetQuota {
        subject: Some(QuotaSubject {
            prefix: bytes(keys().root()),
            ..QuotaSubject::default()
        }),
        limits: Some(QuotaLimits {
            max_keys: Some(2),
            ..QuotaLimits::default()
        }),
    });
    // Descending priorities in a group take a revision each.
    let grouped = |priority| QueuePush {
        priority,
        group: "g".into(),
        ..job("j")
    };
    let refusal = world.rejected(push([3, 2, 1].map(grouped)));
    assert!(matches!(refusal, ApplyError::QuotaExceeded(_)));
    world.step(push([job("a"), job("b")]));
    let jobs = world.take(2);
    world.step(finish(&jobs, Action::Fail));
    assert_eq!(world.count(Dir::Later), 2);
}

/// Returns a world at a feature level, whose queue is limited to 1,000 bytes.
fn with_byte_quota(level: u32) -> World {
    let mut world = World { level, ..world() };
    world.apply(SetQuota {
        subject: Some(QuotaSubject {
            prefix: bytes(keys().root()),
            ..QuotaSubject::default()
        }),
        limits: Some(QuotaLimits {
            max_bytes: Some(1000),
            ..QuotaLimits::default()
        }),
    });
    world
}

fn pushes_with_large_metadata() -> [QueueStep; 2] {
    let (group, key) = ("g".repeat(1000), "k".repeat(1000));
    [
        QueuePush { group, ..job("a") },
        QueuePush { key, ..job("b") },
    ]
    .map(|job| push([job]))
}

#[test]
fn groups_and_deduplication_keys_count_toward_a_quota() {
    for step in pushes_with_large_metadata() {
        let refusal = with_byte_quota(QUOTA_METADATA_LEVEL).rejected(step);
        assert!(matches!(refusal, ApplyError::QuotaExceeded(_)));
    }
}

#[test]
fn metadata_is_free_for_entries_of_earlier_feature_levels() {
    let mut world = with_byte_quota(QUOTA_METADATA_LEVEL - 1);
    for step in pushes_with_large_metadata() {
        world.step(step);
    }
}

#[test]
fn a_queue_that_is_full_of_metadata_drains() {
    let mut world = with_byte_quota(0);
    for step in pushes_with_large_metadata() {
        world.step(step);
    }
    world.step(push([job("plain")]));
    world.level = QUOTA_METADATA_LEVEL;
    let jobs = world.take(3);
    world.step(finish(&jobs, Action::Fail));
    assert_eq!(world.count(Dir::Later), 3);
}

#[test]
fn a_large_label_takes_room_from_pushes() {
    let mut world = with_byte_quota(QUOTA_METADATA_LEVEL);
    world.step(push([job("a")]));
    let mut step = claim(1);
    step.claims[0].label = bytes(&"w".repeat(1000));
    world.step(step);
    let refusal = world.rejected(QueueStep {
        seed: 2,
        ..push([job("b")])
    });
    assert!(matches!(refusal, ApplyError::QuotaExceeded(_)));
}

#[test]
fn without_space_only_acknowledgements_work_unless_the_reserve_is_used() {
    let mut world = world();
    world.step(push([job("a"), job("b")]));
    let acknowledge = finish(&world.take(1), Action::Acknowledge);
    world.apply(AlarmRequest {
        action: AlarmAction::Activate.into(),
        member_id: 1,
        alarm: AlarmType::Nospace.into(),
    });
    let next = QueueStep {
        claims: vec![worker(LEASE, 1)],
        ..acknowledge.clone()
    };
    for step in [push([job("c")]), next] {
        assert_eq!(world.rejected(step), ApplyError::NoSpace);
    }
    world.step(acknowledge);
    let reserved = Command {
        uses_reserve: true,
        ..command(claim(1))
    };
    world.state.apply(0, &reserved, Some(&world.rows));
    assert_eq!(world.count(Dir::Claim), 1);
}
