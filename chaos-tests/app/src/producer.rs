//! Kills producers on either side of a push.
//!
//! A producer may hold nothing, so these kills are aimed at services, between the plan's faults.

use std::time::Duration;

use anyhow::Result;
use baton_dev_cluster::proxy::Mode;
use rustix::process::Signal;
use tokio::sync::mpsc::unbounded_channel;

use crate::fault_kind::FaultKind;
use crate::history::{Fault, History, MILLISECOND, Nanos, SECOND};
use crate::message::Message;
use crate::nemesis;
use crate::observer::{Observer, POLL_INTERVAL};
use crate::plan::Plan;
use crate::position::{Destination, Position, Stream};
use crate::target::is_redelivery;

/// Time for which a push is awaited.
const TIMEOUT: Nanos = 6 * SECOND;
/// Number of consecutive pushes that take turns as the target. One request can make several.
const PUSHES: usize = 2;
/// Time for the rest of a request to follow its first bytes.
const SENDING: Nanos = 100 * MILLISECOND;

/// Kills a replica of each producer before a push, and one before the response to a push.
/// Returns false if there is no producer to kill.
pub async fn kill_each(observer: &mut Observer, plan: &Plan) -> Result<bool> {
    let streams = plan.pushes(&observer.history);
    for stream in streams.iter().cloned() {
        let kills = observer.history.producer_kills();
        let number = kills.filter(|it| it.stream == stream).count() % PUSHES + 1;
        kill(observer, &Position { stream, number }).await?;
    }
    Ok(!streams.is_empty())
}

/// Kills the first replica that reaches `position`, if one does in time.
pub async fn kill(observer: &mut Observer, position: &Position) -> Result<()> {
    let Stream { from, to, .. } = &position.stream;
    let replicas: Vec<u8> = observer
        .application()
        .filter(|it| observer.history.service(*it) == from.as_deref())
        .collect();
    let Some(push) = catch(observer, &replicas, position.number).await? else {
        return Ok(());
    };
    let replica = push.replica;
    let what = format!(
        "{}, a producer, before {}",
        observer.history.replica_name(replica),
        position.stream.describe(position.number)
    );
    let fault = Fault {
        position: Some(position.clone()),
        ..Fault::new(FaultKind::Kill, Some(replica), &what, observer.now())
    };
    nemesis::begin(observer, fault)?;
    if *to == Destination::PushResponse {
        let jobs = observer.history.jobs.len();
        observer.replica(replica).set_network(Mode::Mute);
        drop(push);
        observer.sleep(SENDING).await?;
        // A deduplicated push adds no job.
        let is_pushed = |it: &mut Observer| it.history.jobs.len() > jobs;
        observer.wait_until(SECOND / 2, is_pushed).await?;
    }
    // Otherwise a process could react to the death of its child.
    observer.replica(replica).tree().signal(Signal::STOP);
    observer.replica(replica).idle_exits = 0;
    observer.stop(replica..=replica, 0).await?;
    nemesis::end(observer, true, false, None)?;
    nemesis::restore(observer, replica);

    // The workers need jobs for their faults, and an outbox needs its relay before the run ends.
    let killed = observer.now();
    let has_resumed = |Observer { history, .. }: &mut Observer| {
        let mut pushes = replicas.iter().filter_map(|it| history.pushes.get(it));
        pushes.any(|times| times.last() > Some(&killed))
    };
    observer.wait_until(TIMEOUT, has_resumed).await.map(drop)
}

/// Withholds the `number`-th push of `replicas` from now on.
async fn catch(observer: &mut Observer, replicas: &[u8], number: usize) -> Result<Option<Message>> {
    let (sender, mut receiver) = unbounded_channel();
    for replica in replicas {
        let breakpoint = &observer.replica(*replica).breakpoint;
        breakpoint.set(Some(sender.clone()));
    }
    let (deadline, mut seen, mut caught) = (observer.now() + TIMEOUT, 0, None);
    while caught.is_none() && observer.now() < deadline {
        let next = tokio::time::timeout(Duration::from_nanos(POLL_INTERVAL), receiver.recv());
        let message = observer.during(next).await?.ok().flatten();
        observer.poll_if_overdue().await?;
        if let Some(push) = message.filter(|it| it.destination == Destination::Push) {
            seen += 1;
            let is_target = seen >= number && !has_redelivery(&observer.history, push.replica);
            caught = is_target.then_some(push);
        }
    }
    for replica in replicas {
        observer.replica(*replica).breakpoint.set(None);
    }
    Ok(caught)
}

fn has_redelivery(history: &History, replica: u8) -> bool {
    let mut holds = history.open.iter().map(|it| &history.holds[*it]);
    holds.any(|it| it.replica == Some(replica) && !it.is_orphaned && is_redelivery(history, it))
}
