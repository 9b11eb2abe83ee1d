//! Nested commands: a `batonctl` that runs inside the command of another one, its *ancestor*.
//!
//! Each nested command has its own session, so that parallel commands exclude each other. It inherits its ancestors' holds through
//! the environment, and gives up a wait that one of them blocks. While it waits, it [records](keys::nested) that its ancestors wait
//! for it, and asks the server for deadlocks.

use std::fmt::Write as _;
use std::sync::LazyLock;

use baton_client::mvccpb::KeyValue;
use baton_client::{Client, Delete, Get, Put, Refusal};
use baton_proto::v1 as pb;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::why_request::Of;
use baton_recipes::{Error, Grant, Semaphore, SessionId};
use baton_recipes_core::wait_queue::deadlock::Checks;
use baton_recipes_core::wait_queue::{keys, lock, semaphore};
use tokio::time::{sleep, timeout};

use crate::commands::why::describe_cycle;
use crate::context::Context;
use crate::error::{Failure, NOT_ACQUIRED};
use crate::output::queue_stderr;

/// Environment variable with the ancestors' holds, outermost first: `<token>:<key in hexadecimal>`, separated by spaces.
const VARIABLE: &str = "BATON_ANCESTORS";
/// Maximum length of [`VARIABLE`], well below the kernel's limit for starting a program.
const VARIABLE_BYTES_MAX: usize = 32 * 1024;

static ANCESTORS: LazyLock<Vec<Ancestor>> = LazyLock::new(|| {
    let value = std::env::var_os(VARIABLE).unwrap_or_default();
    let value = value.to_string_lossy();
    let entries = value.split_whitespace();
    if let Some(entry) = entries.clone().find(|it| Ancestor::parse(it).is_none()) {
        queue_stderr(format_args!(
            "batonctl: ignoring the invalid entry {:?} in {VARIABLE}: only batonctl should set this variable",
            format!("{entry:.40}")
        ));
    }
    entries.filter_map(Ancestor::parse).collect()
});

/// One hold of an ancestor.
struct Ancestor {
    token: i64,
    key: Vec<u8>,
}

impl Ancestor {
    fn parse(entry: &str) -> Option<Self> {
        let (token, hex) = entry.split_once(':')?;
        let byte = |at| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok();
        let key: Option<Vec<u8>> = (0..hex.len()).step_by(2).map(byte).collect();
        Some(Self {
            token: token.parse().ok()?,
            key: key.filter(|key| !key.is_empty())?,
        })
    }

    /// Returns the holder's key, or `None` if the hold has ended or belongs to another cluster or namespace.
    async fn read(&self, client: &Client) -> Result<Option<KeyValue>, baton_client::Error> {
        let found = client.get(Get::key(&self.key)).await?.kvs.pop();
        Ok(found.filter(|pair| pair.create_revision == self.token))
    }
}

/// Returns the environment variable for a command that runs under `grant`.
pub fn variable(grant: &Grant) -> (&'static str, String) {
    let inherited = ANCESTORS.iter().map(|it| (it.token, &it.key[..]));
    let own = grant.fences().iter();
    let own = own.map(|fence| (fence.token.revision(), fence.key.as_bytes()));
    let mut value = String::new();
    for (token, key) in inherited.chain(own) {
        if value.len() + 2 * key.len() <= VARIABLE_BYTES_MAX {
            let separator = if value.is_empty() { "" } else { " " };
            let _ = write!(value, "{separator}{token}:");
            for byte in key {
                let _ = write!(value, "{byte:02x}");
            }
        }
    }
    (VARIABLE, value)
}

/// The resource that a command waits for.
#[derive(Clone)]
pub enum Wanted {
    /// All of these locks, or the leadership of an election.
    Exclusive(Vec<String>),
    /// A read lock.
    Shared(String),
    /// A number of permits.
    Permits(Semaphore, u32),
}

