//! Runtime registry of armed failpoints. Compiled only with the feature `chaos`.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::Write;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rustix::process::{Signal, getpid, kill_process};
use serde_json::{Value, json};

use super::Point;

const POINTS: &str = "BATON_CHAOS_POINTS";

/// Hit count of each failpoint since the process started.
static HITS: [AtomicU64; Point::ALL.len()] = [const { AtomicU64::new(0) }; Point::ALL.len()];
static ARMED: Mutex<BTreeMap<u8, Armed>> = Mutex::new(BTreeMap::new());

/// The action of an armed failpoint.
#[derive(Clone, Debug)]
struct Armed {
    /// The action's source text.
    action: String,
    kind: Kind,
}

#[derive(Clone, Copy, Debug)]
enum Kind {
    Crash { hits_left: u64 },
    Stall { time: Duration, hits_left: u64 },
}

/// Simulation callback that returns how long to stall at a failpoint.
type Simulated = Rc<dyn Fn(Point) -> Duration>;

thread_local! {
    static SIMULATED: RefCell<Option<Simulated>> = const { RefCell::new(None) };
}

/// Arms the failpoints that the environment names.
///
/// # Errors
/// The variable is malformed, or names an unknown failpoint or action.
pub fn start() -> Result<(), String> {
    if let Ok(points) = std::env::var(POINTS) {
        arm(&points).map_err(|error| format!("{POINTS}: {error}"))?;
    }
    tracing::info!("this is a test build: it includes failpoints");
    Ok(())
}

/// Arms the failpoints in `list` and disarms all others. See [`chaos`](super) for the syntax.
///
/// # Errors
/// The list is malformed, or names an unknown failpoint or action. Nothing is changed in that case.
pub fn arm(list: &str) -> Result<(), String> {
    let items = list.split(',').filter(|item| !item.is_empty());
    let armed = items.map(parse).collect::<Result<_, _>>()?;
    *ARMED.lock() = armed;
    Ok(())
}

fn parse(item: &str) -> Result<(u8, Armed), String> {
    let (name, action) = item
        .split_once('=')
        .ok_or_else(|| format!("invalid failpoint {item:?}: expected point=action"))?;
    let point = Point::ALL.iter().find(|point| point.name() == name);
    let point = point.ok_or_else(|| format!("unknown failpoint {name:?}"))?;
    let number = |text: &str| {
        let number = text.parse().ok().filter(|number| *number > 0);
        number.ok_or_else(|| format!("{text:?} is not a positive number"))
    };
    let kind = match action.split(':').collect::<Vec<_>>()[..] {
        ["crash"] => Kind::Crash { hits_left: 1 },
        ["crash", hit] => Kind::Crash {
            hits_left: number(hit)?,
        },
        ["stall", millis] => Kind::Stall {
            time: Duration::from_millis(number(millis)?),
            hits_left: u64::MAX,
        },
        ["stall", millis, hits] => Kind::Stall {
            time: Duration::from_millis(number(millis)?),
            hits_left: number(hits)?,
        },
        _ => return Err(format!("unknown failpoint action {action:?}")),
    };
    let action = action.to_owned();
    Ok((*point as u8, Armed { action, kind }))
}

/// Returns every failpoint with its hit count and action.
pub fn points() -> Value {
    let armed = ARMED.lock();
    let point = |point: &Point| {
        json!({
            "name": point.name(),
            "hits": HITS[*point as usize].load(Ordering::Relaxed),
            "armed": armed.get(&(*point as u8)).map(|armed| &armed.action),
        })
    };
    json!({ "points": Point::ALL.iter().map(point).collect::<Vec<_>>() })
}

/// Replaces all actions on this thread with `decide`, which returns how long to stall at a failpoint. Synchronous code never
/// stalls, so simulated time does not advance there. `None` restores the armed actions.
pub fn simulate(decide: Option<Rc<dyn Fn(Point) -> Duration>>) {
    SIMULATED.with(|simulated| *simulated.borrow_mut() = decide);
}

/// Hits a failpoint in synchronous code and runs its action. A stall blocks the thread.
#[allow(
    clippy::disallowed_methods,
    reason = "the failpoint deliberately blocks the thread"
)]
pub fn point(point: Point) {
    let (simulated, stall) = record_hit(point);
    if !simulated && !stall.is_zero() {
        std::thread::sleep(stall);
    }
}

/// Hits a failpoint in asynchronous code and runs its action. A stall suspends only the task.
pub async fn reach(point: Point) {
    let (_, stall) = record_hit(point);
    if !stall.is_zero() {
        tokio::time::sleep(stall).await;
    }
}

/// Counts a hit, and crashes if one is due. Returns whether this is a simulation, and how long to stall.
fn record_hit(point: Point) -> (bool, Duration) {
    HITS[point as usize].fetch_add(1, Ordering::Relaxed);
    if let Some(decide) = SIMULATED.with(|simulated| simulated.borrow().clone()) {
        return (true, decide(point));
    }
    let mut armed = ARMED.lock();
    let stall = match armed.get_mut(&(point as u8)).map(|armed| &mut armed.kind) {
        None => Duration::ZERO,
        Some(Kind::Crash { hits_left: 1 }) => crash(point),
        Some(Kind::Crash { hits_left }) => {
            *hits_left -= 1;
            Duration::ZERO
        }
        Some(Kind::Stall { hits_left: 0, .. }) => Duration::ZERO,
        Some(Kind::Stall { time, hits_left }) => {
            *hits_left -= 1;
            *time
        }
    };
    (false, stall)
}

/// Kills the process with SIGKILL, without flushing or notifying anything.
fn crash(point: Point) -> ! {
    // Bypass the server log, which may drop the message.
    let _ = writeln!(std::io::stderr(), "chaos: crash at {}", point.name());
    let _ = kill_process(getpid(), Signal::KILL);
    std::process::abort()
}
