//! Scanning for available jobs, promoting delayed ones, and watching for either.
//!
//! A scan's cost grows with the number of claims, not with the length of the queue. It reads all claims, and enough of the
//! oldest jobs of one priority to find unclaimed ones. It guesses that priority from the previous scan; a wrong guess costs
//! extra requests.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU16, AtomicUsize};

use baton_client::mvccpb::{Event, KeyValue, event::EventType};
use baton_client::pb::RangeRequest;
use baton_client::{Get, Op, Txn, Watch, WatchError};
use baton_recipes_core::job_queue::policy::{BATCH_MAX, DEFAULT_PRIORITY};
use baton_recipes_core::job_queue::{Candidate, Dir, Keys, Policy, id, promote};
use baton_recipes_core::txn::response::{count, pairs};

use super::check_enforceable;
use crate::Error;
use crate::queue::JobId;
use crate::queue::handle::{BYTES_MAX, Inner};
use crate::response::revision;
use crate::wall_clock::now_ms;

/// Estimates from the previous scan. A wrong one costs an extra request.
pub(super) struct ScanHints {
    /// Claims plus idle workers.
    claims: AtomicUsize,
    /// For each entry directory, the claimed jobs at its head plus idle workers.
    skip: [AtomicUsize; 2],
    /// The most urgent priority with an available job.
    priority: AtomicU16,
}

impl Default for ScanHints {
    fn default() -> Self {
        Self {
            claims: AtomicUsize::new(0),
            skip: Default::default(),
            priority: AtomicU16::new(DEFAULT_PRIORITY),
        }
    }
}

/// The head of a queue at one revision.
#[derive(Debug)]
pub(super) struct Scan {
    /// Available jobs in delivery order.
    pub available: Vec<Candidate>,
    /// The number of idle workers.
    pub waiting: usize,
    /// The due time of the first delayed job.
    pub due: Option<u64>,
    pub revision: i64,
    pub limits: Limits,
    /// The most urgent priority with any job, claimed or not.
    first_priority: Option<u16>,
    /// Whether the scanned priority has more jobs than were read.
    is_truncated: bool,
}

/// The settings of a queue, and how much of its concurrency limit is in use.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    pub policy: Policy,
    pub policy_revision: i64,
    pub is_paused: bool,
    pub claims: usize,
}

impl Limits {
    /// The number of jobs that may be claimed.
    pub(super) fn slots(&self) -> usize {
        match self.policy.concurrency {
            _ if self.is_paused => 0,
            Some(limit) => (limit as usize).saturating_sub(self.claims),
            None => usize::MAX,
        }
    }
}

impl Scan {
    pub(super) fn is_due(&self) -> bool {
        self.due.is_some_and(|due| due <= now_ms())
    }
}

/// Returns the entries of `dir` that have no claim, with their ids. `claims` is in key order.
fn unclaimed<'e>(
    keys: &Keys,
    claims: &[KeyValue],
    dir: Dir,
    entries: &'e [KeyValue],
) -> impl Iterator<Item = (&'e [u8], &'e KeyValue)> {
    entries.iter().filter_map(move |entry| {
        let id = keys.tail(dir, &entry.key)?;
        let claim = claims.binary_search_by(|it| keys.tail(Dir::Claim, &it.key).cmp(&Some(id)));
        claim.is_err().then_some((id, entry))
    })
}

fn keys_only(request: RangeRequest) -> Get {
    Get { request }.keys_only()
}

impl Inner {
    /// Finds the first `limit` or more available jobs of the most urgent priority.
    pub(super) async fn scan(&self, limit: usize) -> Result<Scan, Error> {
        let mut is_confirmed = false;
        loop {
            let priority = self.portable.hints.priority.load(Relaxed);
            let scan = self.scan_priority(priority, limit).await?;
            if scan.first_priority.is_none() {
                return Ok(scan);
            }
            // The hints were too low. Accepting this scan would make the worker wait although jobs are available.
            if scan.available.len() <= scan.waiting && scan.is_truncated {
                continue;
            }
            let is_most_urgent = is_confirmed || scan.first_priority == Some(priority);
            if !scan.available.is_empty() && is_most_urgent {
                return Ok(scan);
            }
            match self.most_urgent_priority().await? {
                None => {
                    let available = Vec::new();
                    return Ok(Scan { available, ..scan });
                }
                Some(same) if same == priority && !scan.available.is_empty() => return Ok(scan),
                Some(other) => {
                    self.portable.hints.priority.store(other, Relaxed);
                    is_confirmed = true;
                }
            }
        }
    }

