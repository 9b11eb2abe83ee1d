//! Checks the ranges that a counter issued to contenders.

/// Those from `first` up to `end`, without that.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Numbers {
    /// Who got them.
    pub who: String,
    /// The first of them.
    pub first: i64,
    /// The one after the last.
    pub end: i64,
    /// When they were asked for, in nanoseconds of the machine's monotonic clock.
    pub asked: i64,
    /// When they were there.
    pub given: i64,
}

/// An error if a number was given twice or left out, or if greater numbers were given before smaller ones were asked for.
///
/// # Errors
/// Numbers that contradict each other.
pub fn are_given_once(mut all: Vec<Numbers>) -> Result<(), String> {
    all.sort_by_key(|numbers| numbers.first);
    for pair in all.windows(2) {
        if pair[0].end != pair[1].first {
            return Err(format!("twice or left out: {:?}; {:?}", pair[0], pair[1]));
        }
    }
    let mut last_asked = i64::MIN;
    for numbers in &all {
        if numbers.given < last_asked {
            return Err(format!("smaller ones were asked for later: {numbers:?}"));
        }
        last_asked = last_asked.max(numbers.asked);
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
    fn numbers_that_follow_on_each_other_are_right_in_any_order_of_calls_at_once() {
        let all = vec![numbers(3, 6, 10, 30), numbers(0, 3, 20, 40)];
        assert_eq!(are_given_once(all), Ok(()));
    }

    #[test]
    fn a_number_that_two_got_is_found() {
        let all = vec![numbers(0, 3, 10, 20), numbers(2, 5, 30, 40)];
        assert!(are_given_once(all).is_err());
    }

    #[test]
    fn a_number_that_was_left_out_is_found() {
        let all = vec![numbers(0, 3, 10, 20), numbers(4, 7, 30, 40)];
        assert!(are_given_once(all).is_err());
    }

    #[test]
    fn a_greater_number_that_was_there_first_is_found() {
        let all = vec![numbers(0, 3, 30, 40), numbers(3, 6, 10, 20)];
        assert!(are_given_once(all).is_err());
    }
}
