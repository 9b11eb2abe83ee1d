//! Runs two servers in lockstep on the same requests.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use baton_proto::mvccpb::Event;
use baton_test_cluster::process::{Cluster, Program};
use bytes::Bytes;
use tokio::time::Instant;
use tonic::Code;

use super::compare;
use super::generate::{Generator, KnownState, STREAMS, Step};
use super::intended;
use super::request::{Caller, Outcome, Request, Response};
use super::streams::{Reader, revision_of};

/// A difference injected into the responses of the server under test, to check that it is detected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tamper {
    /// Leave everything as it is.
    Nothing,
    /// Raise the count of a range.
    Count,
    /// Drop one event of a watcher.
    LostEvent,
    /// Change the previous value in one event.
    PreviousValue,
    /// Change the hash.
    Hash,
}

fn range_all() -> pb::RangeRequest {
    pb::RangeRequest {
        key: Bytes::from_static(b"\0"),
        range_end: Bytes::from_static(b"\0"),
        ..Default::default()
    }
}

fn watch_all(start_revision: i64) -> pb::WatchCreateRequest {
    pb::WatchCreateRequest {
        key: Bytes::from_static(b"\0"),
        range_end: Bytes::from_static(b"\0"),
        start_revision,
        prev_kv: true,
        ..Default::default()
    }
}

struct Server {
    caller: Caller,
    client: baton_test_cluster::client::Client,
    /// Watches all keys, with previous values.
    witness: Reader,
    streams: [Option<Reader>; STREAMS],
}

impl Server {
    async fn new(cluster: &Cluster) -> Result<Self, String> {
        let client = cluster.members[0].client();
        let mut witness = Reader::open(&client, watch_all(1)).await?;
        witness.control().await?;
        Ok(Self {
            caller: Caller::new(client.clone()),
            client,
            witness,
            streams: [None, None, None],
        })
    }

    /// Creates a watcher and returns the create response.
    async fn watch(
        &mut self,
        stream: usize,
        create: pb::WatchCreateRequest,
    ) -> Result<pb::WatchResponse, String> {
        let reader = match &mut self.streams[stream] {
            Some(reader) => {
                reader.create(create).await?;
                reader
            }
            none => none.insert(Reader::open(&self.client, create).await?),
        };
        reader.control().await
    }

    /// Waits until the existing watchers have caught up with history, by catching up one more from the newest `revision`.
    async fn sync_watchers(&self, revision: i64) -> Result<(), String> {
        let mut sentinel = Reader::open(&self.client, watch_all(revision)).await?;
        sentinel.events_to(0, revision).await.map(drop)
    }

    fn stream(&mut self, stream: usize) -> Result<&mut Reader, String> {
        self.streams[stream]
            .as_mut()
            .ok_or_else(|| format!("stream {stream} was never opened"))
    }
}

/// An event without its values: (revision, key, type).
type EventSummary = (i64, Bytes, i32);

struct Watcher {
    create: pb::WatchCreateRequest,
    from: i64,
    /// Events that the watcher has yet to deliver.
    expected: Vec<EventSummary>,
}

/// Whether a watcher with this request and start revision must receive the event.
fn matches_watcher(
    create: &pb::WatchCreateRequest,
    from: i64,
    (revision, key, kind): &EventSummary,
) -> bool {
    let zero = Bytes::from_static(b"\0");
    let start = if create.key.is_empty() {
        &zero
    } else {
        &create.key
    };
    let end = &create.range_end;
    let inside = if end.is_empty() {
        key == start
    } else {
        key >= start && (*end == zero || key < end)
    };
    inside && *revision >= from && !create.filters.contains(kind)
}

/// A run over two single-member clusters.
pub struct Lockstep {
    baton: Server,
    etcd: Server,
    known: KnownState,
    /// All events so far.
    history: Vec<EventSummary>,
    watchers: BTreeMap<(usize, i64), Watcher>,
    /// IDs of watchers that a compaction cancelled. etcd does not reuse them.
    retired_ids: BTreeSet<(usize, i64)>,
    /// Expiry time of each lease at the earliest, ignoring renewals.
    lease_deadlines: BTreeMap<i64, Instant>,
    tamper: Tamper,
}