    async fn scan_priority(&self, priority: u16, limit: usize) -> Result<Scan, Error> {
        let (keys, hints) = (&self.keys, &self.portable.hints);
        let limits = hints
            .skip
            .each_ref()
            .map(|skip| skip.load(Relaxed) + limit + 1);
        let first = |dir| keys_only(keys.first(dir, 1));
        let prefix = id::prefix(priority.into());
        let oldest = |at: usize| keys_only(keys.oldest(Candidate::DIRS[at], &prefix, limits[at]));
        let txn = Txn::new()
            .then(keys_only(keys.all(Dir::Claim)))
            .then(Get::prefix(keys.path(Dir::Line, "")).count_only())
            .then(first(Dir::Later))
            .then(first(Dir::Job))
            .then(first(Dir::Item))
            .then(oldest(0))
            .then(oldest(1))
            .then(Get::key(keys.policy()))
            .then(Get::key(keys.paused()).count_only());
        let response = self.session().retry_txn("scan for jobs", &txn).await?;
        let claims = pairs(&response, 0);
        let waiting = usize::try_from(count(&response, 1)).unwrap_or(usize::MAX);
        hints.claims.store(claims.len() + waiting, Relaxed);
        let due = match pairs(&response, 2).first() {
            Some(first) => Some(self.delayed_job(&first.key)?.0),
            None => None,
        };
        let first_priority =
            self.min_priority([3, 4].map(|index| pairs(&response, index).first()))?;
        let mut available = Vec::new();
        // Past the end of a truncated read, the order between the two directories is unknown.
        let mut horizon = i64::MAX;
        for (index, dir) in Candidate::DIRS.into_iter().enumerate() {
            let entries = pairs(&response, 5 + index);
            let is_truncated = entries.len() == limits[index];
            if is_truncated && let Some(last) = entries.last() {
                horizon = horizon.min(last.create_revision);
            }
            let before = available.len();
            available.extend(
                unclaimed(keys, claims, dir, entries).map(|(id, entry)| Candidate {
                    id: String::from_utf8_lossy(id).into_owned(),
                    key: entry.key.clone(),
                    create_revision: entry.create_revision,
                    is_plain: dir == Dir::Job,
                }),
            );
            let claimed = match available.len() - before {
                0 if is_truncated => claims.len(),
                found => entries.len() - found,
            };
            hints.skip[index].store(claimed + waiting, Relaxed);
        }
        available.retain(|job| job.create_revision <= horizon);
        available.sort_by(|a, b| a.order().cmp(&b.order()));
        let (policy, policy_revision) = Policy::from_range(pairs(&response, 7));
        check_enforceable(keys.name(), &policy)?;
        Ok(Scan {
            available,
            waiting,
            due,
            revision: revision(response.header.as_ref()),
            limits: Limits {
                policy,
                policy_revision,
                is_paused: count(&response, 8) > 0,
                claims: claims.len(),
            },
            first_priority,
            is_truncated: horizon != i64::MAX,
        })
    }

    /// Returns the most urgent priority that has an available job.
    async fn most_urgent_priority(&self) -> Result<Option<u16>, Error> {
        let keys = &self.keys;
        let mut limit = self.portable.hints.claims.load(Relaxed) + 1;
        loop {
            let txn = Txn::new()
                .then(keys_only(keys.all(Dir::Claim)))
                .then(keys_only(keys.first(Dir::Job, limit)))
                .then(keys_only(keys.first(Dir::Item, limit)));
            let response = self.session().retry_txn("scan for jobs", &txn).await?;
            let claims = pairs(&response, 0);
            let entries = [
                (Dir::Job, pairs(&response, 1)),
                (Dir::Item, pairs(&response, 2)),
            ];
            let first =
                entries.map(|(dir, entries)| Some(unclaimed(keys, claims, dir, entries).next()?.1));
            let priority = self.min_priority(first)?;
            if priority.is_some() || entries.iter().all(|(_, read)| read.len() != limit) {
                return Ok(priority);
            }
            limit = 2 * claims.len().max(limit);
        }
    }

    fn min_priority(&self, entries: [Option<&KeyValue>; 2]) -> Result<Option<u16>, Error> {
        let [a, b] = entries.map(|entry| entry.map(|entry| self.job_id(&entry.key)).transpose());
        Ok(a?.into_iter().chain(b?).map(|id| id.priority()).min())
    }

    fn delayed_job(&self, key: &[u8]) -> Result<(u64, JobId), Error> {
        let parsed = self.keys.parse_later(key);
        let parsed = parsed.and_then(|(due, id)| Some((due, JobId::parse(&id)?)));
        parsed.ok_or_else(|| self.foreign_key(key))
    }

