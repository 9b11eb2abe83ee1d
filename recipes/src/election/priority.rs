//! Campaigning with a priority, and leadership handover. The rules are in [`baton_recipes_core::wait_queue::election`].

use std::sync::Arc;

use baton_client::pb::range_request::{SortOrder, SortTarget};
use baton_client::{Compare, Get, Txn, Watch, WatchError, v1};
use baton_recipes_core::wait_queue::{Position, election, if_free, keys, status};
use bytes::Bytes;

use super::{Election, Leadership};
use crate::deadline::Deadline;
use crate::hold::{Entry, Hold, Kind, Request, foreign_keys};
use crate::labels::Labels;
use crate::response::{reads, revision};
use crate::retry::{Backoff, is_transient, is_transient_watch, watch_failure};
use crate::{Acquire, Error, Fence, SessionId};

/// A candidate that waits with a priority.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Candidate {
    /// The candidate's session.
    pub session: SessionId,
    /// The priority; 0 goes first.
    pub priority: u16,
    /// The value that observers will see.
    pub value: Bytes,
    /// Label of the session; empty if it has none.
    pub label: String,
}

/// Returns a read of an election's candidates.
fn get_candidates(election: &str) -> Get {
    let (start, end) = keys::range(keys::candidates(election).as_bytes());
    Get::range(start, end)
}

impl Acquire<Leadership> {
    /// Campaigns [with a priority](Election::priority). Such a candidate has no
    /// position, so [`on_enqueued`](Self::on_enqueued) is not called.
    pub fn priority(self, priority: u16) -> Self {
        self.by(Arc::new(move |request| {
            Box::pin(async move {
                let campaign = Campaign { request, priority };
                match campaign.request.is_try {
                    true => campaign.try_lead().await,
                    false => campaign.wait().await.map(Some),
                }
            })
        }))
    }
}

impl Election {
    /// Gives every campaign through this handle a priority. Priority 0 goes first and 65535 last, in
    /// FIFO order within a priority. Candidates without a priority go before all of these.
    ///
    /// There is no preemption: a leader stays until it resigns or its session ends. It can
    /// [hand over](Leadership::hand_over) to any candidate with a priority.
    #[must_use]
    pub fn priority(mut self, priority: u16) -> Self {
        self.priority = Some(priority);
        self
    }

    /// Returns the candidates with a priority, in the order in which they will lead.
    ///
    /// Cancel safe: this only reads.
    ///
    /// # Errors
    /// As [`leader`](Self::leader).
    pub async fn successors(&self) -> Result<Vec<Candidate>, Error> {
        self.name().check()?;
        let txn = Txn::new().then(get_candidates(self.name.as_str()));
        let (response, labels) = Labels::read_with(&self.client(), txn).await?;
        let waiting = status::succession(reads(response).next().unwrap_or_default());
        let waiting = waiting.into_iter().map(|(priority, pair)| Candidate {
            session: SessionId::from_lease(pair.lease),
            priority,
            label: labels.label(pair.lease),
            value: pair.value,
        });
        Ok(waiting.collect())
    }
}

/// One campaign with a priority, in one session.
struct Campaign {
    request: Request,
    priority: u16,
}

impl Campaign {
    async fn lead_if(&self, conditions: Vec<Compare>) -> Result<Option<Hold>, Error> {
        let Request {
            session,
            name,
            value,
            max_hold,
            ..
        } = &self.request;
        let acquire = Acquire::<Hold>::new(&session.pinned(), name, Kind::Election);
        let acquire = acquire.value(value).max_hold(*max_hold);
        acquire
            .attempt(session.clone(), Entry::If(conditions))
            .await
    }

    /// Leads if there is no leader and no candidate with at least this priority.
    async fn try_lead(&self) -> Result<Option<Hold>, Error> {
        let position = Position::candidate(
            self.request.name.as_str(),
            self.priority,
            self.request.session.id().lease(),
        );
        let is_best = if_free(&position)
            .into_iter()
            .map(|compare| Compare { compare });
        self.lead_if(is_best.collect()).await
    }

    async fn wait(&self) -> Result<Hold, Error> {
        let kind = Kind::Candidate {
            priority: self.priority,
        };
        let candidacy =
            Acquire::<Hold>::new(&self.request.session.pinned(), &self.request.name, kind);
        let mut candidacy = candidacy.value(&self.request.value).await?;
        let fence = candidacy.grant.fence().clone();
        // The candidacy is a position in a queue, which a suspension does not cost.
        let lost = async {
            loop {
                candidacy.grant.lost().await;
                if let Err(error) = candidacy.resume().await {
                    break error;
                }
            }
        };
        let led = tokio::select! {
            biased;
            led = self.lead_in_turn(&fence) => led,
            error = lost => return Err(error),
            error = foreign_keys::until_collision(self.request.session.shared(), &self.request.name) => return Err(error),
        };
        // A wait in an outage also reaches its timeout, so the cluster must have responded since.
        if let Err(Error::TimedOut { .. }) = led {
            self.request.session.shared().live().await?;
            candidacy.release().await?;
            return led;
        }
        let leadership = led?;
        // Otherwise the leader would also be listed as a waiting candidate.
        let _ = candidacy.release().await;
        Ok(leadership)
    }

