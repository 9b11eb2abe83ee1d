//! Takes the whole cluster away, and then finds out which replicas come back.

use std::collections::BTreeSet;

use anyhow::Result;
use baton_dev_cluster::Cluster;
use baton_dev_cluster::proxy::Mode;
use chaos_tests::verdict::Judgement;

use crate::check::recovery;
use crate::fault_kind::FaultKind;
use crate::history::{Fault, GroupName, History, IDLE_MAX, LONG_LIVED, Nanos, SECOND};
use crate::nemesis;
use crate::observer::Observer;
use crate::options::Options;
use crate::plan::{OutageRule, Plan};

/// Seconds by which an outage outlasts the TTL. A call that follows the loss of a session must
/// reach the clients' default timeout of 10 s, or the application never sees the error.
const BEYOND_TTL: u64 = 13;
/// Time before the outage in which the last victim rejoins, and a new leader shows that it stays.
const CALM: Nanos = LONG_LIVED + SECOND;

/// Returns the length of an outage in seconds.
pub fn seconds(ttl: u64) -> u64 {
    ttl + BEYOND_TTL
}

/// Kills all members and restarts them. Returns false if the run, whose faults began at `began`,
/// gets no outage.
pub async fn inject(
    observer: &mut Observer,
    cluster: &mut Cluster,
    options: &Options,
    plan: &Plan,
    began: Nanos,
) -> Result<bool> {
    let longest = match plan.outage {
        None => return Ok(false),
        Some(OutageRule::InLongRun) => options.seconds.min((observer.now() - began) / SECOND),
        Some(OutageRule::Always) => seconds(options.ttl_max()),
    };
    if seconds(observer.history.ttl) > longest {
        return Ok(false);
    }
    observer.stage = "injecting the outage".to_owned();
    observer.sleep(CALM).await?;
    // The outage counts as a hit only if it was asked for and no other fault has hit a holder.
    let needs_hold =
        plan.outage == Some(OutageRule::Always) && observer.history.hits().next().is_none();
    if needs_hold {
        let has_hold = |it: &mut Observer| open_holds(&it.history).next().is_some();
        observer.wait_until(IDLE_MAX, has_hold).await?;
    }
    let holds = Vec::from_iter(open_holds(&observer.history));
    for hold in &holds {
        observer.history.ttl = observer.history.ttl.max(observer.ttl(*hold).await?);
    }
    let length = seconds(observer.history.ttl);
    if length > longest {
        return Ok(false);
    }

    let hit = holds.first().copied().filter(|_| needs_hold);
    for hold in holds.iter().filter(|_| needs_hold) {
        observer.history.holds[*hold].is_hit = true;
    }
    let what = format!("of all members for {length} s");
    let fault = Fault {
        hold: hit,
        ..Fault::new(FaultKind::Outage, None, &what, observer.now())
    };
    nemesis::begin(observer, fault)?;
    let members = Vec::from_iter(0..cluster.member_addresses().len());
    cluster.kill(&members).await?;
    observer.sleep(length * SECOND).await?;
    observer.during(cluster.heal()).await??;
    nemesis::end(observer, true, false, None)?;
    observer.catch_up().await?;
    observer.victims = None;
    Ok(true)
}

/// Returns the holds of running replicas, without the keys that may be registrations.
fn open_holds(history: &History) -> impl Iterator<Item = usize> {
    history.open.iter().copied().filter(|index| {
        let hold = &history.holds[*index];
        let resource = &history.resources[hold.resource];
        hold.replica.is_some() && !hold.is_orphaned && resource.is_understood()
    })
}

/// Gives each silent replica the chance to show that it has recovered, until one fails to.
pub async fn judge(observer: &mut Observer, options: &Options) -> Result<Judgement> {
    observer.stage = "waiting for each replica to recover".to_owned();
    let history = &observer.history;
    let timeout = (options.timeout + history.ttl) * SECOND;
    let settled = history.outage().map_or(0, |it| history.settled(it));
    // A replica that takes a lock now and then needs a moment to show its next request.
    let wait = (settled + SECOND).saturating_sub(observer.now());
    observer.sleep(wait).await?;
    observer.catch_up().await?;

    let suspects = recovery::suspects(&observer.history, timeout);
    let mut judgement = recovery::check(&observer.history, timeout, None);
    for group in BTreeSet::from_iter(suspects.into_iter().map(|it| it.group)) {
        cut_off_rivals(observer, &group, timeout).await?;
        judgement = recovery::check(&observer.history, timeout, Some(&group));
        for replica in observer.application() {
            nemesis::restore(observer, replica);
        }
        if !judgement.violations.is_empty() || !judgement.inconclusive.is_empty() {
            break;
        }
    }
    Ok(judgement)
}

/// Cuts off each replica that uses a group, until the group has no suspect or `timeout` has passed
/// since the last cut-off. A suspect that comes back becomes a rival of the other suspects.
async fn cut_off_rivals(observer: &mut Observer, group: &GroupName, timeout: Nanos) -> Result<()> {
    let (mut cut_off, mut deadline) = (BTreeSet::new(), observer.now() + timeout);
    while observer.now() < deadline {
        let history = &observer.history;
        let mut suspects = recovery::suspects(history, timeout);
        suspects.retain(|it| it.group == *group);
        let Some(suspect) = suspects.first() else {
            break;
        };
        let purpose = format!(
            "to see whether {} still uses {}",
            history.replica_name(suspect.replica),
            history.resources[suspect.resource]
        );
        for rival in recovery::users(history, group) {
            if suspects.iter().all(|it| it.replica != rival) && cut_off.insert(rival) {
                let (now, name) = (observer.now(), observer.history.replica_name(rival));
                let what = format!("cut-off {name}, {purpose}");
                observer.announce(now, &what);
                observer.replica(rival).annotate_log(now, &what)?;
                observer.replica(rival).set_network(Mode::Stall);
                observer.victims = Some(observer.application());
                deadline = now + timeout;
            }
        }
        observer.sleep(SECOND / 2).await?;
        observer.catch_up().await?;
    }
    Ok(())
}