/// A command's wait for a resource.
pub struct Wait<'a> {
    pub context: &'a Context,
    pub session: SessionId,
    pub wanted: Wanted,
    /// Description of the resource, for messages.
    pub what: String,
}

impl Wait<'_> {
    /// Resolves if the wait can never end. Drop the future when the wait is over.
    pub async fn deadlock(self) -> Failure {
        if ANCESTORS.is_empty() {
            return std::future::pending().await;
        }
        let limit = self.context.flags.command_timeout;
        let mut records = Records {
            client: self.context.client.clone(),
            missing: ANCESTORS.iter().collect(),
            exist: false,
            to_delete: Vec::new(),
        };
        let mut checks = Checks::default();
        loop {
            if let Some(failure) = self.blocked_by_ancestor().await {
                return failure;
            }
            sleep(checks.pause()).await;
            let _ = timeout(limit, records.write(self.session)).await;
            if !records.exist {
                continue;
            }
            let cycle = timeout(limit, self.cycle())
                .await
                .ok()
                .flatten()
                .unwrap_or_default();
            if checks.record(
                cycle
                    .iter()
                    .position(|it| it.session == self.session.lease()),
            ) {
                let cycle = describe_cycle(self.context, &cycle).await;
                return self.failure(&format!(
                    "waiting would deadlock. Acquire locks in the same order in every script, or together with --and{cycle}"
                ));
            }
        }
    }

    /// Returns a failure if an ancestor's hold blocks the request. Needs only reads, so it also works against etcd.
    pub async fn blocked_by_ancestor(&self) -> Option<Failure> {
        let reason = timeout(self.context.flags.command_timeout, self.conflict()).await;
        Some(self.failure(&reason.ok()?.ok()??))
    }

    fn failure(&self, reason: &str) -> Failure {
        let text = format!("{} was not acquired: {reason}", self.what);
        Failure::new(NOT_ACQUIRED, text)
    }

    async fn conflict(&self) -> Result<Option<String>, Error> {
        match &self.wanted {
            Wanted::Exclusive(names) => {
                for name in names {
                    if let [held, ..] = &self.held_in(name).await?[..] {
                        return Ok(Some(held_by_ancestor(held)));
                    }
                }
                Ok(None)
            }
            Wanted::Shared(name) => {
                let held = self.held_in(name).await?;
                let [_, (start, end)] = lock::exclusive_ranges(name.as_bytes());
                let is_writer = |pair: &&KeyValue| start <= pair.key && pair.key < end;
                if let Some(held) = held.iter().find(is_writer) {
                    return Ok(Some(held_by_ancestor(held)));
                }
                let Some(reader) = held.first() else {
                    return Ok(None);
                };
                let queue = Get::prefix(keys::prefix(name));
                let queue = self.context.client.get(queue).await?.kvs;
                let own = queue.iter().find(|pair| pair.lease == self.session.lease());
                let between = reader.create_revision..own.map_or(0, |own| own.create_revision);
                let mut writers = queue.iter().filter(is_writer);
                let writer =
                    writers.find(|it| it.lease != 0 && between.contains(&it.create_revision));
                Ok(writer.map(|writer| {
                    format!(
                        "waiting would deadlock: a writer (session {}) is ahead in the queue, and waits for the read lock that \
                         a parent batonctl command (session {}) already holds. Run the inner command without the lock",
                        SessionId::from_lease(writer.lease),
                        SessionId::from_lease(reader.lease)
                    )
                }))
            }
            Wanted::Permits(permits, wanted) => {
                let queue = semaphore::queue(&keys::semaphore(permits.name()));
                let held = self.held_in(&queue).await?;
                if held.is_empty() {
                    return Ok(None);
                }
                let taken = || held.iter().map(|pair| semaphore::permits_of(&pair.key));
                let limit = permits.limit().await?;
                // A request above the limit has an error of its own.
                let is_blocked = *wanted <= limit && !semaphore::fits(taken(), *wanted, limit);
                Ok(is_blocked.then(|| {
                    format!(
                        "waiting would deadlock: parent batonctl commands already hold {} of its {limit} permits, and this \
                         command requests {wanted}. Request fewer permits, or raise the limit",
                        taken().map(u64::from).sum::<u64>()
                    )
                }))
            }
        }
    }

    /// Returns the keys that ancestors hold in a wait queue.
    async fn held_in(&self, queue: &str) -> Result<Vec<KeyValue>, Error> {
        let prefix = keys::prefix(queue);
        let mut held = Vec::new();
        for ancestor in ANCESTORS.iter() {
            if ancestor.key.starts_with(prefix.as_bytes()) {
                held.extend(ancestor.read(&self.context.client).await?);
            }
        }
        Ok(held)
    }

    /// Returns a deadlock that this session is part of, starting at its newest waiter. etcd reports none.
    async fn cycle(&self) -> Option<Vec<pb::Wait>> {
        let queues = match &self.wanted {
            Wanted::Exclusive(names) => names.iter().cloned().map(Of::Lock).collect(),
            Wanted::Shared(name) => vec![Of::Lock(name.clone())],
            Wanted::Permits(permits, _) => vec![Of::Semaphore(permits.name().to_owned())],
        };
        let mut baton = BatonClient::new(self.context.client.raw().await.ok()?);
        for of in queues {
            let why = baton.why(pb::WhyRequest { of: Some(of) }).await.ok()?;
            let cycle = why.into_inner().deadlock;
            if cycle.iter().any(|it| it.session == self.session.lease()) {
                return Some(cycle);
            }
        }
        None
    }
}

