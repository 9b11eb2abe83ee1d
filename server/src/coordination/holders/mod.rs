//! Who holds something, who waits for it, and what others can do about that.

use baton_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::response_op::Response as Answer;
use baton_proto::etcdserverpb::{PutRequest, RangeRequest, TxnRequest};
use baton_proto::log::Caller;
use baton_proto::mvccpb::KeyValue;
use baton_proto::v1 as pb;
use baton_state_machine::KeyRange;
use bytes::Bytes;

use super::Coordinator;
use super::dedup::noting;
use super::wait_queue::{
    self, READERS, Spot, Wait, if_created, limit_of, op, permits_of, priority_of, put_again,
    put_if_created,
};
use super::{check_lock, check_name};
use crate::core::admission::txn_cost;
use crate::core::proposal::ITSELF;
use crate::core::scan;
use crate::rpc::error::RpcError;

/// Requests to release that are written together.
const ASKED_TOGETHER: usize = 100;

/// Those of a line of whom `why` tells more.
const SHOWN_MAX: usize = 100;

/// What one can stand in line for, as requests name it.
pub(crate) enum Of {
    Lock(String),
    Election(String),
    Semaphore(String),
}

macro_rules! of {
    ($($request:ident)*) => {$(
        impl From<Option<pb::$request::Of>> for Of {
            fn from(of: Option<pb::$request::Of>) -> Self {
                match of {
                    Some(pb::$request::Of::Lock(name)) => Self::Lock(name),
                    Some(pb::$request::Of::Election(name)) => Self::Election(name),
                    Some(pb::$request::Of::Semaphore(name)) => Self::Semaphore(name),
                    // Queues, of which only `Why` knows, have more than a line.
                    _ => Self::Lock(String::new()),
                }
            }
        }
    )*};
}

of! { line_request release_request ask_to_release_request proclaim_request check_fence_request why_request }

/// The name of a semaphore, which is a part of keys.
pub(crate) fn check_semaphore(name: String) -> Result<String, RpcError> {
    match name.is_empty() || name.contains('/') {
        true => Err(RpcError::InvalidSemaphore),
        false => Ok(name),
    }
}

/// A line as of one revision.
pub(crate) struct Standing {
    /// What the recipes call it.
    pub(crate) name: String,
    /// First come first. One that stands there with two keys is there once.
    pub(crate) pairs: Vec<KeyValue>,
    /// So many at the front hold it.
    pub(crate) holders: usize,
    /// Of a semaphore.
    limit: Option<u32>,
}

impl Of {
    /// What the recipes call it, and the directory of its line.
    fn line(self) -> Result<(String, KeyRange, bool), RpcError> {
        let exclusive = |name: String| {
            let directory = KeyRange::directory(name.as_bytes());
            (name, directory, false)
        };
        Ok(match self {
            Self::Lock(name) => exclusive(check_lock(name)?),
            Self::Election(name) => exclusive(check_name(name)?),
            Self::Semaphore(name) => {
                let semaphore = wait_queue::semaphore(&check_semaphore(name)?);
                let directory = KeyRange::directory(format!("{semaphore}/line").as_bytes());
                (semaphore, directory, true)
            }
        })
    }
}

fn is_reader(name: &str, key: &[u8]) -> bool {
    let below = key.strip_prefix(name.as_bytes());
    let below = below.and_then(|key| key.strip_prefix(b"/"));
    below.is_some_and(|key| key.starts_with(READERS.as_bytes()))
}

