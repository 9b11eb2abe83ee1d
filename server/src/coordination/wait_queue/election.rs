//! Candidates with priorities.
//!
//! The leader stands in the line of its election like any other. But those who wait with a priority stand elsewhere:
//!
//! ```text
//! baton.recipes/candidates/<election>/<priority>/<lease>
//! ```
//!
//! When nobody is in the election's line any more, the best of them joins it, by a transaction whose conditions make sure that it
//! is the best. To hand over, the leader puts its successor's key into that line. This puts the candidate's key again, too: so a
//! candidate that gives up at this moment takes both with it.

use baton_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::{Compare, RequestOp, TxnRequest};
use baton_proto::log::Caller;
use baton_state_machine::reserved::{candidates, split_candidate};
use baton_state_machine::{KeyRange, State, hex};
use bytes::Bytes;

use super::enqueue::Entrance;
use super::position::{Rule, Spot};
use super::requests::{delete, if_created, op, over};
use super::{Line, News, NoPlace, Place};

/// The election, the priority and the lease of a candidate's key.
fn parts(key: &[u8]) -> Option<(String, u16, &str)> {
    let (name, rest) = split_candidate(key)?;
    let mut parts = std::str::from_utf8(rest).ok()?.split('/');
    let (priority, lease) = (parts.next()?, parts.next()?);
    Some((name, priority.parse().ok()?, lease))
}

/// The priority in a candidate's key.
pub fn priority_of(key: &[u8]) -> Option<u16> {
    Some(parts(key)?.1)
}

/// The place by which a candidate would lead; `None` for a key that is no candidate's.
pub(super) fn leads_of(candidate: &[u8]) -> Option<Spot> {
    let (election, _, lease) = parts(candidate)?;
    Some(Spot {
        key: format!("{election}/{lease}").into(),
        directory: KeyRange::directory(election.as_bytes()),
        rule: Rule::Alone,
    })
}

impl Spot {
    /// Among those who wait to lead with a priority.
    pub fn candidate(election: &str, priority: u16, lease: i64) -> Self {
        let all = candidates(election);
        Self {
            key: format!("{all}/{priority:05}/{}", hex(lease)).into(),
            directory: KeyRange::directory(all.as_bytes()),
            rule: Rule::Kept,
        }
    }
}

/// The one right before a candidate, and how many there are before it.
fn better<'a>(state: &'a State, spot: &Spot) -> (Option<&'a [u8]>, usize) {
    let all = state.by_directory(&spot.directory);
    let better = all.take_while(|key| *key != spot.key);
    better.fold((None, 0), |(_, count), key| (Some(key), count + 1))
}

/// How many lead before a candidate does, the leader included.
pub(super) fn ahead(state: &State, spot: &Spot) -> usize {
    let line = leads_of(&spot.key);
    let line = line.map_or(0, |leads| state.ahead(&leads.directory, i64::MAX));
    better(state, spot).1 + line
}

/// Takes the lead from a candidate that was made the leader and never heard of it. One that has heard has put the key by which it
/// leads again. Nothing for a key that is no candidate's.
pub(super) fn withdraw(candidate: &Bytes) -> Option<RequestOp> {
    let leads = leads_of(candidate)?.key;
    let version = |key: &Bytes, result: CompareResult| Compare {
        result: result.into(),
        target: CompareTarget::Version.into(),
        key: key.clone(),
        target_union: Some(TargetUnion::Version(1)),
        ..Compare::default()
    };
    Some(op(Request::RequestTxn(TxnRequest {
        compare: vec![
            version(candidate, CompareResult::Greater),
            version(&leads, CompareResult::Equal),
        ],
        success: vec![delete(&leads)],
        failure: Vec::new(),
    })))
}

impl Line {
    /// Waits until a candidate may lead, and has it join the line of its election for as long as the call lasts. Dropped before, it
    /// doesn't.
    ///
    /// # Errors
    /// The same as [`enter`](Self::enter); it is no candidate any more.
    pub async fn lead(
        &self,
        caller: &Caller,
        election: &str,
        candidacy: &Place,
        lease: i64,
        value: Option<Bytes>,
    ) -> Result<Place, NoPlace> {
        let core = &self.core;
        let spot = &candidacy.spots[0];
        let leads = Spot::alone(election.as_bytes(), lease);
        let news = News::of_keys(core, [leads.key.clone()]);
        loop {
            let wake = {
                let state = core.state().read();
                // Made the successor, it leads already.
                if state.create_revision(&leads.key).is_some() {
                    None
                } else if !candidacy.is_there(&state) {
                    return Err(NoPlace::Expired);
                } else {
                    let last = || state.predecessor(&leads.directory, i64::MAX);
                    let in_the_way = better(&state, spot).0.or_else(last);
                    in_the_way.map(|key| {
                        let key = Bytes::copy_from_slice(key);
                        core.wakes().register([spot.key.clone(), key])
                    })
                }
            };
            if let Some(wake) = wake {
                candidacy.waits.notify_one();
                tokio::select! {
                    _ = wake.woken() => {}
                    () = news.next() => {}
                }
                continue;
            }
            let entrance = Entrance {
                conditions: is_best(spot, candidacy.create_revision, &leads.directory),
                with: vec![delete(&spot.key)],
                is_own: true,
                ..self.entrance(caller, vec![leads.clone()], lease, value.clone())
            };
            match self.pass(entrance).await {
                Err(NoPlace::NotNow) => {}
                entered => return entered,
            }
        }
    }
}

/// Where the candidates with the priority of this one wait. Better ones come before them in the same directory.
pub(super) fn as_good(candidate: &Spot) -> KeyRange {
    let priority = candidate.key.iter().rposition(|byte| *byte == b'/');
    KeyRange::directory(&candidate.key[..priority.unwrap_or_default()])
}

/// Nobody is in the line of the election, and no candidate goes before this one.
fn is_best(spot: &Spot, create_revision: i64, line: &KeyRange) -> Vec<Compare> {
    let (all, _) = spot.directory.bounds_on_wire();
    let (line, line_end) = line.bounds_on_wire();
    let (class, class_end) = as_good(spot).bounds_on_wire();
    let came_first = Compare {
        result: CompareResult::Greater.into(),
        target_union: Some(TargetUnion::CreateRevision(create_revision - 1)),
        ..if_created(&class, 0)
    };
    vec![
        if_created(&spot.key, create_revision),
        over(if_created(&line, 0), line_end),
        over(if_created(&all, 0), class.clone()),
        over(came_first, class_end),
    ]
}
