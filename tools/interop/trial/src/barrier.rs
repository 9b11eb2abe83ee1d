//! Checks that no contender passes a barrier before all have arrived.

use std::collections::BTreeMap;

/// One contender in one round.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Meeting {
    /// Who it was.
    pub who: String,
    /// Which round.
    pub round: i64,
    /// When it was about to arrive, in nanoseconds of the machine's monotonic clock.
    pub arrive: i64,
    /// When it could go on.
    pub pass: i64,
}

/// An error if somebody went on before everybody had arrived, or if some never came.
///
/// # Errors
/// The two that contradict each other, or the round.
pub fn are_complete(meetings: &[Meeting], contenders: usize) -> Result<(), String> {
    let mut rounds: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for meeting in meetings {
        rounds.entry(meeting.round).or_default().push(meeting);
    }
    for (round, meetings) in rounds {
        if meetings.len() != contenders {
            return Err(format!("{} came to round {round}", meetings.len()));
        }
        let last = meetings.iter().max_by_key(|meeting| meeting.arrive);
        let first = meetings.iter().min_by_key(|meeting| meeting.pass);
        if let (Some(last), Some(first)) = (last, first)
            && first.pass < last.arrive
        {
            return Err(format!("did not wait: {first:?}; {last:?}"));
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
    fn who_goes_on_once_all_are_there_is_right() {
        let meetings = [meeting(0, 10, 30), meeting(0, 20, 25)];
        assert_eq!(are_complete(&meetings, 2), Ok(()));
    }

    #[test]
    fn who_does_not_wait_for_the_last_is_found() {
        let meetings = [meeting(0, 10, 15), meeting(0, 20, 25)];
        assert!(are_complete(&meetings, 2).is_err());
    }

    #[test]
    fn a_round_to_which_not_all_came_is_found() {
        let meetings = [meeting(0, 10, 30), meeting(0, 20, 25), meeting(1, 30, 50)];
        assert!(are_complete(&meetings, 2).is_err());
    }
}
