//! Tests of failpoint actions.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use batond::base::chaos::{Mutant, Point, arm, planted_once, point, reach, simulate};
use tokio::time::Instant;

use crate::{SERIAL, with_paused_clock};

/// Returns how long a failpoint stalls, on a paused clock.
fn stall_at(point: Point) -> Duration {
    with_paused_clock(async {
        let before = Instant::now();
        reach(point).await;
        before.elapsed()
    })
}

#[test]
fn failpoint_and_mutant_names_are_unique() {
    let names: BTreeSet<_> = Point::ALL.iter().map(|point| point.name()).collect();
    assert_eq!(names.len(), Point::ALL.len());
    let names: BTreeSet<_> = Mutant::ALL.iter().map(|mutant| mutant.name()).collect();
    assert_eq!(names.len(), Mutant::ALL.len());
}

#[test]
fn unknown_failpoints_and_actions_are_rejected() {
    for list in [
        "log.nowhere=crash",
        "log.before_sync",
        "log.before_sync=plant",
        "log.before_sync=melt",
        "log.before_sync=crash:0",
        "log.before_sync=stall",
        "log.before_sync=stall:x",
    ] {
        assert!(arm(list).is_err(), "{list}");
    }
}

#[test]
fn a_failpoint_stalls_the_configured_number_of_times() {
    let _serial = SERIAL.lock();
    arm("flush.before_sync=stall:200:2").expect("a valid failpoint and action");
    let times = [(); 3].map(|()| stall_at(Point::FlushBeforeSync).as_millis());
    arm("").expect("an empty list is valid");
    assert_eq!(times, [200, 200, 0]);
}

#[test]
fn a_one_shot_mutant_takes_effect_once_after_it_is_armed() {
    let _serial = SERIAL.lock();
    arm("skip-entry=plant").expect("a mutant");
    let checks = [Mutant::ApplyTwice, Mutant::SkipEntry, Mutant::SkipEntry];
    assert_eq!(checks.map(planted_once), [false, true, false]);
}

#[test]
fn a_simulation_callback_replaces_the_armed_actions() {
    simulate(Some(Rc::new(|point| {
        Duration::from_secs(u64::from(point == Point::ReadIndexSend))
    })));
    // Synchronous code does not stall in simulation.
    point(Point::ReadIndexSend);
    assert_eq!(stall_at(Point::ForwardSend), Duration::ZERO);
    assert_eq!(stall_at(Point::ReadIndexSend), Duration::from_secs(1));
    simulate(None);
}
