//! The rules by which a restored or forced cluster fences the lost one.
//!
//! ```text
//! baton.recovery/             while this key exists, the cluster grants no hold
//! baton.recovery/<resource>   while this key exists, it grants none on that resource
//! ```
//!
//! Each key has a lease with the TTL of an old holder. The keys are outside [`RESERVED`], so a
//! second recovery does not revoke them, and no recipe grant covers them.

use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::{Compare, PutRequest, TxnRequest};
use baton_proto::log::command::Op;
use bytes::Bytes;

use crate::job_queue::{self, Dir};
use crate::priority::is_lock_key;
use crate::wait_queue::Position;
use crate::wait_queue::keys::{self, Range};
use crate::{RESERVED, session_holds, shards};

/// Prefix of the keys that delay holds, and the key that delays all of them.
pub const WAITS: &str = "baton.recovery/";

/// Number of revisions to skip if the revision is ahead of the clock.
const SKIP_WITHOUT_CLOCK: u64 = 1_000_000_000;
/// Maximum number of counters in a message.
const LISTED_MAX: usize = 20;

/// Returns the number of revisions to skip, so that the next one exceeds all lost revisions.
///
/// No cluster uses a million revisions per second, so a revision that starts at the time in
/// microseconds stays behind it. Skipping past that time would break this for the next recovery.
pub fn revisions_to_skip(revision: i64, now_ms: u64) -> u64 {
    let behind = now_ms
        .saturating_mul(1000)
        .checked_sub(revision.cast_unsigned());
    behind.filter(|it| *it > 0).unwrap_or(SKIP_WITHOUT_CLOCK)
}

/// Returns the key that delays the resource which `key` holds or waits for, if there is one.
pub fn wait_key(key: &[u8], lease: i64) -> Option<Bytes> {
    let resource = if let Some(position) = Position::parse(key, lease) {
        position.leader().unwrap_or(position).name()
    } else if let Some((queue, Dir::Claim | Dir::Line)) = job_queue::split_key(key) {
        return Some(of_queue(queue));
    } else if let Some((group, shards::Key::Owner(_))) = shards::parse(key) {
        format!("{}{group}", shards::PREFIX)
    } else {
        return None;
    };
    Some(format!("{WAITS}{resource}").into())
}

fn of_queue(name: &[u8]) -> Bytes {
    let parts = [WAITS.as_bytes(), job_queue::PREFIX.as_bytes(), name];
    parts.concat().into()
}

/// Whether the hold with these keys of `lease` is delayed. `exists` tells whether a range under
/// [`WAITS`] has a key. An empty end stands for a single key.
pub fn delays_hold(keys: &[Bytes], lease: i64, exists: &impl Fn(Range) -> bool) -> bool {
    let mut waits = keys.iter().filter_map(|key| wait_key(key, lease));
    waits.any(|wait| is_delayed(&wait, exists))
}

/// Whether `op` may grant a hold that is delayed. `exists` is as in [`delays_hold`].
pub fn delays_write(op: &Op, exists: &impl Fn(Range) -> bool) -> bool {
    let delays_put = |put: &PutRequest, tests: &[Compare]| match wait_key(&put.key, put.lease) {
        _ if put.lease == 0 => false,
        Some(wait) => is_delayed(&wait, exists),
        // A lock that is a single key is not revoked, so one in the data waits for its own lease.
        None => {
            !put.key.starts_with(RESERVED.as_bytes())
                && is_lock_key(put, tests)
                && exists(only(WAITS.as_bytes()))
        }
    };
    match op {
        Op::Put(put) => delays_put(put, &[]),
        // A session's hold may join its wait queue, because only the server reports its grant.
        Op::Txn(txn) => any_put(txn, &delays_put) && !any_put(txn, &|put, _| is_hold_record(put)),
        Op::AcquireHold(hold) => {
            let mut records = hold.record.iter();
            records.any(|record| delays_hold(&record.keys, hold.lease, exists))
        }
        Op::QueueStep(step) => {
            step.claims.iter().any(|claim| claim.most > 0)
                && is_delayed(&of_queue(step.queue.as_bytes()), exists)
        }
        _ => false,
    }
}

/// Whether a put in any branch matches, given the conditions of its innermost transaction.
fn any_put(txn: &TxnRequest, matches: &impl Fn(&PutRequest, &[Compare]) -> bool) -> bool {
    let mut ops = txn.success.iter().chain(&txn.failure);
    ops.any(|op| match &op.request {
        Some(Request::RequestPut(put)) => matches(put, &txn.compare),
        Some(Request::RequestTxn(nested)) => any_put(nested, matches),
        _ => false,
    })
}

fn is_hold_record(put: &PutRequest) -> bool {
    put.key
        .starts_with(session_holds::records(put.lease).as_bytes())
}

fn is_delayed(wait: &[u8], exists: &impl Fn(Range) -> bool) -> bool {
    // The holder of `a/b` also blocks `a`, whose wait queue contains its key.
    exists(only(WAITS.as_bytes())) || exists(only(wait)) || exists(keys::range(wait))
}

fn only(key: &[u8]) -> Range {
    (Bytes::copy_from_slice(key), Bytes::new())
}

