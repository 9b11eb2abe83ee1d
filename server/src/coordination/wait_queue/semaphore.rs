//! Whose turn it is to have permits of a semaphore.
//!
//! ```text
//! baton.recipes/semaphore/<name>/limit                             how many there are
//! baton.recipes/semaphore/<name>/line/<number>/<permits>/<lease>   one that has permits, or waits for them
//! ```
//!
//! A turn has come when those before it leave enough. So those who have permits are always at the front of the line, and only
//! the first who waits has to look when one of them leaves or the limit changes. Calls of one member tell each other who that
//! is. The recipes, which are on their own, watch the key before theirs, and hear that it is their turn to look when it is put
//! again. So a call puts its key again if a recipe's is right behind it: the numbers of calls begin with an `s`.

use std::collections::BTreeMap;
use std::sync::Arc;

use baton_proto::etcdserverpb::compare::CompareResult;
use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::{Compare, PutRequest, RequestOp, TxnRequest};
use baton_state_machine::reserved::RESERVED;
use baton_state_machine::{KeyRange, hex};
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::position::{Rule, Spot};
use super::requests::{if_created, if_modified, op, over, put_again};
use super::{Line, News, NoPlace, Place};
use crate::base::core_thread::patient;
use crate::core::proposal::ITSELF;
use crate::core::scan;

/// The number of a call's key begins with it.
const OURS: char = 's';

/// All keys of a semaphore lie below this.
pub fn semaphore(name: &str) -> String {
    format!("{RESERVED}semaphore/{name}")
}

/// The key that says how many permits there are.
pub fn limit_key(semaphore: &str) -> Bytes {
    format!("{semaphore}/limit").into()
}

/// The semaphore in whose line a spot is.
pub(super) fn semaphore_of(spot: &Spot) -> String {
    let line = String::from_utf8_lossy(spot.directory.start());
    line.trim_end_matches("/line/").to_owned()
}

/// How many permits the owner of a key has or wants. One that is no such key is in the way as if it had one.
pub fn permits_of(key: &[u8]) -> u32 {
    let mut parts = key.rsplit(|byte| *byte == b'/').skip(1);
    let permits = parts.next().and_then(|part| std::str::from_utf8(part).ok());
    permits
        .and_then(|permits| permits.parse().ok())
        .unwrap_or(1)
}

/// Whether a call made this key. It hears of its turn without being told.
fn is_ours(key: &[u8]) -> bool {
    let mut parts = key.rsplit(|byte| *byte == b'/').skip(2);
    parts
        .next()
        .is_some_and(|number| number.first() == Some(&(OURS as u8)))
}

/// The limit in a pair.
///
/// # Errors
/// Somebody else wrote it, and no number.
pub fn limit_of(value: &[u8]) -> Result<u32, NoPlace> {
    let limit = std::str::from_utf8(value).ok();
    let limit = limit.and_then(|limit| limit.parse().ok());
    limit.ok_or(NoPlace::NoLimit)
}

impl Spot {
    /// In the line for so many permits of a semaphore.
    pub fn permits(name: &str, lease: i64, number: u32, wanted: u32, limit: u32) -> Self {
        let line = format!("{}/line", semaphore(name));
        Self {
            key: format!("{line}/{OURS}{number}/{wanted}/{}", hex(lease)).into(),
            directory: KeyRange::directory(line.as_bytes()),
            rule: Rule::Permits { wanted, limit },
        }
    }
}

/// Sets the limit if nobody has, where there can be one.
pub(super) fn set_first_limit(spot: &Spot) -> Option<RequestOp> {
    let Rule::Permits { limit, .. } = spot.rule else {
        return None;
    };
    let key = limit_key(&semaphore_of(spot));
    Some(op(Request::RequestTxn(TxnRequest {
        compare: vec![if_created(&key, 0)],
        success: vec![op(Request::RequestPut(PutRequest {
            key,
            value: limit.to_string().into(),
            ..PutRequest::default()
        }))],
        failure: Vec::new(),
    })))
}

/// The calls of this member that wait for permits, by line and place. Only the first of each looks.
#[derive(Debug, Default)]
pub(super) struct Turnstiles {
    waiting: Mutex<BTreeMap<(Bytes, i64), Arc<Notify>>>,
}

/// One who waits. Dropped, it tells the next.
struct Turnstile<'a> {
    turnstiles: &'a Turnstiles,
    at: (Bytes, i64),
    told: Arc<Notify>,
}

impl Turnstiles {
    fn wait(&self, line: &KeyRange, create_revision: i64) -> Turnstile<'_> {
        let at = (line.start().clone(), create_revision);
        let told = Arc::new(Notify::new());
        self.waiting.lock().insert(at.clone(), Arc::clone(&told));
        Turnstile {
            turnstiles: self,
            at,
            told,
        }
    }
}

