//! Tests of failpoint actions.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use batond::base::chaos::{Mutant, Point, arm, planted_once, point, reach, simulate};
use tokio::time::Instant;

use crate::{ONE_AT_A_TIME, with_paused_clock};

/// How long it takes to come past a point, where time stands still otherwise.
fn time_at(point: Point) -> Duration {
    with_paused_clock(async {
        let before = Instant::now();
        reach(point).await;
        before.elapsed()
    })
}

#[test]
fn names_are_those_of_one_point_or_bug() {
    let names: BTreeSet<_> = Point::ALL.iter().map(|point| point.name()).collect();
    assert_eq!(names.len(), Point::ALL.len());
    let names: BTreeSet<_> = Mutant::ALL.iter().map(|mutant| mutant.name()).collect();
    assert_eq!(names.len(), Mutant::ALL.len());
}

#[test]
fn what_does_not_exist_is_refused() {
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
fn a_point_stalls_as_often_as_it_was_armed_to() {
    let _one = ONE_AT_A_TIME.lock();
    arm("flush.before_sync=stall:200:2").expect("a point and an action");
    let times = [(); 3].map(|()| time_at(Point::FlushBeforeSync).as_millis());
    arm("").expect("nothing");
    assert_eq!(times, [200, 200, 0]);
}

#[test]
fn a_one_shot_mutant_takes_effect_once_after_it_is_armed() {
    let _one = ONE_AT_A_TIME.lock();
    arm("skip-entry=plant").expect("a mutant");
    let asked = [Mutant::ApplyTwice, Mutant::SkipEntry, Mutant::SkipEntry];
    assert_eq!(asked.map(planted_once), [false, true, false]);
}

#[test]
fn a_simulation_decides_in_place_of_what_is_armed() {
    simulate(Some(Rc::new(|point| {
        Duration::from_secs(u64::from(point == Point::ReadIndexSend))
    })));
    // Where nobody can wait, time stands still.
    point(Point::ReadIndexSend);
    assert_eq!(time_at(Point::ForwardSend), Duration::ZERO);
    assert_eq!(time_at(Point::ReadIndexSend), Duration::from_secs(1));
    simulate(None);
}
