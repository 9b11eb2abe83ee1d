//! Into a line: the keys of a place are created by one transaction, and its caller may go away at any moment.

use std::sync::Arc;

use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::response_op::Response as Answer;
use baton_proto::etcdserverpb::{
    Compare, PutRequest, RangeRequest, RequestOp, TxnRequest, TxnResponse,
};
use baton_proto::log::Caller;
use baton_proto::mvccpb::KeyValue;
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::{Notify, oneshot, watch};

use super::key_refs::{Claim, Stay, Stays};
use super::position::{Rule, Spot};
use super::requests::{first_created, if_created, if_modified, op, read};
use super::{NoPlace, Place};
use crate::core::{Committed, Core, ProposeError};

/// Proposals of the same keys that may be under way at once, where the outcome of the first is not known.
const ATTEMPTS_MAX: usize = 4;

/// A call on its way into a line, or into several at once.
pub(super) struct Entrance {
    pub(super) core: Core,
    pub(super) caller: Caller,
    pub(super) stays: Arc<Stays>,
    /// Never empty.
    pub(super) spots: Vec<Spot>,
    pub(super) lease: i64,
    pub(super) value: Option<Bytes>,
    /// Only if these hold, if the keys are not there already.
    pub(super) conditions: Vec<Compare>,
    /// What else is done when the keys are created.
    pub(super) with: Vec<RequestOp>,
    /// The keys are the call's, whoever made or writes them.
    pub(super) is_own: bool,
}

/// What became of the attempt to create the keys.
struct Looked {
    is_created: bool,
    /// No key of the line was created earlier. Known only of one that wants to be alone in one line.
    is_first: bool,
    create_revision: i64,
    mod_revision: i64,
    /// Of the store, after it.
    revision: i64,
}

impl Entrance {
    /// A caller that went away may stand in line again on another member, with the same key, before this
    /// is over. So a key that is found without a caller is left alone: it is not this call's.
    pub(super) async fn pass(
        self,
        mut stays: Vec<Stay>,
        caller: &mut oneshot::Sender<Result<Place, NoPlace>>,
    ) -> Result<Place, NoPlace> {
        let begun_at = self.core.state().read().revision();
        loop {
            let (looked, has_lost) = self.create(caller).await?;
            let mut mod_revision = looked.mod_revision;
            if !looked.is_created {
                match self.share(&stays, looked.create_revision, caller).await? {
                    Some(revision) => mod_revision = revision,
                    None => continue,
                }
            }
            // An attempt of which nothing can be heard any more may have made it.
            let is_own = looked.is_created || has_lost && looked.create_revision > begun_at;
            for stay in &mut stays {
                stay.entered(Claim {
                    create_revision: looked.create_revision,
                    mod_revision,
                    held_before: looked.is_first && !is_own,
                });
                // Its caller may have gone away already.
                if self.is_own {
                    stay.own();
                }
            }
            return Ok(Place {
                create_revision: looked.create_revision,
                entered_at: looked.revision,
                is_first: looked.is_first,
                spots: self.spots,
                stays,
                waits: Notify::new(),
            });
        }
    }

