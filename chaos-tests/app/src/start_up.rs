//! Kills the first holders of locks and run-once tasks, because migrations run there.
//!
//! Such work happens once, so its positions cannot be sampled first. Instead, the first holder is
//! killed after its first write, its successor after the second, and so on until a holder finishes.

use std::collections::BTreeMap;

use anyhow::Result;
use baton_dev_cluster::proxy::Mode;
use rustix::process::Signal;

use crate::fault_kind::FaultKind;
use crate::history::{Fault, History, IDLE_MAX, Kind, MILLISECOND, Nanos, SECOND};
use crate::message::Message;
use crate::nemesis;
use crate::observer::Observer;
use crate::options::{Options, SHORT_TTL};
use crate::plan::Plan;
use crate::position::{Destination, Position};
use crate::statement::Statement;
use crate::trace::Trace;

/// Minimum time for which the start-up outlasts the first acquisition and the last awaited hold.
const QUIET: Nanos = 2 * SECOND;
/// The start-up lasts at least for this fraction of `--seconds`, unless `--hits` asks for haste.
const SECONDS_DIVISOR: u64 = 10;
/// Number of kills for all locks. It is low, because most locks are not for the start-up.
const LOCK_KILLS: u64 = 3;
/// Number of kills for all run-once tasks, unless `--seconds` leaves time for more.
const TASK_KILLS: u64 = 16;
/// Minimum time between a write and the kill.
const WRITING: Nanos = 100 * MILLISECOND;

/// Follows the replicas until they have started, or have acquired nothing until `deadline`.
/// Call it before the observer has started any replica.
pub async fn kill_holders(
    observer: &mut Observer,
    options: &Options,
    plan: &Plan,
    deadline: Nanos,
) -> Result<()> {
    let only = plan.only_start_up();
    if only.is_none() && !plan.sweeps(FaultKind::Kill, false) {
        return Ok(());
    }
    let mut trace = Trace::begin(observer).await?;
    let (mut lock_kills, mut task_kills) = (LOCK_KILLS, TASK_KILLS.max(options.seconds / 4));
    // The number of writes of each hold, and the next write to test on each resource.
    let (mut writes, mut goals) = (BTreeMap::new(), BTreeMap::new());
    let length_min = match options.hits {
        Some(_) => 0,
        None => options.seconds * SECOND / SECONDS_DIVISOR,
    };
    let mut end = None;
    while observer.now() < end.unwrap_or(deadline) {
        let message = trace.next(observer).await?;
        let history = &observer.history;
        if let Some(first) = history.first_acquisition()
            && (end.is_none() || is_waiting(history, options))
        {
            // A single fault waits for its write, however late that comes.
            let earliest = only.map_or(first + length_min, |_| deadline);
            end = Some(earliest.max(history.now + QUIET));
        }
        let Some((hold, write)) = message.and_then(|it| Some((writer(history, &it)?, it))) else {
            continue;
        };
        let resource = history.holds[hold].resource;
        let number = *writes.entry(hold).and_modify(|it| *it += 1).or_insert(1);
        let goal = goals.entry(resource).or_insert(only.unwrap_or(1));
        // The name of a group is not final yet, but it is always a prefix.
        let name = &history.resources[resource].name;
        if number != *goal
            || plan
                .only
                .as_ref()
                .is_some_and(|it| !name.starts_with(&it.on))
        {
            continue;
        }
        let is_task = history.resources[resource].is_run_once();
        let (kills, ttl_max) = match is_task {
            true => (&mut task_kills, options.ttl_max()),
            false => (&mut lock_kills, SHORT_TTL),
        };
        let ttl = observer.ttl(hold).await?;
        if *kills == 0 || ttl > ttl_max {
            // An untested write of a task makes the run incomplete.
            let untested = (is_task && number > 1).then(|| Position::at_start_up(number));
            let positions = &mut observer.history.resources[resource].positions;
            positions.extend(untested);
            if is_task {
                observer
                    .history
                    .start_up_end
                    .get_or_insert(observer.history.now);
            }
            *goal = 0;
            continue;
        }
        (*kills, *goal) = (*kills - 1, number + 1);
        observer.history.ttl = observer.history.ttl.max(ttl);
        kill(observer, hold, write, number).await?;
        if only.is_some() {
            break;
        }
    }
    observer
        .history
        .start_up_end
        .get_or_insert(observer.history.now);
    Ok(())
}

/// Whether a killed holder's lease has yet to expire, or a run-once task is unfinished.
fn is_waiting(history: &History, options: &Options) -> bool {
    let last_kill = history.faults.last().map(|it| it.until);
    let since = last_kill.or(history.first_acquisition()).unwrap_or(0);
    // After some kills, the next attempt has to wait for a restart.
    let timeout = last_kill.map_or(IDLE_MAX, |_| options.timeout * SECOND);
    let mut tasks = history.resources.iter().filter(|it| it.is_run_once());
    history.now < since + history.ttl * SECOND + timeout
        && (history.open.iter().any(|it| history.holds[*it].is_hit)
            || tasks.any(|it| it.completed.is_none()))
}

/// Returns the hold under which a message can change data. A task takes precedence over a lock.
fn writer(history: &History, message: &Message) -> Option<usize> {
    let may_write =
        message.statement != Statement::Read && message.destination != Destination::Effect;
    let resource = |hold: usize| &history.resources[history.holds[hold].resource];
    let holds = history.open.iter().copied().filter(|index| {
        let hold = &history.holds[*index];
        may_write
            && hold.replica == Some(message.replica)
            && !hold.is_orphaned
            && resource(*index).kind == Kind::Lock
    });
    holds.max_by_key(|it| resource(*it).is_run_once())
}

/// Lets a write through, and kills its sender before any further message or request.
async fn kill(observer: &mut Observer, hold: usize, write: Message, number: usize) -> Result<()> {
    let (history, replica) = (&observer.history, write.replica);
    let position = Position::at_start_up(number);
    let what = format!(
        "{}, which holds {} with token {}, before {}",
        history.replica_name(replica),
        history.describe(&history.holds[hold]),
        history.holds[hold].token,
        position.stream.describe(number)
    );
    let fault = Fault {
        hold: Some(hold),
        position: Some(position),
        ..Fault::new(FaultKind::Kill, Some(replica), &what, observer.now())
    };
    observer.replica(replica).set_network(Mode::StallRequests);
    nemesis::begin(observer, fault)?;
    drop(write);
    observer.sleep(WRITING).await?;
    let tree = observer.replica(replica).tree();
    observer
        .wait_until(SECOND / 2, |it| it.replica(replica).is_asleep(&tree))
        .await?;
    // Otherwise a process could react to the death of its child.
    observer.replica(replica).tree().signal(Signal::STOP);
    observer.stop(replica..=replica, 0).await?;
    nemesis::end(observer, true, false, None)?;
    observer.replica(replica).set_network(Mode::Cut);
    nemesis::restore(observer, replica);
    Ok(())
}