    async fn lead_in_turn(&self, candidacy: &Fence) -> Result<Hold, Error> {
        let key = Bytes::from(candidacy.key.clone());
        let is_best =
            election::if_best(self.request.name.as_str(), &key, candidacy.token.revision());
        let is_best: Vec<_> = is_best
            .into_iter()
            .map(|compare| Compare { compare })
            .collect();
        let mut backoff = Backoff::new();
        loop {
            // After a handover, this finds and resumes the leader's key.
            match self.lead_if(is_best.clone()).await {
                Ok(Some(hold)) => return Ok(hold),
                Ok(None) => {}
                // An outage must not cost the candidacy.
                Err(Error::Client(error)) if is_transient(&error) => {}
                Err(error) => return Err(error),
            }
            let waited = tokio::select! {
                biased;
                error = Deadline::passed(self.request.deadline) => return Err(error),
                waited = self.wait_for_blocker(candidacy) => waited,
            };
            match waited {
                Ok(true) => backoff = Backoff::new(),
                Ok(false) => backoff.pause().await,
                Err(error) if is_transient_watch(&error) => {
                    tracing::debug!(name = %self.request.name, "reading the leader again: {error}");
                    backoff.pause().await;
                }
                Err(error) => return Err(watch_failure(error).into()),
            }
        }
    }

    /// Waits until the candidate's blocker is deleted or the leader hands over to it. Returns false if there is no blocker.
    async fn wait_for_blocker(&self, candidacy: &Fence) -> Result<bool, WatchError> {
        let client = self.request.session.client();
        let own = self.request.name.waiter(self.request.session.id());
        let all = get_candidates(self.request.name.as_str()).request.key;
        let (start, end) = election::same_priority(candidacy.key.as_bytes());
        let better = Get::range(all, &start).sort(SortTarget::Key, SortOrder::Descend);
        let older = Get::range(start, end).max_create_revision(candidacy.token.revision() - 1);
        let queue = Get::prefix(self.request.name.prefix()).last_created();
        let txn = Txn::new()
            .then(Get::key(&own).keys_only())
            .then(better.limit(1).keys_only())
            .then(older.last_created().keys_only())
            .then(queue.keys_only());
        let response = client.txn(txn).await?;
        let from = revision(response.header.as_ref()) + 1;
        let mut found = reads(response);
        if found.next().is_some_and(|own| !own.is_empty()) {
            // A handover, or another task of this session leads.
            return Ok(false);
        }
        let Some(blocker) = found.flatten().next() else {
            return Ok(false);
        };
        let own = Watch::key(own).puts().from(from);
        let other = Watch::key(blocker.key).deletes().from(from);
        let (mut own, mut other) = tokio::try_join!(
            client.watch_until_disconnect(own),
            client.watch_until_disconnect(other)
        )?;
        loop {
            let notification = tokio::select! {
                notification = own.next() => notification?,
                notification = other.next() => notification?,
            };
            if !notification.events.is_empty() {
                return Ok(true);
            }
        }
    }
}

impl Leadership {
    /// Hands the leadership over to a candidate [with a priority](Election::priority),
    /// regardless of its rank. There is at most one leader at every revision. Returns the revision
    /// from which the successor leads. On etcd, or with a namespace, a handover to a candidate of
    /// the leader's own session takes two transactions. If a better candidate is elected between
    /// them, the call fails with [`Error::Lost`].
    ///
    /// If [other work uses the term](crate::Grant#work-delays-the-release), the call first fires the
    /// loss signal and waits for that work. The term then ends even if the handover fails.
    ///
    /// If the future is dropped early, the outcome is unknown.
    ///
    /// # Errors
    /// [`Error::NoSuccessor`] if `to` is not such a candidate, or candidates without a priority are
    /// waiting; [`Error::Client`] if the server rejects the request; [`Error::Lost`] if the term had
    /// ended; [`Error::InUse`] if work outlasts the [stop timeout](crate::BatonBuilder::leader_stop_timeout),
    /// in which case the handover follows once that work and this guard are dropped.
    pub async fn hand_over(&self, to: SessionId) -> Result<i64, Error> {
        let Fence {
            name,
            key,
            token,
            session,
            ..
        } = self.fence();
        let missing = || Error::NoSuccessor {
            election: name.clone(),
            session: to,
        };
        let newest = Get::prefix(keys::prefix(name)).last_created().keys_only();
        let read = Txn::new().then(get_candidates(name)).then(newest);
        let mut found = reads(self.session().client().txn(read).await?);
        let mut waiting = found.next().into_iter().flatten();
        let candidate = waiting.find(|candidate| candidate.lease == to.lease());
        let has_waiter = found
            .flatten()
            .any(|it| it.create_revision > token.revision());
        let candidate = candidate.filter(|_| !has_waiter).ok_or_else(missing)?;
        let own = Bytes::from(key.clone());
        let successor = keys::waiter(name.as_bytes(), to.lease());
        let requests = match to == *session {
            true => election::hand_over_in_session(name, &own, token.revision(), &candidate).into(),
            false => vec![election::hand_over(
                name,
                &own,
                token.revision(),
                &candidate,
            )],
        };
        let txns = requests.into_iter().map(|request| {
            Txn { request }
                .or_else(Get::key(&own).keys_only())
                .or_else(Get::key(&successor).keys_only())
        });
        let request = v1::HandOverRequest {
            election: name.clone(),
            fencing_token: token.revision(),
            to: Some(v1::hand_over_request::To::Session(to.lease())),
        };
        let shared = self.shared.clone();
        let is_shared = move || shared.strong_count() > 1;
        self.hold
            .hand_over(request, txns.collect(), is_shared)
            .await?
            .ok_or_else(missing)
    }
}
