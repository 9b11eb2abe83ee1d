//! Arms the server's failpoints and mutants in simulation.

use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use batond_base::chaos::simulate;
use chaos_tests::history::Member;
use chaos_tests::plan::PointAction;
use parking_lot::Mutex;

/// The armed failpoints of all members. Cheap to clone.
#[derive(Clone, Default)]
pub struct Failpoints {
    inner: Arc<Mutex<Inner>>,
}

#[derive(Default)]
struct Inner {
    /// The member that is currently executing.
    running: Option<Member>,
    armed: BTreeMap<Member, Armed>,
}

struct Armed {
    point: String,
    action: PointAction,
    crash: Arc<dyn Fn() + Send + Sync>,
    hits: u64,
}

impl fmt::Debug for Failpoints {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Failpoints")
    }
}

impl Failpoints {
    /// Performs `action` whenever the member reaches the failpoint. A crash calls `crash` once, after which the member must
    /// have no further effect.
    pub fn arm(
        &self,
        member: Member,
        point: &str,
        action: PointAction,
        crash: impl Fn() + Send + Sync + 'static,
    ) {
        let armed = Armed {
            point: point.to_owned(),
            action,
            crash: Arc::new(crash),
            hits: 0,
        };
        self.inner.lock().armed.insert(member, armed);
    }

    /// Disarms the member's failpoints and returns how often they were reached.
    pub fn disarm(&self, member: Member) -> u64 {
        let armed = self.inner.lock().armed.remove(&member);
        armed.map_or(0, |armed| armed.hits)
    }

    /// Sets the member that is currently executing.
    pub fn run(&self, member: Option<Member>) {
        self.inner.lock().running = member;
    }

    /// Handles a reached failpoint, and returns how long the caller must stall.
    pub fn reached(&self, point: &str) -> Duration {
        let crash = {
            let mut inner = self.inner.lock();
            let Some(running) = inner.running else {
                return Duration::ZERO;
            };
            match inner.armed.get_mut(&running) {
                Some(armed) if armed.point == point => {
                    armed.hits += 1;
                    match armed.action {
                        PointAction::Stall(ms) => return Duration::from_millis(ms),
                        PointAction::Crash if armed.hits > 1 => return Duration::ZERO,
                        PointAction::Crash => Arc::clone(&armed.crash),
                    }
                }
                _ => return Duration::ZERO,
            }
        };
        crash();
        Duration::ZERO
    }

    /// Installs these failpoints for the current thread.
    pub fn take_over(&self) {
        let points = self.clone();
        simulate(Some(Rc::new(move |point| points.reached(point.name()))));
    }
}

/// Activates the named mutant, replacing the previous one.
pub fn plant(mutant: Option<&str>) -> anyhow::Result<()> {
    if let Some(name) = mutant {
        anyhow::ensure!(
            baton_mutants::ARE_APPLIED,
            "this build lacks the mutant {name}: run chaos-tests/mutants/build, and use its `chaos`"
        );
    }
    let mutant = mutant.map(str::parse).transpose();
    baton_mutants::activate(mutant.map_err(anyhow::Error::msg)?);
    Ok(())
}
