//! Tests of the mutants in the state machine's queue steps.

use baton_mutants::Mutant;
use baton_proto::etcdserverpb::{LeaseGrantRequest, PutRequest};
use baton_proto::log::command::Op;
use baton_proto::log::queue_finish::Action;
use baton_proto::log::{Command, QueueClaim, QueueFinish, QueuePush, QueueStep};
use baton_state_machine::{QueueStepOutcome, Response, State};

use crate::is_broken_by;

struct Queue(State);

impl Queue {
    /// Returns a queue with one setting and two jobs of `group`.
    fn with(setting: &str, value: &'static str, group: &str) -> Self {
        let mut queue = Self(State::new());
        queue.apply(Op::LeaseGrant(LeaseGrantRequest { id: 7, ttl: 60 }));
        queue.apply(Op::Put(PutRequest {
            key: format!("baton.recipes/queue/q/config/{setting}").into(),
            value: value.into(),
            ..PutRequest::default()
        }));
        let job = QueuePush {
            group: group.into(),
            ..QueuePush::default()
        };
        queue.step(QueueStep {
            push: vec![job; 2],
            ..QueueStep::default()
        });
        queue
    }

    fn apply(&mut self, op: Op) -> Response {
        let command = Command {
            op: Some(op),
            ..Command::default()
        };
        self.0.apply(1, &command, None).outcome.unwrap()
    }

    fn step(&mut self, step: QueueStep) -> QueueStepOutcome {
        match self.apply(Op::QueueStep(QueueStep {
            queue: "q".into(),
            has_job_options: true,
            rules: 20,
            ..step
        })) {
            Response::QueueStep(outcome) => *outcome,
            other => panic!("{other:?} is not the response to a step"),
        }
    }

    /// Claims all jobs that the queue delivers, and returns the requests that fail them.
    fn claim(&mut self) -> Vec<QueueFinish> {
        let claims = vec![QueueClaim {
            lease: 7,
            most: 9,
            ..QueueClaim::default()
        }];
        let outcome = self.step(QueueStep {
            claims,
            ..QueueStep::default()
        });
        let delivery = outcome
            .result
            .deliveries
            .into_iter()
            .next()
            .unwrap_or_default();
        let failures = delivery.ids.into_iter().map(|id| QueueFinish {
            id,
            fencing_token: delivery.fencing_token,
            action: Action::Fail.into(),
            ..QueueFinish::default()
        });
        failures.collect()
    }
}

#[test]
fn the_last_attempt_of_the_policy_dead_letters_a_job() {
    is_broken_by(Mutant::AttemptsIgnored, || {
        let mut queue = Queue::with("policy", r#"{"attempts":1}"#, "");
        let finish = queue.claim();
        let outcome = queue.step(QueueStep {
            finish,
            ..QueueStep::default()
        });
        outcome.result.finished[0].is_dead
    });
}

#[test]
fn a_paused_queue_delivers_nothing() {
    is_broken_by(Mutant::PauseIgnored, || {
        Queue::with("paused", "", "").claim().is_empty()
    });
}

#[test]
fn claims_stop_at_the_concurrency_limit() {
    is_broken_by(Mutant::ConcurrencyIgnored, || {
        Queue::with("policy", r#"{"concurrency":1}"#, "")
            .claim()
            .len()
            == 1
    });
}

#[test]
fn only_the_first_job_of_a_pushed_group_is_available() {
    is_broken_by(Mutant::GroupFree, || {
        Queue::with("policy", "{}", "g").claim().len() == 1
    });
}

#[test]
fn claims_stop_at_the_rate_limit() {
    is_broken_by(Mutant::RateIgnored, || {
        let mut queue = Queue::with("policy", r#"{"rate_limit":1}"#, "");
        queue.claim().len() == 1
    });
}

#[test]
fn an_acknowledgement_pushes_its_follow_ups() {
    is_broken_by(Mutant::FollowUpDropped, || {
        let mut queue = Queue::with("policy", "{}", "");
        let mut finish = queue.claim();
        finish[0].set_action(Action::Acknowledge);
        finish[0].follow_ups = vec![QueueStep {
            queue: "q".into(),
            push: vec![QueuePush::default()],
            has_job_options: true,
            ..QueueStep::default()
        }];
        queue.step(QueueStep {
            finish,
            ..QueueStep::default()
        });
        queue.claim().len() == 1
    });
}
