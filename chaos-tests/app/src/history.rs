//! The observations of a run. Records refer to each other by their index in the [`History`].

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use baton_recipes_core::run_once;
pub use chaos_tests::history::Nanos;
use serde::Serialize;

use crate::events::Event;
use crate::fault_kind::FaultKind;
use crate::position::Position;

/// One millisecond.
pub const MILLISECOND: Nanos = 1_000_000;
/// One second.
pub const SECOND: Nanos = 1000 * MILLISECOND;
/// A hold time that suggests a leadership.
pub(crate) const LONG_LIVED: Nanos = 2 * SECOND;
/// The longest time between two units of work that is waited for.
pub(crate) const IDLE_MAX: Nanos = 15 * SECOND;
/// Time beyond the TTL within which a restarted cluster deletes the keys of abandoned leases.
const EXPIRY_DELAY: Nanos = 3 * SECOND;
/// Maximum number of locks in a directory that are tested separately. More are probably named after entities.
const SIBLINGS_MAX: usize = 8;
/// Maximum number of names in a message.
const NAMES_MAX: usize = 10;

/// The kind and the name prefix of similar resources.
pub type GroupName = (Kind, String);

/// A replica, and the time at which it was last restarted.
pub type Process = (Option<u8>, Nanos);

/// Lists names in a message.
pub(crate) fn names(all: impl IntoIterator<Item = impl fmt::Display>) -> String {
    let mut all = all.into_iter();
    let shown = Vec::from_iter(all.by_ref().take(NAMES_MAX).map(|it| it.to_string())).join(", ");
    match all.count() {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

/// Returns a name up to its first digit. A version, as in `shop/v1/stock`, does not count.
fn before_id(name: &str) -> &str {
    let is_version = |at: usize| {
        name[..at].rsplit(['/', ':', '.']).next() == Some("v")
            && name[at + 1..].starts_with(['/', ':', '.'])
    };
    let mut digits = name.match_indices(|it: char| it.is_ascii_digit());
    digits
        .find(|(at, _)| !is_version(*at))
        .map_or(name, |(at, _)| &name[..at])
}

/// A kind of resource.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// A lock or an election, which have the same keys.
    #[default]
    Lock,
    /// A semaphore.
    Semaphore,
    /// One shard, named `<group>/<shard>`.
    Shard,
    /// A job queue.
    Queue,
    /// Any other leased key. It is a lock if replicas contend for it.
    Key,
}

/// A resource that the application uses.
#[derive(Debug, Default, Serialize)]
pub struct Resource {
    /// The kind.
    pub kind: Kind,
    /// The name.
    pub name: String,
    /// Current number of waiters.
    pub waiters: usize,
    /// Whether the resource is a paused queue, or a shard whose group was reconfigured since its last grant.
    pub is_suspended: bool,
    /// Whether the resource has had a waiter, or has passed from one replica to another.
    pub is_contended: bool,
    /// Time at which the result was stored, if the resource is a run-once task.
    pub completed: Option<Nanos>,
    /// The positions that were found in its group. Only one resource of a group has them.
    pub positions: Vec<Position>,
    /// The group's other positions, which may never come again.
    pub rare_positions: Vec<Position>,
    /// The resource's holds, oldest first.
    #[serde(skip)]
    pub holds: Vec<usize>,
}

impl Resource {
    /// Returns the kind, and the name up to its last separator.
    pub(crate) fn directory(&self) -> GroupName {
        let separator = ["/:", "-_."]
            .iter()
            .find_map(|set| self.name.rfind(|it| set.contains(it)));
        let end = separator.map_or(self.name.len(), |at| at + 1);
        (self.kind, self.name[..end].to_owned())
    }

    /// Whether this is the lock of a run-once task.
    pub(crate) fn is_run_once(&self) -> bool {
        run_once::is_lock(self.name.as_bytes())
    }

    /// False for a leased key that may as well be a registration or a cache entry.
    pub fn is_understood(&self) -> bool {
        self.kind != Kind::Key || self.is_contended
    }
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            Kind::Lock => "",
            Kind::Semaphore => "semaphore ",
            Kind::Shard => "shard ",
            Kind::Queue => "queue ",
            Kind::Key => "leased key ",
        };
        write!(f, "{kind}`{}`", self.name.escape_debug())
    }
}

