//! Builds histories from key changes, as the observer does. Replica N has lease N.

use baton_chaos::fault_kind::FaultKind;
use baton_chaos::history::{Fault, History, Line, MILLISECOND, SECOND};
use baton_chaos::keyspace::Keyspace;
use baton_chaos::{check, events};
use baton_client::mvccpb::{Event, KeyValue};
use chaos_tests::verdict::Verdict;
use serde_json::{Value, json};

#[derive(Default)]
pub struct Scenario {
    pub history: History,
    keyspace: Keyspace,
    revision: i64,
}

pub fn job_key(directory: &str, job: &str) -> String {
    format!("baton.recipes/queue/q/{directory}/01000/{job}")
}

impl Scenario {
    /// Commits one revision, which puts the keys that have a lease (0 for none) and deletes the others.
    pub fn commit(&mut self, changes: &[(&str, Option<i64>)]) -> i64 {
        self.commit_value(changes, "2")
    }

    pub fn commit_value(&mut self, changes: &[(&str, Option<i64>)], value: &str) -> i64 {
        self.revision += 1;
        self.history.now += MILLISECOND;
        let event = |(key, lease): &(&str, Option<i64>)| Event {
            kv: Some(KeyValue {
                key: key.to_string().into(),
                value: value.to_owned().into(),
                lease: lease.unwrap_or(0),
                create_revision: lease.map_or(0, |_| self.revision),
                mod_revision: self.revision,
                version: 1,
            }),
            ..Event::default()
        };
        let events: Vec<Event> = changes.iter().map(event).collect();
        self.keyspace.apply(&events, &mut self.history);
        for hold in &mut self.history.holds {
            hold.replica = hold.lease.try_into().ok();
        }
        for request in &mut self.history.requests {
            request.replica = request.lease.try_into().ok();
        }
        (0..self.history.holds.len()).for_each(|hold| self.history.detect_takeover(hold));
        self.revision
    }

    pub fn put(&mut self, key: &str) {
        self.commit(&[(key, Some(0))]);
    }

    pub fn delete(&mut self, key: &str) {
        self.commit(&[(key, None)]);
    }

    /// Joins a wait queue, and returns the token.
    pub fn join(&mut self, name: &str, replica: i64) -> i64 {
        self.commit(&[(&format!("{name}/{replica}"), Some(replica))])
    }

    pub fn claim(&mut self, job: &str, replica: i64) -> i64 {
        self.put(&job_key("job", job));
        self.commit(&[(&job_key("claim", job), Some(replica))])
    }

    pub fn acknowledge(&mut self, job: &str) {
        self.commit(&[(&job_key("claim", job), None), (&job_key("job", job), None)]);
    }

    /// Ends the newest hold as a fault does.
    pub fn expire(&mut self) {
        let hold = self.history.holds.last_mut().unwrap();
        (hold.is_hit, hold.is_disturbed) = (true, true);
        let key = hold.key.clone();
        self.history.now += 3 * SECOND;
        self.delete(&key);
    }

    /// Pauses replica 1 while `meanwhile` runs.
    pub fn pause(&mut self, was_asleep: bool, meanwhile: impl FnOnce(&mut Self)) {
        let from = self.history.now + 1;
        meanwhile(self);
        self.history.now += 3 * SECOND;
        let until = self.history.now;
        self.history.faults.push(Fault {
            kind: FaultKind::Pause,
            replica: Some(1),
            what: String::new(),
            from,
            until,
            is_proved: true,
            was_asleep,
            hold: Some(0),
            fraction: 0.0,
            position: None,
            unwritten_since: None,
        });
    }

    pub fn wait(&mut self, seconds: u64) {
        self.history.now += seconds * SECOND;
    }

    /// Has an outage after 3 s, and lets the leases of `lost` expire when the cluster is back.
    pub fn outage(&mut self, lost: &[&str]) {
        self.wait(3);
        self.history.ttl = 2;
        self.pause(false, |run| run.wait(12));
        let fault = self.history.faults.last_mut().unwrap();
        (fault.kind, fault.replica, fault.hold) = (FaultKind::Outage, None, None);
        for hold in &self.history.open {
            self.history.holds[*hold].is_disturbed = true;
        }
        self.wait(2);
        self.commit(&Vec::from_iter(lost.iter().map(|key| (*key, None))));
    }

    pub fn line(&mut self, line: &Value) {
        let event = events::parse(line.to_string().as_bytes()).unwrap().unwrap();
        let after = self.history.now;
        self.history.now += MILLISECOND;
        self.history.lines.push(Line {
            event,
            after,
            at: self.history.now,
        });
    }

    /// Reports a line for each of the space-separated phases.
    pub fn report(&mut self, token: i64, phases: &str) {
        for phase in phases.split_whitespace() {
            self.line(&json!({"effect": "orders", "token": token, "phase": phase}));
        }
    }

    /// Returns the first finding of the effect checkers, or "".
    pub fn effects(&self) -> String {
        Verdict::of(check::effects(&self.history, true), &[])
            .first()
            .unwrap_or_default()
    }

    /// Returns the first finding of the progress checker if nothing more happens, or "".
    pub fn progress(&mut self) -> String {
        let healed = self.history.now + 1;
        self.history.now = healed + 30 * SECOND;
        Verdict::of(vec![check::progress::check(&self.history, healed)], &[])
            .first()
            .unwrap_or_default()
    }
}

#[track_caller]
pub fn assert_contains(text: &str, expected: &str) {
    assert!(
        text.contains(expected),
        "{expected:?} is missing in:\n{text}"
    );
}
