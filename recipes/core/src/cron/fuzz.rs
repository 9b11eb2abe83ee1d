//! Invariants of the cron parser, for arbitrary input.

use jiff::tz::TimeZoneDatabase;

use super::{Due, Missed, Timetable};

/// Checks that parsing does not panic, and that the ticks of a valid expression are consistent with each other.
///
/// # Panics
/// If an invariant is violated.
pub fn fuzz(input: &str) {
    // Shortly before the end of daylight saving time in Europe.
    const START: u64 = 1_761_435_000;
    let Ok(timetable) = Timetable::parse(input, "", &TimeZoneDatabase::none()) else {
        return;
    };
    assert_eq!(timetable.after(u64::MAX), None);
    let Some(tick) = timetable.after(START) else {
        return;
    };
    assert!(tick > START);
    assert_eq!(timetable.after(tick - 1), Some(tick));
    assert_eq!(timetable.due(Missed::Skip, START, tick), Due::Now(tick));
    assert!(timetable.after(tick).is_none_or(|next| next > tick));
}