/// Refuses to recover data that has the counters `names`, for lack of an amount to add to them.
///
/// # Errors
/// There is a counter. The message lists the first ones, and asks for `flag`.
pub fn check_no_counters<N: AsRef<[u8]>>(
    mut names: impl Iterator<Item = N>,
    flag: &str,
) -> Result<(), String> {
    let quote = |name: N| format!("{:?}", String::from_utf8_lossy(name.as_ref()));
    let listed = Vec::from_iter(names.by_ref().take(LISTED_MAX).map(quote)).join(", ");
    let more = match names.count() {
        _ if listed.is_empty() => return Ok(()),
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    Err(format!(
        "the data has counters, whose lost values could be handed out again: {listed}{more}. Pass \
         {flag}=N to add N to each: more than any counter has grown by since, such as 1000000000, \
         or 0 if they only count events"
    ))
}

#[cfg(test)]
mod tests {
    use baton_proto::log::{QueueClaim, QueueStep};

    use super::*;
    use crate::txn::{if_created, if_modified, nested, put, when};
    use crate::wait_queue::semaphore;

    fn write(conditions: Vec<Compare>, key: &Bytes, lease: i64) -> Op {
        let inner = when(conditions, vec![put(key, Bytes::new(), lease)]);
        Op::Txn(when(Vec::new(), vec![nested(inner)]))
    }

    fn waits_for(op: &Op, existing: &[u8]) -> bool {
        delays_write(op, &|(start, end)| {
            start == existing || (&start[..]..&end[..]).contains(&existing)
        })
    }

    #[test]
    fn a_later_recovery_exceeds_an_earlier_one_from_any_backup() {
        let recover = |revision, ms| revision + revisions_to_skip(revision, ms).cast_signed();
        let start = 1_800_000_000_000;
        let backup = recover(50, start) + 50;
        let second = recover(backup, start + 1000) + 50;
        assert!(recover(backup, start + 2000) > second);
        assert!(recover(50, start + 2000) > second);
    }

    #[test]
    fn a_revision_ahead_of_the_clock_still_rises() {
        assert_eq!(revisions_to_skip(5000, 5), SKIP_WITHOUT_CLOCK);
        assert_eq!(revisions_to_skip(5001, 5), SKIP_WITHOUT_CLOCK);
    }

    #[test]
    fn every_kind_of_hold_waits_for_its_own_resource_and_for_the_default() {
        let request = semaphore::Request {
            wanted: 1,
            limit: 2,
        };
        let permit = Position::permits(
            &keys::semaphore("s"),
            7,
            semaphore::Number::Client(1),
            request,
        );
        let queue = job_queue::Keys::new("q").unwrap();
        let group = shards::Keys::new("g").unwrap();
        for (key, resource) in [
            (Position::exclusive(b"a/b", 7).key, "a/b"),
            (Position::numbered("a/b", 7, 2).key, "a/b"),
            (Position::shared("a/b", 7, 2).key, "a/b"),
            (Position::candidate("a/b", 1, 7).key, "a/b"),
            (permit.key, "baton.recipes/semaphore/s"),
            (queue.key(Dir::Claim, "01000/a"), "baton.recipes/queue/q"),
            (group.owner("3", 7), "baton.recipes/shards/g"),
        ] {
            let op = write(Vec::new(), &key, 7);
            assert!(waits_for(&op, WAITS.as_bytes()), "{key:?}");
            assert!(
                waits_for(&op, format!("{WAITS}{resource}").as_bytes()),
                "{key:?}"
            );
            assert!(
                !waits_for(&op, format!("{WAITS}other").as_bytes()),
                "{key:?}"
            );
        }
    }

    #[test]
    fn a_lock_waits_for_the_nested_names_that_would_block_it() {
        let waits = |name: &[u8], held: &str| {
            let op = write(Vec::new(), &keys::waiter(name, 7), 7);
            waits_for(&op, format!("{WAITS}{held}").as_bytes())
        };
        assert!(waits(b"a", "a/b"));
        assert!(!waits(b"a/b", "a") && !waits(b"a", "ab") && !waits(b"a", "/a"));
    }

    #[test]
    fn a_lock_with_a_single_key_waits_but_other_writes_do_not() {
        let key = Bytes::from("k");
        let waits = |op| waits_for(&op, WAITS.as_bytes());
        assert!(waits(write(vec![if_created(&key, 0)], &key, 7)));
        assert!(!waits(write(vec![if_created(&key, 0)], &key, 0)));
        assert!(!waits(write(vec![if_modified(&key, 0)], &key, 7)));
        assert!(!waits(write(Vec::new(), &keys::session(7).into(), 7)));
    }

    #[test]
    fn a_queue_step_waits_only_if_it_claims() {
        let mut step = QueueStep {
            queue: "q".to_owned(),
            ..QueueStep::default()
        };
        assert!(!waits_for(&Op::QueueStep(step.clone()), WAITS.as_bytes()));
        step.claims.push(QueueClaim {
            most: 1,
            ..QueueClaim::default()
        });
        assert!(waits_for(&Op::QueueStep(step), &of_queue(b"q")));
    }

    #[test]
    fn the_refusal_lists_a_bounded_number_of_counters() {
        let check = |count| check_no_counters((0..count).map(|it: u32| it.to_string()), "--flag");
        assert_eq!(check(0), Ok(()));
        let refusal = check(25).unwrap_err();
        assert!(
            refusal.contains(r#""19" and 5 more. Pass --flag=N"#),
            "{refusal}"
        );
    }
}
