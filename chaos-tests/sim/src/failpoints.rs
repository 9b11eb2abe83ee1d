//! Arms the server's failpoints and mutants in simulation. Requires the `chaos` feature.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use chaos_tests::history::Member;
use chaos_tests::plan::PointAction;
use parking_lot::Mutex;

/// Whether this build has failpoints.
pub const BUILT_IN: bool = cfg!(feature = "chaos");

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
        #[cfg(feature = "chaos")]
        {
            let points = self.clone();
            batond::base::chaos::simulate(Some(std::rc::Rc::new(
                move |point: batond::base::chaos::Point| points.reached(point.name()),
            )));
        }
    }
}

/// Activates the named mutant, replacing the previous one.
pub fn plant(mutant: Option<&str>) -> anyhow::Result<()> {
    #[cfg(feature = "chaos")]
    {
        use batond::base::chaos::Mutant;
        let named = |name: &str| {
            let found = Mutant::ALL.iter().find(|mutant| mutant.name() == name);
            found.ok_or_else(|| anyhow::anyhow!("unknown mutant {name}"))
        };
        batond::base::chaos::plant(mutant.map(named).transpose()?.copied());
        Ok(())
    }
    #[cfg(not(feature = "chaos"))]
    match mutant {
        None => Ok(()),
        Some(name) => {
            anyhow::bail!(
                "cannot enable the mutant {name}: this build has no mutants; rebuild with --features chaos"
            )
        }
    }
}
