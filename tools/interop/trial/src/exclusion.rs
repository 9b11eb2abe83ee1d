//! Checks a history of holds for mutual exclusion and FIFO order.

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

/// Checks that tokens are unique, and that each hold began after the one with the previous token
/// had ended. Returns the number of handoffs between contenders.
///
/// # Errors
/// Names the conflicting holds.
pub fn handoffs(mut holds: Vec<Hold>) -> Result<usize, String> {
    holds.sort_by_key(|hold| (hold.token, hold.enter));
    let mut handoffs = 0;
    for pair in holds.windows(2) {
        let [first, second] = pair else { continue };
        if first.token == second.token {
            return Err(format!("two holds have the same token: {first}; {second}"));
        }
        if second.enter < first.leave {
            return Err(format!(
                "acquired before a holder with a lower token released: {first}; {second}"
            ));
        }
        handoffs += usize::from(first.who != second.who);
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
        }
    }

    #[test]
    fn accepts_sequential_holds_in_token_order() {
        let holds = vec![
            hold("b", 7, 30, 40),
            hold("a", 5, 10, 20),
            hold("b", 8, 40, 50),
        ];
        assert_eq!(handoffs(holds), Ok(1));
    }

    #[test]
    fn detects_overlapping_holds() {
        let holds = vec![hold("a", 5, 10, 20), hold("b", 7, 19, 40)];
        assert!(handoffs(holds).is_err());
    }

    #[test]
    fn detects_holds_out_of_token_order() {
        let holds = vec![hold("a", 7, 10, 20), hold("b", 5, 30, 40)];
        assert!(handoffs(holds).is_err());
    }

    #[test]
    fn detects_duplicate_token() {
        let holds = vec![hold("a", 5, 10, 20), hold("b", 5, 30, 40)];
        assert!(handoffs(holds).is_err());
    }
}
