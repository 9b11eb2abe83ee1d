//! etcd's `Observe` RPC: streams an election's current leader, then every later leader and value.
//!
//! The leader is the oldest key. While it exists the observer watches only that key, so other candidates cost it nothing. When
//! the key is deleted, the observer reads who was first *at that revision*, however far the store has advanced. Without a leader
//! it watches the whole queue. A leader's departure sends nothing; the next leader does.
//!
//! ```text
//! read at R: leader?     yes -> send it, watch its key from R + 1     no -> watch the queue from R + 1
//! put of the key         send the new value
//! other event at R'      read at R'
//! compacted to R'        read at R'
//! ```
//!
//! A leader is skipped only if its revisions were compacted and have also left the ring of recent revisions.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;

use baton_proto::etcdserverpb::RangeRequest;
use baton_proto::log::Caller;
use baton_proto::mvccpb::{Event, KeyValue, event};
use baton_proto::v3electionpb::LeaderResponse;
use baton_state_machine::{EventKind, KeyRange};
use batond_base::chaos::{Point, reach};
use batond_replication::core::scan;
use batond_storage::watch::{Batch, Cursor, Mailbox, Read, Watched, Watcher, WatcherSpec};
use bytes::Bytes;
use futures_util::{Stream, stream};
use tokio::sync::watch;
use tonic::Status;

use crate::Coordinator;
use crate::common::events::decode;
use crate::locks::wait_queue;
use crate::rpc::error::RpcError;
use crate::rpc::header;

/// Maximum number of recent revisions searched for a past leader. Beyond it, the whole queue is read at that revision.
const REVISIONS_SEARCHED_MAX: usize = 1000;

/// The response stream of an observer.
pub type Leaders = Pin<Box<dyn Stream<Item = Result<LeaderResponse, Status>> + Send>>;

/// Streams the leaders of `name` until `end` resolves with an error.
pub fn leaders(
    coordinator: Coordinator,
    caller: Caller,
    name: &[u8],
    end: impl Future<Output = RpcError> + Send + 'static,
) -> Leaders {
    let observer = Observer {
        auth_revision: coordinator.rpc.auth.revision(),
        coordinator,
        caller,
        directory: KeyRange::directory(name),
        mailbox: Mailbox::new(),
        at: None,
        watch: None,
        sent: None,
        outbox: VecDeque::new(),
    };
    let state = Some((observer, Box::pin(end)));
    Box::pin(stream::unfold(state, |state| async {
        let (mut observer, mut end) = state?;
        let next = tokio::select! {
            biased;
            error = &mut end => Err(error),
            next = observer.next() => next,
        };
        match next {
            Ok(response) => Some((Ok(response), Some((observer, end)))),
            Err(error) => Some((Err(error.into_wrapped_status()), None)),
        }
    }))
}

struct Observer {
    coordinator: Coordinator,
    caller: Caller,
    /// Changes when the caller's permissions may have changed.
    auth_revision: watch::Receiver<u64>,
    directory: KeyRange,
    mailbox: Arc<Mailbox>,
    /// Revision of the next read; `None` for the latest.
    at: Option<i64>,
    /// `None` until the leader has been read.
    watch: Option<Watch>,
    /// Create and mod revision of the last response.
    sent: Option<(i64, i64)>,
    outbox: VecDeque<LeaderResponse>,
}

struct Watch {
    watcher: Watcher,
    cursor: Cursor,
    /// Create revision of the leader, `None` while there is none.
    leader: Option<i64>,
}

/// The leader at a past revision, derived from the changes since.
enum First {
    NoLeader,
    /// The leader's key as of that revision.
    Pair(KeyValue),
    /// A key that has not changed since.
    Unchanged(Bytes),
}

impl Observer {
    async fn next(&mut self) -> Result<LeaderResponse, RpcError> {
        loop {
            if self.auth_revision.has_changed().unwrap_or_default() {
                self.auth_revision.mark_unchanged();
                let all = wait_queue::first_created(&self.directory);
                self.coordinator
                    .core()
                    .stale_state()
                    .may_read(Some(&self.caller), &all)?;
            }
            if let Some(response) = self.outbox.pop_front() {
                return Ok(response);
            }
            match &mut self.watch {
                None => self.find_leader().await?,
                Some(watch) if watch.cursor.is_caught_up() => {
                    tokio::select! {
                        () = self.mailbox.announced() => {}
                        Ok(()) = self.auth_revision.changed() => self.auth_revision.mark_changed(),
                    }
                    let mut announced = self.mailbox.take().into_iter();
                    if let Some((_, due)) = announced.find(|(id, _)| *id == watch.watcher.id()) {
                        watch.cursor.announce(due);
                    }
                }
                Some(_) => self.read().await?,
            }
        }
    }

