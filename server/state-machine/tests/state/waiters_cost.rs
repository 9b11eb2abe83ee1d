//! Tests of how the cost of wait queue operations scales with the number of waiters.

use std::hint::black_box;
use std::time::{Duration, Instant};

use baton_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use baton_proto::etcdserverpb::{RangeRequest, TxnRequest};

use crate::world::{IntoOp, Request, World, command, delete, if_created, put};

const NAME: (&str, &str) = ("locks/nightly/", "locks/nightly0");
const REPETITIONS: u32 = 200;

fn first(limit: i64) -> RangeRequest {
    RangeRequest {
        key: NAME.0.into(),
        range_end: NAME.1.into(),
        limit,
        sort_order: SortOrder::Ascend.into(),
        sort_target: SortTarget::Create.into(),
        ..RangeRequest::default()
    }
}

fn predecessor(create_revision: i64) -> RangeRequest {
    RangeRequest {
        max_create_revision: create_revision - 1,
        sort_order: SortOrder::Descend.into(),
        ..first(1)
    }
}

fn acquire(key: &str) -> TxnRequest {
    TxnRequest {
        compare: vec![if_created(key, "", 0)],
        success: vec![put(key, "").op(), first(1).op()],
        failure: vec![],
    }
}

fn try_lock(key: &str) -> TxnRequest {
    TxnRequest {
        compare: vec![if_created(NAME.0, NAME.1, 0)],
        success: vec![put(key, "").op()],
        failure: vec![first(1).op()],
    }
}

fn apply(world: &mut World, request: impl Into<Request>) {
    let applied = world.state.apply(1, &command(request), Some(&world.rows));
    black_box(applied.outcome.expect("it is valid"));
}

/// Returns the mean duration of an operation in microseconds.
pub fn mean(repetitions: u32, one: impl FnMut(u32)) -> f64 {
    #[allow(clippy::disallowed_methods, reason = "benchmark")]
    let started = Instant::now();
    (0..repetitions).for_each(one);
    #[allow(clippy::disallowed_methods, reason = "benchmark")]
    let took: Duration = started.elapsed();
    took.as_secs_f64() * 1e6 / f64::from(repetitions)
}

#[test]
#[ignore = "measures: run it with --release -- --ignored --nocapture waiters_cost"]
#[allow(clippy::print_stdout, reason = "benchmark")]
fn waiters_cost() {
    println!("waiters  acquire  predecessor  try-lock  release   put (in us each)");
    for waiters in [10, 1_000, 10_000, 50_000] {
        let mut world = World::new();
        for waiter in 0..waiters {
            apply(&mut world, put(&format!("{}{waiter:016x}", NAME.0), ""));
        }
        let newcomer = |n: u32| format!("{}f{n:015x}", NAME.0);
        let acquired = mean(REPETITIONS, |n| apply(&mut world, acquire(&newcomer(n))));
        let revision = world.state.revision();
        let looked = mean(REPETITIONS, |n| {
            let request = predecessor(revision - i64::from(n));
            black_box(world.range(request).expect("a range"));
        });
        let tried = mean(REPETITIONS, |n| {
            apply(&mut world, try_lock(&format!("{}e{n}", NAME.0)))
        });
        let released = mean(REPETITIONS, |n| apply(&mut world, delete(&newcomer(n))));
        let written = mean(REPETITIONS, |n| {
            apply(&mut world, put(&format!("plain-{n}"), "v"))
        });
        println!(
            "{waiters:7} {acquired:8.1} {looked:12.1} {tried:9.1} {released:8.1} {written:5.1}"
        );
    }
}

#[test]
#[ignore = "measures: run it with --release -- --ignored --nocapture puts_cost"]
#[allow(clippy::print_stdout, reason = "benchmark")]
fn puts_cost() {
    let keys = 500_000;
    for (shape, prefix) in [("no directory", "key-"), ("one directory", "dir/key-")] {
        let mut world = World::new();
        for what in ["create", "overwrite"] {
            let key = |n: u32| format!("{prefix}{:08}", n * 7919 % keys);
            let took = 1e3 * mean(keys, |n| apply(&mut world, put(&key(n), "v")));
            println!("{shape}: {what} {took:.0} ns per put");
        }
    }
}
