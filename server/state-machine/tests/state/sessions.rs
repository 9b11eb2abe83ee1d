//! The commands of sessions, compared with the transactions that older feature levels use.

use std::collections::BTreeSet;

use baton_proto::authpb::permission::Type::Readwrite;
use baton_proto::etcdserverpb::alarm_request::AlarmAction;
use baton_proto::etcdserverpb::{AlarmRequest, AlarmType, RangeRequest, RequestOp, TxnResponse};
use baton_proto::log::{
    AcquireHold, AddGuard, BindSession, HoldRecord, KeepHistory, OpenSession, QuotaLimits,
    QuotaSubject, SetQuota,
};
use baton_proto::mvccpb::KeyValue;
use baton_recipes_core::hold_commands::release_of;
use baton_recipes_core::session_holds::{self, Attempt, Ended, StoredHold, ended_key, record_key};
use baton_recipes_core::wait_queue::semaphore::{self, Number};
use baton_recipes_core::wait_queue::{Entry, Position, keys};
use baton_state_machine::{ApplyError, Response};
use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::auth::{allow, caller, with_auth_enabled};
use crate::world::{Request, World, bytes, delete_range, grant, revoke};

type Outcome = Result<Response, ApplyError>;

const LEVEL: u32 = 19;

fn open(lease: i64) -> OpenSession {
    OpenSession {
        lease,
        ttl_ms: 60_000,
        label: bytes("label"),
        token_hash: bytes("hash"),
    }
}

fn quota(prefix: &str, keys: u64) -> SetQuota {
    SetQuota {
        subject: Some(QuotaSubject {
            prefix: bytes(prefix),
            ..QuotaSubject::default()
        }),
        limits: Some(QuotaLimits {
            max_keys: Some(keys),
            ..QuotaLimits::default()
        }),
    }
}

fn guard(prefix: &str) -> AddGuard {
    AddGuard {
        prefix: bytes(prefix),
        lock: bytes("guard"),
    }
}

fn txn_response(response: Response) -> TxnResponse {
    match response {
        Response::Txn(txn) => txn,
        other => panic!("expected the response to a transaction: {other:?}"),
    }
}

/// Two states that receive the same calls in different forms.
struct Twins {
    commands: World,
    txns: World,
}

impl Twins {
    /// Opens the sessions 1 and 2 as `ann`, who may lock the names that start with `a`.
    fn new(has_users: bool) -> Self {
        let world = || World {
            level: LEVEL,
            ..if has_users {
                with_auth_enabled()
            } else {
                World::with_tiny_cache()
            }
        };
        let (commands, txns) = (world(), world());
        let mut twins = Self { commands, txns };
        if has_users {
            twins.both(allow("ann", Readwrite, "baton.recipes/sessions", ""));
            twins.both(allow(
                "ann",
                Readwrite,
                keys::SEMAPHORES,
                "baton.recipes/semaphore0",
            ));
        }
        twins.both(KeepHistory { count: 10 });
        twins.both(guard("a-guarded/"));
        twins.both(quota("a-limited/", 1));
        twins.call_as("ann");
        for lease in [1, 2] {
            twins.commands.apply(open(lease)).outcome.unwrap();
            twins.txns.apply(grant(lease, 60));
            twins.txns.apply(session_holds::open(lease, bytes("label")));
            twins.txns.apply(BindSession {
                lease,
                token_hash: bytes("hash"),
                opens: true,
            });
        }
        twins
    }

    fn call_as(&mut self, user: &str) {
        (self.commands.caller, self.txns.caller) = (caller(user), caller(user));
    }

    fn both(&mut self, op: impl Into<Request>) {
        let op: Request = op.into();
        self.call_as("root");
        assert_eq!(
            self.commands.apply(op.clone()).outcome,
            self.txns.apply(op).outcome
        );
    }

    fn get(&self, key: Bytes) -> Option<KeyValue> {
        let request = RangeRequest {
            key,
            ..RangeRequest::default()
        };
        // A CORRUPT alarm refuses reads too.
        self.txns.range(request).ok()?.kvs.pop()
    }

    fn retire(&self, lease: i64, id: u64) -> Vec<RequestOp> {
        let watermark = self.get(ended_key(lease)).unwrap_or_default().value;
        self.txns.state.retirement(lease, id, &watermark)
    }

    fn acquire(&mut self, lease: i64, id: u64, rng: &mut StdRng) -> [Outcome; 2] {
        let name = ["a", "a", "a/b", "a-limited", "a-guarded", "z"][rng.random_range(0..6)];
        let (number, limit) = (id as u32, rng.random_range(1..4));
        let exclusive = |name: &str| Position::exclusive(name.as_bytes(), lease);
        let permits = semaphore::Request { wanted: 2, limit };
        let positions = match rng.random_range(0..5) {
            0 => vec![exclusive(name)],
            1 => vec![exclusive(name), exclusive("also")],
            2 => vec![Position::numbered(name, lease, number)],
            3 => vec![Position::shared(name, lease, number)],
            _ => vec![Position::permits(
                &keys::semaphore("s"),
                lease,
                Number::Server(number),
                permits,
            )],
        };
        let record = HoldRecord {
            keys: positions.iter().map(|it| it.key.clone()).collect(),
            parent: rng.random_range(0..2),
            ..HoldRecord::default()
        };
        let (value, is_try) = (bytes("value"), rng.random_bool(0.3));
        let entry = Entry {
            positions: &positions,
            lease,
            value: &value,
        };
        let attempt = Attempt {
            record: record.clone(),
            plan: entry.for_session(is_try),
            is_last: is_try,
        };
        let refused = if is_try {
            self.retire(lease, id)
        } else {
            Vec::new()
        };
        let applied = self.txns.apply(attempt.txn(lease, id, refused));
        let expected = applied.outcome.map(|response| {
            let entered = attempt.outcome(lease, id, &txn_response(response), applied.revision);
            Response::AcquireHold(Box::new(entered))
        });
        let command = AcquireHold {
            lease,
            id,
            record: Some(record),
            value,
            is_try,
            limit,
        };
        [self.commands.apply(command).outcome, expected]
    }

