//! The event loop of a run: keeps the replicas running and the history current. Every wait goes through it.

use std::ffi::OsString;
use std::ops::RangeInclusive;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use baton_client::{Client, Watch, Watcher};
use baton_dev_cluster::member::TIMEOUT;
use baton_dev_cluster::proxy::Tap;
use chaos_tests::history::Recorder;
use chaos_tests::progress::StatusLine;
use chaos_tests::real::interrupt;
use chaos_tests::report::describe::{self, plural};
use parking_lot::Mutex;

use crate::events::EventFile;
use crate::history::{History, Line, MILLISECOND, Nanos, SECOND};
use crate::keyspace::Keyspace;
use crate::logs;
use crate::replica::Replica;
use crate::supervisor::{CANNOT_RUN, Supervised};
use crate::traffic::{Source, Traffic};

/// Interval at which processes and the event file are polled.
pub const POLL_INTERVAL: Nanos = 10 * MILLISECOND;
/// Number of exits after which a replica has failed to start.
const START_ATTEMPTS: u32 = 5;

pub struct Observer {
    pub history: History,
    pub replicas: Vec<Replica>,
    pub client: Client,
    /// The current activity, for the status line.
    pub stage: String,
    /// The replicas that the current fault affects.
    pub victims: Option<RangeInclusive<u8>>,
    clock: Recorder,
    watcher: Watcher,
    revision: i64,
    keyspace: Keyspace,
    traffic: Arc<Mutex<Traffic>>,
    /// The requests whose lease has not appeared in any replica's traffic yet.
    unattributed: Vec<usize>,
    events: EventFile,
    events_read: Nanos,
    polled: Nanos,
    status: StatusLine,
}

impl Observer {
    pub async fn new(members: &[String], directory: &Path) -> Result<Self> {
        let client = Client::with_options(
            members,
            baton_client::Options {
                request_timeout: TIMEOUT,
                ..baton_client::Options::default()
            },
        )?;
        let watcher = client.watch(Watch::prefix("")).await?;
        Ok(Self {
            history: History::default(),
            replicas: Vec::new(),
            client,
            stage: String::new(),
            victims: None,
            clock: Recorder::begin(),
            revision: watcher.created_at(),
            watcher,
            keyspace: Keyspace::default(),
            traffic: Arc::default(),
            unattributed: Vec::new(),
            events: EventFile::create(&directory.join("events.jsonl"))?,
            events_read: 0,
            polled: 0,
            status: StatusLine::default(),
        })
    }

    pub fn add_replica(
        &mut self,
        is_load: bool,
        command: &[OsString],
        directory: &Path,
        members: &[String],
    ) -> Result<()> {
        let replica = u8::try_from(self.replicas.len() + 1)
            .ok()
            .context("the services and --load must have at most 255 replicas in total")?;
        let (traffic, clock) = (self.traffic.clone(), self.clock.clone());
        let tap = Tap::new(move |bytes| {
            traffic.lock().record(
                Source {
                    replica,
                    at: clock.now(),
                },
                bytes,
            )
        });
        self.replicas.push(Replica::new(
            replica, is_load, command, directory, members, &tap,
        )?);
        Ok(())
    }

    pub fn replica(&mut self, number: u8) -> &mut Replica {
        &mut self.replicas[usize::from(number) - 1]
    }

    /// Returns the numbers of the application's replicas. The load generator has the next.
    pub fn application(&self) -> RangeInclusive<u8> {
        1..=self.history.services.len() as u8
    }

    /// Returns a number that rises with all traffic between the replicas and the cluster.
    pub fn traffic_count(&self) -> usize {
        self.traffic.lock().total
    }

    /// Returns the TTL of a hold's lease in seconds, or 0 if the lease has ended.
    pub async fn ttl(&mut self, hold: usize) -> Result<u64> {
        let (client, lease) = (self.client.clone(), self.history.holds[hold].lease);
        Ok(self
            .during(client.time_to_live(lease, false))
            .await??
            .granted_ttl
            .unsigned_abs())
    }

    pub fn now(&self) -> Nanos {
        self.clock.now()
    }

