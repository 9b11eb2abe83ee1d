//! Checks the ranges that a counter issued to contenders.

/// The range [`first`, `end`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Numbers {
    /// The contender that reserved the range.
    pub who: String,
    /// Inclusive start.
    pub first: i64,
    /// Exclusive end.
    pub end: i64,
    /// Invocation time, in nanoseconds of the machine's monotonic clock.
    pub asked: i64,
    /// Response time.
    pub given: i64,
}

/// Checks that the ranges have no duplicates or gaps, and respect real-time order.
///
/// # Errors
/// Names the conflicting ranges.
pub fn are_given_once(mut all: Vec<Numbers>) -> Result<(), String> {
    all.sort_by_key(|numbers| numbers.first);
    for pair in all.windows(2) {
        if pair[0].end != pair[1].first {
            return Err(format!(
                "ranges overlap or leave a gap: {:?}; {:?}",
                pair[0], pair[1]
            ));
        }
    }
    let mut last_requested_at = i64::MIN;
    for numbers in &all {
        if numbers.given < last_requested_at {
            return Err(format!("a later request got a lower range: {numbers:?}"));
        }
        last_requested_at = last_requested_at.max(numbers.asked);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn numbers(first: i64, end: i64, asked: i64, given: i64) -> Numbers {
        Numbers {
            who: "a".to_owned(),
            first,
            end,
            asked,
            given,
        }
    }

    #[test]
    fn accepts_contiguous_ranges_from_concurrent_calls() {
        let all = vec![numbers(3, 6, 10, 30), numbers(0, 3, 20, 40)];
        assert_eq!(are_given_once(all), Ok(()));
    }

    #[test]
    fn detects_duplicate_number() {
        let all = vec![numbers(0, 3, 10, 20), numbers(2, 5, 30, 40)];
        assert!(are_given_once(all).is_err());
    }

    #[test]
    fn detects_gap() {
        let all = vec![numbers(0, 3, 10, 20), numbers(4, 7, 30, 40)];
        assert!(are_given_once(all).is_err());
    }

    #[test]
    fn detects_real_time_order_violation() {
        let all = vec![numbers(0, 3, 30, 40), numbers(3, 6, 10, 20)];
        assert!(are_given_once(all).is_err());
    }
}
