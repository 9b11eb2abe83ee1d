//! Reads the holders and waiters of locks and elections. The rules are in [`baton_recipes_core::wait_queue::status`].

use std::collections::BTreeSet;

use baton_client::mvccpb::KeyValue;
use baton_client::pb::compare::CompareResult;
use baton_client::pb::range_request::{SortOrder, SortTarget};
use baton_client::{Client, Compare, Get, Txn, prefix_end};
use baton_recipes_core::RESERVED;
use baton_recipes_core::name::escape;
use baton_recipes_core::session_holds::ended_key;
use baton_recipes_core::wait_queue::status::{Status, StatusEntry};
use baton_recipes_core::wait_queue::{election, keys, lock};
use futures_util::{StreamExt, TryStreamExt, stream};

use crate::labels::{Labels, is_denied};
use crate::response::{reads, revision};
use crate::{Error, Name, SessionId, Waiter};

/// Number of keys per range request.
const PAGE: i64 = 1000;
/// Maximum number of concurrent requests of [`LockStatus::list`].
const CONCURRENT_READS: usize = 16;

/// The holders and waiters of a lock or an election, as of one revision.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LockStatus {
    /// Name of the lock or election.
    pub name: Name,
    /// The holders, then the waiters in the order in which they will acquire. Includes foreign keys.
    pub entries: Vec<LockEntry>,
    /// Number of holders: one writer, or several readers. Foreign keys are not counted.
    pub holders: usize,
    /// Number of waiters, including candidates with a priority. Foreign keys are not counted.
    pub waiters: usize,
    /// Revision of the read.
    pub revision: i64,
}

/// A holder, a waiter or a foreign key in a [`LockStatus`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LockEntry {
    /// The key and its session. A candidate with a priority gets a new token when it is elected.
    pub waiter: Waiter,
    /// 0 for every holder and for a foreign key that blocks in a holder's place, 1 for the next entry, and so on.
    pub position: usize,
    /// Whether the entry holds or requests the lock in shared mode.
    pub is_reader: bool,
    /// Set only for a waiting candidate [with a priority](crate::Election::priority).
    pub priority: Option<u16>,
}

impl LockStatus {
    /// Reads a lock or an election, without a session. Omits the candidates with a priority if the user may not read them.
    ///
    /// Cancel safe: this only reads.
    ///
    /// # Errors
    /// [`Error::Invalid`] for an invalid name, [`Error::Client`] if there is no response.
    pub async fn read(client: &Client, name: &Name) -> Result<Self, Error> {
        name.check()?;
        Self::read_permitted(client, name).await
    }

    /// Reads the locks and elections under `prefix` that are in use, sorted by name. Scans every key under `prefix`, but reads
    /// only the values in wait queues.
    ///
    /// Cancel safe: this only reads.
    ///
    /// # Errors
    /// [`Error::Client`] if there is no response, or if the user may not read all keys under `prefix`.
    pub async fn list(client: &Client, prefix: &str) -> Result<Vec<Self>, Error> {
        let mut names = locks_under(client, prefix).await?;
        names.extend(elections_under(client, prefix).await?);
        // The names are not validated, because etcd's clients accept more names than this library.
        let read = |name: Name| async move { Self::read_permitted(client, &name).await };
        let reads = stream::iter(names).map(read).buffered(CONCURRENT_READS);
        let mut locks: Vec<Self> = reads.try_collect().await?;
        locks.retain(|lock| !lock.entries.is_empty());
        Ok(locks)
    }

    /// Returns the foreign keys, oldest first: keys under the name that block it without holding it
    /// or waiting for it, such as the holder of a nested name.
    pub fn blockers(&self) -> impl Iterator<Item = &Waiter> {
        let all = self.entries.iter().map(|entry| &entry.waiter);
        all.filter(|waiter| waiter.session.is_none())
    }

    async fn read_permitted(client: &Client, name: &Name) -> Result<Self, Error> {
        let candidates = Get::prefix(keys::prefix(&keys::candidates(name.as_str())));
        match Self::read_keys(client, name, Some(candidates)).await {
            // A role that is granted a lock may not read the candidates of the election with that name.
            Err(Error::Client(error)) if is_denied(&error) => {
                Self::read_keys(client, name, None).await
            }
            status => status,
        }
    }