    /// Writes keys that were found again, so that they are this call's too. Gives their modification, `None`
    /// where they have to be looked at again.
    async fn share(
        &self,
        stays: &[Stay],
        create_revision: i64,
        caller: &mut oneshot::Sender<Result<Place, NoPlace>>,
    ) -> Result<Option<i64>, ProposeError> {
        // All at once they would foil each other: each finds that another wrote it since.
        let turn = stays.first().map(Stay::turn).unwrap_or_default();
        let _turn = tokio::select! {
            biased;
            () = caller.closed() => return Err(ProposeError::Superseded),
            turn = turn.lock() => turn,
        };
        let unchanged: Option<Vec<Compare>> = {
            let state = self.core.state().read();
            let keys = self.spots.iter().map(|spot| &spot.key);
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

    /// Creates the keys if they are missing, looks at them if not. Tells too whether attempts were lost whose
    /// outcome will never be known.
    ///
    /// An attempt that is not heard of for long is made again, which changes nothing if the first took
    /// effect. It may still do so later, when the key was made and removed again by then; that second one
    /// is removed. So is what comes of attempts whose caller went away. They are waited for outside of the
    /// stay: of some nothing is ever heard, and the key of a later call must not stay for their sake.
    async fn create(
        &self,
        caller: &mut oneshot::Sender<Result<Place, NoPlace>>,
    ) -> Result<(Looked, bool), NoPlace> {
        let create = self.create_if_missing();
        let patience = self.core.identity().request_timeout;
        let superseded = watch::Sender::new(false);
        let mut attempts = FuturesUnordered::new();
        let mut has_lost = false;
        let known = loop {
            if attempts.len() < ATTEMPTS_MAX {
                let (core, caller) = (self.core.clone(), self.caller.clone());
                let (create, mut told) = (create.clone(), superseded.subscribe());
                attempts.push(async move {
                    let superseded = async {
                        let _ = told.wait_for(|superseded| *superseded).await;
                    };
                    core.propose_until_known(&caller, create, superseded).await
                });
            }
            tokio::select! {
                biased;
                () = caller.closed() => break Err(ProposeError::Superseded),
                Some(known) = attempts.next() => match known {
                    Err(error) if error.is_unknown() => has_lost = true,
                    known => break known,
                },
                () = tokio::time::sleep(patience) => {}
            }
        };
        superseded.send_replace(true);
        if !attempts.is_empty() {
            let (stays, spots) = (Arc::clone(&self.stays), self.spots.clone());
            let is_own = self.is_own;
            tokio::spawn(async move {
                while let Some(late) = attempts.next().await {
                    if let Ok(late) = late
                        && late.response.succeeded
                    {
                        for spot in &spots {
                            let mut stay = stays.join(spot.key.clone());
                            stay.entered(Claim {
                                create_revision: late.revision,
                                mod_revision: late.revision,
                                held_before: false,
                            });
                            if is_own {
                                stay.own();
                            }
                        }
                    }
                }
            });
        }
        Ok((Looked::of(known?, self.spots.len())?, has_lost))
    }

    fn create_if_missing(&self) -> TxnRequest {
        let keys = || self.spots.iter().map(|spot| &spot.key);
        let first = match &self.spots[..] {
            [only] if only.rule == Rule::Alone => Some(op(Request::RequestRange(RangeRequest {
                keys_only: true,
                ..first_created(&only.directory)
            }))),
            _ => None,
        };
        let put = |key: &Bytes| {
            op(Request::RequestPut(PutRequest {
                key: key.clone(),
                value: self.value.clone().unwrap_or_default(),
                lease: self.lease,
                ..PutRequest::default()
            }))
        };
        let puts = keys().map(put).chain(self.with.iter().cloned());
        let reads = keys().map(|key| op(read(key)));
        let absent = keys().map(|key| if_created(key, 0));
        TxnRequest {
            compare: absent.chain(self.conditions.iter().cloned()).collect(),
            success: puts.chain(first.clone()).collect(),
            failure: reads.chain(first).collect(),
        }
    }

    /// Writes the keys again, if they are `unchanged`: whoever wants to remove them as they were leaves them
    /// alone then. Gives the new modification, `None` if one had changed.
    async fn rewrite(&self, unchanged: Vec<Compare>) -> Result<Option<i64>, ProposeError> {
        let put = |spot: &Spot| {
            op(Request::RequestPut(PutRequest {
                key: spot.key.clone(),
                value: self.value.clone().unwrap_or_default(),
                lease: self.lease,
                ignore_value: self.value.is_none(),
                ..PutRequest::default()
            }))
        };
        let rewrite = TxnRequest {
            compare: unchanged,
            success: self.spots.iter().map(put).collect(),
            failure: Vec::new(),
        };
        let committed = self.core.propose(&self.caller, rewrite).await?;
        let is_written = committed.response.succeeded;
        Ok(is_written.then_some(committed.revision))
    }
}

impl Looked {
    /// What the transaction found, which was to create so many keys.
    fn of(committed: Committed<TxnResponse>, keys: usize) -> Result<Self, NoPlace> {
        let TxnResponse {
            succeeded,
            responses,
            ..
        } = committed.response;
        let mut found = responses.into_iter().filter_map(|op| match op.response? {
            Answer::ResponseRange(range) => Some(range.kvs.into_iter().next()),
            _ => None,
        });
        let (mut create_revision, mut mod_revision) = (committed.revision, committed.revision);
        if !succeeded {
            let own: Vec<_> = found.by_ref().take(keys).flatten().collect();
            let Some(first) = own.first() else {
                return Err(NoPlace::NotNow);
            };
            let is_one = |key: &KeyValue| key.create_revision == first.create_revision;
            if own.len() < keys || !own.iter().all(is_one) {
                return Err(NoPlace::InLine);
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