impl Standing {
    pub(crate) async fn read(
        coordinator: &Coordinator,
        caller: &Caller,
        of: Of,
    ) -> Result<Self, RpcError> {
        let core = &coordinator.core;
        let (name, directory, is_semaphore) = of.line()?;
        core.read_barrier().await?;
        let limit = match is_semaphore {
            true => scan::pair(core, &wait_queue::limit_key(&name)).await?,
            false => None,
        };
        let limit = limit.map(|limit| limit_of(&limit.value)).transpose()?;
        let (key, range_end) = directory.bounds_on_wire();
        let all = RangeRequest {
            key,
            range_end,
            sort_order: SortOrder::Ascend.into(),
            sort_target: SortTarget::Create.into(),
            ..RangeRequest::default()
        };
        let (range, _) = scan::range(core, caller, &all).await?;
        let mut standing = Self {
            name,
            pairs: range.kvs,
            holders: 0,
            limit: is_semaphore.then_some(limit.unwrap_or_default()),
        };
        standing.count();
        Ok(standing)
    }

    /// The same for those who may stand there, too.
    async fn to_change(
        coordinator: &Coordinator,
        caller: &Caller,
        of: Of,
    ) -> Result<Self, RpcError> {
        let standing = Self::read(coordinator, caller, of).await?;
        let line = Bytes::from(format!("{}/", standing.name));
        let state = coordinator.core.state().read();
        state.may_write(Some(caller), &line)?;
        drop(state);
        Ok(standing)
    }

    fn count(&mut self) {
        let Self { name, pairs, .. } = self;
        let Some(limit) = self.limit else {
            // Who writes may have a place among the readers, too, for when it stops writing.
            let place = |pair: &KeyValue| (pair.create_revision, pair.lease);
            let is_reader = |pair: &KeyValue| is_reader(name, &pair.key);
            let writers = pairs.iter().filter(|pair| !is_reader(pair)).map(place);
            let writers: Vec<_> = writers.collect();
            pairs.retain(|pair| !is_reader(pair) || writers.binary_search(&place(pair)).is_err());
            let readers = pairs.iter().take_while(|pair| is_reader(pair)).count();
            self.holders = readers.max(usize::from(!pairs.is_empty()));
            return;
        };
        let mut taken = 0;
        let has_permits = |pair: &&KeyValue| {
            taken += u64::from(permits_of(&pair.key));
            taken <= u64::from(limit)
        };
        let within = pairs.iter().take_while(has_permits).count();
        // They are in front, and the last of them may have told that it is one, before the limit was lowered.
        let told = pairs.iter().rposition(|pair| pair.version > 1);
        self.holders = within.max(told.map_or(0, |last| last + 1));
    }

    fn place(&self, pair: &KeyValue, holds: bool) -> pb::Place {
        pb::Place {
            fencing_token: pair.create_revision,
            session: pair.lease,
            value: String::from_utf8_lossy(&pair.value).replace('\u{fffd}', "?"),
            holds,
            read: self.limit.is_none() && is_reader(&self.name, &pair.key),
            permits: self.limit.map_or(0, |_| permits_of(&pair.key)),
            ..pb::Place::default()
        }
    }

    pub(crate) fn into_answer(self, candidates: Vec<pb::Place>) -> pb::LineResponse {
        let places = self.pairs.iter().enumerate();
        pb::LineResponse {
            places: places
                .map(|(at, pair)| self.place(pair, at < self.holders))
                .collect(),
            candidates,
            limit: self.limit.unwrap_or_default(),
        }
    }

    /// The keys of the place with this token.
    fn keys(&self, fencing_token: i64) -> impl Iterator<Item = &Bytes> {
        let own = self.pairs.iter();
        own.filter(move |pair| pair.create_revision == fencing_token)
            .map(|pair| &pair.key)
    }
}

/// Those who wait to lead with a priority, the next one first.
async fn candidates(
    coordinator: &Coordinator,
    caller: &Caller,
    election: &str,
) -> Result<Vec<KeyValue>, RpcError> {
    let directory = KeyRange::directory(wait_queue::candidates(election).as_bytes());
    let (key, range_end) = directory.bounds_on_wire();
    let all = RangeRequest {
        key,
        range_end,
        ..RangeRequest::default()
    };
    let (range, _) = scan::range(&coordinator.core, caller, &all).await?;
    let mut found = range.kvs;
    found.sort_by_key(|pair| (priority_of(&pair.key), pair.create_revision));
    Ok(found)
}

