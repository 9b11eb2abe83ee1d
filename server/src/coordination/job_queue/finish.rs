//! What becomes of a job that somebody has: one transaction, done only while they have it.

use std::time::Duration;

use baton_proto::etcdserverpb::compare::{CompareResult, TargetUnion};
use baton_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::{Compare, RangeRequest, RequestOp, TxnRequest};
use baton_proto::log::Caller;
use baton_proto::mvccpb::KeyValue;
use baton_proto::v1 as pb;
use baton_proto::v1::job_result;
use bytes::Bytes;
use prost::Message;

use super::push::put;
use super::ticket::{self, Ticket, millis};
use super::{MOST, Queue, all, is_id, pairs, read};
use crate::base::chaos::{Mutant, planted};
use crate::coordination::Coordinator;
use crate::coordination::dedup::{noting, part};
use crate::coordination::wait_queue::{self, if_created, op};
use crate::core::scan;
use crate::rpc::error::RpcError;

const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(600);

/// A job that somebody has.
#[derive(Debug)]
pub(super) struct Held {
    pub id: String,
    pub fencing_token: i64,
    /// That of a plain job, if it is needed.
    pub content: Option<Bytes>,
    /// There is a key that says that it was begun.
    pub is_noted: bool,
    pub ticket: Ticket,
}

/// What becomes of it.
#[derive(Debug)]
pub(super) enum Fate {
    Done,
    /// It is free again at this time.
    Later(u64, Ticket),
    Dead(Ticket),
}

/// The end of a claim.
#[derive(Debug)]
pub(super) struct End {
    pub held: Held,
    pub fate: Fate,
    pub results: Vec<RequestOp>,
}

/// What follows in a group when its first job leaves.
struct Successor {
    next: Option<KeyValue>,
    is_still: Compare,
}

impl Queue {
    /// Acknowledges jobs, and writes what they result in. Returns the ids of those that nobody has with these fencing tokens.
    pub(crate) async fn acknowledge(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        jobs: Vec<pb::DoneJob>,
    ) -> Result<Vec<String>, RpcError> {
        self.check(coordinator, caller)?;
        let mut lost = Vec::new();
        for (number, jobs) in jobs.chunks(MOST).enumerate() {
            let caller = part(caller, number);
            let some = self.acknowledge_some(coordinator, &caller, jobs);
            lost.extend(coordinator.once(&caller, some).await?.lost);
        }
        Ok(lost)
    }

    async fn acknowledge_some(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        jobs: &[pb::DoneJob],
    ) -> Result<pb::AcknowledgeJobsResponse, RpcError> {
        let mut ends = Vec::new();
        let mut lost = Vec::new();
        for job in jobs {
            let held = self.held(coordinator, caller, &job.id, job.fencing_token);
            match held.await {
                Ok((held, _)) => ends.push(End {
                    held,
                    fate: Fate::Done,
                    results: job.results.iter().cloned().map(written).collect(),
                }),
                Err(RpcError::JobNotHeld) if planted(Mutant::LostUnsaid) => {}
                Err(RpcError::JobNotHeld) => lost.push(job.id.clone()),
                Err(error) => return Err(error),
            }
        }
        let answer = |ended: &[String]| pb::AcknowledgeJobsResponse {
            lost: lost.iter().chain(ended).cloned().collect(),
        };
        let ended = self.end(coordinator, caller, ends, answer).await?;
        Ok(answer(&ended))
    }

