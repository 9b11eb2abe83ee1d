//! Replaces the clock and randomness under deterministic simulation.
//!
//! A simulated cluster and its clients share one thread and must replay identically from a seed. They use tokio's paused
//! clock, which advances only when all tasks are idle.

use std::cell::RefCell;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio::time::Instant;

struct Simulation {
    began: Instant,
    rng: SmallRng,
}

thread_local! {
    static SIMULATION: RefCell<Option<Simulation>> = const { RefCell::new(None) };
}

/// Makes all clients on this thread use tokio's clock and a random number generator seeded with `seed`. `None` restores the
/// system clock and randomness. Must be called within the clients' runtime.
pub fn simulate(seed: Option<u64>) {
    let simulation = seed.map(|seed| Simulation {
        began: Instant::now(),
        rng: SmallRng::seed_from_u64(seed),
    });
    SIMULATION.replace(simulation);
}

/// Returns the elapsed simulated time, or `None` outside a simulation.
pub fn time() -> Option<Duration> {
    SIMULATION.with_borrow(|it| it.as_ref().map(|it| it.began.elapsed()))
}

/// Returns a random number. In a simulation, it is derived from the seed.
#[allow(
    clippy::disallowed_methods,
    reason = "a simulation uses its seed instead"
)]
pub fn chance() -> u64 {
    SIMULATION.with_borrow_mut(|it| match it {
        Some(it) => it.rng.random(),
        None => rand::random(),
    })
}
