//! Checks that no contender passes a barrier before all have arrived.

use std::collections::BTreeMap;

/// One contender in one round.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Meeting {
    /// The contender.
    pub who: String,
    /// The round number.
    pub round: i64,
    /// Time just before the arrival, in nanoseconds of the machine's monotonic clock.
    pub arrive: i64,
    /// Time at which the contender passed the barrier.
    pub pass: i64,
}

/// Checks that all contenders arrived, and that none passed before the last arrival.
///
/// # Errors
/// Names the two conflicting contenders, or the incomplete round.
pub fn are_complete(meetings: &[Meeting], contenders: usize) -> Result<(), String> {
    let mut rounds: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for meeting in meetings {
        rounds.entry(meeting.round).or_default().push(meeting);
    }
    for (round, meetings) in rounds {
        if meetings.len() != contenders {
            return Err(format!("{} arrived in round {round}", meetings.len()));
        }
        let last = meetings.iter().max_by_key(|meeting| meeting.arrive);
        let first = meetings.iter().min_by_key(|meeting| meeting.pass);
        if let (Some(last), Some(first)) = (last, first)
            && first.pass < last.arrive
        {
            return Err(format!(
                "passed the barrier before the last arrival: {first:?}; {last:?}"
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn meeting(round: i64, arrive: i64, pass: i64) -> Meeting {
        Meeting {
            who: "a".to_owned(),
            round,
            arrive,
            pass,
        }
    }

    #[test]
    fn accepts_passing_after_all_arrived() {
        let meetings = [meeting(0, 10, 30), meeting(0, 20, 25)];
        assert_eq!(are_complete(&meetings, 2), Ok(()));
    }

    #[test]
    fn detects_passing_before_the_last_arrival() {
        let meetings = [meeting(0, 10, 15), meeting(0, 20, 25)];
        assert!(are_complete(&meetings, 2).is_err());
    }

    #[test]
    fn detects_incomplete_round() {
        let meetings = [meeting(0, 10, 30), meeting(0, 20, 25), meeting(1, 30, 50)];
        assert!(are_complete(&meetings, 2).is_err());
    }
}