impl Coordinator {
    /// Who stands in line, with the candidates that stand elsewhere.
    pub(crate) async fn standing(
        &self,
        caller: &Caller,
        of: Of,
    ) -> Result<pb::LineResponse, RpcError> {
        let is_election = matches!(of, Of::Election(_));
        let standing = Standing::read(self, caller, of).await?;
        let candidates = match is_election {
            true => self.candidates_of(caller, &standing).await?,
            false => Vec::new(),
        };
        Ok(standing.into_answer(candidates))
    }

    /// Those who wait to lead with a priority. Without a right to look there, there are none.
    async fn candidates_of(
        &self,
        caller: &Caller,
        election: &Standing,
    ) -> Result<Vec<pb::Place>, RpcError> {
        let waiting = match candidates(self, caller, &election.name).await {
            Err(RpcError::PermissionDenied) => Vec::new(),
            found => found?,
        };
        let candidate = |pair: &KeyValue| pb::Place {
            priority: priority_of(&pair.key).map(u32::from),
            ..election.place(pair, false)
        };
        Ok(waiting.iter().map(candidate).collect())
    }

    /// Who holds something and waits for it, and who waits for whom elsewhere.
    pub(crate) async fn why(&self, caller: &Caller, of: Of) -> Result<pb::WhyResponse, RpcError> {
        let standing = Standing::read(self, caller, of).await?;
        let line = &self.line;
        let since_ms = |revision| line.since(revision).as_millis();
        let since_ms = |revision| u64::try_from(since_ms(revision)).unwrap_or(u64::MAX);
        let shown = standing.pairs.iter().take(SHOWN_MAX);
        let places = shown.enumerate().map(|(at, pair)| {
            let mut since = pair.create_revision;
            if at == 0 && standing.limit.is_none() {
                let directory = KeyRange::directory(standing.name.as_bytes());
                since = line.first_since(&directory, since);
            }
            pb::Place {
                since_ms: since_ms(since),
                ..standing.place(pair, at < standing.holders)
            }
        });
        let mut places: Vec<_> = places.collect();
        // Who names a lock may mean an election.
        let candidates = match standing.limit {
            None => self.candidates_of(caller, &standing).await?,
            Some(_) => Vec::new(),
        };
        let candidates = candidates.into_iter().take(SHOWN_MAX - places.len());
        places.extend(candidates.map(|place| pb::Place {
            since_ms: since_ms(place.fencing_token),
            ..place
        }));
        self.with_waits(caller, places, &standing.name).await
    }

    /// Places in the line for `name`, with what their sessions wait for elsewhere, who waits for what they have there, and so on.
    pub(crate) async fn with_waits(
        &self,
        caller: &Caller,
        places: Vec<pb::Place>,
        name: &str,
    ) -> Result<pb::WhyResponse, RpcError> {
        let sessions: Vec<i64> = places.iter().map(|place| place.session).collect();
        let mut waits = Vec::new();
        for wait in self.line.waits_around(&sessions, name).await? {
            // Without a right to see it, it is not there.
            waits.extend(self.wait(caller, &wait).await);
        }
        let mut deadlock = Vec::new();
        for wait in self.line.deadlock(&sessions).await?.unwrap_or_default() {
            let hidden = pb::Wait {
                session: wait.session,
                behind: wait.behind,
                ..pb::Wait::default()
            };
            deadlock.push(self.wait(caller, &wait).await.unwrap_or(hidden));
        }
        Ok(pb::WhyResponse {
            places,
            waits,
            deadlock,
        })
    }