impl Turnstile<'_> {
    /// Returns once nobody of this member waits before it.
    async fn first(&self, place: &Place) {
        loop {
            let before = (self.at.0.clone(), i64::MIN)..self.at.clone();
            if self
                .turnstiles
                .waiting
                .lock()
                .range(before)
                .next()
                .is_none()
            {
                return;
            }
            place.waits.notify_one();
            self.told.notified().await;
        }
    }
}

impl Drop for Turnstile<'_> {
    fn drop(&mut self) {
        let mut waiting = self.turnstiles.waiting.lock();
        waiting.remove(&self.at);
        let behind = self.at.clone()..=(self.at.0.clone(), i64::MAX);
        if let Some((_, next)) = waiting.range(behind).next() {
            next.notify_one();
        }
    }
}

impl Line {
    /// Like [`wait`](Line::wait) for permits.
    pub(super) async fn wait_for_permits(
        &self,
        place: &Place,
        spot: &Spot,
        wanted: u32,
        mut limit: u32,
    ) -> Result<i64, NoPlace> {
        let core = &self.core;
        let semaphore = semaphore_of(spot);
        let limit_key = limit_key(&semaphore);
        let turnstile = self.turnstiles.wait(&spot.directory, place.create_revision);
        tokio::select! {
            biased;
            () = turnstile.first(place) => {}
            () = self.gone(std::slice::from_ref(&spot.key), place.create_revision) => {
                return Err(NoPlace::Expired);
            }
        }
        let news = News::of_range(core, &KeyRange::directory(semaphore.as_bytes()));
        let mut limited_at = None;
        loop {
            let is_limit_known = {
                let state = core.state().read();
                if !place.is_there(&state) {
                    return Err(NoPlace::Expired);
                }
                let is_limit_known = limited_at == Some(state.mod_revision(&limit_key));
                if is_limit_known {
                    if wanted > limit {
                        return Err(NoPlace::TooManyPermits);
                    }
                    let most = usize::try_from(limit).unwrap_or(usize::MAX);
                    let before = state.earlier(
                        &spot.directory,
                        place.create_revision,
                        most.saturating_add(1),
                    );
                    let taken = before.into_iter().map(|key| u64::from(permits_of(key)));
                    if taken.sum::<u64>() + u64::from(wanted) <= u64::from(limit) {
                        return Ok(state.revision());
                    }
                }
                is_limit_known
            };
            if is_limit_known {
                place.waits.notify_one();
                news.next().await;
                continue;
            }
            let stored = scan::pair(core, &limit_key).await?;
            limited_at = Some(stored.as_ref().map(|stored| stored.mod_revision));
            if let Some(stored) = stored {
                limit = limit_of(&stored.value)?;
            }
        }
    }

    /// What holds for as long as nothing changes, if there are as many permits left as one wants who has no place there yet.
    pub(super) async fn are_left(&self, spot: &Spot) -> Result<Compare, NoPlace> {
        let Rule::Permits { wanted, mut limit } = spot.rule else {
            return Err(NoPlace::NotNow);
        };
        let core = &self.core;
        let semaphore = semaphore_of(spot);
        let seen = core.state().read().revision();
        if let Some(stored) = scan::pair(core, &limit_key(&semaphore)).await? {
            limit = limit_of(&stored.value)?;
        }
        if wanted > limit {
            return Err(NoPlace::TooManyPermits);
        }
        let taken: u64 = {
            let state = core.state().read();
            let most = usize::try_from(limit).unwrap_or(usize::MAX);
            let others = state.earlier(&spot.directory, i64::MAX, most.saturating_add(1));
            others.iter().map(|key| u64::from(permits_of(key))).sum()
        };
        if taken + u64::from(wanted) > u64::from(limit) {
            return Err(NoPlace::NotNow);
        }
        let (all, end) = KeyRange::directory(semaphore.as_bytes()).bounds_on_wire();
        let unchanged = Compare {
            result: CompareResult::Less.into(),
            ..if_modified(&all, seen + 1)
        };
        Ok(over(unchanged, end))
    }

    /// Tells a recipe that stands right behind `place`, whose turn has come, that it is its turn to look. If that fails, it
    /// hears of it when the place is given up.
    pub fn tell_next(&self, place: &Place) {
        let [spot] = &place.spots[..] else {
            return;
        };
        if !matches!(spot.rule, Rule::Permits { .. }) {
            return;
        }
        let is_told = {
            let state = self.core.state().read();
            let next = state.successor(&spot.directory, place.create_revision);
            next.is_some_and(|next| !is_ours(next))
        };
        if is_told {
            let core = self.core.clone();
            let put = put_again(&spot.key, place.create_revision);
            tokio::spawn(patient(async move {
                if let Err(error) = core.propose(ITSELF, put).await {
                    tracing::debug!(%error, "the next in line for permits is not told to look");
                }
            }));
        }
    }
}
