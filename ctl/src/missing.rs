//! Tells the user when a command changes something that does not exist, and suggests the nearest name.
//!
//! Exit codes and standard output stay the command's own: scripts prepare a queue before its first job, and repeat deletions.

use std::time::Duration;

use baton_client::{Client, Get, prefix_end};
use baton_proto::v1 as pb;
use baton_recipes::{Baton, Error};
use baton_recipes_core::wait_queue::keys::SEMAPHORES;
use baton_recipes_core::{job_queue, latch, run_once, shards};
use clap::ArgMatches;

use crate::arguments::Program;
use crate::commands::timeout::Timeout;
use crate::context::Context;
use crate::error::{BAD_CONNECTION, ERROR, Failure, LOST, Result};
use crate::output::print_stderr;

/// Number of keys or names in one read.
const PAGE: u32 = 1000;
/// Maximum number of reads in the search for a suggestion.
const PAGES_MAX: usize = 20;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Barrier,
    Guard,
    Instance,
    Latch,
    Lock,
    Queue,
    Quota,
    Role,
    Schedule,
    Semaphore,
    Service,
    ShardGroup,
    Task,
    User,
    Worker,
}

/// The outcome of a command whose subject does not exist.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum IfMissing {
    /// It may create the subject, so the lookup must precede it.
    Succeeds,
    #[default]
    Fails,
}

/// Returns the kinds that a command changes, each with the ID of the argument that names it. A parent precedes its child.
#[rustfmt::skip]
fn subjects_of(command: &str, action: &str) -> (IfMissing, &'static [(Kind, &'static str)]) {
    use IfMissing::{Fails, Succeeds};
    match (command, action) {
        ("app", "remove") => (Fails, &[(Kind::User, "name")]),
        ("barrier", "open") => (Succeeds, &[(Kind::Barrier, "name")]),
        ("guard", "remove") => (Fails, &[(Kind::Guard, "prefix")]),
        ("latch", "reset") => (Succeeds, &[(Kind::Latch, "name")]),
        ("lock", "release") => (Fails, &[(Kind::Lock, "name")]),
        ("once", "forget") => (Succeeds, &[(Kind::Task, "name")]),
        ("queue", "pause" | "resume" | "policy" | "purge" | "revive" | "discard") => (Succeeds, &[(Kind::Queue, "name")]),
        ("queue", "cancel" | "run-now" | "extend") => (Fails, &[(Kind::Queue, "name")]),
        ("quota", "set") => (Succeeds, &[(Kind::Queue, "queue"), (Kind::User, "for_user")]),
        ("quota", "remove") => (Fails, &[(Kind::Quota, "prefix"), (Kind::Quota, "queue"), (Kind::Quota, "for_user")]),
        ("role", "delete" | "grant-permission" | "revoke-permission") => (Fails, &[(Kind::Role, "arguments")]),
        ("role", "grant-recipe" | "revoke-recipe") => (Fails, &[(Kind::Role, "role")]),
        ("schedule", "set") => (Succeeds, &[(Kind::Queue, "queue")]),
        ("schedule", "delete" | "pause" | "resume") => (Fails, &[(Kind::Queue, "queue"), (Kind::Schedule, "name")]),
        ("semaphore", "limit") => (Succeeds, &[(Kind::Semaphore, "name")]),
        ("service", "drain") => (Fails, &[(Kind::Service, "name"), (Kind::Instance, "instance")]),
        ("shard", "set" | "delete") => (Succeeds, &[(Kind::ShardGroup, "group")]),
        ("shard", "drain" | "undrain") => (Succeeds, &[(Kind::ShardGroup, "group"), (Kind::Worker, "worker")]),
        ("user", "delete" | "passwd") => (Fails, &[(Kind::User, "arguments")]),
        ("user", "grant-role" | "revoke-role") => (Fails, &[(Kind::User, "arguments"), (Kind::Role, "arguments")]),
        _ => (Fails, &[]),
    }
}

/// The named things that a command line changes.
#[derive(Debug, Default)]
pub struct Subjects {
    if_missing: IfMissing,
    names: Vec<(Kind, String)>,
    /// The command's `--timeout`, which also bounds the lookup.
    timeout: Option<Duration>,
}

struct Missing<'a> {
    kind: Kind,
    name: &'a str,
    nearest: Option<String>,
    /// Whether the subject is a queue that exists, but has only settings.
    exists: bool,
}

