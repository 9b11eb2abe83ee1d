//! Follow-ups and the records of completed jobs.

use baton_proto::log::QueueWrite;
use baton_state_machine::ApplyError;
use prost::Message;

use super::*;

/// Acknowledges the first of `jobs` with follow-ups in the same queue.
pub(super) fn continue_with(
    jobs: &[pb::Job],
    follow_ups: impl IntoIterator<Item = QueuePush>,
) -> QueueStep {
    let mut step = finish(&jobs[..1], Action::Acknowledge);
    step.finish[0].follow_ups = vec![QueueStep {
        seed: 99,
        ..push(follow_ups)
    }];
    step
}

fn running(policy: Policy, job: QueuePush) -> (World, Vec<pb::Job>) {
    let mut world = world();
    world.set_policy(policy);
    world.step_after(0, push([job]));
    let jobs = world.take_after(0);
    (world, jobs)
}

fn retaining() -> Policy {
    Policy {
        completed_retention_ms: Some(1000),
        ..Policy::default()
    }
}

#[test]
fn follow_ups_are_pushed_once_however_often_the_job_is_acknowledged() {
    let (mut world, jobs) = running(Policy::default(), job("a"));
    let mut step = continue_with(&jobs, [job("b"), job("c")]);
    step.finish.push(step.finish[0].clone());
    world.step(step.clone());
    world.step(step);
    assert_eq!(texts(&world.take_after(0)), "b c");
}

#[test]
fn a_follow_up_can_take_the_key_and_the_room_of_its_job() {
    let keyed = |payload| QueuePush {
        key: "k".into(),
        ..job(payload)
    };
    let (mut world, jobs) = running(
        Policy {
            capacity: Some(1),
            ..Policy::default()
        },
        keyed("a"),
    );
    world.limit_jobs(&keys(), 1);
    world.step(continue_with(&jobs, [keyed("b")]));
    assert_eq!(texts(&world.take_after(0)), "b");
}

#[test]
fn a_follow_up_that_exceeds_the_capacity_refuses_the_acknowledgement_until_level_21() {
    let (mut world, jobs) = running(
        Policy {
            capacity: Some(2),
            ..Policy::default()
        },
        job("a"),
    );
    world.step(push([job("backlog")]));
    assert_eq!(
        world.rejected(at_level(21, continue_with(&jobs, [job("b"), job("c")]))),
        ApplyError::QueueFull("q".into())
    );
}

#[test]
fn follow_ups_that_can_never_fit_are_invalid_from_level_20() {
    let policy = Policy {
        capacity: Some(1),
        ..Policy::default()
    };
    let (mut world, jobs) = running(policy, job("a"));
    let step = continue_with(&jobs, [job("b"), job("c")]);
    let errors = [19, 20].map(|level| world.rejected(at_level(level, step.clone())));
    assert!(matches!(
        errors,
        [ApplyError::QueueFull(_), ApplyError::InvalidPush(_)]
    ));
}

#[test]
fn a_follow_up_that_exceeds_a_quota_refuses_the_acknowledgement_until_level_21() {
    let (mut world, jobs) = running(Policy::default(), job("a"));
    world.limit_jobs(&keys(), 1);
    let step = continue_with(&jobs, [job("b"), job("c")]);
    let refusal = world.rejected(at_level(21, step.clone()));
    assert!(matches!(refusal, ApplyError::QuotaExceeded(_)));
    world.step(step);
    assert_eq!(texts(&world.take(9)), "b c");
}

fn result(key: &str, is_delete: bool) -> QueueWrite {
    QueueWrite {
        key: bytes(key),
        is_delete,
        ..QueueWrite::default()
    }
}

#[test]
fn a_quota_refuses_the_results_of_an_acknowledgement_with_follow_ups() {
    let (mut world, jobs) = running(Policy::default(), job("a"));
    let other = Keys::new("other").unwrap();
    world.limit_jobs(&other, 0);
    let mut step = continue_with(&jobs, [job("b")]);
    step.finish[0].results = vec![result(&other.path(Dir::Job, "01000/a"), false)];
    assert!(matches!(world.rejected(step), ApplyError::QuotaExceeded(_)));
}

#[test]
fn a_result_can_delete_a_key() {
    let (mut world, jobs) = running(Policy::default(), job("a"));
    world.apply(put("pending", "1"));
    let mut step = finish(&jobs, Action::Acknowledge);
    step.finish[0].results = vec![result("pending", true)];
    world.step(step);
    assert_eq!(world.value("pending"), None);
}

#[test]
fn a_completed_job_has_its_payload_output_and_follow_ups() {
    let (mut world, jobs) = running(retaining(), job("a"));
    let mut step = continue_with(&jobs, [job("b")]);
    step.finish[0].output = Some(bytes("42"));
    world.step(step);
    let record = world.range(keys().all(Dir::Done)).unwrap().kvs.remove(0);
    let record = pb::JobInfo::decode(record.value).unwrap();
    assert_eq!(texts(record.job.as_slice()), "a");
    assert_eq!(
        record.output.unwrap().content,
        Some(pb::job_output::Content::Text("42".into()))
    );
    assert_eq!(record.follow_ups[0].id, world.take_after(0)[0].id);
}

#[test]
fn a_completed_job_takes_room_from_later_pushes() {
    let (mut world, jobs) = running(retaining(), job("a"));
    world.limit_jobs(&keys(), 1);
    world.step_after(0, finish(&jobs, Action::Acknowledge));
    assert!(matches!(
        world.rejected(push([job("b")])),
        ApplyError::QuotaExceeded(_)
    ));
}

#[test]
fn a_completion_deletes_an_overdue_record() {
    let (mut world, mut jobs) = running(retaining(), job("a"));
    for (after, records) in [(0, 1), (2999, 2), (3000, 2)] {
        world.step_after(after, finish(&jobs, Action::Acknowledge));
        assert_eq!(world.count(Dir::Done), records);
        world.step_after(after, push([job("next")]));
        jobs = world.take_after(after);
    }
}
