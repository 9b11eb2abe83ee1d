//! Lists and watches the instances of a service or the members of a group.
//!
//! A watch reads the keys once and then applies their events to its copy, so a change costs the same in a directory of any size.

use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::sync::Arc;

use baton_proto::etcdserverpb::{RangeRequest, WatchResponse};
use baton_proto::log::Caller;
use baton_proto::mvccpb::KeyValue;
use baton_proto::mvccpb::event::EventType;
use baton_proto::v1 as pb;
use baton_recipes_core::discovery::{self, Record, UPDATE_INTERVAL, WATCH_KEYS_MAX};
use baton_recipes_core::txn;
use batond_base::client_capacity::{self, Charge, Demand};
use batond_base::core_thread::BRIEF_BYTES;
use batond_replication::core::{Core, scan};
use batond_storage::watch::{Cursor, Mailbox, Read, Watched, Watcher, WatcherSpec};
use bytes::Bytes;
use prost::Message;
use tokio::time::{Instant, sleep, timeout_at};

use crate::rpc::error::RpcError;
use crate::{Coordinator, KEEPALIVE_INTERVAL, Responses, check_name};

/// An instance or a member.
pub trait Entry: Clone + PartialEq {
    /// The response with all entries.
    type List;
    /// The response with the entries that have changed.
    type Changes;

    /// Returns `None` if the pair is invalid or belongs to a nested name.
    fn decode(prefix: &[u8], kv: &KeyValue) -> Option<Self>;
    /// Returns the instance ID or member name, by which entries are sorted.
    fn id(&self) -> &str;
    /// Builds the response that lists all entries.
    fn list(all: Vec<Self>) -> Self::List;
    /// Builds a response of a change stream. `removed` holds IDs; a `snapshot` has all entries.
    fn changes(snapshot: bool, changed: Vec<Self>, removed: Vec<String>) -> Self::Changes;
}

impl Entry for pb::Instance {
    type List = pb::FindServiceResponse;
    type Changes = pb::ServiceChanges;

    fn decode(prefix: &[u8], kv: &KeyValue) -> Option<Self> {
        Record::decode_lenient(&kv.value)?.into_instance(prefix, &kv.key)
    }

    fn id(&self) -> &str {
        &self.id
    }

    fn list(instances: Vec<Self>) -> Self::List {
        pb::FindServiceResponse { instances }
    }

    fn changes(snapshot: bool, instances: Vec<Self>, removed: Vec<String>) -> Self::Changes {
        pb::ServiceChanges {
            snapshot,
            instances,
            removed,
        }
    }
}

impl Entry for pb::Member {
    type List = pb::ListGroupResponse;
    type Changes = pb::GroupChanges;

    fn decode(prefix: &[u8], kv: &KeyValue) -> Option<Self> {
        Some(Self {
            member: discovery::segment(prefix, &kv.key)?,
            value: String::from_utf8_lossy(&kv.value).into_owned(),
            session: kv.lease,
        })
    }

    fn id(&self) -> &str {
        &self.member
    }

    fn list(members: Vec<Self>) -> Self::List {
        pb::ListGroupResponse { members }
    }

    fn changes(snapshot: bool, members: Vec<Self>, removed: Vec<String>) -> Self::Changes {
        pb::GroupChanges {
            snapshot,
            members,
            removed,
        }
    }
}

fn by_id<E: Entry>(entries: impl Iterator<Item = E>) -> Vec<E> {
    let mut entries: Vec<E> = entries.collect();
    entries.sort_by(|a, b| a.id().cmp(b.id()));
    entries
}

/// A service or a group.
pub struct Directory<E> {
    keys: RangeRequest,
    entry: PhantomData<E>,
}

/// Returns the directory of a service's instances. Fails if the name is invalid.
pub fn service(name: String) -> Result<Directory<pb::Instance>, RpcError> {
    Directory::new(name)
}

