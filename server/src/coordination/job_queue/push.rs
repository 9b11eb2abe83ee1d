//! Putting jobs into a queue.

use std::collections::{BTreeMap, BTreeSet};

use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::{
    Compare, PutRequest, RangeRequest, RequestOp, TxnRequest, TxnResponse,
};
use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use bytes::Bytes;

use super::ticket::{self, Ticket};
use super::{MOST, Queue, nested, pairs};
use crate::base::chaos::{Mutant, planted};
use crate::coordination::Coordinator;
use crate::coordination::dedup::{self, noting, part};
use crate::coordination::wait_queue::{if_created, op};
use crate::rpc::error::RpcError;

const PRIORITY: u32 = 1000;
/// The last moment that a key has room for, in the year 5138.
const LAST: u64 = 99_999_999_999_999;

/// Stands for the number in the ids of jobs where none was pushed. No draw gives it.
const FULL: i64 = 0;

/// A job to be pushed.
#[derive(Debug)]
pub(crate) struct New {
    pub content: Bytes,
    pub priority: Option<u32>,
    pub delay_ms: u64,
    pub group: String,
    pub key: String,
}

/// A job on its way in.
struct Entering {
    priority: u16,
    content: Bytes,
    time: Option<u64>,
    ticket: Ticket,
}

impl Entering {
    fn of(job: New) -> Result<Self, RpcError> {
        let priority = u16::try_from(job.priority.unwrap_or(PRIORITY));
        let priority = priority.map_err(|_| RpcError::InvalidPriority)?;
        if job.group.contains('/') {
            return Err(RpcError::InvalidGroup);
        }
        if job.delay_ms > 0 && !job.group.is_empty() {
            return Err(RpcError::DelayInGroup);
        }
        let time = ticket::now().saturating_add(job.delay_ms).min(LAST);
        Ok(Self {
            priority,
            content: job.content,
            time: (job.delay_ms > 0).then_some(time),
            ticket: Ticket {
                group: Some(job.group).filter(|group| !group.is_empty()),
                key: Some(job.key).filter(|key| !key.is_empty()),
                ..Ticket::default()
            },
        })
    }

    /// One that is the `number`th of its transaction, which has a `unique` number.
    fn id(&self, unique: i64, number: usize) -> String {
        format!("{:05}/{unique:016x}-{number:02}", self.priority)
    }

    fn is_plain(&self) -> bool {
        self.time.is_none() && self.ticket == Ticket::default()
    }
}

/// What one transaction pushes. All of it is decided by what was there before.
#[derive(Default)]
struct Together<'a> {
    /// Of each group, the priority of its jobs, and whether the first of them may turn out not to be new.
    groups: BTreeMap<&'a str, (u16, bool)>,
    keys: BTreeSet<&'a str>,
}

impl<'a> Together<'a> {
    /// Whether a job goes together with the others, and then, whether it is behind another of its group.
    fn add(&mut self, job: &'a Entering) -> Option<bool> {
        let Ticket { group, key, .. } = &job.ticket;
        if let Some(key) = key
            && !self.keys.insert(key)
        {
            return None;
        }
        let Some(group) = group else {
            return Some(false);
        };
        match self.groups.get(&group[..]) {
            None => {
                self.groups.insert(group, (job.priority, key.is_some()));
                Some(false)
            }
            // Those of one revision are in the order of their keys.
            Some((priority, false)) if *priority == job.priority => Some(true),
            Some(_) => None,
        }
    }
}

impl Queue {
    /// Adds jobs behind all others of their priority, in this order.
    pub(crate) async fn push(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        jobs: Vec<New>,
        capacity: u64,
    ) -> Result<Vec<pb::PushJobResponse>, RpcError> {
        let jobs: Result<Vec<Entering>, RpcError> = jobs.into_iter().map(Entering::of).collect();
        let mut jobs = jobs?;
        let mut pushed: Vec<pb::PushJobResponse> = Vec::with_capacity(jobs.len());
        for number in 0.. {
            if jobs.is_empty() {
                break;
            }
            // It counts before the first.
            let capacity = if number == 0 { capacity } else { 0 };
            let caller = part(caller, number);
            let some = self.push_some(coordinator, &caller, &jobs, capacity);
            let (unique, answer) = coordinator.once_or(&caller, dedup::txn, some).await?;
            if unique == FULL {
                return Err(RpcError::QueueFull);
            }
            let some = jobs.drain(..answer.responses.len()).enumerate();
            pushed.extend(some.map(|(at, job)| {
                let other = nested(&answer, at)
                    .filter(|placed| !placed.succeeded)
                    .and_then(|placed| pairs(placed, 0).first());
                match other {
                    Some(other) => pb::PushJobResponse {
                        id: String::from_utf8_lossy(&other.value).into_owned(),
                        existed: true,
                    },
                    None => pb::PushJobResponse {
                        id: job.id(unique, at),
                        existed: false,
                    },
                }
            }));
        }
        Ok(pushed)
    }

