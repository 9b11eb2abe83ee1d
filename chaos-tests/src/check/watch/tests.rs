//! Unit tests of the watch checker: fragments, idle watches, silent members, progress and
//! cancellation.

use std::collections::BTreeMap;

use baton_proto::etcdserverpb as pb;
use baton_proto::mvccpb::{Event, KeyValue};

use super::judge;
use crate::check::testing::{fault, header, observed};
use crate::history::{Error, History, Member, MemberEvent, Nanos, Phase, Record};
use crate::history::{WatchEvent, WatchStep};
use crate::selftest::KEYS;
use crate::workload::witness::{SILENCE, WITNESS};

const SECOND: Nanos = 1_000_000_000;

#[test]
fn a_watch_may_receive_fragments_if_it_requested_them() {
    let mut requested = BTreeMap::new();
    let mut history = KEYS.history.clone();
    for mut step in std::mem::take(&mut history.watches) {
        if let WatchEvent::Asked(request) = &step.step {
            requested.insert(step.watcher, request.fragment);
        }
        if let WatchEvent::Received(response) = &mut step.step
            && requested[&step.watcher]
            && response.events.len() > 1
        {
            let mut first = response.clone();
            response.events = first.events.split_off(1);
            first.fragment = true;
            history.watches.push(WatchStep {
                step: WatchEvent::Received(first),
                ..step.clone()
            });
        }
        history.watches.push(step);
    }
    let judged = judge(&history, false);
    assert_eq!(judged.violations, []);
    assert!(judged.facts["messages in fragments"] > 0);
}

#[test]
fn a_watch_that_received_everything_has_kept_up_however_long_it_stays() {
    let mut history = KEYS.history.clone();
    for step in &mut history.watches {
        if step.workload == WITNESS && step.step == WatchEvent::Cancelled {
            step.at += 60 * SECOND;
        }
    }
    let judged = judge(&history, false);
    assert_eq!(judged.violations, []);
    assert_eq!(judged.facts["watches that had to keep up"], 3);
}

fn step(member: Member, at: Nanos, step: WatchEvent) -> Record {
    Record::Watch(WatchStep {
        workload: WITNESS.into(),
        watcher: u32::try_from(member).unwrap(),
        member,
        at,
        step,
    })
}

fn notification(revision: i64) -> WatchEvent {
    let kv = KeyValue {
        key: "a".into(),
        create_revision: revision,
        mod_revision: revision,
        version: 1,
        ..Default::default()
    };
    WatchEvent::Received(pb::WatchResponse {
        header: Some(header(1, revision)),
        events: vec![Event {
            kv: Some(kv),
            ..Default::default()
        }],
        ..Default::default()
    })
}

/// How many violations there are where the witness at the first member hears nothing after ten seconds, and gives up after
/// six more. The other one is told of a revision meanwhile; `besides` says what the first member said of itself, and more.
fn judged_silence(besides: impl IntoIterator<Item = Record>) -> usize {
    let everything = WatchEvent::Asked(pb::WatchCreateRequest {
        key: vec![0].into(),
        range_end: vec![0].into(),
        start_revision: 1,
        ..Default::default()
    });
    let created = WatchEvent::Received(pb::WatchResponse {
        header: Some(header(1, 1)),
        created: true,
        ..Default::default()
    });
    let silence = WatchEvent::Broken(Error::new(4, &format!("{SILENCE} 6000 ms")));
    let mut records = Vec::new();
    for member in [1, 2] {
        records.push(step(member, 1, everything.clone()));
        records.push(step(member, 2, created.clone()));
        records.push(step(member, 10 * SECOND, notification(2)));
    }
    records.push(step(2, 11 * SECOND, notification(3)));
    records.push(step(1, 16 * SECOND, silence));
    records.extend(besides);
    judge(&History::of(records), false).violations.len()
}

fn is_at(revision: i64, at: Nanos) -> Record {
    let status = MemberEvent::Status {
        leads: false,
        term: 1,
        applied_index: 1,
        revision,
    };
    observed(1, at, status)
}

#[test]
fn a_member_that_has_a_revision_and_falls_silent_must_notify_its_watches() {
    let has_it = || [is_at(3, 11 * SECOND), is_at(3, 16 * SECOND - 1)];
    assert_eq!(judged_silence(has_it()), 1);
    let cut_off = fault("isolate", 9 * SECOND, Phase::Installing);
    assert_eq!(judged_silence(has_it().into_iter().chain([cut_off])), 1);
}

#[test]
fn a_member_may_be_silent_that_is_behind_or_gone_or_disturbed() {
    let behind = [is_at(2, 11 * SECOND), is_at(3, 16 * SECOND - 1)];
    assert_eq!(judged_silence(behind), 0);
    assert_eq!(judged_silence([is_at(3, 11 * SECOND)]), 0);
    let stopped = fault("pause", 12 * SECOND, Phase::Installing);
    let has_it = [is_at(3, 11 * SECOND), is_at(3, 16 * SECOND - 1)];
    assert_eq!(judged_silence(has_it.into_iter().chain([stopped])), 0);
}

/// Counts the violations of a watch of `a` that is created at revision 5 and receives `responses`.
fn violations(start_revision: i64, responses: impl IntoIterator<Item = WatchEvent>) -> usize {
    let asked = WatchEvent::Asked(pb::WatchCreateRequest {
        key: "a".into(),
        start_revision,
        ..Default::default()
    });
    let created = WatchEvent::Received(pb::WatchResponse {
        header: Some(header(1, 5)),
        created: true,
        ..Default::default()
    });
    let steps = [asked, created].into_iter().chain(responses);
    let records = steps.zip(1..).map(|(step, at)| {
        Record::Watch(WatchStep {
            workload: "watch".into(),
            watcher: 1,
            member: 1,
            at,
            step,
        })
    });
    judge(&History::of(records), true).violations.len()
}

fn progress(revision: i64) -> WatchEvent {
    WatchEvent::Received(pb::WatchResponse {
        header: Some(header(1, revision)),
        ..Default::default()
    })
}

#[test]
fn progress_is_never_below_a_delivered_event() {
    let after_event = |revision| violations(0, [notification(7), progress(revision)]);
    assert_eq!([6, 7].map(after_event), [1, 0]);
}

#[test]
fn progress_is_never_below_the_creation_revision_of_a_watch_without_a_start_revision() {
    assert_eq!([4, 5].map(|it| violations(0, [progress(it)])), [1, 0]);
}

#[test]
fn progress_never_moves_a_watch_back_from_a_future_start_revision() {
    assert_eq!([7, 8].map(|it| violations(9, [progress(it)])), [1, 0]);
}

fn cancellation(compact_revision: i64, reason: &str) -> WatchEvent {
    WatchEvent::Received(pb::WatchResponse {
        canceled: true,
        compact_revision,
        cancel_reason: reason.into(),
        ..Default::default()
    })
}

#[test]
fn a_compaction_that_progress_has_passed_does_not_cancel_a_watch() {
    let compacted = |revision| violations(0, [progress(9), cancellation(revision, "")]);
    assert_eq!([10, 11].map(compacted), [1, 0]);
}

#[test]
fn only_authorization_is_a_reason_to_cancel_a_watch() {
    let reasons = ["etcdserver: permission denied", "etcdserver: no leader"];
    let cancelled = |reason| violations(0, [cancellation(0, reason)]);
    assert_eq!(reasons.map(cancelled), [0, 1]);
}