    /// Makes one batch of due jobs available.
    pub(super) async fn promote_due(&self) -> Result<(), Error> {
        let session = self.session();
        let first = || {
            let request = self.keys.first(Dir::Later, BATCH_MAX);
            self.session.client().get(Get { request })
        };
        let entries = session.retry("scan for delayed jobs", first).await?;
        let (mut txn, mut bytes, now) = (Txn::new(), 0, now_ms());
        for entry in &entries.kvs {
            let (due, id) = self.delayed_job(&entry.key)?;
            bytes += 3 * entry.key.len() + entry.value.len();
            if due > now || (bytes > BYTES_MAX && !txn.request.success.is_empty()) {
                break;
            }
            let op = promote(&self.keys, id.as_str(), entry);
            txn = txn.then(Op { op });
        }
        if !txn.request.success.is_empty() {
            session.retry_txn("promote delayed jobs", &txn).await?;
        }
        Ok(())
    }

    /// Waits for a change after `scan` that warrants another one.
    pub(super) async fn wait_for_change(&self, scan: &Scan) -> Result<(), WatchError> {
        let (start, end) = self.keys.wake_range();
        let watch = Watch::range(start, end).from(scan.revision + 1).progress();
        let mut watcher = self.session.client().watch_until_disconnect(watch).await?;
        while !needs_scan(&self.keys, &scan.limits, &watcher.next().await?.events) {}
        Ok(())
    }
}

/// Whether the settings have changed, or a job may have become claimable under `limits`.
fn needs_scan(keys: &Keys, limits: &Limits, events: &[Event]) -> bool {
    let tails = |kind: EventType, dir: Dir| {
        let of_kind = events.iter().filter(move |event| event.r#type() == kind);
        of_kind.filter_map(move |event| keys.tail(dir, &event.kv.as_ref()?.key))
    };
    let is_written = |dir| tails(EventType::Put, dir).next().is_some();
    let is_deleted = |dir| tails(EventType::Delete, dir).next().is_some();
    if is_written(Dir::Config) || is_deleted(Dir::Config) {
        return true;
    }
    if limits.slots() == 0 {
        return !limits.is_paused && is_deleted(Dir::Claim);
    }
    let finished: Vec<&[u8]> = Candidate::DIRS
        .into_iter()
        .flat_map(|dir| tails(EventType::Delete, dir))
        .collect();
    [Dir::Job, Dir::Item, Dir::Later]
        .into_iter()
        .any(is_written)
        || tails(EventType::Delete, Dir::Claim).any(|id| !finished.contains(&id))
}

#[cfg(test)]
mod tests {
    use super::EventType::{Delete, Put};

    use super::*;

    fn limits(concurrency: Option<u32>, is_paused: bool) -> Limits {
        let policy = Policy {
            concurrency,
            ..Policy::default()
        };
        Limits {
            policy,
            policy_revision: 1,
            is_paused,
            claims: 1,
        }
    }

    fn wakes(changes: &[(EventType, Dir)]) -> bool {
        wakes_under(limits(None, false), changes)
    }

    fn wakes_under(limits: Limits, changes: &[(EventType, Dir)]) -> bool {
        let keys = Keys::new("mail").unwrap();
        let events = changes.iter().map(|&(kind, dir)| Event {
            r#type: kind.into(),
            kv: Some(KeyValue {
                key: keys.key(dir, "00003/a-1"),
                ..KeyValue::default()
            }),
            prev_kv: None,
        });
        needs_scan(&keys, &limits, &events.collect::<Vec<_>>())
    }

    #[test]
    fn a_push_or_a_release_wakes_the_worker() {
        for dir in [Dir::Job, Dir::Item, Dir::Later] {
            assert!(wakes(&[(Put, dir)]));
        }
        assert!(wakes(&[(Delete, Dir::Claim)]));
    }

    #[test]
    fn only_a_change_of_settings_wakes_the_worker_of_a_paused_queue() {
        let paused = limits(None, true);
        assert!(!wakes_under(
            paused,
            &[(Put, Dir::Job), (Delete, Dir::Claim)]
        ));
        assert!(wakes_under(paused, &[(Delete, Dir::Config)]));
    }

    #[test]
    fn an_acknowledgement_wakes_the_worker_at_the_concurrency_limit() {
        let busy = limits(Some(1), false);
        assert!(!wakes_under(busy, &[(Put, Dir::Job)]));
        assert!(wakes_under(
            busy,
            &[(Delete, Dir::Claim), (Delete, Dir::Job)]
        ));
    }

    #[test]
    fn a_claim_or_an_acknowledgement_does_not_wake_the_worker() {
        assert!(!wakes(&[(Put, Dir::Claim)]));
        for dir in Candidate::DIRS {
            assert!(!wakes(&[(Delete, Dir::Claim), (Delete, dir)]));
        }
    }
}
