//! Candidates with priorities, and leaderships that are handed over.
//!
//! The leader stands in the line of its election like any other, so observers and other clients see no difference. But
//! those who wait with a priority don't stand there. Each has a key elsewhere, which goes with its session:
//!
//! ```text
//! baton.recipes/candidates/<election>/<priority>/<lease>
//! ```
//!
//! When nobody is in line any more, the best of them joins it and leads; the conditions of its transaction make sure that
//! it is the best. To hand over, the leader puts the key of its successor into the line by the transaction that removes its
//! own. That puts the candidate's key again, too, so that a candidate that gives up at this moment takes both with it.

use baton_client::pb::compare::CompareResult;
use baton_client::pb::range_request::{SortOrder, SortTarget};
use baton_client::{Compare, Delete, Get, Put, Txn, Watch, WatchError, prefix_end};
use bytes::Bytes;

use crate::answers::{reads, revision};
use crate::election::{Election, Leadership};
use crate::hold::{Hold, Kind};
use crate::labels::Labels;
use crate::line::Entry;
use crate::name::RESERVED;
use crate::patience::watch_passes;
use crate::session::Retry;
use crate::{Acquire, Error, Name, SessionId, Token};

/// One who waits to lead with a priority.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Candidate {
    /// Its session.
    pub session: SessionId,
    /// Its priority: 0 goes first.
    pub priority: u16,
    /// What observers will see.
    pub value: Bytes,
    /// The label of its session; empty if it has none.
    pub label: String,
}

/// Where those who want to lead `election` wait.
pub(crate) fn candidates(election: &Name) -> Name {
    let name = election.as_str().replace('%', "%25").replace('/', "%2F");
    Name::from(format!("{RESERVED}/candidates/{name}"))
}

/// Those with the same priority.
pub(crate) fn class(election: &Name, priority: u16) -> String {
    format!("{}{priority:05}/", candidates(election).prefix())
}

/// Takes the lead from a candidate that was made the leader and never heard of it. One that has heard has put the key by
/// which it leads again.
pub(crate) fn withdraw(candidate: &str, leads: &str) -> Txn {
    Txn::new()
        .when(Compare::version(candidate, CompareResult::Greater, 1))
        .when(Compare::version(leads, CompareResult::Equal, 1))
        .then(Delete::key(leads))
}

impl Election {
    /// Stands for election with a priority, and waits until this candidate leads: 0 goes first, 65535 last, and within a
    /// priority those who came first. Observers see `value`. Those who [campaign](Self::campaign) without a priority go
    /// before everyone who has one.
    ///
    /// A leader stays until it resigns or its session ends, whoever comes. It can [hand over](Leadership::hand_over) to
    /// any of these candidates.
    ///
    /// You can drop the future at any time, or wrap it in a timeout: no key is left behind.
    ///
    /// # Errors
    /// The same as [`campaign`](Self::campaign).
    pub async fn campaign_with_priority(
        &self,
        value: impl AsRef<[u8]>,
        priority: u16,
    ) -> Result<Leadership, Error> {
        self.name().check()?;
        let kind = Kind::Candidate { priority };
        let candidacy = Acquire::<Hold>::new(self.session(), self.name(), kind);
        let candidacy = candidacy.value(&value).await?;
        let lost = candidacy.grant.lost();
        let leadership = tokio::select! {
            biased;
            leadership = self.lead_in_turn(value.as_ref(), priority, &candidacy) => leadership?,
            reason = lost => return Err(Error::Lost(reason)),
        };
        // Nobody has to wait for that.
        self.session().shared().spawn(async move {
            let _ = candidacy.release().await;
        });
        Ok(leadership)
    }

    async fn lead_in_turn(
        &self,
        value: &[u8],
        priority: u16,
        candidacy: &Hold,
    ) -> Result<Leadership, Error> {
        let fence = candidacy.grant.fence();
        let all = candidates(self.name()).prefix();
        let class = class(self.name(), priority);
        let line = self.name().prefix();
        let before_it = fence.token.revision() - 1;
        let is_best = [
            fence.compare(),
            Compare::absent(&line).over(prefix_end(&line)),
            Compare::absent(&all).over(&class),
            Compare::create_revision(&class, CompareResult::Greater, before_it)
                .over(prefix_end(&class)),
        ];
        let mut retry = Retry::new();
        loop {
            // If it was made the successor, this finds its key in line.
            let campaign = Acquire::<Leadership>::new(self.session(), self.name(), Kind::Election);
            let campaign = campaign.value(value);
            if let Some(hold) = campaign.hold_if(Entry::If(is_best.to_vec())).await? {
                return Ok(Leadership::from(hold));
            }
            match self.chance(&all, &class, fence.token).await {
                Ok(true) => retry = Retry::new(),
                Ok(false) => retry.pause().await,
                Err(error) if watch_passes(&error) => {
                    tracing::debug!(name = %self.name(), "looking again who leads: {error}");
                    retry.pause().await;
                }
                Err(WatchError::Failed(error)) => return Err(error.into()),
                Err(error) => {
                    return Err(baton_client::Error::Malformed(error.to_string()).into());
                }
            }
        }
    }

