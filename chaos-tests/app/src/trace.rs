//! Steps through the replicas' messages until a holder reaches the position of a fault.
//!
//! Each message waits until the history is current, so it is known exactly during which holds it is sent.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use crate::breakpoint::Breakpoint;
use crate::history::{History, Hold, JobState, MILLISECOND, Nanos, SECOND};
use crate::message::Message;
use crate::observer::{Observer, POLL_INTERVAL};
use crate::position::{Destination, Position};
use crate::statement::Statement;
use crate::sweep::{Connection, Sample, Sweep};
use crate::target::{Catch, Target};

/// Time that a trace may take, in addition to `HOLDS` typical holds and the group's idle time.
const TIMEOUT: Nanos = 6 * SECOND;
/// Number of holds after which a trace gives up a position that none has reached, or a group without messages.
const HOLDS: u64 = 3;
/// Time for which messages are counted before the first position is chosen, and the minimum time that a position is awaited.
const SAMPLING: Nanos = SECOND;
/// Number of faults that are aimed by time after a trace without any message.
const SKIPS: usize = 6;
/// Time for which a message is delayed, so that an acknowledgement that does not depend on it can overtake it.
const OVERTAKING: Nanos = 100 * MILLISECOND;
/// Number of such delays in one trace. Their sum must stay well below a TTL.
const DELAYS_MAX: usize = 8;

/// Withholds the messages of all replicas until they are examined, or the trace is dropped.
pub struct Trace {
    breakpoints: Vec<Arc<Breakpoint>>,
    receiver: UnboundedReceiver<Message>,
    waiting: VecDeque<Message>,
    /// The amount of traffic to the cluster when the history was last current.
    traffic: usize,
    began: Nanos,
    /// Time of each connection's last read (true) and last other message (false).
    sent: BTreeMap<(Connection, bool), Nanos>,
}

impl Trace {
    pub async fn begin(observer: &mut Observer) -> Result<Self> {
        let (sender, receiver) = unbounded_channel();
        let mut trace = Self {
            breakpoints: observer
                .replicas
                .iter()
                .map(|it| it.breakpoint.clone())
                .collect(),
            receiver,
            waiting: VecDeque::new(),
            traffic: observer.traffic_count(),
            began: 0,
            sent: BTreeMap::new(),
        };
        for breakpoint in &trace.breakpoints {
            breakpoint.set(Some(sender.clone()));
        }
        observer.catch_up().await?;
        observer.read_events(false)?;
        trace.began = observer.now();
        Ok(trace)
    }

    /// Waits briefly for messages.
    async fn receive(&mut self, observer: &mut Observer) -> Result<()> {
        let first = tokio::time::timeout(Duration::from_nanos(POLL_INTERVAL), self.receiver.recv());
        self.waiting
            .extend(observer.during(first).await?.ok().flatten());
        self.waiting
            .extend(std::iter::from_fn(|| self.receiver.try_recv().ok()));
        // Pushes have their own faults, in `producer`.
        self.waiting
            .retain(|it| it.destination != Destination::Push);
        // Without traffic, no replica can have learned of a change.
        if !self.waiting.is_empty() && self.traffic != observer.traffic_count() {
            self.traffic = observer.traffic_count();
            observer.catch_up().await?;
        }
        observer.poll_if_overdue().await?;
        observer.read_events(false)
    }

    /// Waits briefly for the next message.
    pub async fn next(&mut self, observer: &mut Observer) -> Result<Option<Message>> {
        if self.waiting.is_empty() {
            self.receive(observer).await?;
        }
        Ok(self.waiting.pop_front())
    }

    fn deadline(&self, target: &Target) -> Nanos {
        self.began + TIMEOUT + HOLDS * target.typical.unwrap_or(0) + target.idle_time
    }

    /// Runs until a worker of the target's group has acknowledged a job.
    pub async fn run_to_acknowledgement(
        &mut self,
        observer: &mut Observer,
        target: &Target,
    ) -> Result<Option<Catch>> {
        let began = self.began;
        let acknowledged = |history: &History| {
            (target.hold..history.holds.len()).rfind(|index| {
                let hold = &history.holds[*index];
                // A job that was almost done has sent its last message before the trace.
                let is_traced = |until: &Nanos| hold.from > began || *until > began + SECOND / 2;
                let removal = hold.until.filter(is_traced).map(JobState::Removed);
                hold.job
                    .is_some_and(|job| Some(history.jobs[job].state) == removal)
                    && target.includes(history, *index)
            })
        };
        let mut delays = 0;
        while observer.now() < self.deadline(target) {
            self.receive(observer).await?;
            let history = &observer.history;
            let is_working = |message: &Message| {
                history.open.iter().any(|it| {
                    history.holds[*it].replica == Some(message.replica)
                        && target.includes(history, *it)
                })
            };
            if delays < DELAYS_MAX && self.waiting.iter().any(is_working) {
                delays += 1;
                observer
                    .wait_until(OVERTAKING, |it| acknowledged(&it.history).is_some())
                    .await?;
            }
            if let Some(hold) = acknowledged(&observer.history) {
                return Ok(Some(Catch {
                    hold,
                    position: None,
                    unwritten_since: None,
                }));
            }
            self.waiting.clear();
        }
        Ok(None)
    }