/// Sends `count` random requests to both servers, and returns the number of watchers created.
///
/// # Errors
/// The first difference that is not intended.
pub async fn run(
    baton: &Program,
    etcd: &Program,
    seed: u64,
    count: usize,
    tamper: Tamper,
) -> Result<usize, String> {
    let clusters = tokio::try_join!(Cluster::start(baton, 1), Cluster::start(etcd, 1));
    let (baton, etcd) = clusters.map_err(|error| format!("{error:#}"))?;
    let mut lockstep = Lockstep {
        baton: Server::new(&baton).await?,
        etcd: Server::new(&etcd).await?,
        known: KnownState {
            revision: 1,
            ..Default::default()
        },
        history: Vec::new(),
        watchers: BTreeMap::new(),
        retired_ids: BTreeSet::new(),
        lease_deadlines: BTreeMap::new(),
        tamper,
    };
    let mut generator = Generator::new(seed);
    let mut created = 0;
    for number in 0..count {
        let step = generator.next(&lockstep.known);
        created += usize::from(matches!(step, Step::Watch { .. }));
        let outcome = lockstep.step(step).await;
        let outcome = match outcome {
            Ok(()) if number % 500 == 499 => lockstep.compare_state().await,
            outcome => outcome,
        };
        outcome.map_err(|difference| {
            format!(
                "request {number} of seed {seed}: {difference}\nBaton's log ends:\n{}",
                baton.members[0].log_tail()
            )
        })?;
    }
    lockstep
        .finish()
        .await
        .map_err(|difference| format!("at the end of seed {seed}: {difference}"))?;
    Ok(created)
}

impl Lockstep {
    async fn step(&mut self, step: Step) -> Result<(), String> {
        match step {
            Step::Call(request) if intended::is_avoided(&request) => Ok(()),
            Step::Call(request) => self.call(request).await,
            Step::Watch { stream, create } => self.watch(stream, create).await,
            Step::Cancel { stream, choice } => self.cancel(stream, choice).await,
        }
    }

    async fn call(&mut self, request: Request) -> Result<(), String> {
        if let Request::Compact(compact) = &request {
            // Otherwise the compaction could remove undelivered events on only the slower server.
            self.compare_watchers().await?;
            if self.known.deletions.contains(&compact.revision) {
                return Ok(());
            }
        }
        let sent = Instant::now();
        let (mut baton, etcd) = tokio::join!(
            self.baton.caller.call(request.clone()),
            self.etcd.caller.call(request.clone())
        );
        if let Ok(Response::LeaseGrant(grant)) = &etcd {
            let ttl = Duration::from_secs(grant.ttl.unsigned_abs());
            self.lease_deadlines.insert(grant.id, sent + ttl);
        }
        if let Request::LeaseRevoke(revoke) = &request
            && let Some(deadline) = self.lease_deadlines.remove(&revoke.id)
            && deadline <= Instant::now()
            && [&baton, &etcd].into_iter().all(is_revoked_or_expired)
        {
            // After a stall, a short lease may have expired on either server before its immediate revocation.
            self.known.leases.remove(&revoke.id);
            return Ok(());
        }
        tamper_with_response(self.tamper, &mut baton);
        if let Some(difference) = compare::difference(&request, &baton, &etcd) {
            let only_in_hash = compare::agree_except_for_hash(&request, &baton, &etcd);
            return match &request {
                Request::HashKv(hash) if only_in_hash && self.is_empty_at(hash.revision).await => {
                    Ok(())
                }
                _ => Err(difference),
            };
        }
        self.learn(&request, etcd);
        Ok(())
    }

    /// Whether etcd has no key at a revision, 0 for the newest.
    async fn is_empty_at(&mut self, revision: i64) -> bool {
        let count = pb::RangeRequest {
            revision,
            count_only: true,
            ..range_all()
        };
        matches!(self.etcd.caller.call(Request::Range(count)).await, Ok(Response::Range(response)) if response.count == 0)
    }

    fn learn(&mut self, request: &Request, outcome: Outcome) {
        let Ok(mut response) = outcome else { return };
        if let Some(header) = response.header() {
            self.known.revision = self.known.revision.max(header.revision);
        }
        match request {
            Request::Compact(compact) => self.known.compacted = compact.revision,
            Request::LeaseGrant(grant) => drop(self.known.leases.insert(grant.id)),
            Request::LeaseRevoke(revoke) => drop(self.known.leases.remove(&revoke.id)),
            _ => {}
        }
    }