    /// Finds the leader and watches from there on.
    async fn find_leader(&mut self) -> Result<(), RpcError> {
        reach(Point::ObserveLook).await;
        let found = match self.at {
            None => self.first_now().await,
            Some(revision) => match self.first_at(revision).await {
                // Skip to the oldest revision that can still be read.
                Err(RpcError::Compacted) => {
                    self.at = Some(self.coordinator.core().stale_state().compact_revision());
                    return Ok(());
                }
                found => found,
            },
        };
        let (leader, revision) = found?;
        let (key, range_end) = match &leader {
            Some(kv) => (kv.key.clone(), Bytes::new()),
            None => self.directory.bounds_on_wire(),
        };
        let core = self.coordinator.core();
        let spec = WatcherSpec {
            keys: Watched::new(key, range_end).ok_or(RpcError::KeyNotProvided)?,
            start_revision: revision + 1,
            no_put: false,
            no_delete: false,
        };
        let compact_revision = core.stale_state().compact_revision();
        let watcher = core.hub().register(spec, revision, &self.mailbox);
        self.watch = Some(Watch {
            cursor: Cursor::new(&watcher, false, compact_revision),
            watcher,
            leader: leader.as_ref().map(|kv| kv.create_revision),
        });
        if let Some(kv) = leader {
            self.send(kv, revision);
        }
        Ok(())
    }

    fn send(&mut self, kv: KeyValue, revision: i64) {
        let seen = Some((kv.create_revision, kv.mod_revision));
        if self.sent != seen {
            self.sent = seen;
            self.outbox.push_back(LeaderResponse {
                header: Some(header::at(self.coordinator.core(), revision)),
                kv: Some(kv),
            });
        }
    }

    async fn range(&self, request: &RangeRequest) -> Result<(Option<KeyValue>, i64), RpcError> {
        let core = self.coordinator.core();
        let (range, revision) = scan::range(core, &self.caller, request).await?;
        Ok((range.kvs.into_iter().next(), revision))
    }

    async fn first_now(&self) -> Result<(Option<KeyValue>, i64), RpcError> {
        self.coordinator.core().read_barrier().await?;
        self.range(&wait_queue::first_created(&self.directory))
            .await
    }

    /// Returns the leader at a past revision.
    async fn first_at(&self, revision: i64) -> Result<(Option<KeyValue>, i64), RpcError> {
        let request = match self.recent_first_at(revision) {
            Some(First::NoLeader) => return Ok((None, revision)),
            Some(First::Pair(kv)) => return Ok((Some(kv), revision)),
            Some(First::Unchanged(key)) => RangeRequest {
                key,
                revision,
                ..RangeRequest::default()
            },
            None => RangeRequest {
                revision,
                ..wait_queue::first_created(&self.directory)
            },
        };
        let (kv, _) = self.range(&request).await?;
        Ok((kv, revision))
    }

    /// Derives the leader at a past revision from the ring of recent revisions, which is cheap and survives compaction. The
    /// leader was either the current first key or a key deleted since. Returns `None` if the ring does not reach back that far.
    fn recent_first_at(&self, revision: i64) -> Option<First> {
        let core = self.coordinator.core();
        let state = core.stale_state();
        let now = state.revision();
        let first = state.first_created(&self.directory);
        let first =
            first.and_then(|key| Some((state.create_revision(key)?, Bytes::copy_from_slice(key))));
        let mut queued: Vec<(i64, Bytes)> = first.into_iter().collect();
        let since = if now > revision {
            let ring = core.history().ring();
            ring.read(revision + 1, now, REVISIONS_SEARCHED_MAX)?
        } else {
            Vec::new()
        };
        drop(state);
        if since.last().map_or(revision, |last| last.revision()) < now {
            return None;
        }
        let events = || since.iter().flat_map(|recorded| recorded.events());
        for event in events() {
            if event.kind == EventKind::Delete
                && self.directory.contains(&event.kv.key)
                && let Some(before) = &event.previous
            {
                let before = before.known();
                queued.push((before.create_revision, before.key.clone()));
            }
        }
        queued.retain(|(create_revision, _)| *create_revision <= revision);
        let Some((_, key)) = queued.into_iter().min() else {
            return Some(First::NoLeader);
        };
        // The previous value of its first change is its value at `revision`.
        let changed = events().find(|event| event.kv.key == key);
        Some(match changed.and_then(|event| event.previous.as_ref()) {
            // It may be compacted by now.
            Some(before) => First::Pair(before.pair(|rev| core.history().find(rev))?),
            None => First::Unchanged(key),
        })
    }

    async fn read(&mut self) -> Result<(), RpcError> {
        let Some(watch) = &mut self.watch else {
            return Ok(());
        };
        let core = self.coordinator.core();
        let source = core.watch_source();
        let leader = watch.leader;
        match watch.cursor.read(&watch.watcher, source).await {
            Read::Events(batch) => self.handle_events(leader, &batch),
            Read::CaughtUp => {}
            Read::Compacted { compact_revision } => self.reread(Some(compact_revision)),
            Read::Lost => return Err(RpcError::HistoryLost),
        }
        Ok(())
    }

    fn handle_events(&mut self, leader: Option<i64>, batch: &Batch) {
        for Event { r#type, kv, .. } in decode(batch) {
            let Some(kv) = kv else { continue };
            let revision = kv.mod_revision;
            let is_put = r#type == event::EventType::Put as i32;
            if is_put && leader == Some(kv.create_revision) {
                self.send(kv, revision);
            } else {
                self.reread(Some(revision));
                return;
            }
        }
    }

    fn reread(&mut self, at: Option<i64>) {
        self.at = at;
        self.watch = None;
    }
}