/// Returns the directory of a group's members. Fails if the name is invalid.
pub fn group(name: String) -> Result<Directory<pb::Member>, RpcError> {
    Directory::new(name)
}

impl<E: Entry> Directory<E> {
    fn new(name: String) -> Result<Self, RpcError> {
        Ok(Self::under(&discovery::prefix(&check_name(name)?).into()))
    }

    pub(crate) fn under(prefix: &Bytes) -> Self {
        Self {
            keys: txn::prefix(prefix),
            entry: PhantomData,
        }
    }

    /// Lists the directory with a linearizable read.
    pub async fn list(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
    ) -> Result<E::List, RpcError> {
        coordinator.core().read_barrier().await?;
        let (range, _) = scan::range(coordinator.core(), caller, &self.keys).await?;
        let entries = range.kvs.iter();
        let entries = entries.filter_map(|kv| E::decode(&self.keys.key, kv));
        Ok(E::list(by_id(entries)))
    }

    /// Streams the whole list: now, after each change, and as a keepalive.
    pub async fn watch(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        responses: &Responses<E::List>,
    ) -> Result<(), RpcError> {
        let response = |replica: &Replica<E>, _| E::list(replica.all());
        self.stream(coordinator, caller, responses, response).await
    }

    /// Streams a snapshot, and then only the changes. A keepalive is empty.
    pub async fn watch_changes(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        responses: &Responses<E::Changes>,
    ) -> Result<(), RpcError> {
        let response = |replica: &Replica<E>, delta: Option<Delta<E>>| match delta {
            None => E::changes(true, replica.all(), Vec::new()),
            Some(delta) => E::changes(false, delta.changed, delta.removed),
        };
        self.stream(coordinator, caller, responses, response).await
    }

    /// Sends a `response` for each batch of changes and each keepalive, and one without a delta whenever the keys are loaded.
    async fn stream<T>(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        responses: &Responses<T>,
        response: impl Fn(&Replica<E>, Option<Delta<E>>) -> T,
    ) -> Result<(), RpcError> {
        let core = coordinator.core();
        core.read_barrier().await?;
        let caller = &coordinator.established(caller)?;
        let mut replica = Replica::load(core, caller, &self.keys).await?;
        let mut delta = None;
        let mut charge = Charge::new(0);
        loop {
            replica.cover(&mut charge)?;
            let Ok(permit) = responses.reserve().await else {
                return Ok(());
            };
            permit.send(Ok(response(&replica, delta)));
            let keepalive = Instant::now() + KEEPALIVE_INTERVAL;
            delta = loop {
                sleep(UPDATE_INTERVAL).await;
                if replica.cursor.is_caught_up() {
                    let _ = timeout_at(keepalive, replica.mailbox.announced()).await;
                }
                let delta = replica.catch_up(core, &self.keys.key).await;
                if !delta.as_ref().is_some_and(Delta::is_empty) || Instant::now() >= keepalive {
                    break delta;
                }
            };
            core.recheck_credentials(caller)?;
            core.stale_state().may_read(Some(caller), &self.keys)?;
            if delta.is_none() || replica.entries.len() > WATCH_KEYS_MAX {
                replica = Replica::load(core, caller, &self.keys).await?;
                delta = None;
            }
        }
    }
}

/// The net effect of a batch of events.
struct Delta<E> {
    changed: Vec<E>,
    removed: Vec<String>,
}

impl<E> Delta<E> {
    fn is_empty(&self) -> bool {
        self.changed.is_empty() && self.removed.is_empty()
    }
}

/// A copy of a directory's entries, by key, with the watch that keeps it current.
struct Replica<E> {
    /// Each entry with its estimated memory.
    entries: BTreeMap<Bytes, (E, u64)>,
    /// Estimated memory of all entries.
    bytes: u64,
    mailbox: Arc<Mailbox>,
    watcher: Watcher,
    cursor: Cursor,
}

