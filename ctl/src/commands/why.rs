//! `batonctl why`: explains a blocked lock, semaphore or job queue.

use std::collections::BTreeMap;

use baton_proto::v1 as pb;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::describe_lock_request::Of as Described;
use baton_proto::v1::resource::Kind;
use baton_proto::v1::why_request::Of;
use baton_recipes::SessionId;
use baton_recipes_core::wait_queue::keys;
use clap::Args;

use crate::context::Context;
use crate::error::{Failure, Result};
use crate::go;
use crate::output::{self, json_line, on_one_line};

/// Diagnose a blocked lock, semaphore or queue: holders, waiters and deadlocks
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  batonctl why deploy
  batonctl why --semaphore imports
  batonctl why --queue mails")]
pub struct Why {
    /// Name of the lock, election, semaphore or queue
    name: String,
    /// Treat NAME as a semaphore
    #[arg(long)]
    semaphore: bool,
    /// Treat NAME as a queue, and show claimed jobs and waiting workers
    #[arg(long, conflicts_with = "semaphore")]
    queue: bool,
}

impl Why {
    pub async fn run(self, context: &Context) -> Result<()> {
        let name = self.name.clone();
        let of = match (self.semaphore, self.queue) {
            (true, _) => Of::Semaphore(name),
            (_, true) => Of::Queue(name),
            _ => Of::Lock(name),
        };
        let mut baton = BatonClient::new(context.client.raw().await?);
        let response = baton.why(pb::WhyRequest { of: Some(of) }).await;
        let response = response.map_err(|status| Failure::error(status.message().to_owned()))?;
        let response = response.into_inner();
        let possible = self.possible_deadlock(context).await.unwrap_or_default();
        let mut names = SessionNames::default();
        for place in &response.places {
            names.load(context, place.session, &place.value).await;
        }
        for wait in response
            .waits
            .iter()
            .chain(&response.deadlock)
            .chain(&possible)
        {
            names.load(context, wait.session, &wait.value).await;
            names.load(context, wait.behind, "").await;
        }
        match context.output.is_json() {
            true => self.print_json(&response, &possible, &names),
            false => output::print(self.render(&response, &possible, &names)),
        }
    }

    /// Asks `DescribeLock`, because waiters poll `Why`, which therefore never surveys all locks.
    async fn possible_deadlock(&self, context: &Context) -> Option<Vec<pb::Wait>> {
        let of = match (self.semaphore, self.queue) {
            (true, _) => Described::Semaphore(self.name.clone()),
            (_, true) => return None,
            _ => Described::Lock(self.name.clone()),
        };
        let request = pb::DescribeLockRequest {
            of: Some(of),
            most: 1,
            ..Default::default()
        };
        let mut graph = context.client.describe_lock(request).await.ok()?.graph?;
        let edges = graph.possible_deadlocks.pop()?.edges;
        Some(edges.into_iter().map(wait_of).collect())
    }

    fn render(
        &self,
        response: &pb::WhyResponse,
        possible: &[pb::Wait],
        names: &SessionNames,
    ) -> String {
        let name = on_one_line(&self.name);
        let mut text = String::new();
        let mut line = |words: String| {
            text.push_str(&words);
            text.push('\n');
        };
        if response.places.is_empty() {
            line(match self.queue {
                true => format!("Queue \"{name}\" has no claimed jobs or waiting workers"),
                false if self.semaphore => format!("\"{name}\" has no holders or waiters"),
                false => format!(
                    "\"{name}\" has no holders or waiters. For a semaphore or a queue, add \
                     --semaphore or --queue"
                ),
            });
        }
        let mut place = 0;
        for one in &response.places {
            let who = names.who(one.session);
            let time = go::duration(std::time::Duration::from_secs(one.since_ms / 1000));
            if !one.foreign_key.is_empty() {
                let key = go::quote(&one.foreign_key);
                line(match one.session {
                    0 => format!("Key {key} blocks \"{name}\" until it is deleted"),
                    _ => format!("Key {key} of {who} has blocked \"{name}\" for at least {time}"),
                });
                continue;
            }
            if !one.holds {
                place += 1;
                let what = match self.queue {
                    true => "a job".to_owned(),
                    false => format!("\"{name}\""),
                };
                line(format!(
                    "{who} waits for {what} at position {place}, for at least {time}"
                ));
                continue;
            }
            if self.queue {
                let job = on_one_line(&one.job);
                line(format!("{who} has held job {job} for at least {time}"));
                continue;
            }
            let how = if one.read { " in shared mode" } else { "" };
            line(format!(
                "{who} has held \"{name}\"{how} for at least {time}"
            ));
        }
        for wait in &response.waits {
            line(names.describe(wait));
        }
        if response.incomplete {
            line(
                "The wait-for graph is too large to search, so there may be an undetected deadlock"
                    .to_owned(),
            );
        }
        if !response.deadlock.is_empty() {
            line(
                "Deadlock: these sessions wait for each other. To break the cycle, stop one of them or release one of its locks:"
                    .to_owned(),
            );
        }
        for wait in &response.deadlock {
            line(format!("  {}", names.describe(wait)));
        }
        if !possible.is_empty() {
            line(
                "Possible deadlock: these sessions wait for each other. If they are stuck, restart one of the clients, and make them acquire locks in one order:"
                    .to_owned(),
            );
        }
        for wait in possible {
            line(format!("  {}", names.describe(wait)));
        }
        text
    }

