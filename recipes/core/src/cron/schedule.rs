//! Schedules that the server runs. They live under their queue's prefix, so that the queue's permission covers them.
//!
//! | Key | Value | Writer |
//! | --- | --- | --- |
//! | `schedule/spec/<name>` | [`Spec`] | Clients, through the server |
//! | `schedule/state/<name>` | [`Progress`] | The leader |
//! | `schedule/job/<id>` | Empty. Marks the latest job, and survives it only if it is acknowledged | The leader |
//!
//! One transaction pushes a tick's job and advances the state, provided that neither key has changed since it was read. A tick
//! therefore pushes at most one job, however many members believe that they lead and whatever their clocks say.

use baton_proto::etcdserverpb::{RequestOp, TxnRequest};
use baton_proto::mvccpb::KeyValue;
use baton_proto::v1 as pb;
use baton_proto::v1::schedule::{Content, Overlap};
use bytes::Bytes;
use jiff::tz::TimeZoneDatabase;
use prost::Message;
use serde::{Deserialize, Serialize};

use super::tally::Tally;
use super::timetable::{Due, Missed, Timetable};
use crate::job_queue::{self, Dir, NewJob, Tags, id};
use crate::name::check_segment;
use crate::txn::{self, delete, get, if_created, if_modified, put, when};

/// Maximum number of schedules of one queue.
pub const PER_QUEUE_MAX: usize = 10_000;
/// Maximum length of a schedule's name, in bytes.
const NAME_MAX: usize = 255;
/// Maximum size of a payload, in bytes.
const PAYLOAD_MAX: usize = 64 << 10;
/// The reason for skipping a tick of a schedule that forbids overlaps.
pub const OVERLAP_REASON: &str = "the previous job is still in the queue";

/// The keys of one schedule.
#[derive(Clone, Debug)]
pub struct Keys {
    /// The keys of its queue.
    pub queue: job_queue::Keys,
    /// Its name.
    pub name: String,
}

impl Keys {
    /// Returns the keys of the schedule `name` of `queue`.
    ///
    /// # Errors
    /// A message that says which name is invalid.
    pub fn new(queue: &str, name: &str) -> Result<Self, String> {
        let invalid =
            |what, name| format!("{what} name {name:?} must not be empty or contain \"/\"");
        if name.len() > NAME_MAX {
            return Err(format!(
                "a schedule name must be at most {NAME_MAX} bytes long, not {}",
                name.len()
            ));
        }
        let queue = job_queue::Keys::new(queue).map_err(|_| invalid("queue", queue))?;
        check_segment(name).map_err(|_| invalid("schedule", name))?;
        Ok(Self {
            queue,
            name: name.to_owned(),
        })
    }

    /// Reverses [`spec`](Self::spec).
    pub fn of_spec(key: &[u8]) -> Option<Self> {
        let (queue, name) = split_spec(key)?;
        Self::new(str::from_utf8(queue).ok()?, str::from_utf8(name).ok()?).ok()
    }

    /// The key of the definition.
    pub fn spec(&self) -> Bytes {
        [&specs(&self.queue), self.name.as_bytes()].concat().into()
    }

    /// The key of the progress.
    pub fn state(&self) -> Bytes {
        self.queue
            .key(Dir::Schedule, &format!("state/{}", self.name))
    }

    /// Reads the definition and the progress.
    pub fn read(&self) -> TxnRequest {
        when(Vec::new(), vec![get(&self.spec()), get(&self.state())])
    }

    /// Does the same as [`read`](Self::read), and then deletes both keys.
    pub fn delete(&self) -> TxnRequest {
        let mut txn = self.read();
        txn.success
            .extend([delete(&self.spec()), delete(&self.state())]);
        txn
    }

    /// The group or deduplication key by which the schedule's jobs exclude each other.
    fn tag(&self) -> String {
        format!("schedule:{}", self.name)
    }
}

/// Returns the prefix of the definitions of a queue's schedules.
pub fn specs(queue: &job_queue::Keys) -> Bytes {
    queue.key(Dir::Schedule, "spec/")
}

