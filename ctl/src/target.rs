//! Names the resource of a recipe's command in its error, where the server and the library do not.

use baton_recipes_core::resource::{Kind, PERMISSION_DENIED, Resource, session_denial};
use clap::ArgMatches;

use crate::arguments::Program;
use crate::commands::inspect;
use crate::error::{BAD_ARGUMENTS, Failure};

/// The recipe that a command line names.
#[derive(Debug)]
pub struct Target {
    kind: Kind,
    name: String,
}

impl Target {
    pub fn of(matches: &ArgMatches) -> Option<Self> {
        // Scripts match etcdctl's error output exactly.
        let is_own = Program::current() == Program::Batonctl;
        let (command, matches) = matches.subcommand().filter(|_| is_own)?;
        let matches = matches.subcommand().map_or(matches, |(_, action)| action);
        // The first of these arguments that is present has the name.
        let (kind, ids): (Kind, &[&str]) = match command {
            "barrier" => (Kind::Barrier, &["name"]),
            "counter" => (Kind::Counter, &["name"]),
            "describe" => (described(*matches.get_one("kind")?)?, &["name"]),
            "elect" => (Kind::Election, &["arguments"]),
            "follow" => (Kind::Config, &["prefix"]),
            "group" => (Kind::Group, &["name"]),
            "latch" => (Kind::Latch, &["name"]),
            "lock" => (Kind::Lock, &["name", "arguments", "command"]),
            "once" => (Kind::Once, &["name", "arguments", "command"]),
            "queue" => (Kind::Queue, &["name", "names"]),
            "rate" => (Kind::Rate, &["name"]),
            "schedule" => (Kind::Queue, &["queue"]),
            "semaphore" => (Kind::Semaphore, &["name", "delete", "arguments", "command"]),
            "service" => (Kind::Service, &["name"]),
            "shard" => (Kind::Shards, &["group"]),
            _ => return None,
        };
        let first = |id: &&str| matches.try_get_raw(id).ok()??.next();
        let name = ids.iter().find_map(first)?.to_str()?;
        let name = match (kind, name.strip_suffix('/')) {
            (Kind::Config, Some(name)) => name.to_owned(),
            // No recipe grant covers such a prefix.
            (_, None) if command == "follow" => return None,
            _ => name.to_owned(),
        };
        Some(Self { kind, name })
    }

    /// `user` is empty if it is unknown.
    pub fn explain(&self, mut failure: Failure, user: &str) -> Failure {
        let resource = Resource::new(self.kind, &self.name);
        let text = &mut failure.text;
        if text
            .strip_prefix(PERMISSION_DENIED)
            .is_some_and(|why| why.is_empty() || why.ends_with(&session_denial(user)))
        {
            *text = resource.denial(user);
        } else if !(failure.code == BAD_ARGUMENTS || text.is_empty() || text.contains(&self.name)) {
            resource.add_to(text);
        }
        failure
    }
}

fn described(kind: inspect::Kind) -> Option<Kind> {
    use inspect::Kind as Described;
    Some(match kind {
        Described::Barrier => Kind::Barrier,
        Described::Config => Kind::Config,
        Described::Counter => Kind::Counter,
        Described::DoubleBarrier => Kind::DoubleBarrier,
        Described::Election => Kind::Election,
        Described::Group => Kind::Group,
        Described::Latch => Kind::Latch,
        Described::Lock | Described::Waits => Kind::Lock,
        Described::Once => Kind::Once,
        Described::Queue => Kind::Queue,
        Described::Rate => Kind::Rate,
        Described::Semaphore => Kind::Semaphore,
        Described::Service => Kind::Service,
        Described::ShardGroup => Kind::Shards,
        Described::Schedule | Described::Session => return None,
    })
}
