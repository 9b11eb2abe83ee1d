//! Tests of the rules that no mutant breaks.

use baton_proto::mvccpb::Event;

use super::*;
use crate::check::recipes::planted;

const RUN_AFTER: (&str, i64, &str) = ("body/0/b", 1, r#"{"key":"k"}"#);
const REPLACE: (&str, i64, &str) = ("body/0/b", 1, r#"{"key":"k","replaces":true}"#);

/// A run, in which each revision takes 100 ms.
#[derive(Default)]
struct Run {
    ops: Vec<RecipeOp>,
    witness: EventLog,
}

impl Run {
    fn with_job(payload: &str) -> Self {
        let mut run = Self::default();
        run.commit(&[("body/0/a", 1, payload)]);
        run
    }

    fn now(&self) -> Nanos {
        self.witness.revisions.len() as Nanos * 100 * MILLISECOND
    }

    /// Adds a revision with these keys, versions and values. The key `result` is the result of the job `0/a`.
    fn commit(&mut self, changes: &[(&str, i64, &str)]) {
        let event = |(key, version, value): &(&str, i64, &str)| Event {
            kv: Some(KeyValue {
                key: match *key {
                    "result" => format!("{RESULTS}0/a").into(),
                    "result/0/b" => format!("{RESULTS}0/b").into(),
                    key => format!("baton.recipes/queue/{QUEUE}/{key}").into(),
                },
                version: *version,
                value: (*value).to_owned().into(),
                ..KeyValue::default()
            }),
            ..Event::default()
        };
        self.witness.revisions.push(Revision {
            events: changes.iter().map(event).collect(),
            at: self.now(),
            watcher: 1,
        });
    }

    /// Delivers the job `0/a`.
    fn deliver(&mut self, attempt: u32, is_isolated: bool) {
        let times = [self.now(); 3];
        self.commit(&[("claim/0/a", 1, "")]);
        let delivered = RecipeEvent::Job(JobEvent::Delivered(Delivery {
            token: self.witness.end(),
            attempt,
            is_isolated,
            jobs: 1,
        }));
        self.ops.push(planted::recipe_op("0/a", times, delivered));
    }

    /// Returns a run in which the job `0/a` has the key `k`, and is running.
    fn with_running_job() -> Self {
        let mut run = Self::with_job(r#"{"key":"k","attempts":1,"time_limit_ms":200}"#);
        run.deliver(1, false);
        run
    }

    fn crash(&mut self) {
        self.commit(&[("claim/0/a", 0, "")]);
    }

    fn violations(self) -> usize {
        let judgement = replay(&planted::history(self.ops), &self.witness);
        judgement.violations.len()
    }
}

#[test]
fn a_follow_up_is_pushed_only_once() {
    let violations = |ids: &[&str]| {
        let mut run = Run::with_job("{}");
        run.commit(&[("result", 1, r#"{"output":"x","follow_ups":["f"]}"#)]);
        for id in ids {
            run.commit(&[(id, 1, r#"{"name":"f","is_follow_up":true}"#)]);
        }
        run.violations()
    };
    assert_eq!(violations(&["job/0/b"]), 0);
    assert_eq!(violations(&["job/0/b", "job/0/c"]), 1);
}

#[test]
fn a_completed_record_has_the_output() {
    let violations = |key, record| {
        let mut run = Run::with_job("{}");
        run.commit(&[("result", 1, r#"{"output":"x","follow_ups":[]}"#)]);
        run.commit(&[(key, 1, record)]);
        run.violations()
    };
    let records = [("done/0/a", "x"), ("done/0/a", "y"), ("other/0/a", "x")];
    assert_eq!(records.map(|it| violations(it.0, it.1)), [0, 1, 1]);
}

#[test]
fn an_attempt_lasts_until_its_time_limit() {
    let violations = |payload| {
        let mut run = Run::with_job(payload);
        run.deliver(1, false);
        run.commit(&[("claim/0/a", 0, ""), ("later/9-0-a", 1, "")]);
        run.violations()
    };
    let payloads = [r#"{"time_limit_ms":100}"#, r#"{"time_limit_ms":101}"#];
    assert_eq!(payloads.map(violations), [0, 1]);
}

#[test]
fn a_job_that_crashed_before_its_last_attempt_is_isolated() {
    let violations = |is_isolated| {
        let mut run = Run::with_job(r#"{"attempts":2}"#);
        run.deliver(1, false);
        run.crash();
        run.deliver(2, is_isolated);
        run.violations()
    };
    assert_eq!([true, false].map(violations), [0, 1]);
}

#[test]
fn a_suspect_skips_isolation_only_on_a_trial_that_another_suspect_earned() {
    let violations = |(other_crashes, payload)| {
        let mut run = Run::with_job(payload);
        for attempt in [1, 2] {
            run.deliver(attempt, false);
            run.crash();
        }
        run.commit(&[("body/0/b", 1, "{}")]);
        for _ in 0..other_crashes {
            run.commit(&[("claim/0/b", 1, "")]);
            run.commit(&[("claim/0/b", 0, "")]);
        }
        run.commit(&[("result/0/b", 1, r#"{"output":"x","follow_ups":[]}"#)]);
        run.commit(&[("done/0/b", 1, "x")]);
        run.deliver(3, false);
        run.violations()
    };
    let (has_spare_attempt, is_last_attempt) = (r#"{"attempts":4}"#, r#"{"attempts":3}"#);
    let cases = [
        (2, has_spare_attempt),
        (1, has_spare_attempt),
        (2, is_last_attempt),
    ];
    assert_eq!(cases.map(violations), [0, 1, 1]);
}

#[test]
fn a_suspect_that_never_started_uses_no_attempt() {
    let violations = |attempt| {
        let mut run = Run::with_job("{}");
        run.deliver(1, true);
        run.crash();
        run.deliver(attempt, true);
        run.violations()
    };
    assert_eq!([1, 2].map(violations), [0, 1]);
}

#[test]
fn an_undelivered_claim_adds_at_most_one_to_the_abandoned_attempts() {
    let violations = |attempt| {
        let mut run = Run::with_job(r#"{"attempts":5}"#);
        run.deliver(1, false);
        run.crash();
        run.commit(&[("claim/0/a", 1, "")]);
        run.crash();
        run.deliver(attempt, false);
        run.violations()
    };
    assert_eq!([1, 2, 3, 4].map(violations), [1, 0, 0, 1]);
}

#[test]
fn the_jobs_of_one_key_never_overlap() {
    let violations = |payload| {
        let mut run = Run::with_job(r#"{"key":"k"}"#);
        run.deliver(1, false);
        run.commit(&[("body/0/b", 1, payload), ("claim/0/b", 1, "")]);
        run.violations()
    };
    assert_eq!([r#"{"key":"l"}"#, r#"{"key":"k"}"#].map(violations), [0, 1]);
}

#[test]
fn a_failed_job_is_deleted_if_it_was_replaced_and_dies_otherwise() {
    let violations = |push| {
        [("body/0/a", 0, ""), ("dead/0/a", 1, "")].map(|end| {
            let mut run = Run::with_running_job();
            run.commit(&[push]);
            run.commit(&[("claim/0/a", 0, ""), end]);
            run.violations()
        })
    };
    assert_eq!([REPLACE, RUN_AFTER].map(violations), [[0, 1], [1, 0]]);
}

#[test]
fn a_replaced_job_keeps_its_claim() {
    let mut run = Run::with_running_job();
    run.commit(&[REPLACE, ("claim/0/a", 0, ""), ("body/0/a", 0, "")]);
    assert_eq!(run.violations(), 1);
}

#[test]
fn a_replaced_job_does_not_run_again() {
    let violations = |push| {
        let mut run = Run::with_running_job();
        run.commit(&[push]);
        run.crash();
        run.commit(&[("claim/0/a", 1, "")]);
        run.violations()
    };
    assert_eq!([RUN_AFTER, REPLACE].map(violations), [0, 1]);
}

#[test]
fn only_a_replacement_deletes_a_dead_job() {
    let violations = |push| {
        let mut run = Run::with_running_job();
        run.crash();
        run.commit(&[("dead/0/a", 1, "")]);
        run.commit(&[("body/0/a", 0, ""), push]);
        run.violations()
    };
    assert_eq!([REPLACE, RUN_AFTER].map(violations), [0, 1]);
}
