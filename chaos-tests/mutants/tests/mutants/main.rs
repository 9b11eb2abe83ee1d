//! Checks that every mutant breaks the property that it claims to break.
//!
//! In the product's source tree, these tests check only that each property holds. The script
//! `test` runs them, and the ignored ones, on the patched copy.

#[path = "../../../../server/tests/sim_cluster/mod.rs"]
mod sim_cluster;

mod campaign;
mod catalog;
mod cluster;
mod parts;
mod queue;
mod recipes;
mod schedules;
mod services;
mod sessions;
mod simulated_trials;

use baton_mutants::{ARE_APPLIED, Mutant, activate};
use batond::node::sim::runtime;
use parking_lot::Mutex;

/// Serializes the tests, because the active mutant is global to the process.
static SERIAL: Mutex<()> = Mutex::new(());

struct DeactivateOnDrop;

impl Drop for DeactivateOnDrop {
    fn drop(&mut self) {
        activate(None);
    }
}

/// Asserts that a property holds without the mutant and is violated with it.
fn is_broken_by(mutant: Mutant, holds: impl Fn() -> bool) {
    let _serial = SERIAL.lock();
    let _deactivate = DeactivateOnDrop;
    assert!(
        holds(),
        "the property is violated even without {}",
        mutant.name()
    );
    if ARE_APPLIED {
        activate(Some(mutant));
        assert!(!holds(), "{} does not violate the property", mutant.name());
    }
}

/// Runs `future` on a clock that advances only while all tasks wait for timers.
fn with_paused_clock<T>(future: impl Future<Output = T>) -> T {
    runtime(0).block_on(future)
}