/// A hold, shard ownership or job claim, as the cluster saw it.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Hold {
    /// The resource.
    pub resource: usize,
    /// The claimed job.
    pub job: Option<usize>,
    /// The holder's key.
    pub key: String,
    /// The fencing token.
    pub token: i64,
    /// The holder's lease.
    pub lease: i64,
    /// Number of the replica that owns the lease.
    pub replica: Option<u8>,
    /// Whether the hold is a read lock or a permit.
    pub is_shared: bool,
    /// Time of the grant.
    pub from: Nanos,
    /// Time of the release or expiry.
    pub until: Option<Nanos>,
    /// Time of the application's last write to a key of its own before the hold ended.
    pub last_key_write: Nanos,
    /// Whether the holder had this hold when a fault hit it.
    pub is_hit: bool,
    /// Whether a fault or a crash affected the holder.
    pub is_disturbed: bool,
    /// Whether the hold outlived the holder's process.
    pub is_orphaned: bool,
}

impl Hold {
    /// Names the holder in a message.
    pub fn holder(&self) -> String {
        self.replica.map_or("another client".to_owned(), |number| {
            format!("replica {number}")
        })
    }

    /// Returns the hold time, if the holder released the hold undisturbed.
    pub fn normal_duration(&self) -> Option<Nanos> {
        Some(self.until.filter(|_| !self.is_disturbed)? - self.from)
    }
}

/// A key with which a client holds a resource or waits for it.
#[derive(Debug, Default)]
pub struct Request {
    /// The resource.
    pub resource: usize,
    /// The client's lease.
    pub lease: i64,
    /// Number of the replica whose running process owned the lease at the time.
    pub replica: Option<u8>,
    /// Whether the client is a worker that waits for a job.
    pub is_idle_worker: bool,
    /// Time at which the key was created.
    pub from: Nanos,
    /// Time at which the key was deleted.
    pub until: Option<Nanos>,
}

/// The state of a job.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum JobState {
    /// Behind another job of its group, or waiting for a set.
    #[default]
    Blocked,
    /// Available or claimed.
    Ready,
    /// Delayed, or in retry backoff.
    Delayed,
    /// Dead-lettered.
    Dead,
    /// Acknowledged, cancelled or superseded at this time.
    Removed(Nanos),
}

/// A job.
#[derive(Debug, Default, Serialize)]
pub struct Job {
    /// The queue.
    pub resource: usize,
    /// The job's ID.
    pub id: String,
    /// Time of the push.
    pub pushed: Nanos,
    /// The current state.
    pub state: JobState,
    /// The job's holds, oldest first.
    pub claims: Vec<usize>,
    /// Whether a newer job has taken over the job's deduplication key.
    pub has_successor: bool,
}

/// A line of the event file.
#[derive(Debug, Serialize)]
pub struct Line {
    /// The content.
    pub event: Event,
    /// A time at which the line had not been written.
    pub after: Nanos,
    /// The time at which the line was read. It increases strictly from line to line.
    pub at: Nanos,
}

