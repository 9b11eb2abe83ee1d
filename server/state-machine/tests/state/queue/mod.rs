//! Tests of queue steps, and their fixture.

mod admission;
mod backpressure;
mod claims;
mod completion;
mod cost;
mod dedup;
mod golden;
mod handoff;
mod isolation;
mod manage;
mod model;
mod options;
mod oracle;
mod outcomes;
mod pipelines;
mod pushes;
mod reference;
mod sets;
mod tenants;
mod uniqueness;

use baton_proto::log::queue_finish::Action;
use baton_proto::log::{
    Call, Caller, QueueClaim, QueueFinish, QueuePush, QueueStep, QuotaLimits, QuotaSubject,
    SetQuota,
};
use baton_proto::v1 as pb;
use baton_recipes_core::job_queue::step::RULES_LEVEL;
use baton_recipes_core::job_queue::{Dir, Keys, Policy, Tags};
use baton_state_machine::{KeyRange, QueueStepOutcome, Response};

use crate::world::{World, bytes, grant, put, revoke};

const NOW: u64 = 1_700_000_000_000;
const LEASE: i64 = 7;

fn keys() -> Keys {
    Keys::new("q").unwrap()
}

fn world() -> World {
    let mut world = World::new();
    world.apply(grant(LEASE, 60));
    world
}

/// Returns the tags of a job that is pushed directly.
fn tags(job: &QueuePush) -> Tags {
    let [key, tenant, part_of, after] =
        [&job.key, &job.tenant, &job.part_of, &job.after].map(|it| Tags::hash(it));
    Tags {
        is_follow_up: false,
        allows_dead_parts: job.allows_dead_parts,
        key,
        tenant,
        part_of,
        after,
    }
}

fn job(payload: &str) -> QueuePush {
    QueuePush {
        payload: bytes(payload),
        priority: 1000,
        ..QueuePush::default()
    }
}

fn step() -> QueueStep {
    QueueStep {
        queue: "q".into(),
        now: NOW,
        seed: 1,
        has_job_options: true,
        rules: RULES_LEVEL,
        ..QueueStep::default()
    }
}

/// Returns a step as a cluster of this feature level proposes it.
fn at_level(level: u32, step: QueueStep) -> QueueStep {
    QueueStep {
        has_job_options: level >= 14,
        rules: match level {
            ..17 => 0,
            17..20 => 17,
            20 => 20,
            21 => 21,
            22.. => 22,
        },
        ..step
    }
}

fn push(jobs: impl IntoIterator<Item = QueuePush>) -> QueueStep {
    QueueStep {
        push: jobs.into_iter().collect(),
        ..step()
    }
}

fn worker(lease: i64, most: u32) -> QueueClaim {
    QueueClaim {
        lease,
        label: bytes("w"),
        most,
        ..QueueClaim::default()
    }
}

fn claim(limit: u32) -> QueueStep {
    QueueStep {
        claims: vec![worker(LEASE, limit)],
        ..step()
    }
}

fn end(job: &pb::Job, action: Action) -> QueueFinish {
    QueueFinish {
        id: job.id.clone(),
        fencing_token: job.fencing_token,
        action: action.into(),
        ..QueueFinish::default()
    }
}

fn finish(jobs: &[pb::Job], action: Action) -> QueueStep {
    QueueStep {
        finish: jobs.iter().map(|job| end(job, action)).collect(),
        ..step()
    }
}

/// Dead-letters jobs, whatever their attempts.
fn fail_fatally(jobs: &[pb::Job]) -> QueueStep {
    let mut step = finish(jobs, Action::Fail);
    step.finish.iter_mut().for_each(|it| it.attempts = 1);
    step
}

/// Returns the seeds of a generated test. `BATON_TEST_SEED` selects others.
fn seeds(count: u64) -> impl Iterator<Item = u64> {
    let seed = std::env::var("BATON_TEST_SEED").map_or(0, |it| it.parse().expect("a number"));
    (0..count).map(move |index| count.wrapping_mul(seed).wrapping_add(index))
}

/// Returns the caller of a call with a request ID.
fn identified(id: &str) -> Caller {
    Caller {
        retry_id: bytes(id),
        call: Some(Call::default()),
        ..Caller::default()
    }
}

/// Returns the payloads of jobs, separated by spaces.
fn texts(jobs: &[pb::Job]) -> String {
    let texts = jobs.iter().map(|job| match &job.content {
        Some(pb::job::Content::Text(text)) => text.as_str(),
        other => panic!("{other:?} is not text"),
    });
    texts.collect::<Vec<_>>().join(" ")
}

impl World {
    /// Applies a step with a seed of its own.
    fn step(&mut self, mut step: QueueStep) -> QueueStepOutcome {
        step.seed = self.state.revision().cast_unsigned();
        match self.apply(step).outcome {
            Ok(Response::QueueStep(outcome)) => *outcome,
            other => panic!("the step was not applied: {other:?}"),
        }
    }

    /// Applies a step `after` milliseconds past [`NOW`].
    fn step_after(&mut self, after: u64, step: QueueStep) -> QueueStepOutcome {
        self.step(QueueStep {
            now: NOW + after,
            ..step
        })
    }

    fn take_after(&mut self, after: u64) -> Vec<pb::Job> {
        self.step_after(after, claim(60)).jobs
    }

    /// Ends all claims without an outcome.
    fn crash(&mut self) {
        self.apply(revoke(LEASE));
        self.apply(grant(LEASE, 60));
    }

    fn take(&mut self, limit: u32) -> Vec<pb::Job> {
        self.step(claim(limit)).jobs
    }

    fn set_policy(&mut self, policy: Policy) {
        let value = policy.encode();
        self.apply(put(
            &keys().path(Dir::Config, "policy"),
            str::from_utf8(&value).unwrap(),
        ));
    }

    fn limit_jobs(&mut self, keys: &Keys, jobs: u64) {
        self.limit_queue(keys, Some(jobs), None);
    }

    fn limit_queue(&mut self, keys: &Keys, max_keys: Option<u64>, max_bytes: Option<u64>) {
        self.apply(SetQuota {
            subject: Some(QuotaSubject {
                prefix: bytes(keys.root()),
                ..QuotaSubject::default()
            }),
            limits: Some(QuotaLimits {
                max_keys,
                max_bytes,
                ..QuotaLimits::default()
            }),
        });
    }

    fn count(&self, dir: Dir) -> usize {
        let all = keys().all(dir);
        self.state
            .count_keys(&KeyRange::new(all.key, all.range_end))
    }

    /// Returns the result that is stored under a caller's request ID.
    fn stored(&self, caller: &Caller) -> Option<QueueStepOutcome> {
        match self.state.recall(caller).unwrap()?.response {
            Some(Response::QueueStep(outcome)) => Some(*outcome),
            other => panic!("{other:?} is not the response to a step"),
        }
    }
}