fn held_by_ancestor(held: &KeyValue) -> String {
    format!(
        "waiting would deadlock: a parent batonctl command (session {}) already holds the key {:?}, and releases it only after \
         this command exits. Locks are not reentrant: run the inner command without the lock, or use another name",
        SessionId::from_lease(held.lease),
        String::from_utf8_lossy(&held.key)
    )
}

/// The keys that tell the server which sessions wait for this command.
struct Records {
    client: Client,
    /// Ancestors that have yet to be recorded.
    missing: Vec<&'static Ancestor>,
    /// Whether any has been recorded.
    exist: bool,
    /// Keys that are attached to an ancestor's lease, and so would outlive this session.
    to_delete: Vec<String>,
}

impl Records {
    /// Records the missing ancestors. Skips those whose key the user may not access.
    async fn write(&mut self, session: SessionId) {
        while let Some(&ancestor) = self.missing.last() {
            match self.write_one(ancestor, session.lease()).await {
                Err(error) if !is_denied(&error) => return,
                _ => self.missing.pop(),
            };
        }
    }

    async fn write_one(
        &mut self,
        ancestor: &Ancestor,
        own: i64,
    ) -> Result<(), baton_client::Error> {
        let Some(held) = ancestor.read(&self.client).await? else {
            return Ok(());
        };
        let key = keys::nested(held.lease, own);
        match self.client.put(Put::new(&key, "").lease(own)).await {
            // A role from `role grant-recipe` may attach a session's keys only to that session's lease.
            Err(error) if is_denied(&error) => {
                let put = Put::new(&key, "").lease(held.lease);
                self.to_delete.push(key);
                self.client.put(put).await?
            }
            put => put?,
        };
        self.exist = true;
        Ok(())
    }
}

impl Drop for Records {
    fn drop(&mut self) {
        for key in self.to_delete.drain(..) {
            let client = self.client.clone();
            // A leftover key is harmless, and expires with the ancestor.
            tokio::spawn(async move { client.delete(Delete::key(key)).await });
        }
    }
}

fn is_denied(error: &baton_client::Error) -> bool {
    error.refusal().is_some_and(Refusal::is_permission_denied)
}
