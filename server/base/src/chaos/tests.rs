//! Tests of failpoint actions.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use tokio::time::Instant;

use super::{Point, arm, point, reach, simulate};

/// Returns how long a failpoint stalls, on a paused clock.
#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn stall_at(point: Point) -> Duration {
    let before = Instant::now();
    reach(point).await;
    before.elapsed()
}

#[test]
fn failpoint_names_are_unique() {
    let names: BTreeSet<_> = Point::ALL.iter().map(|point| point.name()).collect();
    assert_eq!(names.len(), Point::ALL.len());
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
    arm("flush.before_sync=stall:200:2").expect("a valid failpoint and action");
    let times = [(); 3].map(|()| stall_at(Point::FlushBeforeSync).as_millis());
    arm("").expect("an empty list is valid");
    assert_eq!(times, [200, 200, 0]);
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