impl Subjects {
    pub fn of(matches: &ArgMatches) -> Self {
        // Scripts match etcdctl's error output exactly.
        let command = matches
            .subcommand()
            .filter(|_| Program::current() == Program::Batonctl);
        let Some((command, Some((action, matches)))) =
            command.map(|(name, it)| (name, it.subcommand()))
        else {
            return Self::default();
        };
        let (if_missing, subjects) = subjects_of(command, action);
        let names = subjects.iter().enumerate().filter_map(|(at, &(kind, id))| {
            // etcdctl's commands keep all their words in one argument.
            let name = matches
                .get_raw(id)?
                .nth(if id == "arguments" { at } else { 0 })?;
            Some((kind, name.to_str()?.to_owned()))
        });
        Self {
            if_missing,
            names: names.collect(),
            timeout: matches.try_get_one("timeout").ok().flatten().copied(),
        }
    }

    /// Runs the command, and adds a warning to its success or a suggestion to its error.
    pub async fn report_missing(
        &self,
        context: &Context,
        command: impl Future<Output = Result<()>>,
    ) -> Result<()> {
        let mut missing = None;
        if self.if_missing == IfMissing::Succeeds {
            let lookup = self.first_missing(&context.client);
            match Timeout::start(self.timeout).prepare(lookup).await {
                // The command would wait just as long for the same error.
                Err(failure) if failure.is_transient || failure.code == BAD_CONNECTION => {
                    return Err(failure);
                }
                // The user may lack the permission to look.
                found => missing = found.unwrap_or_default(),
            }
        }
        let Err(mut failure) = command.await else {
            if let Some(Missing {
                kind,
                name,
                nearest,
                exists,
            }) = missing
            {
                let why = match kind {
                    Kind::Queue if exists => "has no jobs or waiting workers",
                    Kind::Queue => "did not exist (it had no jobs, waiting workers or settings)",
                    Kind::Barrier => "did not exist or was already open",
                    _ => "did not exist",
                };
                let hint = nearest.map_or_else(String::new, |it| format!(" Did you mean {it:?}?"));
                print_stderr(format_args!(
                    "Warning: {} {name:?} {why}.{hint}",
                    kind.noun()
                ));
            }
            return Ok(());
        };
        if matches!(failure.code, ERROR | LOST)
            && !(failure.is_transient || failure.text.is_empty())
            && let Ok(Some(Missing {
                kind,
                nearest: Some(nearest),
                ..
            })) = self.first_missing(&context.client).await
        {
            failure.text += &format!("\nDid you mean the {} {nearest:?}?", kind.noun());
        }
        Err(failure)
    }

    async fn first_missing(&self, client: &Client) -> Result<Option<Missing<'_>>> {
        for (kind, name) in &self.names {
            let mut names = kind
                .candidates(client, &self.names[0].1, name)
                .await
                .map_err(Failure::from)?;
            let exists = names.contains(name);
            if exists {
                if !kind.has_only_settings(client, name).await {
                    continue;
                }
                names = all_directories(client, job_queue::PREFIX).await;
                names = or_readable_queues(client, names).await;
            }
            let nearest = kind.nearest(client, name, names).await;
            if nearest.is_some() || !exists {
                return Ok(Some(Missing {
                    kind: *kind,
                    name,
                    nearest,
                    exists,
                }));
            }
        }
        Ok(None)
    }
}

type Names = std::result::Result<Vec<String>, Error>;

impl Kind {
    fn noun(self) -> String {
        match self {
            Self::ShardGroup => "shard group".to_owned(),
            kind => format!("{kind:?}").to_lowercase(),
        }
    }

    /// Returns whether `name` is a queue with nothing but settings, which an earlier typo may have created.
    async fn has_only_settings(self, client: &Client, name: &str) -> bool {
        if self != Self::Queue {
            return false;
        }
        let range = Get::prefix(format!("{}{name}/", job_queue::PREFIX));
        let found = keys(client, range, PAGE).await.unwrap_or_default();
        let mut dirs = found.iter().map(|key| job_queue::split_key(key.as_bytes()));
        !found.is_empty() && dirs.all(|it| matches!(it, Some((_, job_queue::Dir::Config))))
    }

    /// Returns the most similar name that is in use.
    async fn nearest(self, client: &Client, typed: &str, names: Vec<String>) -> Option<String> {
        for name in similar(typed, names).into_iter().take(PAGES_MAX) {
            if name != typed && !self.has_only_settings(client, &name).await {
                return Some(name);
            }
        }
        None
    }

