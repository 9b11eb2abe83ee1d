//! Checks that the permits of a rate limiter never exceed its rate.

/// One permit of one contender, by the machine's monotonic clock in nanoseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Permit {
    /// When it was about to be asked for.
    pub asked: i64,
    /// When it was there.
    pub given: i64,
}

/// Timers of some languages are a millisecond early.
const EARLY: i64 = 1_000_000;

/// An error if in any period there were more permits than `burst`, and one more for each `interval` of it.
///
/// Only those count that were both asked for and given in the period: a contender may hear of its permit late.
///
/// # Errors
/// The period, and how many permits it had.
pub fn are_within(permits: &[Permit], burst: usize, interval: i64) -> Result<(), String> {
    for start in permits.iter().map(|permit| permit.asked) {
        let within = permits.iter().filter(|permit| permit.asked >= start);
        let mut ends: Vec<_> = within.map(|permit| permit.given).collect();
        ends.sort_unstable();
        for (before, end) in ends.into_iter().enumerate() {
            let period = end - start + EARLY;
            if before as i64 >= burst as i64 + period / interval {
                let (permits, period) = (before + 1, period / 1_000_000);
                return Err(format!("{permits} permits in {period} ms"));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: i64 = 1_000_000_000;

    fn given_at(seconds: &[i64]) -> Vec<Permit> {
        let permit = |second: &i64| Permit {
            asked: second * SECOND,
            given: second * SECOND,
        };
        seconds.iter().map(permit).collect()
    }

    #[test]
    fn a_burst_and_then_one_at_a_time_is_right() {
        let permits = given_at(&[7, 5, 5, 5, 6]);
        assert_eq!(are_within(&permits, 3, SECOND), Ok(()));
    }

    #[test]
    fn one_more_than_the_burst_is_found() {
        assert!(are_within(&given_at(&[5, 5, 5, 5]), 3, SECOND).is_err());
    }

    #[test]
    fn a_second_burst_without_a_pause_is_found() {
        assert!(are_within(&given_at(&[0, 5, 5, 5, 6, 6]), 3, SECOND).is_err());
    }

    #[test]
    fn a_permit_of_which_its_owner_hears_late_is_right() {
        let mut permits = given_at(&[5, 5, 5, 5]);
        permits[0].asked = 4 * SECOND;
        assert_eq!(are_within(&permits, 3, SECOND), Ok(()));
    }
}