    async fn watch(
        &mut self,
        stream: usize,
        mut create: pb::WatchCreateRequest,
    ) -> Result<(), String> {
        self.compare_watchers().await?;
        let is_old = (1..=self.known.revision).contains(&create.start_revision);
        let nothing_is_due = !self
            .history
            .iter()
            .any(|event| matches_watcher(&create, create.start_revision, event));
        // etcd catches up unsynced watchers every 100 ms, and a compaction before that cancels them. A watcher's first event
        // shows that it has caught up. One without events needs a sentinel, which is slow, so that case is kept rare.
        let wait = is_old && nothing_is_due && create.start_revision % 8 == 0;
        if is_old && nothing_is_due && !wait {
            create.key = Bytes::from_static(b"\0");
            create.range_end = Bytes::from_static(b"\0");
            create.filters.clear();
        }
        let ends_at_once = (1..self.known.compacted).contains(&create.start_revision);
        if ends_at_once || self.retired_ids.contains(&(stream, create.watch_id)) {
            create.watch_id = 0;
        }
        let (baton, etcd) = tokio::try_join!(
            self.baton.watch(stream, create.clone()),
            self.etcd.watch(stream, create.clone())
        )?;
        same("response to", &create, &baton, &etcd)?;
        if etcd.canceled {
            return Ok(());
        }
        if create.start_revision > 0 && create.start_revision < self.known.compacted {
            let (baton, etcd) = tokio::try_join!(
                self.baton.stream(stream)?.control(),
                self.etcd.stream(stream)?.control()
            )?;
            self.retired_ids.insert((stream, etcd.watch_id));
            return same("cancellation of", &create, &baton, &etcd);
        }
        let now = etcd.header.unwrap_or_default().revision;
        let from = if create.start_revision > 0 {
            create.start_revision
        } else {
            now + 1
        };
        let is_due = |event: &&EventSummary| matches_watcher(&create, from, event);
        let expected = self.history.iter().filter(is_due).cloned().collect();
        let watcher = Watcher {
            create,
            from,
            expected,
        };
        self.watchers.insert((stream, etcd.watch_id), watcher);
        if wait {
            let revision = self.known.revision;
            tokio::try_join!(
                self.baton.sync_watchers(revision),
                self.etcd.sync_watchers(revision)
            )?;
        }
        Ok(())
    }

    async fn cancel(&mut self, stream: usize, choice: usize) -> Result<(), String> {
        let of_stream = self.watchers.keys().filter(|(of, _)| *of == stream);
        let ids: Vec<i64> = of_stream.map(|(_, id)| *id).collect();
        // Keep a few watchers alive, so that they receive events.
        if ids.len() < 4 {
            if choice.is_multiple_of(10) && self.baton.streams[stream].is_some() {
                // Cancelling an unknown watcher has no response. Later steps show that the stream still works.
                self.baton.stream(stream)?.cancel(9_999).await?;
                self.etcd.stream(stream)?.cancel(9_999).await?;
            }
            return Ok(());
        }
        let id = ids[choice % ids.len()];
        self.compare_watchers().await?;
        self.end_watcher(stream, id).await
    }

    async fn end_watcher(&mut self, stream: usize, id: i64) -> Result<(), String> {
        self.baton.stream(stream)?.cancel(id).await?;
        self.etcd.stream(stream)?.cancel(id).await?;
        let (baton, etcd) = tokio::try_join!(
            self.baton.stream(stream)?.control(),
            self.etcd.stream(stream)?.control()
        )?;
        let Some(watcher) = self.watchers.remove(&(stream, id)) else {
            return Ok(());
        };
        same("cancellation of", &watcher.create, &baton, &etcd)?;
        // Any event since the last comparison is unexpected.
        let (baton, etcd) = tokio::try_join!(
            self.baton.stream(stream)?.events(id, 0),
            self.etcd.stream(stream)?.events(id, 0)
        )?;
        if !baton.is_empty() || !etcd.is_empty() {
            return Err(format!(
                "events that were not due: Baton {baton:?}, etcd {etcd:?}"
            ));
        }
        Ok(())
    }

