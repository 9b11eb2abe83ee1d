//! The reads of one wait queue, and the waiter's next step given their result.
//!
//! The rules are in [`baton_recipes_core::wait_queue`]. Nothing here sends a request.

use std::collections::BTreeSet;

use baton_client::mvccpb::KeyValue;
use baton_client::{Compare, Get, Watch};
use baton_recipes_core::wait_queue::keys::{self, Range};
use baton_recipes_core::wait_queue::semaphore::{self, Decision};
use baton_recipes_core::wait_queue::{Position, Rule, lock, txn};
use parking_lot::Mutex;

use crate::{Error, Token};

/// The next step of a waiter.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Step {
    /// The waiter has acquired.
    Hold,
    /// Read again when one of these keys is deleted or rewritten.
    Watch(Watch),
    /// Read again at once.
    Reread,
    /// The request exceeds the semaphore's limit.
    TooMany(semaphore::Request),
    /// The waiter's key no longer exists.
    Gone,
}

/// Returns the keys that can block a lock's waiter, or `None` if this is not one.
fn blocking_range(position: &Position) -> Option<Range> {
    match position.rule {
        Rule::Exclusive => Some(position.queue.clone()),
        // One range keeps this to one read. Unlike the server, it ignores foreign keys that sort before the readers.
        Rule::Shared => {
            let [_, writers] = lock::exclusive_ranges(position.directory());
            Some(writers)
        }
        Rule::Permits(_) | Rule::Standby | Rule::Candidate => None,
    }
}

/// Returns the reads that [`decide`] needs for a waiter with `token`, or for one that is about to join.
pub(super) fn reads(position: &Position, token: Option<Token>) -> Vec<Get> {
    let older = |(start, end): &Range| {
        let keys = Get::range(start, end).keys_only();
        keys.max_create_revision(token.map_or(0, |token| token.revision() - 1))
    };
    let Some(request) = position.request() else {
        let blocker = blocking_range(position).map(|range| older(&range).last_created());
        return blocker.into_iter().collect();
    };
    let read_limit = i64::try_from(request.read_limit()).unwrap_or(i64::MAX);
    vec![
        Get::key(semaphore::limit_key(&position.name())),
        older(&position.queue).limit(read_limit),
        older(&position.queue).last_created(),
    ]
}

/// Decides the next step from the results of [`reads`], which must be from one revision.
pub(super) fn decide(
    position: &mut Position,
    results: &mut impl Iterator<Item = Vec<KeyValue>>,
) -> Result<Step, Error> {
    let mut next = || results.next().unwrap_or_default();
    let mut request = match position.rule {
        Rule::Standby | Rule::Candidate => return Ok(Step::Hold),
        Rule::Exclusive | Rule::Shared => {
            let watch = |blocker: KeyValue| Step::Watch(Watch::key(blocker.key).deletes());
            return Ok(next().pop().map_or(Step::Hold, watch));
        }
        Rule::Permits(request) => request,
    };
    let (limit, older, predecessor) = (next().pop(), next(), next().pop());
    let limit = limit.map(|pair| limit_of(&pair).map(|limit| (limit, pair.mod_revision)));
    let expected = request.limit;
    let decision = request.decide(limit.transpose()?, &older, predecessor);
    if request.limit != expected {
        warn_of_other_limit(&position.name(), expected, request.limit);
    }
    position.rule = Rule::Permits(request);
    Ok(match decision {
        Decision::Hold => Step::Hold,
        Decision::WatchAll => Step::Watch(Watch::prefix(keys::prefix(&position.name()))),
        Decision::Watch(key) => Step::Watch(Watch::key(key)),
        Decision::Reread => Step::Reread,
        Decision::TooMany => Step::TooMany(request),
    })
}

/// Sums the permits of the older keys in the results of a semaphore's [`reads`].
pub(super) fn permits_taken(results: &[Vec<KeyValue>]) -> u64 {
    let older = results.get(1).into_iter().flatten();
    let permits = older.map(|pair| semaphore::client_permits_of(&pair.key));
    permits.map(u64::from).sum()
}

/// Returns the condition under which a new waiter for a lock acquires at once.
pub(super) fn if_free(position: &Position) -> Option<Compare> {
    let compare = txn::if_empty(blocking_range(position)?);
    Some(Compare { compare })
}

/// Logs that a semaphore's stored limit is not the expected one. Every request finds this, so repeats are suppressed.
fn warn_of_other_limit(directory: &str, expected: u32, stored: u32) {
    const REMEMBERED_MAX: usize = 1024;
    static LOGGED: Mutex<BTreeSet<(String, u32, u32)>> = Mutex::new(BTreeSet::new());
    let name = directory
        .strip_prefix(keys::SEMAPHORES)
        .unwrap_or(directory);
    let mut logged = LOGGED.lock();
    if logged.len() == REMEMBERED_MAX {
        logged.clear();
    }
    if logged.insert((name.to_owned(), expected, stored)) {
        drop(logged);
        tracing::warn!(
            "semaphore {name:?} has a stored limit of {stored}, which applies instead of {expected}: change it with set_limit"
        );
    }
}

/// Parses a semaphore's stored limit.
///
/// # Errors
/// [`Error::Invalid`] if a client has overwritten the limit with something other than a number.
pub(crate) fn limit_of(stored: &KeyValue) -> Result<u32, Error> {
    semaphore::parse_limit(&stored.value).ok_or_else(|| {
        Error::Invalid(format!(
            "semaphore limit {:?} is not a valid number: set the limit again, or delete the key {:?}",
            String::from_utf8_lossy(&stored.value),
            String::from_utf8_lossy(&stored.key)
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_waiter_holds_or_watches_for_the_deletion_of_its_predecessor() {
        let predecessor = KeyValue {
            key: "a/1".into(),
            ..KeyValue::default()
        };
        for mut position in [Position::exclusive(b"a", 2), Position::shared("a", 2, 0)] {
            let mut step = |older| decide(&mut position, &mut [older].into_iter()).unwrap();
            assert_eq!(step(vec![]), Step::Hold);
            let watch = Watch::key("a/1").deletes();
            assert_eq!(step(vec![predecessor.clone()]), Step::Watch(watch));
        }
    }
}