    /// `None` if the caller may not see it.
    async fn wait(&self, caller: &Caller, wait: &Wait) -> Option<pb::Wait> {
        let own = RangeRequest {
            key: wait.key.clone(),
            ..RangeRequest::default()
        };
        let (range, _) = scan::range(&self.core, caller, &own).await.ok()?;
        let value = range.kvs.first().map(|pair| &pair.value[..]);
        Some(pb::Wait {
            session: wait.session,
            value: String::from_utf8_lossy(value.unwrap_or_default()).into_owned(),
            name: wait.name.clone(),
            behind: wait.behind,
        })
    }

    /// Whether there was such a place in line.
    pub(crate) async fn free(
        &self,
        caller: &Caller,
        of: Of,
        fencing_token: i64,
    ) -> Result<pb::ReleaseResponse, RpcError> {
        let core = &self.core;
        let (name, directory, is_semaphore) = of.line()?;
        core.state()
            .read()
            .may_write(Some(caller), directory.start())?;
        if fencing_token <= 0 {
            return Ok(pb::ReleaseResponse { released: false });
        }
        // One that writes may have two keys.
        let own = RangeRequest {
            min_create_revision: fencing_token,
            max_create_revision: fencing_token,
            keys_only: true,
            limit: 0,
            ..wait_queue::first_created(&directory)
        };
        core.read_barrier().await?;
        let (range, _) = scan::range(core, caller, &own).await?;
        if range.kvs.is_empty() {
            return Ok(pb::ReleaseResponse { released: false });
        }
        let keys = || range.kvs.iter().map(|pair| &pair.key);
        let slots = is_semaphore.then(|| format!("{name}/slots/{fencing_token}").into());
        let txn = TxnRequest {
            compare: keys().map(|key| if_created(key, fencing_token)).collect(),
            success: keys().chain(&slots).map(wait_queue::delete).collect(),
            failure: Vec::new(),
        };
        let caller = noting(caller, &pb::ReleaseResponse { released: true });
        let released = self.rpc.write(&caller, txn).await?.succeeded;
        Ok(pb::ReleaseResponse { released })
    }

    /// Tells the holders that somebody would like to have what they hold.
    pub(crate) async fn ask_to_release(
        &self,
        caller: &Caller,
        of: Of,
        reason: String,
        fencing_token: i64,
    ) -> Result<pb::AskToReleaseResponse, RpcError> {
        let standing = Standing::to_change(self, caller, of).await?;
        let holders = standing.pairs.iter().take(standing.holders);
        let is_meant = |pair: &&KeyValue| {
            pair.lease != 0 && (fencing_token == 0 || pair.create_revision == fencing_token)
        };
        let holders: Vec<_> = holders.filter(is_meant).collect();
        let ask = |holder: &&KeyValue| {
            // It goes with the holder's session.
            let put = Request::RequestPut(PutRequest {
                key: wait_queue::release_request(&standing.name, holder.lease),
                value: reason.clone().into(),
                lease: holder.lease,
                ..PutRequest::default()
            });
            op(Request::RequestTxn(TxnRequest {
                compare: vec![if_created(&holder.key, holder.create_revision)],
                success: vec![op(put)],
                failure: Vec::new(),
            }))
        };
        let mut asked = 0;
        for some in holders.chunks(ASKED_TOGETHER) {
            let txn = TxnRequest {
                success: some.iter().map(ask).collect(),
                ..TxnRequest::default()
            };
            self.rpc.admission.space(txn_cost(&txn)).await?;
            self.rpc.admission.backlog()?;
            let answers = self.core.propose(ITSELF, txn).await?.response.responses;
            let told = answers.iter().filter(
                |answer| matches!(&answer.response, Some(Answer::ResponseTxn(txn)) if txn.succeeded),
            );
            asked += told.count();
        }
        let asked = pb::AskToReleaseResponse {
            asked: u32::try_from(asked).unwrap_or(u32::MAX),
        };
        if caller.call.is_some() {
            // Callers may not write these keys themselves, so the call is remembered by a write of its own, which changes
            // nothing. If this member stops before it, the holders are told twice.
            self.rpc
                .write(&noting(caller, &asked), TxnRequest::default())
                .await?;
        }
        Ok(asked)
    }