    /// Reads the wait queue, and `candidates` in the same transaction.
    pub(crate) async fn read_keys(
        client: &Client,
        name: &Name,
        candidates: Option<Get>,
    ) -> Result<Self, Error> {
        let queue = Get::prefix(name.prefix()).sort(SortTarget::Create, SortOrder::Ascend);
        let txn = Txn::new().then(queue);
        let txn = candidates.into_iter().fold(txn, Txn::then);
        let (response, labels) = Labels::read_with(client, txn).await?;
        let revision = revision(response.header.as_ref());
        let mut reads = reads(response);
        let mut next = || reads.next().unwrap_or_default();
        let (queue, candidates) = (next(), next());
        // The key with which a leader has waited has the leader's value, and only a session of this
        // library deletes that key after its election.
        let mut may_have_leftover = false;
        if let Some(leader) = queue.first()
            && candidates
                .iter()
                .any(|it| it.lease == leader.lease && it.value == leader.value)
        {
            let sdk_key = client.get(Get::key(ended_key(leader.lease))).await;
            may_have_leftover = sdk_key.map_or(true, |it| it.kvs.is_empty());
        }
        let mut status = Status::of_lock(name.to_string(), queue);
        status.set_candidates(candidates, |_| !may_have_leftover);
        let entry = |entry: StatusEntry<'_>| {
            let lease = entry.pair.lease;
            let waiter = Waiter {
                session: (!entry.is_foreign()).then_some(SessionId::from_lease(lease)),
                label: labels.label(lease),
                ..Waiter::of(name, entry.pair.clone())?
            };
            Ok::<_, Error>(LockEntry {
                waiter,
                position: entry.position(),
                is_reader: entry.is_reader(),
                priority: entry.priority,
            })
        };
        Ok(Self {
            name: name.clone(),
            entries: status.entries().map(entry).collect::<Result<_, _>>()?,
            holders: status.holders().count(),
            waiters: status.waiters().count(),
            revision,
        })
    }
}

/// Returns the names of the locks and elections that have a holder's or waiter's key under `prefix`.
async fn locks_under(client: &Client, prefix: &str) -> Result<BTreeSet<Name>, Error> {
    let mut names = BTreeSet::new();
    let whole = Get::prefix(prefix).request;
    let (mut from, end) = (whole.key, whole.range_end);
    // The pages do not pin a revision, because the server would have to count the remaining keys one by one for each.
    loop {
        let page = Get::range(&from, &end).limit(PAGE).keys_only();
        let mut page = client.get(page).await?;
        restore_leases(client, &mut page.kvs).await?;
        let found = page
            .kvs
            .iter()
            .filter_map(|it| lock::of_key(&it.key, it.lease));
        names.extend(found.map(Name::from));
        let Some(last) = page.kvs.last().filter(|_| page.more) else {
            return Ok(names);
        };
        // Jobs and other recipes' keys are reserved, and no lock is among them.
        from = match last.key.starts_with(RESERVED.as_bytes()) {
            true if prefix.starts_with(RESERVED) => return Ok(names),
            true => prefix_end(RESERVED),
            false => successor(&last.key).into(),
        };
    }
}

/// Sets the leases of the waiters' keys in a page, if the server has omitted them as etcd 3.7 does in a keys-only read.
async fn restore_leases(client: &Client, page: &mut [KeyValue]) -> Result<(), Error> {
    let named_lease = |pair: &KeyValue| {
        let (_, lease) = lock::split_key(&pair.key)?;
        lock::of_key(&pair.key, lease).map(|_| lease)
    };
    let named = page.iter().enumerate();
    let named = named.filter_map(|(at, pair)| Some((at, pair.key.clone(), named_lease(pair)?)));
    let named: Vec<_> = named.collect();
    let (Some((_, first, _)), Some((_, last, _))) = (named.first(), named.last()) else {
        return Ok(());
    };
    let no_leases = Compare::lease(first, CompareResult::Equal, 0).over(successor(last));
    if page.iter().any(|pair| pair.lease != 0) || is_true(client, no_leases).await? {
        return Ok(());
    }
    let mut checks = stream::iter(named)
        .map(|(at, key, lease)| async move {
            let is_attached = Compare::lease(key, CompareResult::Equal, lease);
            Ok::<_, Error>(is_true(client, is_attached).await?.then_some((at, lease)))
        })
        .buffer_unordered(CONCURRENT_READS);
    while let Some(attached) = checks.try_next().await? {
        if let Some((at, lease)) = attached {
            page[at].lease = lease;
        }
    }
    Ok(())
}

async fn is_true(client: &Client, compare: Compare) -> Result<bool, Error> {
    Ok(client.txn(Txn::new().when(compare)).await?.succeeded)
}

/// Returns the smallest key after `key`.
fn successor(key: &[u8]) -> Vec<u8> {
    [key, b"\0"].concat()
}

/// Returns the names of the elections under `prefix` that have a candidate with a priority. They may have no leader yet.
async fn elections_under(client: &Client, prefix: &str) -> Result<Vec<Name>, Error> {
    let candidates = Get::prefix([keys::CANDIDATES, &escape(prefix)].concat());
    let candidates = match client.get(candidates.keys_only()).await {
        Err(error) if is_denied(&error) => return Ok(Vec::new()),
        found => found?.kvs,
    };
    let name = |pair: &KeyValue| Some(election::leader_key_of(&pair.key)?.0.into());
    Ok(candidates.iter().filter_map(name).collect())
}