    /// Waits until the candidate of this token may lead: what is in its way goes, or it is made the successor. False if
    /// nothing is in its way.
    async fn chance(&self, all: &str, class: &str, token: Token) -> Result<bool, WatchError> {
        let client = self.session().client();
        let own = self.name().waiter(self.session().id());
        let better = Get::range(all, class).sort(SortTarget::Key, SortOrder::Descend);
        let older = Get::prefix(class).max_create_revision(token.revision() - 1);
        let line = Get::prefix(self.name().prefix()).last_created();
        let txn = Txn::new()
            .then(Get::key(&own).keys_only())
            .then(better.limit(1).keys_only())
            .then(older.last_created().keys_only())
            .then(line.keys_only());
        let answer = client.txn(txn).await?;
        let from = revision(answer.header.as_ref()) + 1;
        let mut found = reads(answer);
        if found.next().is_some_and(|own| !own.is_empty()) {
            return Ok(true);
        }
        let Some(in_its_way) = found.flatten().next() else {
            return Ok(false);
        };
        let own = Watch::key(own).puts().from(from);
        let other = Watch::key(in_its_way.key).deletes().from(from);
        let (mut own, mut other) = tokio::try_join!(client.watch(own), client.watch(other))?;
        loop {
            let told = tokio::select! {
                told = own.next() => told?,
                told = other.next() => told?,
            };
            if !told.events.is_empty() {
                return Ok(true);
            }
        }
    }

    /// Returns those who wait to lead with a priority, the next one first.
    ///
    /// This only reads; you can drop the future at any time.
    ///
    /// # Errors
    /// The same as [`leader`](Self::leader).
    pub async fn successors(&self) -> Result<Vec<Candidate>, Error> {
        self.name().check()?;
        let all = candidates(self.name()).prefix();
        let txn = Txn::new().then(Get::prefix(&all).sort(SortTarget::Create, SortOrder::Ascend));
        let (answer, labels) = Labels::read_with(self.session().client(), txn).await?;
        let waiting = reads(answer).next().unwrap_or_default();
        let mut found: Vec<Candidate> = waiting
            .into_iter()
            .filter_map(|pair| {
                let key = std::str::from_utf8(&pair.key).ok()?;
                let (priority, _) = key.strip_prefix(&all)?.split_once('/')?;
                Some(Candidate {
                    session: SessionId::from_lease(pair.lease),
                    priority: priority.parse().ok()?,
                    value: pair.value.clone(),
                    label: labels.label(pair.lease),
                })
            })
            .collect();
        found.sort_by_key(|candidate| candidate.priority);
        Ok(found)
    }
}

impl Leadership {
    /// Hands the leadership over to a candidate [with a priority](Election::campaign_with_priority), whatever that is, by
    /// one transaction: there is a leader at every revision, and never two. Stop what only the leader may do before you
    /// call this. Returns the revision from which on the successor leads.
    ///
    /// If you drop the future before it is done, it may or may not be handed over.
    ///
    /// # Errors
    /// [`Error::NoSuccessor`] if this session isn't such a candidate, or others stand in line who would lead before it;
    /// [`Error::Client`] if the server refuses. This candidate goes on leading in both cases. [`Error::Lost`] if it didn't
    /// lead any more.
    pub async fn hand_over(&self, to: SessionId) -> Result<i64, Error> {
        let fence = self.fence();
        let name = Name::from(&fence.name);
        let missing = || Error::NoSuccessor {
            election: fence.name.clone(),
            session: to,
        };
        let client = self.session().client();
        let waiting = client.get(Get::prefix(candidates(&name).prefix())).await?;
        let mut waiting = waiting.kvs.into_iter();
        let candidate = waiting.find(|candidate| candidate.lease == to.lease());
        let candidate = candidate.ok_or_else(missing)?;
        let successor = name.waiter(to);
        let mut named = Put::new(&candidate.key, "");
        named.request.ignore_value = true;
        named.request.ignore_lease = true;
        let is_alone =
            Compare::create_revision(name.prefix(), CompareResult::Equal, fence.token.revision());
        let txn = Txn::new()
            .when(is_alone.over(prefix_end(name.prefix())))
            .when(Compare::created_at(
                &candidate.key,
                candidate.create_revision,
            ))
            .then(Delete::key(&fence.key))
            .then(Put::new(&successor, &candidate.value).lease(to.lease()))
            .then(named)
            .or_else(Get::key(&fence.key).keys_only())
            .or_else(Get::key(&successor).keys_only());
        self.hold().end_by(txn).await?.ok_or_else(missing)
    }
}
