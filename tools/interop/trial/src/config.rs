//! Checks that contenders observe configuration updates atomically and in order.

use std::collections::BTreeMap;

/// One configuration that one contender saw.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seen {
    /// The contender.
    pub who: String,
    /// Both numbers.
    pub numbers: [i64; 2],
}

/// Checks for torn updates, stale configurations, and contenders that did not end at `last`. Returns the number of contenders
/// that saw a configuration.
///
/// # Errors
/// Names the contender and what it saw.
pub fn are_whole_and_in_order(seen: &[Seen], last: i64) -> Result<usize, String> {
    let mut newest: BTreeMap<&str, i64> = BTreeMap::new();
    for Seen { who, numbers } in seen {
        let before = newest.entry(who).or_default();
        if numbers[0] != numbers[1] || numbers[0] < *before {
            return Err(format!("{who} saw {numbers:?} after {before}"));
        }
        *before = numbers[0];
    }
    match newest.iter().find(|(_, newest)| **newest != last) {
        Some((who, newest)) => Err(format!("{who} saw {newest} at the end, expected {last}")),
        None => Ok(newest.len()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn saw(who: &str, one: i64, other: i64) -> Seen {
        Seen {
            who: who.to_owned(),
            numbers: [one, other],
        }
    }

    #[test]
    fn accepts_skipped_updates_if_the_last_is_seen() {
        let seen = [
            saw("a", 0, 0),
            saw("b", 1, 1),
            saw("a", 3, 3),
            saw("b", 3, 3),
        ];
        assert_eq!(are_whole_and_in_order(&seen, 3), Ok(2));
    }

    #[test]
    fn detects_torn_update() {
        let seen = [saw("a", 1, 0), saw("a", 3, 3)];
        assert!(are_whole_and_in_order(&seen, 3).is_err());
    }

    #[test]
    fn detects_stale_configuration() {
        let seen = [saw("a", 3, 3), saw("a", 2, 2), saw("a", 3, 3)];
        assert!(are_whole_and_in_order(&seen, 3).is_err());
    }

    #[test]
    fn detects_missed_final_update() {
        let seen = [saw("a", 3, 3), saw("b", 2, 2)];
        assert!(are_whole_and_in_order(&seen, 3).is_err());
    }
}