    /// Says that a job failed.
    pub(crate) async fn fail(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        request: &pb::FailJobRequest,
    ) -> Result<pb::FailJobResponse, RpcError> {
        self.check(coordinator, caller)?;
        let (id, token) = (&request.id, request.fencing_token);
        let (mut held, attempt) = self.held(coordinator, caller, id, token).await?;
        if held.content.is_some() {
            let job = read(coordinator, caller, &self.key("job", id)).await?;
            held.content = Some(job.ok_or(RpcError::JobNotHeld)?.value);
        }
        let ticket = held.ticket.failed(attempt, &request.reason);
        let is_dead = request.attempts > 0 && attempt >= request.attempts;
        let (fate, answer) = if is_dead {
            let answer = pb::FailJobResponse {
                dead: true,
                retry_ms: 0,
            };
            (Fate::Dead(ticket.died()), answer)
        } else {
            let retry_ms = request.retry_ms.unwrap_or_else(|| {
                let doubled = FIRST_PAUSE.saturating_mul(1 << (attempt - 1).min(30));
                // From three quarters of it to five, so that jobs that failed together do not come back together.
                let part = coordinator.rpc.lease_ids.draw().unsigned_abs() % 512;
                millis(doubled.min(LONGEST_PAUSE)) * (768 + part) / 1024
            });
            let time = ticket::now().saturating_add(retry_ms);
            let answer = pb::FailJobResponse {
                dead: false,
                retry_ms,
            };
            (Fate::Later(time, ticket), answer)
        };
        let end = End {
            held,
            fate,
            results: Vec::new(),
        };
        let ended = self.end(coordinator, caller, vec![end], |_| answer);
        match ended.await?.is_empty() {
            true => Ok(answer),
            false => Err(RpcError::JobNotHeld),
        }
    }

    /// Gives a job back to its old place.
    pub(crate) async fn give_back(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        id: &str,
        fencing_token: i64,
    ) -> Result<(), RpcError> {
        self.check(coordinator, caller)?;
        let (held, _) = self.held(coordinator, caller, id, fencing_token).await?;
        let claim = self.key("claim", id);
        let mut txn = wait_queue::delete_if_created(&claim, fencing_token);
        if held.is_noted {
            txn.success
                .push(wait_queue::delete(&self.key("attempt", id)));
        }
        match coordinator.rpc.write(caller, txn).await?.succeeded {
            true => Ok(()),
            false => Err(RpcError::JobNotHeld),
        }
    }

    /// The job that somebody has with this fencing token, and which attempt at it that is.
    async fn held(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        id: &str,
        fencing_token: i64,
    ) -> Result<(Held, u32), RpcError> {
        // A revision of 0 would be that of a missing key.
        if !is_id(id) || fencing_token <= 0 {
            return Err(RpcError::JobNotHeld);
        }
        let core = &coordinator.core;
        let (claim, attempt) = (self.key("claim", id), self.key("attempt", id));
        let is_held = || core.state().read().create_revision(&claim) == Some(fencing_token);
        if !is_held() {
            // Another member may know more.
            core.read_barrier().await?;
            if !is_held() {
                return Err(RpcError::JobNotHeld);
            }
        }
        let (is_plain, is_noted) = {
            let state = core.state().read();
            let is_there = |key: &Bytes| state.create_revision(key).is_some();
            (is_there(&self.key("job", id)), is_there(&attempt))
        };
        let ticket = match is_plain {
            true => Ticket::default(),
            false => {
                let item = read(coordinator, caller, &self.key("item", id)).await?;
                Ticket::decode(&item.ok_or(RpcError::JobNotHeld)?.value)
            }
        };
        let begun = match is_noted {
            true => read(coordinator, caller, &attempt).await?,
            false => None,
        };
        // Whoever has it may have written that down, or only those before it did.
        let begun = begun.map_or(1, |note| {
            note.version + i64::from(note.mod_revision != fencing_token)
        });
        let attempt = ticket.failures + u32::try_from(begun).unwrap_or(u32::MAX);
        let held = Held {
            id: id.to_owned(),
            fencing_token,
            content: is_plain.then(Bytes::new),
            is_noted,
            ticket,
        };
        Ok((held, attempt))
    }

