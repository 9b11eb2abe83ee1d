//! Checks that every mutant breaks the property it claims to break, and that an unmodified server survives a crash at each failpoint.

#[path = "../sim_cluster/mod.rs"]
mod sim_cluster;

mod armed;
mod campaign;
mod cluster;
mod parts;
mod points;
mod queue;
mod recipes;
mod schedules;
mod services;
mod sessions;

use batond::base::chaos::{Mutant, plant};
use batond::node::sim::runtime;
use parking_lot::Mutex;

/// Serializes the tests, because the active mutant and the armed failpoints are global to the process.
static SERIAL: Mutex<()> = Mutex::new(());

struct DeactivateOnDrop;

impl Drop for DeactivateOnDrop {
    fn drop(&mut self) {
        plant(None);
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
    plant(Some(mutant));
    assert!(!holds(), "{} does not violate the property", mutant.name());
}

/// Runs `future` on a clock that advances only while all tasks wait for timers.
fn with_paused_clock<T>(future: impl Future<Output = T>) -> T {
    runtime(0).block_on(future)
}