/// Whether `key` holds the definition of a schedule. Cheap enough to ask of every write.
pub fn is_spec(key: &[u8]) -> bool {
    split_spec(key).is_some()
}

fn split_spec(key: &[u8]) -> Option<(&[u8], &[u8])> {
    let key = key.strip_prefix(job_queue::PREFIX.as_bytes())?;
    let (queue, rest) = key.split_at(key.iter().position(|byte| *byte == b'/')?);
    Some((queue, rest.strip_prefix(b"/schedule/spec/")?))
}

/// The stored definition of a schedule, in protobuf.
#[derive(Clone, PartialEq, Message)]
pub struct Spec {
    /// The definition.
    #[prost(message, required, tag = 1)]
    pub schedule: pb::Schedule,
    /// Ticks up to this Unix time in seconds push no job: the schedule was created, retimed or resumed then. It is not part of
    /// the [`Progress`], so that a change never has to win a race against the ticks.
    #[prost(uint64, tag = 2)]
    pub since: u64,
}

/// The leader's record of a schedule, stored as JSON. Field names are part of the stored format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// All ticks up to this Unix time in seconds are done.
    pub last: u64,
    /// The latest tick that pushed a job or was skipped.
    pub tick: Option<u64>,
    /// The reason why `tick` was skipped.
    pub skipped: Option<String>,
    /// Id of the latest job.
    pub job: Option<String>,
    /// The reason why the next tick has not pushed its job.
    pub problem: Option<String>,
    /// The results of the jobs before `job`, each as of the tick that followed it.
    #[serde(default, skip_serializing_if = "Tally::is_empty")]
    pub tally: Tally,
    /// Read through [`skips`](Self::skips), because a leader of an earlier release drops this field.
    #[serde(default)]
    skips: u32,
}

impl Progress {
    /// Returns the number of consecutive skipped ticks, up to `tick`.
    pub fn skips(&self) -> u32 {
        self.skips.max(self.skipped.is_some().into())
    }

    fn starting(last: u64) -> Self {
        Self {
            last,
            ..Self::default()
        }
    }

    fn encode(&self) -> Bytes {
        serde_json::to_vec(self).unwrap_or_default().into()
    }
}

/// The keys of a schedule at one revision.
#[derive(Debug)]
pub struct Stored {
    /// The schedule's keys.
    pub keys: Keys,
    /// `None` if the key is absent or malformed.
    pub spec: Option<Spec>,
    /// `None` if the key is absent or malformed.
    pub progress: Option<Progress>,
    spec_revision: i64,
    state_revision: i64,
}

impl Stored {
    /// Parses the response to [`Keys::read`].
    pub fn new(keys: Keys, response: &baton_proto::etcdserverpb::TxnResponse) -> Self {
        let [spec, state] = [0, 1].map(|index| txn::response::pairs(response, index).first());
        let revision = |pair: Option<&KeyValue>| pair.map_or(0, |pair| pair.mod_revision);
        Self {
            keys,
            spec: spec.and_then(|pair| Spec::decode(pair.value.clone()).ok()),
            progress: state.and_then(|pair| serde_json::from_slice(&pair.value).ok()),
            spec_revision: revision(spec),
            state_revision: revision(state),
        }
    }

    /// Whether the schedule exists, even if its definition is malformed.
    pub fn exists(&self) -> bool {
        self.spec_revision != 0
    }