    /// Ends claims, all in one transaction. Returns the ids of those that were lost, of which nothing was done. `answer` is
    /// what the call says then.
    pub(super) async fn end<A: Message>(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        mut ends: Vec<End>,
        answer: impl Fn(&[String]) -> A,
    ) -> Result<Vec<String>, RpcError> {
        let mut lost = Vec::new();
        while !ends.is_empty() {
            let mut txn = TxnRequest::default();
            for End { held, .. } in &ends {
                let claim = self.key("claim", &held.id);
                txn.compare.push(if_created(&claim, held.fencing_token));
                txn.failure.push(op(Request::RequestRange(RangeRequest {
                    key: claim,
                    keys_only: true,
                    ..RangeRequest::default()
                })));
            }
            for end in &ends {
                let successor = self.successor(coordinator, caller, end).await?;
                txn.compare
                    .extend(successor.iter().map(|successor| successor.is_still.clone()));
                txn.success.push(op(Request::RequestTxn(TxnRequest {
                    success: self.leave(end, successor),
                    ..TxnRequest::default()
                })));
            }
            let caller = noting(caller, &answer(&lost));
            let answer = coordinator.rpc.write(&caller, txn).await?;
            if answer.succeeded {
                break;
            }
            let mut at = 0..;
            ends.retain(|End { held, .. }| {
                let claim = at.next().and_then(|at| pairs(&answer, at).first());
                let is_held =
                    claim.is_some_and(|claim| claim.create_revision == held.fencing_token);
                if !is_held {
                    lost.push(held.id.clone());
                }
                is_held
            });
            // If none was lost, another job came into one of the groups.
        }
        Ok(lost)
    }

    async fn successor(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        end: &End,
    ) -> Result<Option<Successor>, RpcError> {
        let Some(group) = &end.held.ticket.group else {
            return Ok(None);
        };
        if matches!(end.fate, Fate::Later(..)) {
            return Ok(None);
        }
        let directory = self.range(&format!("group/{group}"));
        // The job that ends, and the next.
        let first = RangeRequest {
            limit: 2,
            sort_order: SortOrder::Ascend.into(),
            sort_target: SortTarget::Create.into(),
            ..all(&directory)
        };
        let (range, seen) = scan::range(&coordinator.core, caller, &first).await?;
        let own = self.member(group, &end.held.id);
        let next = range.kvs.into_iter().find(|member| member.key != own);
        let is_still = match &next {
            Some(next) => if_created(&next.key, next.create_revision),
            None => {
                let (start, range_end) = directory.bounds_on_wire();
                Compare {
                    result: CompareResult::Less.into(),
                    target_union: Some(TargetUnion::CreateRevision(seen + 1)),
                    range_end,
                    ..if_created(&start, 0)
                }
            }
        };
        Ok(Some(Successor { next, is_still }))
    }

    fn leave(&self, end: &End, successor: Option<Successor>) -> Vec<RequestOp> {
        let End {
            held,
            fate,
            results,
        } = end;
        let Held { id, ticket, .. } = held;
        let delete = |what: &str| wait_queue::delete(&self.key(what, id));
        let mut ops = vec![delete("claim")];
        if held.is_noted {
            ops.push(delete("attempt"));
        }
        let is_done = matches!(fate, Fate::Done);
        if let Some(content) = &held.content {
            ops.push(delete("job"));
            if !is_done {
                ops.push(put(self.key("body", id), content.clone()));
            }
        } else {
            ops.push(delete("item"));
            if is_done {
                ops.push(delete("body"));
            }
        }
        ops.extend_from_slice(results);
        match fate {
            Fate::Later(time, ticket) => {
                let tail = id.replacen('/', "-", 1);
                let later = self.key("later", &format!("{time:014}-{tail}"));
                ops.push(put(later, ticket.encode().into()));
                return ops;
            }
            Fate::Dead(ticket) => ops.push(put(self.key("dead", id), ticket.encode().into())),
            Fate::Done => {}
        }
        if let Some(key) = &ticket.key {
            ops.push(wait_queue::delete(&self.key("dedup", key)));
        }
        if let (Some(group), Some(successor)) = (&ticket.group, successor) {
            ops.push(wait_queue::delete(&self.member(group, id)));
            let directory = format!("{}/", self.directory(&format!("group/{group}")));
            if let Some(next) = successor.next
                && let Some(tail) = next.key.strip_prefix(directory.as_bytes())
            {
                let id = String::from_utf8_lossy(tail).replacen('-', "/", 1);
                ops.push(put(self.key("item", &id), next.value));
            }
        }
        ops
    }
}

/// What a job results in.
fn written(result: pb::JobResult) -> RequestOp {
    let value = match result.content {
        Some(job_result::Content::Text(text)) => text.into(),
        Some(job_result::Content::Data(data)) => data,
        None => Bytes::new(),
    };
    put(result.key.into(), value)
}