    /// Returns existing names of this kind to compare `name` with. Only children use `parent`.
    async fn candidates(self, client: &Client, parent: &str, name: &str) -> Names {
        let baton = || Baton::builder(client).build();
        Ok(match self {
            Self::Latch => directories(client, latch::PREFIX, name).await?,
            Self::Queue => {
                let names = directories(client, job_queue::PREFIX, name).await?;
                or_readable_queues(client, names).await
            }
            Self::Semaphore => directories(client, SEMAPHORES, name).await?,
            Self::ShardGroup => directories(client, shards::PREFIX, name).await?,
            Self::Task => directories(client, run_once::PREFIX, name).await?,
            Self::Barrier => match keys(client, Get::key(name), 1).await? {
                names if names.is_empty() => {
                    let initial: String = name.chars().take(1).collect();
                    keys(client, Get::prefix(initial), PAGE)
                        .await
                        .unwrap_or_default()
                }
                names => names,
            },
            Self::Guard => each(client.guards().await?, |it| it.prefix),
            Self::Instance => {
                let instances = baton().service(parent)?.list().await?;
                instances
                    .into_iter()
                    .flat_map(|it| [it.address, it.id])
                    .collect()
            }
            Self::Lock => {
                let request = pb::ListLocksRequest {
                    most: PAGE,
                    ..Default::default()
                };
                each(client.list_locks(request).await?.locks, |it| {
                    it.resource.unwrap_or_default().name
                })
            }
            Self::Quota => each(client.quotas().await?, |it| {
                crate::commands::quota::kind_and_name(&it).1.to_owned()
            }),
            Self::Role => client.role_list().await?.roles,
            Self::Schedule => {
                let schedules = crate::commands::schedule::load(client, Some(parent)).await?;
                each(schedules, |it| it.schedule.unwrap_or_default().name)
            }
            Self::Service => {
                // `ListServices` omits a service whose instances have no lease.
                if !baton().service(name)?.list().await?.is_empty() {
                    return Ok(vec![name.to_owned()]);
                }
                let request = pb::ListRequest {
                    most: PAGE,
                    ..Default::default()
                };
                each(client.list_services(request).await?.services, |it| {
                    it.service
                })
            }
            Self::User => client.user_list().await?.users,
            Self::Worker => each(baton().shard_group(parent)?.info().await?.workers, |it| {
                it.id
            }),
        })
    }
}

fn each<T>(items: Vec<T>, name: impl Fn(T) -> String) -> Vec<String> {
    items.into_iter().map(name).collect()
}

async fn keys(client: &Client, range: Get, limit: u32) -> Names {
    let found = client.get(range.keys_only().limit(limit.into())).await?;
    Ok(each(found.kvs, |it| {
        String::from_utf8_lossy(&it.key).into_owned()
    }))
}

/// Returns `name` if it is a directory under `prefix`, and otherwise the other directories.
async fn directories(client: &Client, prefix: &str, name: &str) -> Names {
    let own = keys(client, Get::prefix(format!("{prefix}{name}/")), 1).await?;
    if !own.is_empty() {
        return Ok(vec![name.to_owned()]);
    }
    Ok(all_directories(client, prefix).await)
}

async fn all_directories(client: &Client, prefix: &str) -> Vec<String> {
    let (mut names, mut range) = (Vec::new(), Get::prefix(prefix));
    for _ in 0..PAGES_MAX {
        let page = keys(client, range, PAGE).await.unwrap_or_default();
        let found = page
            .iter()
            .filter_map(|key| key.strip_prefix(prefix)?.split('/').next());
        names.extend(found.map(str::to_owned));
        names.dedup();
        let Some(last) = names.last().filter(|_| page.len() == PAGE as usize) else {
            break;
        };
        range = Get::range(prefix_end(format!("{prefix}{last}/")), prefix_end(prefix));
    }
    names
}

/// Falls back to `ListQueues`, which, unlike a scan, serves a user who may read only some queues.
async fn or_readable_queues(client: &Client, scanned: Vec<String>) -> Vec<String> {
    if !scanned.is_empty() {
        return scanned;
    }
    let page = client.list_queues(pb::ListQueuesRequest::default()).await;
    each(page.unwrap_or_default().queues, |it| it.queue)
}

/// Returns the similar names, nearest first, allowing any change of case and one edit for every three characters, up to three.
fn similar(typed: &str, names: Vec<String>) -> Vec<String> {
    let typed = typed.to_lowercase();
    let mut scored: Vec<_> = names
        .into_iter()
        .map(|name| (strsim::osa_distance(&typed, &name.to_lowercase()), name))
        .collect();
    scored.retain(|(edits, _)| *edits <= (typed.chars().count() / 3).min(3));
    scored.sort();
    each(scored, |(_, name)| name)
}