    /// Returns the transaction that applies a SetSchedule request, or `None` if it changes nothing.
    ///
    /// # Errors
    /// A message that says why the schedule is invalid.
    pub fn set(
        &self,
        mut wanted: pb::Schedule,
        now: u64,
        zones: &TimeZoneDatabase,
    ) -> Result<Option<TxnRequest>, String> {
        let old = self.spec.as_ref();
        let paused = wanted
            .paused
            .or(old.and_then(|old| old.schedule.paused))
            .unwrap_or(false);
        let only_pause = pb::Schedule {
            queue: wanted.queue.clone(),
            name: wanted.name.clone(),
            paused: Some(paused),
            ..pb::Schedule::default()
        };
        if wanted == only_pause {
            let missing = || {
                format!(
                    "queue {:?} has no schedule {:?}",
                    only_pause.queue, only_pause.name
                )
            };
            wanted = old.ok_or_else(missing)?.schedule.clone();
        }
        // Only 0.1.5 and earlier store no policy. They mean `SKIP`, which such a schedule keeps.
        if old.is_none_or(|old| old.schedule.missed.is_some()) {
            wanted.missed.get_or_insert(Missed::Last.into());
        }
        let timetable = validate(&wanted, zones)?;
        wanted.cron = timetable.text().to_owned();
        wanted.time_zone = timetable.zone_name().to_owned();
        wanted.paused = Some(paused);
        let has_same_ticks = |old: &&Spec| {
            (&old.schedule.cron, &old.schedule.time_zone) == (&wanted.cron, &wanted.time_zone)
        };
        let since = match old.filter(has_same_ticks) {
            Some(old) if old.schedule == wanted => return Ok(None),
            Some(old) if !old.schedule.paused() => old.since,
            Some(_) => now,
            None => timetable.check_future(now).map(|()| now)?,
        };
        let (key, spec) = (
            self.keys.spec(),
            Spec {
                schedule: wanted,
                since,
            },
        );
        let mut txn = txn::compare_and_swap(&key, self.spec_revision, spec.encode_to_vec().into());
        if self.state_revision == 0 {
            txn.compare.push(if_modified(&self.keys.state(), 0));
            txn.success
                .push(put(&self.keys.state(), Progress::starting(now).encode(), 0));
        }
        Ok(Some(txn))
    }

    /// Returns the transaction that replaces missing or malformed progress. It forgets past ticks instead of repeating any.
    pub fn restart(&self, now: u64) -> TxnRequest {
        self.advance(&Progress::starting(now), Vec::new())
    }

    /// Returns the schedule in the form in which it can tick.
    ///
    /// # Errors
    /// A message that says why the stored definition is invalid.
    pub fn load(&self, zones: &TimeZoneDatabase) -> Result<Schedule<'_>, String> {
        let invalid = |cause| {
            format!("the stored schedule is invalid, so set it again or delete it: {cause}")
        };
        let spec = self
            .spec
            .as_ref()
            .ok_or_else(|| invalid("its value is malformed".to_owned()))?;
        Ok(Schedule {
            stored: self,
            definition: &spec.schedule,
            timetable: validate(&spec.schedule, zones).map_err(invalid)?,
            last: self
                .progress
                .as_ref()
                .map_or(0, |progress| progress.last)
                .max(spec.since),
        })
    }

    fn advance(&self, progress: &Progress, mut ops: Vec<RequestOp>) -> TxnRequest {
        let state = self.keys.state();
        ops.push(put(&state, progress.encode(), 0));
        when(
            vec![
                if_modified(&self.keys.spec(), self.spec_revision),
                if_modified(&state, self.state_revision),
            ],
            ops,
        )
    }
}

fn validate(schedule: &pb::Schedule, zones: &TimeZoneDatabase) -> Result<Timetable, String> {
    let (size, priority) = (payload(schedule).len(), schedule.priority());
    if size > PAYLOAD_MAX {
        return Err(format!(
            "the payload of a schedule must be at most {PAYLOAD_MAX} bytes, not {size}"
        ));
    }
    u16::try_from(priority)
        .map_err(|_| format!("priority {priority} must be at most {}", u16::MAX))?;
    let missed = schedule.missed.unwrap_or_default();
    Missed::try_from(missed).map_err(|_| format!("missed {missed} must be SKIP, LAST or ALL"))?;
    Overlap::try_from(schedule.overlap).map_err(|_| {
        format!(
            "overlap {} must be ALLOW, FORBID or SERIALIZE",
            schedule.overlap
        )
    })?;
    Timetable::parse(&schedule.cron, &schedule.time_zone, zones)
}

fn payload(schedule: &pb::Schedule) -> &[u8] {
    match &schedule.content {
        Some(Content::Text(text)) => text.as_bytes(),
        Some(Content::Data(data)) => data,
        None => &[],
    }
}