    pub fn has_traffic(&self) -> bool {
        !self.traffic.lock().connected.is_empty()
    }

    pub fn announce(&self, at: Nanos, text: &str) {
        self.status
            .log(&format!("{:>9}  {text}", describe::seconds(at)));
    }

    /// Waits for a change of the keys, for at most `timeout`, and updates the history. Cancel safe.
    pub async fn step(&mut self, timeout: Nanos) -> Result<()> {
        let changes =
            tokio::time::timeout(Duration::from_nanos(timeout), self.watcher.next()).await;
        ensure!(!interrupt::is_requested(), "interrupted");
        self.history.now = self.now();
        let known = self.history.holds.len();
        if let Ok(changes) = changes {
            let changes = changes.context("cannot watch the cluster's keys")?;
            self.revision = changes.revision;
            let requests = self.history.requests.len();
            self.keyspace.apply(&changes.events, &mut self.history);
            self.unattributed
                .extend(requests..self.history.requests.len());
            let pairs = changes.events.iter().filter_map(|event| event.kv.as_ref());
            for pair in pairs.filter(|pair| pair.lease != 0) {
                self.traffic.lock().owner(pair.lease);
            }
        }
        self.attribute(known..self.history.holds.len());
        if self.history.now >= self.polled + POLL_INTERVAL {
            self.polled = self.history.now;
            self.read_events(false)?;
            self.record_pushes();
            self.attribute_requests();
            self.poll_replicas()?;
            self.attribute(self.history.open.clone());
            let (history, stage) = (&self.history, &self.stage);
            self.status.update(|| {
                let holds = plural(history.holds.len(), "acquisition");
                let events = plural(history.lines.len(), "event");
                let hits = plural(history.hits().count(), "hit");
                format!(
                    "{:>9}  {stage}: {holds}, {events}, {hits}",
                    describe::seconds(history.now)
                )
            });
        }
        Ok(())
    }

    /// Takes a step if a series of short waits has cancelled all recent ones.
    pub async fn poll_if_overdue(&mut self) -> Result<()> {
        if self.now() > self.history.now + 5 * POLL_INTERVAL {
            self.step(0).await?;
        }
        Ok(())
    }

    fn record_pushes(&mut self) {
        let producers = std::mem::take(&mut self.traffic.lock().producers);
        let (application, now) = (self.application(), self.history.now);
        for replica in producers.into_iter().filter(|it| application.contains(it)) {
            let times = self.history.pushes.entry(replica).or_default();
            if times.last().is_none_or(|last| now >= last + SECOND) {
                times.push(now);
            }
        }
    }

    fn attribute_requests(&mut self) {
        let History { requests, now, .. } = &mut self.history;
        self.unattributed.retain(|index| {
            let request = &mut requests[*index];
            let Some(owner) = self.traffic.lock().owner(request.lease) else {
                // The response that names the lease can follow the key's deletion.
                return request.until.is_none_or(|it| it + SECOND > *now);
            };
            let replica = &self.replicas[usize::from(owner.replica) - 1];
            if !replica.is_load && owner.at >= replica.start {
                request.replica = Some(owner.replica);
            }
            false
        });
    }

    /// Records the replica of each hold, and whether a fault or an exit has affected it.
    pub fn attribute(&mut self, holds: impl IntoIterator<Item = usize>) {
        for index in holds {
            let hold = &mut self.history.holds[index];
            let Some(owner) = self.traffic.lock().owner(hold.lease) else {
                continue;
            };
            let replica = &mut self.replicas[usize::from(owner.replica) - 1];
            if replica.is_load {
                continue;
            }
            hold.replica = Some(owner.replica);
            hold.is_orphaned = owner.at < replica.start;
            hold.is_disturbed |= hold.is_orphaned
                || self
                    .victims
                    .as_ref()
                    .is_some_and(|it| it.contains(&owner.replica));
            if !hold.is_orphaned {
                replica.idle_exits = 0;
            }
            self.history.detect_takeover(index);
        }
    }