/// An injected fault.
#[derive(Debug, Serialize)]
pub struct Fault {
    /// The kind.
    pub kind: FaultKind,
    /// The targeted replica, unless the target is a member or the cluster.
    pub replica: Option<u8>,
    /// A description for the user.
    pub what: String,
    /// Time of the injection.
    pub from: Nanos,
    /// Time at which healing began.
    pub until: Nanos,
    /// Whether the fault had its intended effect.
    pub is_proved: bool,
    /// Whether the replica was stopped in its sleep, and therefore not between a write and the report of that write.
    pub was_asleep: bool,
    /// The targeted hold. The kill of a producer has none, nor has an outage after other hits.
    pub hold: Option<usize>,
    /// The planned age of that hold, as a fraction of the typical hold time.
    pub fraction: f64,
    /// The position at which the replica was stopped.
    pub position: Option<Position>,
    /// Set if the replica was stopped before a write. An effect that began after this time was not committed yet.
    pub unwritten_since: Option<Nanos>,
}

impl Fault {
    /// Returns a fault that has begun and not ended.
    pub(crate) fn new(kind: FaultKind, replica: Option<u8>, victim: &str, from: Nanos) -> Self {
        Self {
            kind,
            replica,
            what: format!("{} {victim}", kind.name()),
            from,
            until: Nanos::MAX,
            is_proved: false,
            was_asleep: false,
            hold: None,
            fraction: 0.0,
            position: None,
            unwritten_since: None,
        }
    }
}

/// The exit of a replica.
#[derive(Debug, Serialize)]
pub struct Exit {
    /// The replica's number.
    pub replica: u8,
    /// Time of the exit.
    pub at: Nanos,
    /// The exit status, as a shell reports it.
    pub code: i32,
    /// Whether the replica failed without having been signalled.
    pub is_crash: bool,
}

/// The observations of a run, each kind in chronological order.
#[derive(Debug, Default, Serialize)]
pub struct History {
    /// The resources.
    pub resources: Vec<Resource>,
    /// The number of resources in each directory.
    #[serde(skip)]
    pub directories: BTreeMap<GroupName, usize>,
    /// The holds.
    pub holds: Vec<Hold>,
    /// The holds that have not ended.
    #[serde(skip)]
    pub open: BTreeSet<usize>,
    /// The requests of holders and waiters.
    #[serde(skip)]
    pub requests: Vec<Request>,
    /// The jobs.
    pub jobs: Vec<Job>,
    /// The times of each replica's pushes, thinned out to one per second.
    pub pushes: BTreeMap<u8, Vec<Nanos>>,
    /// The reported events.
    pub lines: Vec<Line>,
    /// The faults.
    pub faults: Vec<Fault>,
    /// The exits of replicas.
    pub exits: Vec<Exit>,
    /// The `--service` of each replica.
    pub services: Vec<Option<String>>,
    /// Number of times that `--load` failed.
    pub load_failures: usize,
    /// Whether the system allowed the interception of messages.
    pub has_breakpoints: bool,
    /// The longest TTL of a targeted holder, in seconds.
    pub ttl: u64,
    /// Time up to which the writes of run-once tasks were followed by kills, if the plan has those.
    pub start_up_end: Option<Nanos>,
    /// Time up to which every grant is known to be recorded.
    pub caught_up: Nanos,
    /// Time of the last observation.
    pub now: Nanos,
}

impl History {
    /// Returns the `--service` of a replica.
    pub fn service(&self, replica: u8) -> Option<&str> {
        self.services.get(usize::from(replica) - 1)?.as_deref()
    }

    /// Names a replica and its service in a message.
    pub fn replica_name(&self, replica: u8) -> String {
        let service = self.service(replica).map(|it| format!(" ({it})"));
        format!("replica {replica}{}", service.unwrap_or_default())
    }

    /// Returns the resources that have been held, by group.
    pub fn groups(&self) -> BTreeMap<GroupName, Vec<&Resource>> {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for resource in self.resources.iter().filter(|it| !it.holds.is_empty()) {
            groups
                .entry(self.group_of(resource))
                .or_default()
                .push(resource);
        }
        groups
    }