/// A valid schedule.
#[derive(Debug)]
pub struct Schedule<'a> {
    stored: &'a Stored,
    /// Its definition.
    pub definition: &'a pb::Schedule,
    /// Its ticks.
    pub timetable: Timetable,
    /// All ticks up to this time are done.
    pub last: u64,
}

impl Schedule<'_> {
    /// Decides what to do at `now`.
    pub fn due(&self, now: u64) -> Due {
        match self.definition.paused() {
            true => Due::Never,
            false => self.timetable.due(self.definition.missed(), self.last, now),
        }
    }

    /// Returns the deduplication key of the schedule's jobs, if they have one.
    fn dedup_key(&self) -> Option<String> {
        match self.definition.key.as_str() {
            "" => (self.definition.overlap() == Overlap::Forbid).then(|| self.stored.keys.tag()),
            key => Some(key.to_owned()),
        }
    }

    /// Returns the key whose existence means that a tick must be skipped, if there is one.
    pub fn overlap_key(&self) -> Option<Bytes> {
        Some(self.stored.keys.queue.key(Dir::Dedup, &self.dedup_key()?))
    }

    /// Returns the transaction that pushes the job of `tick`. The job's enqueue time is `tick`, so that its worker knows which
    /// run it is even when it is late. `tally` includes the previous job.
    pub fn push(&self, tick: u64, random: u64, tally: Tally) -> TxnRequest {
        let keys = &self.stored.keys;
        let mut job = NewJob::new(Bytes::copy_from_slice(payload(self.definition)));
        job.priority = self
            .definition
            .priority
            .and_then(|it| it.try_into().ok())
            .unwrap_or(job.priority);
        let pb::Schedule {
            tenant, attempts, ..
        } = self.definition;
        job.metadata.key = self.dedup_key();
        job.metadata.group = (self.definition.overlap() == Overlap::Serialize).then(|| keys.tag());
        job.metadata.relations.tenant = (!tenant.is_empty()).then(|| tenant.clone());
        job.metadata.options.attempts = (*attempts > 0).then_some(*attempts);
        // Without a tag for the key, `unique_for_ms` does not apply to the job.
        let tags = Tags {
            key: 0,
            ..job.metadata.tags()
        };
        let index = (tags != Tags::default()).then_some(0);
        let id = format!(
            "{}{tags}",
            id::timed(job.priority, tick * 1000, random, index)
        );
        let mut ops = vec![
            job.push(&keys.queue, &id, false),
            put(&keys.queue.schedule_marker(&id), Bytes::new(), 0),
        ];
        ops.extend(
            self.progress()
                .job
                .map(|previous| delete(&keys.queue.schedule_marker(&previous))),
        );
        let progress = Progress {
            tick: Some(tick),
            job: Some(id),
            tally,
            ..Progress::starting(tick)
        };
        let mut txn = self.stored.advance(&progress, ops);
        txn.compare
            .extend(self.overlap_key().map(|key| if_created(&key, 0)));
        txn
    }

    /// Returns the transaction that skips all ticks up to `tick`.
    pub fn skip(&self, tick: u64, reason: String) -> TxnRequest {
        let (before, skipped) = (self.progress(), self.timetable.count(self.last, tick));
        let progress = Progress {
            last: tick,
            tick: Some(tick),
            skipped: Some(reason),
            problem: None,
            skips: before.skips().saturating_add(skipped),
            ..before
        };
        self.stored.advance(&progress, Vec::new())
    }

    /// Returns the transaction that records why a due tick cannot push its job, unless that is on record.
    pub fn report(&self, problem: &str) -> Option<TxnRequest> {
        let progress = Progress {
            problem: Some(problem.to_owned()),
            ..self.progress()
        };
        (progress != self.progress()).then(|| self.stored.advance(&progress, Vec::new()))
    }

    /// Returns the leader's record.
    pub fn progress(&self) -> Progress {
        self.stored.progress.clone().unwrap_or_default()
    }
}
