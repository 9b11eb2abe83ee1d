//! Checks that the permits of a rate limiter never exceed its rate.

/// One permit of one contender. Times are nanoseconds of the machine's monotonic clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Permit {
    /// Time just before the request.
    pub asked: i64,
    /// Time of the response.
    pub given: i64,
}

/// Timers of some languages are a millisecond early.
const EARLY: i64 = 1_000_000;

/// Checks that no period has more permits than `burst` plus one per `interval`.
///
/// A permit counts only if both its request and its response lie in the period, because a response may be delayed.
///
/// # Errors
/// Names the period and its number of permits.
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
    fn accepts_burst_then_steady_rate() {
        let permits = given_at(&[7, 5, 5, 5, 6]);
        assert_eq!(are_within(&permits, 3, SECOND), Ok(()));
    }

    #[test]
    fn detects_exceeded_burst() {
        assert!(are_within(&given_at(&[5, 5, 5, 5]), 3, SECOND).is_err());
    }

    #[test]
    fn detects_back_to_back_bursts() {
        assert!(are_within(&given_at(&[0, 5, 5, 5, 6, 6]), 3, SECOND).is_err());
    }

    #[test]
    fn accepts_late_response() {
        let mut permits = given_at(&[5, 5, 5, 5]);
        permits[0].asked = 4 * SECOND;
        assert_eq!(are_within(&permits, 3, SECOND), Ok(()));
    }
}