    /// Replaces the positions of a hold's group.
    pub(crate) fn set_positions(&mut self, hold: usize, [found, rare]: [Vec<Position>; 2]) {
        let group = self.group_of_hold(hold);
        for index in 0..self.resources.len() {
            let resource = &self.resources[index];
            let has_any = !resource.positions.is_empty() || !resource.rare_positions.is_empty();
            if has_any && self.group_of(resource) == group {
                self.resources[index].positions.clear();
                self.resources[index].rare_positions.clear();
            }
        }
        let resource = &mut self.resources[self.holds[hold].resource];
        (resource.positions, resource.rare_positions) = (found, rare);
    }

    /// Returns the holds of a resource, oldest first.
    pub fn holds_of<'a>(
        &'a self,
        resource: &'a Resource,
    ) -> impl DoubleEndedIterator<Item = &'a Hold> + Clone {
        resource.holds.iter().map(|hold| &self.holds[*hold])
    }

    /// Marks a hold's resource as contended if the previous holder was another client. Call it once the hold has its replica.
    pub fn detect_takeover(&mut self, hold: usize) {
        let Hold {
            resource, replica, ..
        } = self.holds[hold];
        let resource = &mut self.resources[resource];
        let previous = resource.holds.iter().rfind(|it| **it < hold);
        resource.is_contended |= previous.is_some_and(|it| self.holds[*it].replica != replica);
    }

    /// Returns the time of the first grant to a replica.
    pub(crate) fn first_acquisition(&self) -> Option<Nanos> {
        Some(self.holds.iter().find(|it| it.replica.is_some())?.from)
    }

    /// Returns the faults that hit a holder.
    pub fn hits(&self) -> impl Iterator<Item = &Fault> {
        self.faults.iter().filter(|fault| {
            let affects_holder = fault.replica.is_some() || fault.kind == FaultKind::Outage;
            fault.is_proved && affects_holder && fault.hold.is_some()
        })
    }

    /// Returns the outage, if the run has had it.
    pub fn outage(&self) -> Option<&Fault> {
        self.faults.iter().find(|it| it.kind == FaultKind::Outage)
    }

    /// Returns the time after a fault from which a key shows a live client, and not an old lease.
    pub(crate) fn settled(&self, fault: &Fault) -> Nanos {
        fault.until.saturating_add(self.ttl * SECOND + EXPIRY_DELAY)
    }

    /// Returns the exits that start a new process. A command that exits normally is only a loop.
    fn restarts(&self) -> impl DoubleEndedIterator<Item = &Exit> {
        self.exits.iter().filter(|exit| {
            let mut faults = self.faults.iter();
            exit.code != 0 || faults.any(|it| (it.from..=it.until).contains(&exit.at))
        })
    }

    /// Returns the process of a replica at a time.
    pub(crate) fn process(&self, replica: Option<u8>, at: Nanos) -> Process {
        let mut restarts = self.restarts();
        let restart = restarts.rfind(|it| Some(it.replica) == replica && it.at < at);
        (replica, restart.map_or(0, |it| it.at))
    }

    /// Whether each process asks for a group only soon after its start, and only once.
    pub(crate) fn is_taken_at_starts(&self, group: &[&Resource]) -> bool {
        let holds = group.iter().flat_map(|it| self.holds_of(it));
        let holds = Vec::from_iter(holds.filter(|it| it.replica.is_some()));
        let resources = BTreeSet::from_iter(holds.iter().map(|it| it.resource));
        let start_up_time = self.first_acquisition().unwrap_or(0) + IDLE_MAX;
        let is_early = |request: &Request| {
            let (_, start) = self.process(request.replica, request.from);
            // A process that starts during the outage has to wait for the cluster.
            let outage = self.outage().filter(|it| it.from < request.from);
            request.from.saturating_sub(start_up_time) <= start.max(outage.map_or(0, |it| it.until))
        };
        let requests = self.requests.iter();
        let mut requests =
            requests.filter(|it| it.replica.is_some() && resources.contains(&it.resource));
        // A process may retry after a fault, so only the holds that it released count.
        let mut released = holds.iter().filter(|it| it.normal_duration().is_some());
        let mut seen = BTreeSet::new();
        holds.len() <= self.services.len() + self.restarts().count()
            && released.all(|it| seen.insert((it.resource, self.process(it.replica, it.from))))
            && requests.all(is_early)
    }

    /// Whether a group is only held for a while at the start of each process.
    pub(crate) fn is_for_start_up(&self, group: &[&Resource]) -> bool {
        let holds = Vec::from_iter(group.iter().flat_map(|it| self.holds_of(it)));
        self.is_taken_at_starts(group)
            && holds.iter().any(|it| it.normal_duration().is_some())
            && holds.iter().all(|it| it.until.is_some() || it.is_orphaned)
    }

    /// Returns the position of each kill that was aimed at a producer.
    pub fn producer_kills(&self) -> impl Iterator<Item = &Position> {
        let kills = self.faults.iter().filter(|it| it.hold.is_none());
        kills.flat_map(|it| &it.position)
    }

    /// Returns the services that keep pushing jobs, as opposed to pushing some at each start.
    pub fn producers(&self) -> BTreeSet<Option<&str>> {
        let active = self.pushes.iter().filter(|(replica, times)| {
            let exits = self.exits.iter().filter(|it| it.replica == **replica);
            let starts = 1 + exits.filter(|it| it.code != 0).count();
            times.len() > starts && times.last().is_some_and(|at| at + IDLE_MAX > self.now)
        });
        active.map(|(replica, _)| self.service(*replica)).collect()
    }

    /// Whether a lock has waiters and is normally released. A leader, in contrast, may keep its followers waiting forever.
    pub fn expects_release(&self, resource: &Resource) -> bool {
        let mut releases = self.holds_of(resource).filter_map(Hold::normal_duration);
        resource.waiters > 0 && releases.nth(2).is_some()
    }

    /// Returns the kind and the name prefix that a resource shares with similar ones, such as `orders/1` with `orders/2`.
    pub fn group_of(&self, resource: &Resource) -> GroupName {
        let kind = match resource.kind {
            Kind::Key if resource.is_contended => Kind::Lock,
            kind => kind,
        };
        let first = self.holds_of(resource).next();
        let is_long_lived =
            first.is_some_and(|it| it.until.unwrap_or(self.now) > it.from + LONG_LIVED);
        // A lock that is rarely used is probably named after an entity, as in `users/alice`.
        let is_rare = kind == Kind::Lock && resource.holds.len() < 3 && !is_long_lived;
        let directory = resource.directory();
        let is_one_of_many = kind == Kind::Lock && self.directories[&directory] > SIBLINGS_MAX;
        let name = match is_rare || is_one_of_many || matches!(kind, Kind::Shard | Kind::Key) {
            true => &directory.1,
            false => &resource.name,
        };
        (kind, before_id(name).to_owned())
    }

    /// Returns the [group](Self::group_of) of a hold's resource.
    pub fn group_of_hold(&self, hold: usize) -> GroupName {
        self.group_of(&self.resources[self.holds[hold].resource])
    }

    /// Returns the next hold of the same resource or job by another running replica.
    pub fn successor(&self, hold: usize) -> Option<usize> {
        let lost = &self.holds[hold];
        let holds = lost
            .job
            .map_or(&self.resources[lost.resource].holds, |job| {
                &self.jobs[job].claims
            });
        let later = holds[holds.partition_point(|it| *it <= hold)..].iter();
        later
            .copied()
            .find(|it| self.holds[*it].replica != lost.replica && !self.holds[*it].is_orphaned)
    }

    /// Names the object of a hold in a message.
    pub fn describe(&self, hold: &Hold) -> String {
        let resource = &self.resources[hold.resource];
        match hold.job {
            Some(job) => format!("job {} of {resource}", self.jobs[job].id),
            None => resource.to_string(),
        }
    }
}
