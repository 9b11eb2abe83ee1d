//! Joins wait queues: creates a waiter's keys in one transaction, even though the caller may go away at any moment.

use std::sync::Arc;

use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::response_op::Response;
use baton_proto::etcdserverpb::{Compare, PutRequest, RequestOp, TxnResponse};
use baton_proto::mvccpb::KeyValue;
use baton_recipes_core::txn::{self, if_modified, op};
use baton_recipes_core::wait_queue::{Entry, Position};
use batond_replication::core::overload::DetachedProposer;
use batond_replication::core::{Committed, Core, ProposeError};
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::{Notify, oneshot, watch};

use super::key_refs::{Claim, KeyRef, KeyRefs};
use super::waiter::{WaitError, Waiter};

/// Maximum number of proposals in flight for the same keys while no outcome is known.
const ATTEMPTS_MAX: usize = 4;

/// A request to join one or more queues.
pub(super) struct Enqueue {
    pub(super) core: Core,
    pub(super) proposer: DetachedProposer,
    pub(super) refs: Arc<KeyRefs>,
    /// Never empty.
    pub(super) positions: Vec<Position>,
    pub(super) lease: i64,
    pub(super) value: Option<Bytes>,
    /// Further conditions for creating the keys. They do not apply to keys that already exist.
    pub(super) conditions: Vec<Compare>,
    /// A further operation of the transaction that creates the keys.
    pub(super) also: Option<Box<RequestOp>>,
    /// Create revision of the keys to adopt. If it is set, no key is created.
    pub(super) resumes: Option<i64>,
    /// Whether to adopt keys that another call has created, instead of failing.
    pub(super) adopts: bool,
    /// Whether the call [owns](KeyRef::own) the keys.
    pub(super) is_own: bool,
}

/// The outcome of the transaction that creates the keys.
struct Outcome {
    is_created: bool,
    /// See [`Waiter::is_first`].
    is_first: bool,
    create_revision: i64,
    mod_revision: i64,
    /// Store revision after the transaction.
    revision: i64,
}

impl Enqueue {
    /// Creates or adopts the keys. A caller that has gone may already have rejoined on another member with the same keys, so
    /// existing keys are adopted only while the caller is still there.
    pub(super) async fn run(
        self,
        mut refs: Vec<KeyRef>,
        caller: &mut oneshot::Sender<Result<Waiter, WaitError>>,
    ) -> Result<Waiter, WaitError> {
        let started_at = self.core.stale_state().revision();
        loop {
            let (outcome, has_unknown_attempt) = match self.resumes {
                Some(create_revision) => (self.find(create_revision)?, false),
                None => self.create(caller).await?,
            };
            // An attempt with an unknown outcome may have created the keys.
            let is_own =
                outcome.is_created || has_unknown_attempt && outcome.create_revision > started_at;
            if !is_own && !self.adopts {
                return Err(WaitError::AlreadyQueued(outcome.create_revision));
            }
            let mut mod_revision = outcome.mod_revision;
            if !outcome.is_created {
                match self.adopt(&refs, outcome.create_revision, caller).await? {
                    Some(revision) => mod_revision = revision,
                    None => continue,
                }
            }
            for key_ref in &mut refs {
                key_ref.entered(Claim {
                    create_revision: outcome.create_revision,
                    mod_revision,
                    held_before: outcome.is_first && !is_own,
                });
                // Done here, because the caller may never receive the waiter.
                if self.is_own {
                    key_ref.own();
                }
            }
            return Ok(Waiter {
                create_revision: outcome.create_revision,
                entered_at: outcome.revision,
                is_first: outcome.is_first,
                positions: self.positions,
                refs,
                blocked: Notify::new(),
            });
        }
    }

    /// Finds the keys that were created at `create_revision` in this member's state.
    fn find(&self, create_revision: i64) -> Result<Outcome, WaitError> {
        let state = self.core.stale_state();
        let exists = |it: &Position| state.create_revision(&it.key) == Some(create_revision);
        if !self.positions.iter().all(exists) {
            return Err(WaitError::Expired);
        }
        Ok(Outcome {
            is_created: false,
            is_first: false,
            create_revision,
            mod_revision: create_revision,
            revision: state.revision(),
        })
    }

    /// Rewrites existing keys so that they belong to this call, too. Returns their new mod revision, or `None` if they changed in
    /// the meantime.
    async fn adopt(
        &self,
        refs: &[KeyRef],
        create_revision: i64,
        caller: &mut oneshot::Sender<Result<Waiter, WaitError>>,
    ) -> Result<Option<i64>, ProposeError> {
        // Concurrent rewrites would keep invalidating each other's conditions.
        let turn = refs.first().map(KeyRef::turn).unwrap_or_default();
        let _turn = tokio::select! {
            biased;
            () = caller.closed() => return Err(ProposeError::Superseded),
            turn = turn.lock() => turn,
        };
        let unchanged: Option<Vec<Compare>> = {
            let state = self.core.stale_state();
            let keys = self.positions.iter().map(|position| &position.key);
            keys.map(|key| {
                let is_same = state.create_revision(key) == Some(create_revision);
                let mod_revision = state.mod_revision(key).filter(|_| is_same)?;
                Some(if_modified(key, mod_revision))
            })
            .collect()
        };
        let Some(unchanged) = unchanged else {
            return Ok(None);
        };
        match self.rewrite(unchanged).await {
            Err(error) if error.is_unknown() => Ok(None),
            rewritten => rewritten,
        }
    }