    fn print_json(
        &self,
        response: &pb::WhyResponse,
        possible: &[pb::Wait],
        names: &SessionNames,
    ) -> Result<()> {
        json_line(|json| {
            json.object(|json| {
                json.field("name").text(&self.name);
                json.field("line").array(&response.places, |json, place| {
                    json.object(|json| {
                        json.field("holds").plain(place.holds);
                        json.field("session").text(&hex(place.session));
                        json.text("who", names.name(place.session));
                        json.field("token").plain(place.fencing_token);
                        json.field("since_ms").plain(place.since_ms);
                        json.text("job", &place.job);
                        json.text("foreign_key", &String::from_utf8_lossy(&place.foreign_key));
                    });
                });
                for (field, waits) in [
                    ("waits", &response.waits[..]),
                    ("deadlock", &response.deadlock),
                    ("possible_deadlock", possible),
                ] {
                    json.field(field).array(waits, |json, wait| {
                        json.object(|json| {
                            json.field("session").text(&hex(wait.session));
                            json.text("who", names.name(wait.session));
                            json.field("name").text(&wait.name);
                            json.field("behind").text(&hex(wait.behind));
                        });
                    });
                }
                if response.incomplete {
                    json.field("incomplete").plain(true);
                }
            });
        })
    }
}

/// Describes a cycle with one indented line per wait, each after a line break.
pub async fn describe_cycle(context: &Context, cycle: &[pb::Wait]) -> String {
    let mut names = SessionNames::default();
    for wait in cycle {
        names.load(context, wait.session, &wait.value).await;
    }
    let lines = cycle.iter().map(|wait| names.describe(wait));
    lines.fold(String::new(), |text, line| text + "\n  " + &line)
}

/// Converts an edge, and names its resource as `Why` does.
fn wait_of(edge: pb::WaitEdge) -> pb::Wait {
    let resource = edge.resource.unwrap_or_default();
    pb::Wait {
        session: edge.waiter.unwrap_or_default().session,
        behind: edge.blocker.unwrap_or_default().session,
        name: match resource.kind() {
            Kind::Semaphore => keys::semaphore(&resource.name),
            Kind::NestedCommand => keys::NESTED_COMMAND.to_owned(),
            _ => resource.name,
        },
        ..pb::Wait::default()
    }
}

fn hex(session: i64) -> String {
    SessionId::from_lease(session).to_string()
}

/// Display names of sessions: the label, or else the value of the waiter's key.
#[derive(Default)]
struct SessionNames(BTreeMap<i64, String>);

impl SessionNames {
    async fn load(&mut self, context: &Context, session: i64, value: &str) {
        if let Some(name) = self.0.get_mut(&session) {
            if name.is_empty() {
                *name = value.to_owned();
            }
            return;
        }
        let label = keys::session(session);
        let label = context.client.get(label).await.ok();
        let label = label.and_then(|mut found| found.kvs.pop());
        let label = label.map(|label| String::from_utf8_lossy(&label.value).into_owned());
        let label = label.filter(|label| !label.is_empty());
        self.0
            .insert(session, label.unwrap_or_else(|| value.to_owned()));
    }

    fn describe(&self, wait: &pb::Wait) -> String {
        let (who, before) = (self.who(wait.session), self.who(wait.behind));
        let what = match &wait.name[..] {
            keys::NESTED_COMMAND => return format!("{who} waits for its nested command {before}"),
            "" => "another resource".to_owned(),
            name => match name.strip_prefix(keys::SEMAPHORES) {
                Some(name) => format!("semaphore \"{}\"", on_one_line(name)),
                None => format!("\"{}\"", on_one_line(name)),
            },
        };
        format!("{who} waits for {what} behind {before}")
    }

    fn name(&self, session: i64) -> &str {
        self.0.get(&session).map_or("", |name| name)
    }

    fn who(&self, session: i64) -> String {
        match self.name(session) {
            "" => format!("session {}", hex(session)),
            name => format!("{} (session {})", on_one_line(name), hex(session)),
        }
    }
}
