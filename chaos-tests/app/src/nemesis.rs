//! Injects and heals one fault.
//!
//! A correct application survives all of them. In particular, a lease is never revoked: it expires.

use anyhow::{Result, ensure};
use baton_dev_cluster::Cluster;
use baton_dev_cluster::proxy::Mode;
use rustix::process::Signal;

use crate::events::Phase;
use crate::fault_kind::FaultKind::{
    CutOff, DropResponse, Kill, KillAfterAck, KillBeforeAck, Member, Outage, Pause, Terminate,
};
use crate::history::{Fault, History, Hold, IDLE_MAX, Kind, MILLISECOND, Nanos, SECOND};
use crate::observer::Observer;
use crate::options::Options;
use crate::process_tree::{self, ProcessTree};
use crate::target::Target;
use crate::trace::Trace;

/// Time for a release that the victim has already sent to be committed.
const IN_FLIGHT: Nanos = 30 * MILLISECOND;
/// Time for another replica to acquire a resource that has become free.
pub const SUCCESSOR_TIMEOUT: Nanos = 5 * SECOND;
/// Time for an idle worker to receive another job, if the targeted one was acknowledged too soon.
const NEXT_JOB_TIMEOUT: Nanos = 500 * MILLISECOND;
/// Approximate time that a pause may spend on finding a better moment, at one hold per retry.
const RETRY_BUDGET: Nanos = 3 * SECOND;
/// Time for the other threads of a replica at a breakpoint to report their effects and fall asleep.
const SETTLING: Nanos = 100 * MILLISECOND;

pub struct Nemesis<'a> {
    pub observer: &'a mut Observer,
    pub cluster: &'a mut Cluster,
    pub options: &'a Options,
    pub target: &'a Target,
    /// Number of times that this fault was aimed again because a pause would have been ineffective.
    pub retries: &'a mut u32,
}