    /// Releases the hold of a record that was read at any earlier time.
    fn release(&mut self, record: &KeyValue) -> [Outcome; 2] {
        let hold = StoredHold::parse(record).unwrap();
        let retire = self.retire(hold.lease, hold.id);
        let end = session_holds::end(hold.lease, hold.id, Some(record), Some(&hold), retire);
        let ended = |it| Response::ReleaseHold(Ended::of(Some(&hold), &txn_response(it)));
        let expected = self.txns.apply(end).outcome.map(ended);
        [
            self.commands.apply(release_of(&hold).unwrap()).outcome,
            expected,
        ]
    }
}

#[test]
fn commands_and_transactions_give_the_same_results_and_rows() {
    let mut seen = BTreeSet::new();
    for seed in 0..12 {
        let rng = &mut StdRng::seed_from_u64(seed);
        let (mut twins, mut records) = (Twins::new(seed % 2 == 0), Vec::<KeyValue>::new());
        for step in 0..120_u64 {
            if step == 100 {
                twins.both(revoke(2));
            } else if rng.random_bool(0.05) {
                twins.both(delete_range("a/", "a0"));
            }
            twins.call_as(if rng.random_bool(0.9) { "ann" } else { "bob" });
            let [found, expected] = if records.is_empty() || rng.random_bool(0.6) {
                let lease: i64 = rng.random_range(1..=2);
                let id = step / 6 + rng.random_range(1..=4_u64);
                let outcomes = twins.acquire(lease, id, rng);
                records.extend(twins.get(record_key(lease, id)));
                outcomes
            } else {
                twins.release(&records[rng.random_range(0..records.len())])
            };
            assert_eq!(found, expected, "seed {seed}, step {step}");
            assert_eq!(
                twins.commands.rows, twins.txns.rows,
                "seed {seed}, step {step}"
            );
            seen.insert(format!("{found:?}"));
        }
    }
    let outcomes = "Created Found Refused Stale NoSession Released Lost Outdated \
                    PermissionDenied NotHeld QuotaExceeded";
    for outcome in outcomes.split(' ') {
        assert!(
            seen.iter().any(|it| it.contains(outcome)),
            "no call gave {outcome}"
        );
    }
}

#[test]
fn alarms_refuse_commands_as_they_refuse_transactions() {
    for (alarm, error) in [
        (AlarmType::Nospace, ApplyError::NoSpace),
        (AlarmType::Corrupt, ApplyError::Corrupt),
    ] {
        let (mut twins, rng) = (Twins::new(false), &mut StdRng::seed_from_u64(0));
        while twins.acquire(1, 1, rng)[0].is_err() {}
        let record = twins.get(record_key(1, 1)).unwrap();
        twins.both(AlarmRequest {
            action: AlarmAction::Activate.into(),
            member_id: 1,
            alarm: alarm.into(),
        });
        let refused: [Outcome; 2] = [Err(error.clone()), Err(error.clone())];
        assert_eq!(twins.acquire(1, 2, rng), refused);
        assert_eq!(twins.release(&record), refused);
        assert_eq!(twins.commands.apply(open(3)).outcome, Err(error));
    }
}

#[test]
fn a_session_whose_keys_are_refused_leaves_no_lease() {
    let mut world = with_auth_enabled();
    world.level = LEVEL;
    world.apply(guard(keys::SESSIONS)).outcome.unwrap();
    for user in ["bob", "root"] {
        world.caller = caller(user);
        world.rejected(open(1));
    }
}

/// Members of different releases must apply a command identically. If this fails, do not update the
/// checksum: introduce a new feature level.
#[test]
fn a_history_at_level_19_has_this_checksum() {
    let (mut world, mut checksum, mut holds) = (World::new(), 0, Vec::new());
    let mut apply = |request: Request| {
        let applied = world.apply(request);
        for row in &applied.rows {
            checksum = crc32c::crc32c_append(checksum, &row.key);
            checksum = crc32c::crc32c_append(checksum, row.value.as_deref().unwrap_or_default());
        }
        applied.outcome.unwrap()
    };
    apply(open(1).into());
    // The IDs arrive and end out of order, so that some get tombstones.
    for step in 0..200 {
        let (id, limit) = ((step ^ 3) + 1, 3);
        let permits = semaphore::Request { wanted: 2, limit };
        let position = match step % 4 {
            0 => Position::exclusive(b"a", 1),
            1 => Position::numbered("a", 1, id),
            2 => Position::shared("b", 1, id),
            _ => Position::permits(&keys::semaphore("s"), 1, Number::Server(id), permits),
        };
        let record = HoldRecord {
            keys: vec![position.key],
            parent: (step % 3).into(),
            ..HoldRecord::default()
        };
        let command = AcquireHold {
            lease: 1,
            id: id.into(),
            record: Some(record),
            value: bytes("value"),
            is_try: step % 5 == 0,
            limit,
        };
        if let Response::AcquireHold(entered) = apply(command.into())
            && let session_holds::Entered::Created(hold) = *entered
        {
            holds.push(hold);
        }
        if holds.len() > 3 {
            apply(release_of(&holds.remove(step as usize % 3)).unwrap().into());
        }
    }
    assert_eq!(checksum, 1_381_500_154);
}