impl<E: Entry> Replica<E> {
    async fn load(core: &Core, caller: &Caller, keys: &RangeRequest) -> Result<Self, RpcError> {
        let limited = RangeRequest {
            limit: i64::try_from(WATCH_KEYS_MAX).unwrap_or(i64::MAX),
            ..keys.clone()
        };
        let (range, revision) = scan::range(core, caller, &limited).await?;
        if range.more {
            return Err(RpcError::TooLargeToWatch);
        }
        let watched = Watched::new(keys.key.clone(), keys.range_end.clone());
        let spec = WatcherSpec {
            keys: watched.ok_or(RpcError::InvalidName)?,
            start_revision: revision + 1,
            no_put: false,
            no_delete: false,
        };
        let mailbox = Mailbox::new();
        let watcher = core.hub().register(spec, revision, &mailbox);
        let mut replica = Self {
            entries: BTreeMap::new(),
            bytes: 0,
            cursor: Cursor::new(&watcher, false, 0),
            mailbox,
            watcher,
        };
        for kv in &range.kvs {
            replica.replace(kv, E::decode(&keys.key, kv));
        }
        Ok(replica)
    }

    /// Sets or removes the entry of a pair. Returns the previous entry.
    fn replace(&mut self, kv: &KeyValue, entry: Option<E>) -> Option<E> {
        let old = match entry {
            Some(entry) => {
                // The nodes of the map are about half full, and the entry repeats a part of its key.
                let bytes = (2 * (size_of::<(Bytes, E)>() + kv.key.len()) + kv.value.len()) as u64;
                self.bytes += bytes;
                // A copy, so that the key does not keep the pair's buffer alive.
                let key = Bytes::copy_from_slice(&kv.key);
                self.entries.insert(key, (entry, bytes))
            }
            None => self.entries.remove(&kv.key),
        };
        let (old, bytes) = old?;
        self.bytes -= bytes;
        Some(old)
    }

    /// Resizes `charge` to the entries. Fails if a large replica has grown on a full member.
    fn cover(&self, charge: &mut Charge) -> Result<(), RpcError> {
        if self.bytes > BRIEF_BYTES.max(charge.bytes()) {
            client_capacity::admit(Demand::ManyWatchers).map_err(|_| RpcError::MemberFull)?;
        }
        *charge = Charge::new(self.bytes);
        Ok(())
    }

    fn all(&self) -> Vec<E> {
        by_id(self.entries.values().map(|(entry, _)| entry.clone()))
    }

    /// Applies the announced events. Returns `None` if they have been compacted, which requires a reload.
    async fn catch_up(&mut self, core: &Core, prefix: &[u8]) -> Option<Delta<E>> {
        for (_, due) in self.mailbox.take() {
            self.cursor.announce(due);
        }
        let source = core.watch_source();
        let mut before = BTreeMap::new();
        loop {
            let batch = match self.cursor.read(&self.watcher, source).await {
                Read::Events(batch) => batch,
                Read::CaughtUp => break,
                Read::Compacted { .. } | Read::Lost => return None,
            };
            for encoded in batch.events {
                let event = WatchResponse::decode(encoded).ok()?.events.pop()?;
                let is_put = event.r#type() == EventType::Put;
                let kv = event.kv?;
                let old = self.replace(&kv, is_put.then(|| E::decode(prefix, &kv)).flatten());
                before.entry(Bytes::copy_from_slice(&kv.key)).or_insert(old);
                tokio::task::consume_budget().await;
            }
        }
        let (mut changed, mut removed) = (Vec::new(), Vec::new());
        for (key, before) in before {
            match (before, self.entries.get(&key).map(|(entry, _)| entry)) {
                (Some(before), None) => removed.push(before.id().to_owned()),
                (before, Some(now)) if before.as_ref() != Some(now) => changed.push(now.clone()),
                _ => {}
            }
        }
        Some(Delta { changed, removed })
    }
}