impl Nemesis<'_> {
    /// Returns false if the fault missed, for example because the hold had just been released.
    pub async fn inject(mut self, trace: Option<Trace>) -> Result<bool> {
        let Target { kind, replica, .. } = *self.target;
        let catch = self.target.catch.as_ref();
        let unwritten_since = catch
            .and_then(|it| it.unwritten_since)
            .filter(|_| kind == Pause);
        if unwritten_since.is_some() {
            let tree = self.tree();
            self.observer
                .wait_until(SETTLING, |it| it.replica(replica).is_asleep(&tree))
                .await?;
        }
        let from = self.observer.now();
        let mut was_asleep = false;
        match kind {
            Member => return self.fail_member().await.map(|()| true),
            Outage => unreachable!("an outage is not a step of a plan"),
            Pause | Kill | KillAfterAck | Terminate => was_asleep = self.freeze().await?,
            CutOff => self.set_network(Mode::Stall),
            KillBeforeAck | DropResponse => self.set_network(Mode::StallRequests),
        }
        drop(trace);
        let hold = self.confirm(from).await?;
        let Some(hold) = hold.filter(|_| kind != Pause || self.accept_pause(was_asleep)) else {
            self.tree().signal(Signal::CONT);
            self.set_network(Mode::Pass);
            return self.observer.sleep(IN_FLIGHT).await.map(|()| false);
        };
        let history = &self.observer.history;
        let held = &history.holds[hold];
        let verb = if kind == KillAfterAck {
            "has acknowledged"
        } else {
            "holds"
        };
        let mut what = format!(
            "{}, which {verb} {} with token {}",
            history.replica_name(replica),
            history.describe(held),
            held.token
        );
        if let Some(position) = catch.and_then(|it| it.position.as_ref()) {
            what += &format!(", before {}", position.stream.describe(position.number));
        }
        let is_job = held.job.is_some();
        self.begin(Some(replica), hold, &what, from)?;
        self.observer.history.holds[hold].is_hit = true;
        let expiry_timeout = self.expiry_timeout(hold).await?;
        // Another replica can overwrite a plain key.
        let has_ended = |it: &mut Observer| {
            let hold = &it.history.holds[hold];
            hold.until.is_some() || hold.replica != Some(replica)
        };

        let mut is_proved = true;
        match kind {
            Pause | CutOff => {
                is_proved = self.observer.wait_until(expiry_timeout, has_ended).await?;
                self.let_successor_work(hold).await?;
            }
            KillBeforeAck => self.let_work(hold).await?,
            DropResponse => {
                self.set_network(Mode::Mute);
                self.observer.sleep(self.work_time().min(SECOND)).await?;
            }
            Terminate => self.tree().signal(Signal::CONT),
            Kill | KillAfterAck | Member | Outage => {}
        }
        let ports = self.observer.replica(replica).proxy_ports();
        was_asleep = was_asleep && kind != Terminate && !self.tree().has_unread_data(&ports);
        if matches!(kind, Kill | KillAfterAck | KillBeforeAck | Terminate) {
            let grace = if kind == Terminate {
                self.options.grace * SECOND
            } else {
                0
            };
            self.observer.stop(replica..=replica, grace).await?;
        }
        // A thread at a breakpoint also sleeps if it has just committed.
        let unwritten_since = unwritten_since.map(|since| {
            if was_asleep {
                since
            } else {
                self.observer.now()
            }
        });
        end(
            self.observer,
            is_proved,
            was_asleep && catch.is_none(),
            unwritten_since,
        )?;

        self.heal().await?;
        match kind {
            // The victim gets the time to act on its stale hold.
            Pause | CutOff | DropResponse => self.observer.sleep(self.work_time() / 2).await?,
            // Other jobs can be targeted while the claim expires.
            _ if is_job => {}
            _ => drop(self.observer.wait_until(expiry_timeout, has_ended).await?),
        }
        Ok(true)
    }

    fn tree(&mut self) -> ProcessTree {
        self.observer.replica(self.target.replica).tree()
    }

    fn set_network(&mut self, mode: Mode) {
        self.observer.replica(self.target.replica).set_network(mode);
    }

    /// Returns a generous estimate of the time that a holder needs for one unit of work.
    fn work_time(&self) -> Nanos {
        let target = self.target;
        let time = target
            .typical
            .map_or(2 * SECOND, |typical| 2 * typical + 300 * MILLISECOND);
        match target.is_long_lived {
            true => time.max(target.idle_time + SECOND),
            false => time,
        }
    }

    /// Stops all processes of the victim. Returns whether they were asleep.
    async fn freeze(&mut self) -> Result<bool> {
        let before = self.tree();
        let (written, was_asleep) = (
            before.write_counters(),
            self.observer
                .replica(self.target.replica)
                .is_asleep(&before),
        );
        before.signal(Signal::STOP);
        // A process can fork until it has stopped. The parent of a stopped `vfork` child never stops, hence the timeout.
        let has_stopped = |observer: &mut Observer| {
            let replica = observer.replica(self.target.replica);
            let tree = replica.tree();
            tree.signal(Signal::STOP);
            tree.is_in_state(&['T', 'Z']) && tree == replica.tree()
        };
        let is_stopped = self.observer.wait_until(SECOND / 2, has_stopped).await?;
        Ok(was_asleep && is_stopped && before == self.tree() && written == before.write_counters())
    }

    /// Returns a hold on the targeted resource that the victim had at `from` and can no longer release.
    async fn confirm(&mut self, from: Nanos) -> Result<Option<usize>> {
        let Target {
            kind,
            replica,
            hold,
            ..
        } = *self.target;
        if kind == KillAfterAck {
            return Ok(Some(hold));
        }
        let caught = |Observer {
                          history: History { holds, open, .. },
                          ..
                      }: &Observer| {
            open.range(hold..).copied().find(|index| {
                let it = &holds[*index];
                // A worker whose requests are withheld still receives the job that it has asked for.
                let was_delivered = it.from <= from || kind == KillBeforeAck;
                it.replica == Some(replica)
                    && it.resource == holds[hold].resource
                    && was_delivered
                    && !it.is_orphaned
            })
        };
        self.observer
            .wait_until(IN_FLIGHT, |it| caught(it).is_none())
            .await?;
        self.observer.catch_up().await?;
        if kind == KillBeforeAck {
            self.observer
                .wait_until(NEXT_JOB_TIMEOUT, |it| caught(it).is_some())
                .await?;
        }
        Ok(caught(self.observer))
    }

    /// Decides whether the stopped holder is worth a whole TTL, or the pause is aimed again.
    fn accept_pause(&mut self, was_asleep: bool) -> bool {
        let budget =
            (RETRY_BUDGET / self.target.typical.unwrap_or(0).max(RETRY_BUDGET / 20)).max(2);
        let (retries, tree) = (u64::from(*self.retries), self.tree());
        // A sleeping holder is inside its critical section, whereas a running one may still be acquiring or already releasing.
        // Every third pause takes either, to reach code that never sleeps.
        let takes_any = self.target.catch.is_some()
            || self.observer.history.faults.len() % 3 == 2
            || retries >= budget / 2;
        let ports = self.observer.replica(self.target.replica).proxy_ports();
        let may_await_grant = || tree.has_unread_data(&[]) && !tree.has_unread_data(&ports);
        // Inside a SQLite transaction, the holder would only block its successor.
        let is_accepted = retries >= budget
            || !tree.blocks_sqlite() && (takes_any || was_asleep && !may_await_grant());
        *self.retries += u32::from(!is_accepted);
        is_accepted
    }

    /// Returns the time within which a hold ends without renewals. A change of the Raft leader can restart the TTL.
    async fn expiry_timeout(&mut self, hold: usize) -> Result<Nanos> {
        let ttl = self.observer.ttl(hold).await?;
        ensure!(
            ttl <= self.options.ttl_max(),
            "the application's TTL of {ttl} s is longer than the run: use a TTL of 2 s for this test, or raise --seconds"
        );
        self.observer.history.ttl = self.observer.history.ttl.max(ttl);
        Ok((2 * ttl + 10) * SECOND)
    }

    async fn let_successor_work(&mut self, hold: usize) -> Result<()> {
        let history = &self.observer.history;
        let resource = &history.resources[history.holds[hold].resource];
        let timeout = match resource.kind {
            // The contenders for a single key may poll it.
            Kind::Key if resource.is_contended => IDLE_MAX,
            // If each waiter has a key of its own, the successor is at work but cannot be seen.
            Kind::Key if !self.target.is_long_lived => self.work_time(),
            _ => SUCCESSOR_TIMEOUT + self.target.idle_time,
        };
        self.observer
            .wait_until(timeout, |it| it.history.successor(hold).is_some())
            .await?;
        match self.observer.history.successor(hold) {
            Some(successor) => self.let_work(successor).await,
            None => Ok(()),
        }
    }

    /// Waits until a holder has probably written.
    async fn let_work(&mut self, hold: usize) -> Result<()> {
        let history = &self.observer.history;
        let Hold { token, from, .. } = history.holds[hold];
        let mut seen = history.lines.partition_point(|line| line.at < from);
        let mut first_write = None;
        let has_worked = |Observer { history, .. }: &mut Observer| {
            let mut lines =
                history.lines[std::mem::replace(&mut seen, history.lines.len())..].iter();
            first_write = first_write.or(lines
                .find(|it| it.event.token == token && it.event.phase == Phase::Done)
                .map(|it| it.at));
            // More writes may follow the first.
            history.holds[hold].until.is_some()
                || first_write.is_some_and(|at| history.now > at + SECOND / 2)
        };
        self.observer
            .wait_until(self.work_time(), has_worked)
            .await
            .map(drop)
    }

    async fn heal(&mut self) -> Result<()> {
        match self.target.kind {
            // Children resume first. Otherwise `batonctl lock` would usually kill its command just before the stale write.
            Pause => {
                for (depth, generation) in self.tree().generations.iter().enumerate().rev() {
                    process_tree::signal(generation, Signal::CONT);
                    if depth > 0 {
                        self.observer
                            .sleep((self.work_time() / 2).min(SECOND / 2))
                            .await?;
                    }
                }
            }
            KillBeforeAck | DropResponse => self.set_network(Mode::Cut),
            _ => {}
        }
        restore(self.observer, self.target.replica);
        Ok(())
    }

    async fn fail_member(&mut self) -> Result<()> {
        let leader = [self.observer.during(self.cluster.leader()).await??];
        self.begin(
            None,
            self.target.hold,
            &format!("m{}, the Raft leader, is killed and restarted", leader[0]),
            self.observer.now(),
        )?;
        self.cluster.kill(&leader).await?;
        self.observer.catch_up().await?;
        self.observer.during(self.cluster.start(&leader)).await??;
        self.observer.catch_up().await?;
        self.observer.victims = None;
        end(self.observer, true, false, None)
    }

    fn begin(&mut self, replica: Option<u8>, hold: usize, what: &str, from: Nanos) -> Result<()> {
        let target = self.target;
        let fault = Fault {
            hold: Some(hold),
            fraction: target.fraction,
            position: target.catch.as_ref().and_then(|it| it.position.clone()),
            ..Fault::new(target.kind, replica, what, from)
        };
        begin(self.observer, fault)
    }
}

