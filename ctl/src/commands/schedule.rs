//! `batonctl schedule`: manages the schedules that the server runs, and lists all cron jobs.

use baton_client::{Client, Error, Get};
use baton_proto::v1::schedule::{Content, Missed, Overlap};
use baton_proto::v1::{self, ScheduleInfo};
use baton_recipes_core::cron::{self, Record, format_time};
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand, ValueEnum, value_parser};
use prost::Message;

use super::run::{CatchUp, now};
use crate::context::Context;
use crate::error::{Failure, Result};
use crate::output::{self, Column, Format, Reply, json_line, table_or_columns};

/// Push jobs to a queue on a recurring schedule, and list schedules
#[derive(Debug, Subcommand)]
#[command(after_help = "\
The cluster's leader pushes one job at each tick of a schedule, so no client has to stay up. Each
tick pushes at most one job, even across leader changes.

A cron expression has the fields [second] minute hour day month weekday [year]. A year needs the
seconds field. The zone is UTC, unless --time-zone or a prefix CRON_TZ=Europe/Berlin names another.

  *  ?  1,15  MON-FRI  22-2   Any value, a list, a range. Ranges may wrap. Sunday is 0 or 7
  */15  5/15  10-40/5         Steps. They restart with each hour, day or month, so */90 is refused
  L  L-2  15W  LW             The last day of the month, two days before it, the business day
                              nearest to the 15th, the last business day
  FRI#3  FRIL                 The third or last Friday of the month
  @hourly  @daily  ...        As in crontab, except @reboot
  @every 1h30m                Multiples of the interval since the Unix epoch

As in crontab, `0 0 13 * FRI` means every 13th and every Friday. A date must match both fields only
if one of them starts with *, or the weekday starts with +. With a seconds field and ? as the day,
write weekdays as names, because Quartz numbers them differently.

Daylight saving time works as in cron(8): a fixed time runs once if its hour is repeated, and right
after the change if its hour is skipped. An expression whose minute or hour starts with * runs
whenever the local clock matches it. If the clock steps back, no tick is repeated.

Examples:
  batonctl schedule set reports daily --cron '0 3 * * *' --time-zone Europe/Berlin
  batonctl schedule set mail digest --cron '@every 5m' --overlap forbid --payload '{\"kind\":\"digest\"}'
  batonctl schedule list")]
pub enum Schedule {
    /// Create or replace a schedule
    Set(Set),
    /// Delete a schedule; jobs that it has pushed stay in the queue
    Delete(Name),
    /// Stop pushing jobs until the schedule is resumed
    Pause(Name),
    /// Resume a paused schedule, starting at its next tick
    Resume(Name),
    /// List schedules and the jobs of `batonctl run`, with next run and last result
    List {
        /// List only the schedules of this queue
        queue: Option<String>,
    },
}

#[derive(Debug, Args)]
pub struct Name {
    /// Queue that receives the jobs
    queue: String,
    /// Name of the schedule, unique within its queue
    name: String,
}

