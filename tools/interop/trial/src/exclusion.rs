//! Checks a history of holds for mutual exclusion, permit limits and FIFO order.

use std::fmt;

/// One hold of one contender.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hold {
    /// The holder.
    pub who: String,
    /// Fencing token: the create revision of the holder's key.
    pub token: i64,
    /// Time at which the holder learned of the grant, in nanoseconds of the machine's monotonic clock.
    pub enter: i64,
    /// Time just before the release, or of the kill.
    pub leave: i64,
    /// Number of permits held. An exclusive holder has all of them.
    pub permits: u32,
    /// The resource within the recipe, such as a job of a queue, or several locks joined by `+`.
    pub what: String,
}

impl fmt::Display for Hold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { who, token, .. } = self;
        write!(
            f,
            "{who} with token {token} from {} to {}",
            self.enter, self.leave
        )
    }
}

impl Hold {
    fn overlaps(&self, moment: i64) -> bool {
        self.enter <= moment && moment < self.leave
    }

    /// Returns whether two holds have a resource in common.
    fn meets(&self, other: &Self) -> bool {
        let others = || other.what.split('+');
        self.what
            .split('+')
            .any(|it| others().any(|other| other == it))
    }
}

/// Checks that the permit limit was never exceeded, that conflicting holds were granted in token order, and that tokens are
/// unique. Returns the number of handoffs between contenders.
///
/// # Errors
/// Names the conflicting holds.
pub fn handoffs(mut holds: Vec<Hold>, permits: u32) -> Result<usize, String> {
    holds.sort_by_key(|hold| (hold.token, hold.enter));
    let mut handoffs = 0;
    for pair in holds.windows(2) {
        let [first, second] = pair else { continue };
        if first.token == second.token {
            return Err(format!("two holds have the same token: {first}; {second}"));
        }
        handoffs += usize::from(first.who != second.who);
    }
    for (index, second) in holds.iter().enumerate() {
        let same = |other: &&Hold| other.meets(second);
        let earlier = holds[..index].iter().filter(same);
        let mut exclusive = earlier.filter(|first| first.permits + second.permits > permits);
        if let Some(first) = exclusive.find(|first| second.enter < first.leave) {
            return Err(format!(
                "acquired before a holder with a lower token released: {first}; {second}"
            ));
        }
        let concurrent = holds.iter().filter(same);
        let concurrent: Vec<_> = concurrent
            .filter(|hold| hold.overlaps(second.enter))
            .collect();
        if concurrent.iter().map(|hold| hold.permits).sum::<u32>() > permits {
            let concurrent: Vec<_> = concurrent.iter().map(ToString::to_string).collect();
            return Err(format!(
                "more than {permits} permits were held at once: {}",
                concurrent.join("; ")
            ));
        }
    }
    Ok(handoffs)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hold(who: &str, token: i64, enter: i64, leave: i64) -> Hold {
        Hold {
            who: who.to_owned(),
            token,
            enter,
            leave,
            permits: 1,
            what: String::new(),
        }
    }

    #[test]
    fn accepts_sequential_holds_in_token_order() {
        let holds = vec![
            hold("b", 7, 30, 40),
            hold("a", 5, 10, 20),
            hold("b", 8, 40, 50),
        ];
        assert_eq!(handoffs(holds, 1), Ok(1));
    }

    #[test]
    fn detects_overlapping_holds() {
        let holds = vec![hold("a", 5, 10, 20), hold("b", 7, 19, 40)];
        assert!(handoffs(holds, 1).is_err());
    }

    #[test]
    fn detects_holds_out_of_token_order() {
        let holds = vec![hold("a", 7, 10, 20), hold("b", 5, 30, 40)];
        assert!(handoffs(holds, 1).is_err());
    }

    #[test]
    fn detects_duplicate_token() {
        let holds = vec![hold("a", 5, 10, 20), hold("b", 5, 30, 40)];
        assert!(handoffs(holds, 1).is_err());
    }

    #[test]
    fn detects_only_permits_above_the_limit() {
        let mut holds = vec![hold("a", 5, 10, 30), hold("b", 7, 15, 40)];
        assert_eq!(handoffs(holds.clone(), 2), Ok(1));
        holds.push(hold("c", 8, 20, 50));
        assert!(handoffs(holds, 2).is_err());
    }

    #[test]
    fn multi_lock_conflicts_only_on_shared_names() {
        let mut holds = vec![hold("a", 5, 10, 30), hold("b", 7, 15, 40)];
        (holds[0].what, holds[1].what) = ("1+2".to_owned(), "3+4".to_owned());
        assert_eq!(handoffs(holds.clone(), 1), Ok(1));
        holds[1].what = "3+2".to_owned();
        assert!(handoffs(holds, 1).is_err());
    }

    #[test]
    fn different_jobs_of_a_queue_can_be_held_at_once() {
        let mut holds = vec![hold("a", 5, 10, 30), hold("b", 7, 15, 40)];
        holds[0].what = "1".to_owned();
        assert_eq!(handoffs(holds, 1), Ok(1));
    }
}
