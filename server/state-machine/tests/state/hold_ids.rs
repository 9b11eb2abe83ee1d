//! The retirement of a session's hold IDs, with transactions that are delayed and duplicated.

use std::collections::BTreeSet;

use baton_proto::etcdserverpb::{RangeRequest, TxnRequest};
use baton_proto::mvccpb::KeyValue;
use baton_recipes_core::hold_ids::{self, parse_watermark};
use baton_recipes_core::session_holds::{self, Attempt, ended_key, record_key};
use baton_recipes_core::wait_queue::keys;
use baton_state_machine::{KeyRange, Response};
use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::world::{World, grant};

const LEASE: i64 = 7;
const WINDOW: u64 = 4;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Call {
    Acquire,
    /// A try of a busy lock.
    Try,
    Release,
}

/// A session, and what its client can know of it.
struct Session {
    world: World,
    created: BTreeSet<u64>,
    ended: BTreeSet<u64>,
}

impl Session {
    fn open() -> Self {
        let mut world = World::new();
        world.apply(grant(LEASE, 60));
        world.apply(session_holds::open(LEASE, Bytes::new()));
        let (created, ended) = Default::default();
        Self {
            world,
            created,
            ended,
        }
    }

    fn get(&self, key: Bytes) -> Option<KeyValue> {
        let request = RangeRequest {
            key,
            ..RangeRequest::default()
        };
        self.world.range(request).unwrap().kvs.pop()
    }

    fn watermark(&self) -> u64 {
        parse_watermark(&self.get(ended_key(LEASE)).unwrap().value)
    }

    fn count(&self, (start, end): keys::Range) -> u64 {
        self.world.state.count_keys(&KeyRange::new(start, end)) as u64
    }

    fn tombstones(&self) -> u64 {
        self.count(keys::range(b"baton.recipes/lanes/7/tombstones"))
    }

    /// Plans a call from the current keys, and a watermark that may have been read earlier.
    fn plan(&self, call: Call, id: u64, watermark: u64) -> TxnRequest {
        let retire = hold_ids::retire(LEASE, id, watermark, WINDOW, |range| self.count(range));
        match call {
            Call::Acquire => Attempt::default().txn(LEASE, id, Vec::new()),
            Call::Try => Attempt::refusal(LEASE).txn(LEASE, id, retire),
            Call::Release => {
                let record = self.get(record_key(LEASE, id));
                session_holds::end(LEASE, id, record.as_ref(), None, retire)
            }
        }
    }

    /// Commits a planned call, and checks its outcome against the model.
    fn commit(&mut self, call: Call, id: u64, txn: TxnRequest) {
        let Ok(Response::Txn(txn)) = self.world.apply(txn).outcome else {
            panic!("the transaction was rejected");
        };
        let is_seen = self.created.contains(&id) || self.ended.contains(&id);
        if call != Call::Release {
            let overtaken_by = self.ended.range(id + 1..).count() as u64;
            assert!(!(txn.succeeded && is_seen), "ID {id} was used again");
            assert!(
                txn.succeeded || is_seen || overtaken_by > WINDOW,
                "ID {id} is stale after {overtaken_by} higher IDs"
            );
        }
        if txn.succeeded {
            match call {
                Call::Acquire => self.created.insert(id),
                Call::Try | Call::Release => self.ended.insert(id),
            };
        }
    }

    fn run(&mut self, call: Call, id: u64) {
        self.commit(call, id, self.plan(call, id, self.watermark()));
    }
}

#[test]
fn no_interleaving_reuses_an_id_or_rejects_one_within_the_window() {
    for seed in 0..25 {
        #[allow(clippy::print_stderr)]
        {
            eprintln!("seed {seed}");
        }
        let rng = &mut StdRng::seed_from_u64(seed);
        let (mut session, mut in_flight, mut watermarks) = (Session::open(), Vec::new(), vec![0]);
        let (mut newest, delays) = (1_u64, rng.random_range(1..12));
        for _ in 0..200 {
            // Some IDs are never sent.
            newest += u64::from(rng.random_bool(0.3));
            let id = newest - rng.random_range(0..newest.min(8));
            let call = [Call::Acquire, Call::Try, Call::Release][rng.random_range(0..3)];
            watermarks.push(session.watermark());
            let watermark = watermarks[watermarks.len() - rng.random_range(1..=2)];
            in_flight.push((call, id, session.plan(call, id, watermark)));
            while in_flight.len() > delays {
                let at = rng.random_range(0..in_flight.len());
                let (call, id, txn) = match rng.random_bool(0.2) {
                    true => in_flight[at].clone(),
                    false => in_flight.swap_remove(at),
                };
                session.commit(call, id, txn);
            }
        }
        session.run(Call::Release, newest + 1);
        assert!(session.tombstones() <= WINDOW);
        for id in 1..=newest {
            session.run(Call::Acquire, id);
            session.run(Call::Release, id);
        }
        assert_eq!((session.watermark(), session.tombstones()), (newest + 1, 0));
    }
}

#[test]
fn ids_that_end_in_order_write_only_the_watermark() {
    let mut session = Session::open();
    for id in 1..=3 {
        let txn = session.plan(Call::Try, id, session.watermark());
        assert_eq!(session.world.apply(txn).events[0].events.len(), 1);
    }
}

#[test]
fn the_first_release_retires_the_ids_of_all_concurrent_holds() {
    let mut session = Session::open();
    for id in 1..=3 {
        session.run(Call::Acquire, id);
    }
    session.run(Call::Release, 1);
    assert_eq!(session.watermark(), 3);
}

#[test]
fn a_client_that_skips_many_ids_keeps_only_a_window_of_tombstones() {
    let mut session = Session::open();
    for id in (1..=20_u64).map(|n| n << 50).chain([u64::MAX]) {
        session.run(Call::Release, id);
    }
    assert_eq!(
        (session.watermark(), session.tombstones()),
        (17 << 50, WINDOW)
    );
}