#[derive(Debug, Args)]
pub struct Set {
    #[command(flatten)]
    name: Name,
    /// Schedule, as a crontab expression
    #[arg(long, value_name = "PATTERN")]
    cron: String,
    /// IANA time zone of the schedule, such as Europe/Berlin [default: UTC]
    #[arg(long, aliases = ["timezone", "tz"], value_name = "ZONE", value_parser = NonEmptyStringValueParser::new())]
    time_zone: Option<String>,
    /// Payload of each job [default: empty]
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    payload: Option<String>,
    /// Priority of each job; 0 is the most urgent [default: 1000]
    #[arg(long, value_name = "N")]
    priority: Option<u16>,
    /// Tenant of each job
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    tenant: Option<String>,
    /// Deduplication key of each job: a tick is skipped while the queue has a job with this key
    #[arg(long, value_name = "KEY", value_parser = NonEmptyStringValueParser::new())]
    unique: Option<String>,
    /// Maximum number of attempts of each job [default: that of the worker or of the queue's policy]
    #[arg(long, value_name = "NUMBER", value_parser = value_parser!(u32).range(1..))]
    attempts: Option<u32>,
    /// Catch-up policy for ticks that pass while the cluster is down [default: last]
    #[arg(long, value_enum)]
    missed: Option<CatchUp>,
    /// Policy for a tick whose previous job is still in the queue
    #[arg(long, value_enum, default_value_t = OnOverlap::Allow)]
    overlap: OnOverlap,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum OnOverlap {
    /// Push the job, which may run concurrently with the previous one
    Allow,
    /// Skip the tick
    Forbid,
    /// Push the job, which starts after the previous one ends
    Serialize,
}

impl From<Set> for v1::Schedule {
    fn from(set: Set) -> Self {
        let missed = set.missed.map(|missed| match missed {
            CatchUp::Skip => Missed::Skip,
            CatchUp::Last => Missed::Last,
            CatchUp::All => Missed::All,
        });
        let overlap = match set.overlap {
            OnOverlap::Allow => Overlap::Allow,
            OnOverlap::Forbid => Overlap::Forbid,
            OnOverlap::Serialize => Overlap::Serialize,
        };
        Self {
            queue: set.name.queue,
            name: set.name.name,
            cron: set.cron,
            time_zone: set.time_zone.unwrap_or_default(),
            content: set.payload.map(Content::Text),
            priority: set.priority.map(u32::from),
            missed: missed.map(Into::into),
            overlap: overlap.into(),
            paused: None,
            tenant: set.tenant.unwrap_or_default(),
            key: set.unique.unwrap_or_default(),
            attempts: set.attempts.unwrap_or_default(),
        }
    }
}

impl Schedule {
    pub async fn run(self, context: &Context) -> Result<()> {
        let client = &context.client;
        if !matches!(self, Self::List { queue: None }) && !client.has_baton_api().await? {
            return Err(Failure::error(
                "etcd does not run schedules: use `batonctl run` instead",
            ));
        }
        let info = match self {
            Self::Set(set) => client.set_schedule(set.into()).await,
            Self::Pause(it) => client.pause_schedule(&it.queue, &it.name, true).await,
            Self::Resume(it) => client.pause_schedule(&it.queue, &it.name, false).await,
            Self::Delete(Name { queue, name }) => {
                if !client.delete_schedule(&queue, &name).await? {
                    return Err(Failure::error(format!(
                        "queue {queue:?} has no schedule {name:?}"
                    )));
                }
                let done = format!("Schedule {name} of queue {queue} deleted");
                return match context.output.is_json() {
                    true => context.output.print(&Reply::Done(None, done)),
                    false => output::print_line(done),
                };
            }
            Self::List { queue } => return list(context, queue.as_deref(), &|_| true).await,
        };
        let info = info?;
        match context.output.format() {
            Format::Json => json_line(|json| write_json(json, &info)),
            Format::Protobuf => output::print_data(info.encode_to_vec()),
            _ => {
                let v1::Schedule { queue, name, .. } = info.schedule.clone().unwrap_or_default();
                let problem = if info.problem.is_empty() {
                    String::new()
                } else {
                    format!("; {}", info.problem)
                };
                output::print_line(format!(
                    "Schedule {name} of queue {queue}: next run {}{problem}",
                    next_run(&info)
                ))
            }
        }
    }
}

/// Prints the schedules and cron jobs whose names `is_wanted` accepts.
pub async fn list(
    context: &Context,
    queue: Option<&str>,
    is_wanted: &dyn Fn(&str) -> bool,
) -> Result<()> {
    let mut schedules = load(&context.client, queue).await?;
    schedules.retain(|info| info.schedule.as_ref().is_some_and(|it| is_wanted(&it.name)));
    match context.output.format() {
        Format::Json => json_line(|json| json.array(&schedules, write_json)),
        Format::Protobuf => output::print_data(
            v1::ListSchedulesResponse {
                schedules,
                next: String::new(),
            }
            .encode_to_vec(),
        ),
        Format::Simple if schedules.is_empty() => output::print("there are no schedules\n"),
        _ => {
            let columns = [
                "QUEUE", "NAME", "CRON", "ZONE", "NEXT RUN", "LAST RUN", "RESULT", "DETAIL",
            ]
            .map(Column::Text);
            table_or_columns(
                &context.output,
                &columns,
                schedules.iter().map(row).collect(),
            )
        }
    }
}

/// Reads the schedules of `queue`, or else all schedules and cron jobs. etcd has only cron jobs.
pub async fn load(
    client: &Client,
    queue: Option<&str>,
) -> std::result::Result<Vec<ScheduleInfo>, Error> {
    if queue.is_none() && !client.has_baton_api().await? {
        return cron_jobs(client).await;
    }
    let mut request = v1::ListSchedulesRequest {
        queue: queue.unwrap_or_default().to_owned(),
        ..v1::ListSchedulesRequest::default()
    };
    let mut schedules = Vec::new();
    loop {
        let page = client.schedules(request.clone()).await?;
        schedules.extend(page.schedules);
        if page.next.is_empty() {
            return Ok(schedules);
        }
        request.after = page.next;
    }
}

async fn cron_jobs(client: &Client) -> std::result::Result<Vec<ScheduleInfo>, Error> {
    let mut jobs = Vec::new();
    for job in client.get(Get::prefix(cron::PREFIX)).await?.kvs {
        let name = String::from_utf8_lossy(&job.key[cron::PREFIX.len()..]);
        let record = client
            .get(Get::key(cron::record_key(&name)))
            .await?
            .kvs
            .pop();
        let record = Record::decode(&record.unwrap_or_default().value);
        let mut is_running = false;
        if let Some((key, token)) = record.holder() {
            let holder = client.get(Get::key(key)).await?.kvs.pop();
            is_running = holder.is_some_and(|holder| holder.create_revision == token);
        }
        jobs.push(cron::describe(
            &name,
            &job.value,
            &record,
            is_running,
            now().as_secs(),
            jiff::tz::db(),
        ));
    }
    Ok(jobs)
}

fn next_run(info: &ScheduleInfo) -> String {
    match info.next_run_ms {
        _ if info.schedule.as_ref().is_some_and(v1::Schedule::paused) => "paused".to_owned(),
        0 => "-".to_owned(),
        time => format_time(time / 1000),
    }
}

fn row(info: &ScheduleInfo) -> Vec<String> {
    let schedule = info.schedule.clone().unwrap_or_default();
    let last = info.last_run.as_ref();
    let details = [info.problem.as_str(), last.map_or("", |run| &run.detail)];
    let is_utc = schedule.time_zone.is_empty() && !schedule.cron.is_empty();
    let cells = [
        schedule.queue,
        schedule.name,
        schedule.cron,
        if is_utc {
            "UTC".to_owned()
        } else {
            schedule.time_zone
        },
        next_run(info),
        last.map(|run| format_time(run.scheduled_ms / 1000))
            .unwrap_or_default(),
        last.map(|run| run.result().as_str_name().to_lowercase())
            .unwrap_or_default(),
        details
            .into_iter()
            .filter(|text| !text.is_empty())
            .collect::<Vec<_>>()
            .join("; "),
    ];
    cells
        .map(|cell| {
            if cell.is_empty() {
                "-".to_owned()
            } else {
                cell
            }
        })
        .into()
}

/// Writes a schedule with the field names of `baton.v1`.
fn write_json(json: output::Value<'_>, info: &ScheduleInfo) {
    let schedule = info.schedule.clone().unwrap_or_default();
    json.object(|json| {
        json.field("schedule").object(|json| {
            json.text("queue", &schedule.queue);
            json.text("name", &schedule.name);
            json.text("cron", &schedule.cron);
            json.text("time_zone", &schedule.time_zone);
            match &schedule.content {
                Some(Content::Text(text)) => json.text("text", text),
                Some(Content::Data(data)) => json.bytes("data", data),
                None => {}
            }
            if let Some(priority) = schedule.priority {
                json.field("priority").plain(priority);
            }
            json.text("tenant", &schedule.tenant);
            json.text("key", &schedule.key);
            json.number("attempts", schedule.attempts.into());
            json.text("missed", schedule.missed().as_str_name());
            json.text("overlap", schedule.overlap().as_str_name());
            json.field("paused").plain(schedule.paused());
        });
        json.number("next_run_ms", info.next_run_ms.into());
        if let Some(run) = &info.last_run {
            json.field("last_run").object(|json| {
                json.number("scheduled_ms", run.scheduled_ms.into());
                json.text("job", &run.job);
                json.text("result", run.result().as_str_name());
                json.text("detail", &run.detail);
            });
        }
        json.text("problem", &info.problem);
        json.number("last_success_ms", info.last_success_ms.into());
        json.number("failures", info.failures.into());
        json.number("skips", info.skips.into());
    });
}
