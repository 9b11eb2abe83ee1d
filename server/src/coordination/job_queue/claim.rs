//! Taking jobs: a key beside each, bound to the worker's lease.

use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::response_op::Response as Answer;
use baton_proto::etcdserverpb::{PutRequest, RangeRequest, RequestOp, TxnRequest, TxnResponse};
use baton_proto::log::Caller;
use baton_proto::mvccpb::KeyValue;
use baton_proto::v1 as pb;
use bytes::Bytes;

use super::available::Found;
use super::finish::{End, Fate, Held};
use super::ticket::Ticket;
use super::{MOST, Queue, nested, pairs, told};
use crate::base::core_thread::patient;
use crate::coordination::Coordinator;
use crate::coordination::wait_queue::{self, Stay, if_created, op};
use crate::rpc::error::RpcError;

/// Who takes jobs.
#[derive(Clone, Debug)]
pub(crate) struct Worker {
    pub caller: Caller,
    pub lease: i64,
    /// What others see of it.
    pub value: Bytes,
    /// A job that was tried so often before is dead.
    pub attempts: Option<u32>,
}

/// A job that a worker has for as long as its claim exists. Dropped, it is given back.
#[derive(Debug)]
pub(crate) struct Taken {
    pub claim: Bytes,
    pub job: pb::Job,
    pub stay: Stay,
}

/// What a claim was answered with.
struct Claimed {
    content: Bytes,
    ticket: Ticket,
    /// So many workers before this one gave no account of the job.
    silent: u32,
    /// What was to be seen of the last of them.
    last: String,
    is_noted: bool,
}

impl Queue {
    /// Takes the first free jobs, at most so many. There are none if none is free.
    ///
    /// Where it stays unknown what became of the claims, they end with the lease.
    pub(crate) async fn take(
        &self,
        coordinator: &Coordinator,
        worker: &Worker,
        most: usize,
    ) -> Result<Vec<Taken>, RpcError> {
        loop {
            self.free_due(coordinator, &worker.caller).await?;
            let chosen = self.choose(coordinator, most);
            if chosen.found.is_empty() {
                return Ok(Vec::new());
            }
            // It goes on without the call, for nobody else would give back what a client that has just gone away gets.
            let (queue, for_claim, worker) = (self.clone(), coordinator.clone(), worker.clone());
            let claiming = tokio::spawn(patient(async move {
                queue.claim(&for_claim, &worker, &chosen.found).await
            }));
            let (taken, count) = claiming.await.map_err(|_| RpcError::Stopped)??;
            coordinator.taking.took(count);
            // Where others were faster there are fewer jobs now: this comes to an end.
            if !taken.is_empty() {
                return Ok(taken);
            }
        }
    }

    /// Takes over the jobs that the worker's lease has claimed after this revision.
    pub(crate) async fn resume(
        &self,
        coordinator: &Coordinator,
        worker: &Worker,
        since: i64,
    ) -> Result<Vec<Taken>, RpcError> {
        let is_later = |found: &Found| found.claimed_at > since;
        self.go_on(coordinator, worker, MOST, is_later).await
    }

    /// Takes over the job that the worker's lease has with this fencing token, if it has it.
    pub(crate) async fn resume_one(
        &self,
        coordinator: &Coordinator,
        worker: &Worker,
        fencing_token: i64,
    ) -> Result<Option<Taken>, RpcError> {
        let is_it = |found: &Found| found.claimed_at == fencing_token;
        Ok(self.go_on(coordinator, worker, 1, is_it).await?.pop())
    }

    async fn go_on(
        &self,
        coordinator: &Coordinator,
        worker: &Worker,
        most: usize,
        is_wanted: impl Fn(&Found) -> bool,
    ) -> Result<Vec<Taken>, RpcError> {
        let mut found: Vec<Found> = {
            let state = coordinator.core.state().read();
            let keys = state.lease(worker.lease).map(|lease| &lease.keys);
            let ids = keys
                .into_iter()
                .flatten()
                .filter_map(|key| self.id("claim", key));
            ids.filter_map(|id| self.found_by_id(&state, id))
                .filter(is_wanted)
                .take(most)
                .collect()
        };
        if found.is_empty() {
            return Ok(Vec::new());
        }
        found.sort();
        // The call that claimed them may be on another member, and about to give them back.
        let claims = found.iter().map(|found| self.key("claim", &found.id));
        let line = &coordinator.line;
        line.take_over(claims, worker.lease).await?;
        let (taken, _) = self.claim(coordinator, worker, &found).await?;
        Ok(taken)
    }