    /// Waits until every watcher of both servers has delivered everything up to the newest revision and compares it.
    async fn compare_watchers(&mut self) -> Result<(), String> {
        let revision = self.known.revision;
        if revision > 1 {
            let (baton, etcd) = tokio::join!(
                self.baton.witness.events_to(0, revision),
                self.etcd.witness.events_to(0, revision)
            );
            let baton = baton.map_err(|error| format!("Baton: {error}"))?;
            let etcd = etcd.map_err(|error| format!("etcd: {error}"))?;
            same_events("a watch of everything", &baton, &etcd)?;
            for event in etcd {
                let summary = summarize(&event);
                if summary.2 == 1 {
                    self.known.deletions.insert(summary.0);
                }
                for watcher in self.watchers.values_mut() {
                    if matches_watcher(&watcher.create, watcher.from, &summary) {
                        watcher.expected.push(summary.clone());
                    }
                }
                self.history.push(summary);
            }
        }
        for ((stream, id), watcher) in &mut self.watchers {
            let due = watcher.expected.len();
            let (baton, etcd) = (self.baton.stream(*stream)?, self.etcd.stream(*stream)?);
            let (baton, etcd) = tokio::join!(baton.events(*id, due), etcd.events(*id, due));
            let context = || {
                format!(
                    "{:?}, due {:?}, compacted {}",
                    watcher.create, watcher.expected, self.known.compacted
                )
            };
            let mut baton = baton.map_err(|error| format!("Baton: {} {error}", context()))?;
            let etcd = etcd.map_err(|error| format!("etcd: {} {error}", context()))?;
            tamper_with_events(self.tamper, &mut baton);
            same_events(&context(), &baton, &etcd)?;
            let got: Vec<EventSummary> = etcd.iter().map(summarize).collect();
            if got != watcher.expected {
                return Err(format!(
                    "both delivered {got:?} to {}, due was {:?}",
                    context(),
                    watcher.expected
                ));
            }
            watcher.expected.clear();
        }
        Ok(())
    }

    async fn compare_state(&mut self) -> Result<(), String> {
        self.compare_watchers().await?;
        self.call(Request::HashKv(pb::HashKvRequest { revision: 0 }))
            .await?;
        self.call(Request::Range(range_all())).await
    }

    async fn finish(&mut self) -> Result<(), String> {
        self.compare_state().await?;
        let left: Vec<(usize, i64)> = self.watchers.keys().copied().collect();
        for (stream, id) in left {
            self.end_watcher(stream, id).await?;
        }
        Ok(())
    }
}

fn is_revoked_or_expired(revocation: &Outcome) -> bool {
    let error = revocation.as_ref().err();
    error.is_none_or(|error| error.code == Code::NotFound)
}

fn summarize(event: &Event) -> EventSummary {
    let key = event.kv.as_ref().map(|kv| kv.key.clone());
    (revision_of(event), key.unwrap_or_default(), event.r#type)
}

fn same(
    what: &str,
    create: &pb::WatchCreateRequest,
    baton: &pb::WatchResponse,
    etcd: &pb::WatchResponse,
) -> Result<(), String> {
    if baton == etcd {
        return Ok(());
    }
    Err(format!(
        "{what} {create:?}\n  Baton: {baton:?}\n  etcd:  {etcd:?}"
    ))
}

fn same_events(of: &str, baton: &[Event], etcd: &[Event]) -> Result<(), String> {
    let differ =
        (0..baton.len().max(etcd.len())).find(|index| baton.get(*index) != etcd.get(*index));
    let Some(index) = differ else { return Ok(()) };
    Err(format!(
        "event {index} of {of}\n  Baton: {:?} ({} events)\n  etcd:  {:?} ({} events)",
        baton.get(index),
        baton.len(),
        etcd.get(index),
        etcd.len()
    ))
}

fn tamper_with_response(tamper: Tamper, outcome: &mut Outcome) {
    match (tamper, outcome) {
        (Tamper::Count, Ok(Response::Range(response))) => response.count += 1,
        (Tamper::Hash, Ok(Response::HashKv(response))) => response.hash ^= 1,
        _ => {}
    }
}

fn tamper_with_events(tamper: Tamper, events: &mut Vec<Event>) {
    match tamper {
        Tamper::LostEvent => drop(events.pop()),
        Tamper::PreviousValue => {
            if let Some(previous) = events.iter_mut().find_map(|event| event.prev_kv.as_mut()) {
                previous.version += 1;
            }
        }
        _ => {}
    }
}
