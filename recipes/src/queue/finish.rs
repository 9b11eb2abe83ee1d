//! What becomes of a job when its worker gives an account of it: one transaction, done only while the worker has the job.

use baton_client::mvccpb::KeyValue;
use baton_client::pb::compare::CompareResult;
use baton_client::pb::range_request::{SortOrder, SortTarget};
use baton_client::{Compare, Delete, Get, Op, Put, Txn, prefix_end};
use bytes::Bytes;

use super::Inner;
use super::layout::JobId;
use super::ticket::Ticket;
use crate::answers::{pairs, revision};
use crate::once::Once;
use crate::{Error, Fence};

/// A job in a worker's hands, as far as the queue is concerned.
#[derive(Clone, Debug)]
pub(super) struct Held {
    pub id: JobId,
    pub payload: Bytes,
    pub ticket: Ticket,
    /// Its payload is under `job/`, and its ticket nowhere.
    pub is_plain: bool,
    /// This one included.
    pub attempt: u32,
    /// There is a key that says that it was begun.
    pub is_noted: bool,
    pub fence: Fence,
}

/// What becomes of it.
#[derive(Clone, Debug)]
pub(super) enum Fate {
    Done,
    /// It is free again at this time.
    Later(u64, Ticket),
    Dead(Ticket),
}

/// The end of a claim.
#[derive(Debug)]
pub(super) struct End<'a> {
    pub held: &'a Held,
    pub fate: Fate,
    /// Written in the same transaction.
    pub results: &'a [Op],
}

/// What became of several jobs.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Ended {
    /// All as it should, at this revision.
    At(i64),
    /// Nothing: others may have the jobs at these places.
    Lost(Vec<usize>),
}

/// What follows in a group when its first job leaves.
struct Successor {
    group: String,
    next: Option<KeyValue>,
    seen: i64,
}

impl Successor {
    /// Still follows.
    fn compare(&self) -> Compare {
        match &self.next {
            Some(next) => Compare::created_at(&next.key, next.create_revision),
            None => Compare::create_revision(&self.group, CompareResult::Less, self.seen + 1)
                .over(prefix_end(&self.group)),
        }
    }
}

impl Inner {
    /// Ends one claim.
    pub(super) async fn end(&self, held: &Held, fate: Fate) -> Result<Ended, Error> {
        let results = &[];
        let end = End {
            held,
            fate,
            results,
        };
        self.end_all(&[end]).await
    }

    /// Ends claims, all in one transaction, or none.
    pub(super) async fn end_all(&self, ends: &[End<'_>]) -> Result<Ended, Error> {
        loop {
            let successors = self.successors(ends).await?;
            let mut txn = Txn::new();
            for End { held, .. } in ends {
                txn = txn
                    .when(held.fence.compare())
                    .or_else(Get::key(&held.fence.key).keys_only());
            }
            for successor in successors.iter().flatten() {
                txn = txn.when(successor.compare());
            }
            for (end, successor) in ends.iter().zip(&successors) {
                let mut ops = self.leave(end.held, &end.fate, successor.as_ref())?;
                ops.extend_from_slice(end.results);
                // Each of many counts as one operation then.
                txn = match ends.len() {
                    1 => ops.into_iter().fold(txn, Txn::then),
                    _ => txn.then(ops.into_iter().fold(Txn::new(), Txn::then)),
                };
            }
            let answer = match self.lanes.run(self.session(), txn, true).await? {
                Once::Done(at) => return Ok(Ended::At(at)),
                Once::NotDone(answer) => answer,
            };
            let is_lost = |at: &usize| {
                let claim = pairs(&answer, *at).first();
                let created = claim.map_or(0, |claim| claim.create_revision);
                created != ends[*at].held.fence.token.revision()
            };
            let lost: Vec<usize> = (0..ends.len()).filter(is_lost).collect();
            if !lost.is_empty() {
                return Ok(Ended::Lost(lost));
            }
            // Another job came into one of the groups.
        }
    }

    async fn successors(&self, ends: &[End<'_>]) -> Result<Vec<Option<Successor>>, Error> {
        let mut groups = Vec::new();
        let mut txn = Txn::new();
        for End { held, fate, .. } in ends {
            let group = match fate {
                Fate::Later(..) => None,
                Fate::Done | Fate::Dead(_) => held.ticket.group.as_ref(),
            };
            let group = group.map(|group| (self.layout.group(group), *held));
            if let Some((all, _)) = &group {
                // The job that ends, and the next.
                let first = Get::prefix(all).sort(SortTarget::Create, SortOrder::Ascend);
                txn = txn.then(first.limit(2));
            }
            groups.push(group);
        }
        if txn.request.success.is_empty() {
            return Ok(groups.into_iter().map(|_| None).collect());
        }
        let answer = self
            .session()
            .txn_until_answered("to look for the next of a group", &txn)
            .await?;
        let mut read = 0..;
        let successors = groups.into_iter().map(|group| {
            let (all, held) = group?;
            let own = held.ticket.group.as_ref()?;
            let own = self.layout.member(own, &held.id);
            let found = pairs(&answer, read.next()?);
            Some(Successor {
                next: found.iter().find(|member| member.key != own).cloned(),
                group: all,
                seen: revision(answer.header.as_ref()),
            })
        });
        Ok(successors.collect())
    }

    fn leave(
        &self,
        held: &Held,
        fate: &Fate,
        successor: Option<&Successor>,
    ) -> Result<Vec<Op>, Error> {
        let layout = &self.layout;
        let Held { id, ticket, .. } = held;
        let mut ops: Vec<Op> = vec![Delete::key(&held.fence.key).into()];
        if held.is_noted {
            ops.push(Delete::key(layout.attempt(id)).into());
        }
        let is_done = matches!(fate, Fate::Done);
        if held.is_plain {
            ops.push(Delete::key(layout.job(id)).into());
            if !is_done {
                ops.push(Put::new(layout.body(id), &held.payload).into());
            }
        } else {
            ops.push(Delete::key(layout.item(id)).into());
            if is_done {
                ops.push(Delete::key(layout.body(id)).into());
            }
        }
        match fate {
            Fate::Later(time, ticket) => {
                ops.push(Put::new(layout.later(*time, id), ticket.encode()).into());
                return Ok(ops);
            }
            Fate::Dead(ticket) => ops.push(Put::new(layout.dead(id), ticket.encode()).into()),
            Fate::Done => {}
        }
        if let Some(key) = &ticket.key {
            ops.push(Delete::key(layout.dedup(key)).into());
        }
        if let (Some(group), Some(successor)) = (&ticket.group, successor) {
            ops.push(Delete::key(layout.member(group, id)).into());
            if let Some(next) = &successor.next {
                let id = layout.member_job(group, &next.key)?;
                ops.push(Put::new(layout.item(&id), &next.value).into());
            }
        }
        Ok(ops)
    }
}