    /// Whether somebody holds something with this token.
    pub(crate) async fn is_valid(
        &self,
        caller: &Caller,
        of: Of,
        fencing_token: i64,
    ) -> Result<bool, RpcError> {
        let standing = Standing::read(self, caller, of).await?;
        let mut holders = standing.pairs.iter().take(standing.holders);
        Ok(holders.any(|holder| holder.create_revision == fencing_token))
    }

    pub(crate) async fn set_limit(
        &self,
        caller: &Caller,
        request: pb::SetLimitRequest,
    ) -> Result<(), RpcError> {
        let semaphore = wait_queue::semaphore(&check_semaphore(request.semaphore)?);
        if request.limit == 0 {
            return Err(RpcError::InvalidLimit);
        }
        let put = PutRequest {
            key: wait_queue::limit_key(&semaphore),
            value: request.limit.to_string().into(),
            ..PutRequest::default()
        };
        self.rpc.write(caller, put).await.map(drop)
    }

    /// Changes the value of one who holds or waits.
    pub(crate) async fn proclaim(
        &self,
        caller: &Caller,
        of: Of,
        fencing_token: i64,
        value: String,
    ) -> Result<(), RpcError> {
        let standing = Standing::to_change(self, caller, of).await?;
        let Some(key) = standing.keys(fencing_token).next() else {
            return Err(RpcError::TokenNotFound);
        };
        let put = put_if_created(key, fencing_token, value.into());
        match self.rpc.write(caller, put).await?.succeeded {
            true => Ok(()),
            false => Err(RpcError::TokenNotFound),
        }
    }

    /// Makes a candidate the leader in place of the one with this token. Gives the new one's.
    pub(crate) async fn hand_over(
        &self,
        caller: &Caller,
        request: pb::HandOverRequest,
    ) -> Result<i64, RpcError> {
        use pb::hand_over_request::To;
        let pb::HandOverRequest {
            election,
            fencing_token,
            to,
        } = request;
        if election.is_empty() {
            return Err(RpcError::NoElection);
        }
        let of = Of::Election(election.clone());
        let standing = Standing::to_change(self, caller, of).await?;
        let leader = standing.pairs.first();
        let leader = leader.filter(|leader| leader.create_revision == fencing_token);
        let leader = &leader.ok_or(RpcError::NotLeadersToken)?.key;
        let mut waiting = candidates(self, caller, &election).await?.into_iter();
        let candidate = waiting.find(|candidate| match &to {
            Some(To::Session(session)) => candidate.lease == *session,
            Some(To::Value(value)) => candidate.value == *value,
            None => false,
        });
        let candidate = candidate.ok_or(RpcError::NoSuccessor)?;
        let successor = Spot::alone(election.as_bytes(), candidate.lease);
        let (line, line_end) = successor.directory.bounds_on_wire();
        let mut is_alone = if_created(&line, fencing_token);
        is_alone.range_end = line_end;
        let leads = Request::RequestPut(PutRequest {
            key: successor.key.clone(),
            value: candidate.value,
            lease: candidate.lease,
            ..PutRequest::default()
        });
        let named = put_again(&candidate.key, candidate.create_revision);
        let txn = TxnRequest {
            compare: [is_alone].into_iter().chain(named.compare).collect(),
            success: [wait_queue::delete(leader), op(leads)]
                .into_iter()
                .chain(named.success)
                .collect(),
            failure: Vec::new(),
        };
        let handed = self.rpc.write(caller, txn).await?;
        match handed.header.filter(|_| handed.succeeded) {
            Some(header) => Ok(header.revision),
            None => Err(RpcError::NoSuccessor),
        }
    }
}