    /// Claims those of these jobs that are as they were found. Tells too how many there were: some may have been tried too often.
    async fn claim(
        &self,
        coordinator: &Coordinator,
        worker: &Worker,
        wanted: &[Found],
    ) -> Result<(Vec<Taken>, usize), RpcError> {
        let claims = wanted.iter().map(|found| self.claiming(worker, found));
        let txn = TxnRequest {
            success: claims.collect(),
            ..TxnRequest::default()
        };
        let committed = coordinator.core.propose(&worker.caller, txn).await?;
        let mut taken = Vec::new();
        let mut count = 0;
        for (at, found) in wanted.iter().enumerate() {
            let claimed = nested(&committed.response, at);
            let Some(claimed) = claimed.and_then(|answer| claimed_by(answer, found)) else {
                continue;
            };
            count += 1;
            let token = match found.claimed_at {
                0 => committed.revision,
                claimed_at => claimed_at,
            };
            let key = self.key("claim", &found.id);
            let claim = wait_queue::Claim {
                create_revision: token,
                mod_revision: committed.revision,
                held_before: false,
            };
            let stay = coordinator.line.own(&key, claim);
            let failures = claimed.ticket.failures + claimed.silent;
            if worker.attempts.is_some_and(|attempts| failures >= attempts) && found.claimed_at == 0
            {
                self.give_up(coordinator, worker, found, token, claimed)
                    .await?;
                stay.keep();
                continue;
            }
            let job = told(found.id.clone(), claimed.content, claimed.ticket);
            taken.push(Taken {
                claim: key,
                job: pb::Job {
                    fencing_token: token,
                    attempt: failures + 1,
                    ..job
                },
                stay,
            });
        }
        Ok((taken, count))
    }

    /// Claims a job if it is as it was found.
    fn claiming(&self, worker: &Worker, found: &Found) -> RequestOp {
        let claim = self.key("claim", &found.id);
        let attempt = self.key("attempt", &found.id);
        let put = |key: &Bytes, lease, prev_kv| {
            op(Request::RequestPut(PutRequest {
                key: key.clone(),
                value: worker.value.clone(),
                lease,
                prev_kv,
                ..PutRequest::default()
            }))
        };
        let read = |key: Bytes| {
            op(Request::RequestRange(RangeRequest {
                key,
                ..RangeRequest::default()
            }))
        };
        let is_counted = worker.attempts.is_some() && found.claimed_at == 0;
        let mut success = vec![
            put(&claim, worker.lease, false),
            match is_counted {
                true => put(&attempt, 0, true),
                false => read(attempt),
            },
            read(found.key.clone()),
        ];
        if !found.is_plain {
            success.push(read(self.key("body", &found.id)));
        }
        op(Request::RequestTxn(TxnRequest {
            compare: vec![
                if_created(&found.key, found.create_revision),
                if_created(&claim, found.claimed_at),
            ],
            success,
            failure: Vec::new(),
        }))
    }

    /// A job that was tried as often as it may be, and whose last worker did not say why it failed.
    async fn give_up(
        &self,
        coordinator: &Coordinator,
        worker: &Worker,
        found: &Found,
        fencing_token: i64,
        claimed: Claimed,
    ) -> Result<(), RpcError> {
        let Claimed {
            ticket,
            silent,
            last,
            ..
        } = claimed;
        let who = match &last[..] {
            "" => String::new(),
            last => format!(", the last of them {last}"),
        };
        let reason = match (silent, &ticket.error) {
            (0, Some(error)) => error.clone(),
            _ => format!("{silent} workers in a row died with it or lost their session{who}"),
        };
        let fate = Fate::Dead(ticket.failed(ticket.failures + silent, &reason).died());
        let held = Held {
            id: found.id.clone(),
            fencing_token,
            content: (found.is_plain).then_some(claimed.content),
            is_noted: claimed.is_noted,
            ticket,
        };
        let end = End {
            held,
            fate,
            results: Vec::new(),
        };
        self.end(coordinator, &worker.caller, vec![end], |_| ())
            .await
            .map(drop)
    }
}

/// `None` if the job or its claim had changed.
fn claimed_by(answer: &TxnResponse, found: &Found) -> Option<Claimed> {
    let answer = Some(answer).filter(|answer| answer.succeeded)?;
    let job: &KeyValue = pairs(answer, 2).first()?;
    let attempt = match answer.responses.get(1)?.response.as_ref()? {
        Answer::ResponsePut(put) => (true, put.prev_kv.as_ref()),
        _ => (false, pairs(answer, 1).first()),
    };
    let (is_put, before) = attempt;
    // The worker itself counts when it takes the job over.
    let silent = before.map_or(0, |before| {
        before.version - i64::from(before.mod_revision == found.claimed_at)
    });
    let (content, ticket) = match found.is_plain {
        true => (job.value.clone(), Ticket::default()),
        false => {
            let body = pairs(answer, 3).first();
            let content = body.map(|body| body.value.clone()).unwrap_or_default();
            (content, Ticket::decode(&job.value))
        }
    };
    Some(Claimed {
        content,
        ticket,
        silent: u32::try_from(silent).unwrap_or(u32::MAX),
        last: before.map_or_else(String::new, |before| {
            String::from_utf8_lossy(&before.value).into_owned()
        }),
        is_noted: is_put || before.is_some(),
    })
}