    pub fn read_events(&mut self, is_final: bool) -> Result<()> {
        let after = std::mem::replace(&mut self.events_read, self.clock.now());
        for event in self.events.read(is_final)? {
            let at = self.now();
            self.history.lines.push(Line { event, after, at });
        }
        Ok(())
    }

    fn poll_replicas(&mut self) -> Result<()> {
        for replica in &mut self.replicas {
            self.history.has_breakpoints |= replica.breakpoint.is_available();
            let Some(exit) = replica.poll(self.history.now)? else {
                continue;
            };
            // A load generator may fail whenever a fault hits its server.
            if replica.is_load {
                ensure!(
                    !CANNOT_RUN.contains(&exit.code),
                    "cannot run --load{}",
                    logs::quote(&replica.launcher.log)
                );
                self.history.load_failures += usize::from(exit.is_crash);
                continue;
            }
            let has_started = !self.history.holds.is_empty()
                && self.traffic.lock().connected.contains(&replica.number);
            let may_retry = replica.idle_exits < START_ATTEMPTS && !CANNOT_RUN.contains(&exit.code);
            ensure!(
                !exit.is_crash || has_started || may_retry,
                "{} failed to start: the command exited with status {} before it acquired anything{}",
                self.history.replica_name(replica.number),
                exit.code,
                logs::quote(&replica.launcher.log)
            );
            // A crashing process can release its holds on the way out, which must not count as their normal end.
            if exit.is_crash
                && replica.idle_exits == 1
                && let Some(last) = self
                    .history
                    .holds
                    .iter_mut()
                    .rfind(|it| it.replica == Some(exit.replica))
            {
                last.is_disturbed = true;
            }
            self.history.exits.push(exit);
        }
        Ok(())
    }

    /// Returns whether `condition` became true within `timeout`.
    pub async fn wait_until(
        &mut self,
        timeout: Nanos,
        mut condition: impl FnMut(&mut Self) -> bool,
    ) -> Result<bool> {
        let deadline = self.now() + timeout;
        while !condition(self) {
            let Some(left) = deadline.checked_sub(self.now()) else {
                return Ok(false);
            };
            self.step(left.min(POLL_INTERVAL)).await?;
        }
        Ok(true)
    }

    pub async fn sleep(&mut self, duration: Nanos) -> Result<()> {
        self.wait_until(duration, |_| false).await.map(drop)
    }

    /// Keeps observing while `work` runs.
    pub async fn during<T>(&mut self, work: impl Future<Output = T>) -> Result<T> {
        let mut work = pin!(work);
        loop {
            tokio::select! {
                result = &mut work => return Ok(result),
                result = self.step(POLL_INTERVAL) => result?,
            }
        }
    }

    /// Waits until the history includes every committed change.
    pub async fn catch_up(&mut self) -> Result<()> {
        let (client, began) = (self.client.clone(), self.now());
        let response = self
            .during(client.get("any"))
            .await?
            .context("cannot read from the cluster")?;
        let revision = response.header.unwrap_or_default().revision;
        let is_current = self
            .wait_until(60 * SECOND, |it| it.revision >= revision)
            .await?;
        ensure!(
            is_current,
            "the application changes keys or reports events faster than they can be recorded: reduce its load"
        );
        self.history.caught_up = began;
        Ok(())
    }

    /// Stops replicas with SIGTERM and, after `grace`, with SIGKILL. Without a grace period, sends only SIGKILL.
    pub async fn stop(&mut self, replicas: RangeInclusive<u8>, grace: Nanos) -> Result<()> {
        let have_exited = |it: &mut Self| {
            replicas
                .clone()
                .all(|number| !it.replica(number).is_running())
        };
        if grace > 0 {
            replicas
                .clone()
                .for_each(|number| self.replica(number).stop(Supervised::terminate));
            self.wait_until(grace, have_exited).await?;
        }
        replicas
            .clone()
            .for_each(|number| self.replica(number).stop(Supervised::kill));
        ensure!(
            self.wait_until(60 * SECOND, have_exited).await?,
            "a replica is still running 60 s after SIGKILL"
        );
        Ok(())
    }
}