    /// Pushes the first jobs, as many as go together. Gives the number that is in their ids, and what became of each; or
    /// [`FULL`] if there is no room.
    async fn push_some(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        jobs: &[Entering],
        capacity: u64,
    ) -> Result<(i64, TxnResponse), RpcError> {
        if capacity > 0 {
            let stats = self.stats(coordinator, caller).await?;
            let has = stats.free + stats.taken + stats.delayed + stats.behind;
            if has + jobs.len() as u64 > capacity {
                let mut answer = TxnResponse::default();
                if !caller.retry_id.is_empty() {
                    // The same call may be on its way by another member, where it found room. Now it comes too late.
                    let nothing = TxnRequest::default();
                    answer = coordinator
                        .rpc
                        .write(&noting(caller, &FULL), nothing)
                        .await?;
                }
                return Ok((FULL, answer));
            }
        }
        let unique = coordinator.rpc.lease_ids.draw();
        let txn = {
            let mut together = Together::default();
            let some = jobs.iter().take(MOST).enumerate();
            let placed = some.map_while(|(number, job)| {
                let is_behind = together.add(job)? && !planted(Mutant::GroupFree);
                Some(self.place(job, &job.id(unique, number), is_behind))
            });
            TxnRequest {
                success: placed.collect(),
                ..TxnRequest::default()
            }
        };
        let answer = coordinator.rpc.write(&noting(caller, &unique), txn).await?;
        Ok((unique, answer))
    }

    /// Puts a job where it belongs.
    fn place(&self, job: &Entering, id: &str, is_behind: bool) -> RequestOp {
        if job.is_plain() {
            return put(self.key("job", id), job.content.clone());
        }
        let ticket: Bytes = job.ticket.encode().into();
        let mut success = vec![put(self.key("body", id), job.content.clone())];
        success.push(match (job.time, &job.ticket.group) {
            (Some(time), _) => {
                let tail = id.replacen('/', "-", 1);
                put(self.key("later", &format!("{time:014}-{tail}")), ticket)
            }
            (None, Some(group)) if is_behind => put(self.member(group, id), ticket),
            (None, _) => self.enter(id, &job.ticket),
        });
        let mut txn = TxnRequest {
            success,
            ..TxnRequest::default()
        };
        if let Some(key) = &job.ticket.key {
            let key = self.key("dedup", key);
            let other = Request::RequestRange(RangeRequest {
                key: key.clone(),
                ..RangeRequest::default()
            });
            txn.compare.push(if_created(&key, 0));
            txn.success.push(put(key, id.to_owned().into()));
            txn.failure.push(op(other));
        }
        op(Request::RequestTxn(txn))
    }

    /// Makes a job free, or has it wait for those of its group.
    pub(super) fn enter(&self, id: &str, ticket: &Ticket) -> RequestOp {
        let value: Bytes = ticket.encode().into();
        let item = put(self.key("item", id), value.clone());
        let Some(group) = &ticket.group else {
            return item;
        };
        let member = put(self.member(group, id), value);
        let (start, end) = self.range(&format!("group/{group}")).bounds_on_wire();
        let is_alone = Compare {
            range_end: end,
            ..if_created(&start, 0)
        };
        op(Request::RequestTxn(TxnRequest {
            compare: vec![is_alone],
            success: vec![member.clone(), item],
            failure: vec![member],
        }))
    }

    /// The key by which a job is in its group.
    pub(super) fn member(&self, group: &str, id: &str) -> Bytes {
        self.key("group", &format!("{group}/{}", id.replacen('/', "-", 1)))
    }
}

pub(super) fn put(key: Bytes, value: Bytes) -> RequestOp {
    op(Request::RequestPut(PutRequest {
        key,
        value,
        ..PutRequest::default()
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entering(priority: u32, group: &str, key: &str) -> Entering {
        let new = New {
            content: Bytes::new(),
            priority: Some(priority),
            delay_ms: 0,
            group: group.to_owned(),
            key: key.to_owned(),
        };
        Entering::of(new).unwrap()
    }

    /// Of these jobs, pushed in this order, which go together with those before them, and whether behind another.
    fn together(jobs: &[Entering]) -> Vec<Option<bool>> {
        let mut together = Together::default();
        jobs.iter().map(|job| together.add(job)).collect()
    }

    #[test]
    fn jobs_of_a_group_go_together_if_the_first_is_certain_to_be_there() {
        let jobs = [
            entering(7, "a", ""),
            entering(7, "a", "k"),
            entering(7, "b", ""),
        ];
        assert_eq!(together(&jobs), [Some(false), Some(true), Some(false)]);
        let may_exist = [entering(7, "a", "k"), entering(7, "a", "")];
        assert_eq!(together(&may_exist), [Some(false), None]);
        let would_overtake = [entering(7, "a", ""), entering(6, "a", "")];
        assert_eq!(together(&would_overtake), [Some(false), None]);
    }

    #[test]
    fn jobs_with_the_same_key_do_not_go_together() {
        let jobs = [entering(7, "", "k"), entering(7, "", "k")];
        assert_eq!(together(&jobs), [Some(false), None]);
    }
}