/// Records the start of a fault.
pub fn begin(observer: &mut Observer, fault: Fault) -> Result<()> {
    let Fault { replica, from, .. } = fault;
    let victims = replica.map_or(observer.application(), |number| number..=number);
    observer.announce(from, &fault.what);
    for number in victims.clone() {
        observer.replica(number).annotate_log(from, &fault.what)?;
    }
    observer.victims = Some(victims);
    observer.attribute(observer.history.open.clone());
    for hold in &observer.history.open {
        let hold = &mut observer.history.holds[*hold];
        hold.is_hit |= replica.is_some() && hold.replica == replica;
    }
    observer.history.faults.push(fault);
    Ok(())
}

/// Records the end of the current fault.
pub fn end(
    observer: &mut Observer,
    is_proved: bool,
    was_asleep: bool,
    unwritten_since: Option<Nanos>,
) -> Result<()> {
    // The lines that were written during the fault must be dated before its end.
    observer.read_events(false)?;
    let now = observer.now();
    let fault = observer
        .history
        .faults
        .last_mut()
        .expect("the fault has begun");
    (fault.until, fault.is_proved, fault.was_asleep) = (now, is_proved, was_asleep);
    fault.unwritten_since = unwritten_since;
    let replica = fault.replica;
    replica.map_or(Ok(()), |number| {
        observer.replica(number).annotate_log(now, "fault healed")
    })
}

/// Reconnects a victim, and lets it restart.
pub fn restore(observer: &mut Observer, replica: u8) {
    observer.replica(replica).set_network(Mode::Pass);
    observer.replica(replica).is_stopped = false;
    observer.victims = None;
}
