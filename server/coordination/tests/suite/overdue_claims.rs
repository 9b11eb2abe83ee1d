//! When a claim counts as overdue.

use std::time::Duration;

use batond_coordination::job_queue::manage::claims::{exceeds, is_past};

#[test]
fn an_enforced_limit_is_overdue_after_the_grace_period() {
    assert!(!is_past(Some(1000), 15_999));
    assert!(is_past(Some(1000), 16_000));
    assert!(!is_past(Some(u64::MAX), 16_000));
    assert!(!is_past(None, u64::MAX));
}

#[test]
fn an_unenforced_limit_is_overdue_after_twice_its_length_and_the_grace_period() {
    assert!(!exceeds(Duration::from_secs(134), Some(60_000)));
    assert!(exceeds(Duration::from_secs(135), Some(60_000)));
    assert!(!exceeds(Duration::MAX, None));
}