    /// Runs until a holder of the target's group is at the position `fixed`, or else at the next position of the sweep.
    pub async fn run_to_position(
        &mut self,
        observer: &mut Observer,
        target: &Target,
        sweep: &mut Sweep,
        fixed: Option<&Position>,
    ) -> Result<Option<Catch>> {
        let is_long_lived = target.is_long_lived;
        let mut seen = if is_long_lived {
            target.hold
        } else {
            observer.history.holds.len()
        };
        let mut samples = BTreeMap::<usize, Sample>::new();
        let (mut goal, mut ended, mut first_message) = (None::<Position>, 0, None::<Nanos>);
        let (mut last_message, mut chosen_at) = (self.began, self.began);
        // Each later trace samples a little, to find rare branches.
        let sampling = if sweep.is_empty() {
            SAMPLING
        } else {
            SAMPLING / 4
        };
        while observer.now() < self.deadline(target) {
            self.receive(observer).await?;
            let (history, now) = (&observer.history, observer.now());
            if is_long_lived && history.holds[target.hold].until.is_some() {
                return Ok(None);
            }
            let new = std::mem::replace(&mut seen, history.holds.len())..seen;
            samples.extend(
                new.filter(|it| target.includes(history, *it))
                    .map(|it| (it, Sample::default())),
            );
            let is_sampled = goal.is_none() && first_message.is_some_and(|at| now > at + SAMPLING);
            samples.retain(|hold, sample| {
                let has_ended = history.holds[*hold].until.is_some();
                if has_ended || is_long_lived && is_sampled {
                    let Hold { replica, from, .. } = history.holds[*hold];
                    sweep.learn(std::mem::take(sample), history.process(replica, from));
                }
                let service = history.holds[*hold]
                    .replica
                    .and_then(|it| history.service(it));
                let could_reach_goal = goal
                    .as_ref()
                    .is_none_or(|it| it.stream.from.as_deref() == service);
                ended += u64::from(has_ended && !is_long_lived && could_reach_goal);
                !has_ended
            });
            let is_due = now > self.began + sampling;
            if sweep.is_empty() {
                if ended >= HOLDS && is_due {
                    break;
                }
            } else if ended >= HOLDS && now > chosen_at + SAMPLING
                || goal.is_none() && (is_due || is_long_lived)
            {
                chosen_at = now;
                (goal, ended) = (
                    fixed
                        .map(|it| sweep.equivalent(it))
                        .or_else(|| sweep.next(target.kind, is_long_lived, &target.untested)),
                    0,
                );
            }

            while let Some(message) = self.waiting.pop_front() {
                let connection = Connection {
                    replica: message.replica,
                    service: history.service(message.replica).map(str::to_owned),
                    destination: message.destination.clone(),
                    descriptor: message.descriptor,
                };
                let is_sender = |hold: usize| {
                    let hold = &history.holds[hold];
                    hold.replica == Some(message.replica)
                        && !hold.is_orphaned
                        && message.token.is_none_or(|it| it == hold.token)
                };
                sweep.count(
                    &connection,
                    history
                        .open
                        .iter()
                        .any(|it| is_sender(*it) && target.includes(history, *it)),
                );
                for (hold, sample) in &mut samples {
                    let is_own = history.holds[*hold].replica == Some(message.replica);
                    let is_effect = message.destination == Destination::Effect;
                    sample.effects += usize::from(is_long_lived && is_own && is_effect);
                }
                for (hold, sample) in samples.iter_mut().filter(|(hold, _)| is_sender(**hold)) {
                    first_message.get_or_insert(now);
                    if is_long_lived {
                        sweep.silence = sweep
                            .silence
                            .max(now - std::mem::replace(&mut last_message, now));
                    }
                    sample.add(&connection, is_long_lived.then_some(now));
                    let stream = sweep.stream(&connection);
                    if goal
                        == Some(Position {
                            number: sweep.lengths(sample)[&stream],
                            stream,
                        })
                    {
                        let unwritten_since = (message.statement == Statement::Write)
                            .then(|| self.sole_writer_since(&connection));
                        self.waiting.push_front(message);
                        return Ok(Some(Catch {
                            hold: *hold,
                            position: goal,
                            unwritten_since,
                        }));
                    }
                }
                self.sent
                    .insert((connection, message.statement == Statement::Read), now);
            }
        }
        if sweep.is_empty() && (is_long_lived || ended > 0) {
            sweep.skips = SKIPS;
        } else if is_long_lived {
            // The holder no longer sends what was sampled.
            sweep.forget();
        }
        Ok(None)
    }

    /// Returns the time since which the replica has begun no effect, and cannot have committed one on another connection.
    fn sole_writer_since(&self, connection: &Connection) -> Nanos {
        let others = self.sent.iter().filter(|((other, is_read), _)| {
            // Beside a database, a file is probably a log.
            let is_harmless = (*is_read || other.destination == Destination::File)
                && connection.destination != Destination::File;
            other.replica == connection.replica && other != connection && !is_harmless
        });
        others.map(|(_, at)| *at).max().unwrap_or(self.began)
    }
}

impl Drop for Trace {
    fn drop(&mut self) {
        for breakpoint in &self.breakpoints {
            breakpoint.set(None);
        }
    }
}