    /// Creates the keys, or reads them if they exist. Also returns whether the outcome of any attempt is unknown.
    ///
    /// An attempt that times out is retried, which is idempotent. A late attempt can still recreate a key that has been deleted
    /// since, so a background task deletes the keys of late attempts, including those whose caller has gone. That task holds no
    /// [`KeyRef`] while it waits: some attempts never resolve, and must not keep a later call's key alive.
    async fn create(
        &self,
        caller: &mut oneshot::Sender<Result<Waiter, WaitError>>,
    ) -> Result<(Outcome, bool), WaitError> {
        let entry = Entry {
            positions: &self.positions,
            lease: self.lease,
            value: &self.value.clone().unwrap_or_default(),
        };
        let create = entry.for_call(&self.conditions, self.also.as_deref());
        let retry_after = self.core.identity().request_timeout;
        let superseded = watch::Sender::new(false);
        let mut attempts = FuturesUnordered::new();
        let mut has_unknown_attempt = false;
        let known = loop {
            if attempts.len() < ATTEMPTS_MAX {
                let (core, proposer) = (self.core.clone(), self.proposer.clone());
                let (create, mut receiver) = (create.clone(), superseded.subscribe());
                attempts.push(async move {
                    let superseded = async {
                        let _ = receiver.wait_for(|superseded| *superseded).await;
                    };
                    core.propose_until_known(proposer.get(), create, superseded)
                        .await
                });
            }
            tokio::select! {
                biased;
                () = caller.closed() => break Err(ProposeError::Superseded),
                Some(known) = attempts.next() => match known {
                    Err(error) if error.is_unknown() => has_unknown_attempt = true,
                    known => break known,
                },
                () = tokio::time::sleep(retry_after) => {}
            }
        };
        superseded.send_replace(true);
        if !attempts.is_empty() {
            let (refs, positions) = (Arc::clone(&self.refs), self.positions.clone());
            let is_own = self.is_own;
            tokio::spawn(async move {
                while let Some(late) = attempts.next().await {
                    if let Ok(late) = late
                        && late.response.succeeded
                    {
                        for position in &positions {
                            let mut key_ref = refs.join(position.key.clone());
                            key_ref.entered(Claim {
                                create_revision: late.revision,
                                mod_revision: late.revision,
                                held_before: false,
                            });
                            if is_own {
                                key_ref.own();
                            }
                        }
                    }
                }
            });
        }
        Ok((
            Outcome::of(known?, self.positions.len())?,
            has_unknown_attempt,
        ))
    }

    /// Rewrites the keys if they are `unchanged`, which cancels any pending removal of their previous version. Returns the new
    /// mod revision, or `None` if a key had changed.
    async fn rewrite(&self, unchanged: Vec<Compare>) -> Result<Option<i64>, ProposeError> {
        let put = |position: &Position| {
            op(Request::RequestPut(PutRequest {
                key: position.key.clone(),
                value: self.value.clone().unwrap_or_default(),
                lease: self.lease,
                ignore_value: self.value.is_none(),
                ..PutRequest::default()
            }))
        };
        let rewrite = txn::when(unchanged, self.positions.iter().map(put).collect());
        let committed = self.core.propose(self.proposer.get(), rewrite).await?;
        let is_written = committed.response.succeeded;
        Ok(is_written.then_some(committed.revision))
    }
}

impl Outcome {
    /// Parses the response of a transaction that tried to create this many keys.
    fn of(committed: Committed<TxnResponse>, keys: usize) -> Result<Self, WaitError> {
        let TxnResponse {
            succeeded,
            responses,
            ..
        } = committed.response;
        let mut found = responses.into_iter().filter_map(|op| match op.response? {
            Response::ResponseRange(range) => Some(range.kvs.into_iter().next()),
            _ => None,
        });
        let (mut create_revision, mut mod_revision) = (committed.revision, committed.revision);
        if !succeeded {
            let own: Vec<_> = found.by_ref().take(keys).flatten().collect();
            let Some(first) = own.first() else {
                return Err(WaitError::NotFree);
            };
            let is_same_txn = |key: &KeyValue| key.create_revision == first.create_revision;
            if own.len() < keys || !own.iter().all(is_same_txn) {
                return Err(WaitError::AlreadyQueued(first.create_revision));
            }
            (create_revision, mod_revision) = (first.create_revision, first.mod_revision);
        }
        let first = found.next().flatten();
        Ok(Self {
            is_created: succeeded,
            is_first: first.is_some_and(|first| first.create_revision == create_revision),
            create_revision,
            mod_revision,
            revision: committed.revision,
        })
    }
}
