//! Checks that every mutant breaks the property it claims to break, and that an unmodified server survives a crash at each failpoint.

#[path = "../sim_cluster/mod.rs"]
mod sim_cluster;

mod armed;
mod cluster;
mod parts;
mod points;
mod services;

use batond::base::chaos::{Mutant, plant};
use batond::node::sim::runtime;
use parking_lot::Mutex;

/// A bug is in effect in the whole process, so one test at a time.
static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());

struct Cured;

impl Drop for Cured {
    fn drop(&mut self) {
        plant(None);
    }
}

/// Sees that something holds, and that it does not where the bug is in effect.
fn is_broken_by(mutant: Mutant, holds: impl Fn() -> bool) {
    let _one = ONE_AT_A_TIME.lock();
    let _cured = Cured;
    assert!(holds(), "it holds without {}", mutant.name());
    plant(Some(mutant));
    assert!(!holds(), "{} breaks nothing", mutant.name());
}

/// Runs `future` on a clock that advances only while all tasks wait for timers.
fn with_paused_clock<T>(future: impl Future<Output = T>) -> T {
    runtime(0).block_on(future)
}
