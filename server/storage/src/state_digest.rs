//! A digest of everything in the state store as of one log entry, for full comparisons between members.
//!
//! The running hash covers what a member wrote. The digest covers what its disk holds now, so it also finds rows that were
//! altered later, and divergence that predates the running hash.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use baton_proto::mvccpb::KeyValue;
use baton_state_machine::{COMPACT_KEY, Rev, Table};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::watch;
use tokio::time::Instant;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::{APPLIED_KEY, MEMBERSHIP_KEY, STATE_HASH_KEY, Snapshot};

/// Rows hashed between two yields: about a millisecond of work.
const PAGE_ROWS: usize = 2048;

/// Resolves to a snapshot of the store once the flusher has written an entry's rows.
pub type PendingView = BoxFuture<'static, io::Result<Arc<dyn Snapshot>>>;

/// The digest of the store after an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Digest {
    /// Equal on members with equal state.
    pub hash: u64,
    /// Revision of the store after the entry.
    pub revision: i64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Latest {
    index: u64,
    revision: i64,
    progress: Progress,
    /// When the computation began and ended, once it has.
    computed: Option<(Instant, Instant)>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Progress {
    Running,
    Done(u64),
    #[default]
    Failed,
}

/// Computes the digest for the latest comparison entry in the background. A newer entry cancels the computation.
#[derive(Default)]
pub struct StateDigests {
    latest: watch::Sender<Latest>,
    view: Mutex<Option<PendingView>>,
}

impl StateDigests {
    /// Starts the digest of `view`, the store after the entry `index`.
    pub fn start(&self, index: u64, revision: i64, view: PendingView) {
        self.latest.send_modify(|latest| {
            *self.view.lock() = Some(view);
            *latest = Latest {
                index,
                revision,
                progress: Progress::Running,
                computed: None,
            };
        });
    }

    /// Withdraws the digest, because a snapshot has replaced the rows that it covers.
    pub fn forget(&self) {
        self.latest.send_modify(|latest| {
            *self.view.lock() = None;
            latest.progress = Progress::Failed;
        });
    }

    /// Returns when the computation of the latest digest began and ended, if it has succeeded.
    pub fn computed(&self) -> Option<(Instant, Instant)> {
        let latest = self.latest.borrow();
        latest
            .computed
            .filter(|_| matches!(latest.progress, Progress::Done(_)))
    }

    /// Returns the index of the entry that started the latest comparison.
    pub fn latest_index(&self) -> u64 {
        self.latest.borrow().index
    }

    /// Waits for the digest after the applied entry `index`. `None` if it was never started, was cancelled, or failed.
    pub async fn at(&self, index: u64) -> Option<Digest> {
        let mut latest = self.latest.subscribe();
        let settled = |it: &Latest| it.index != index || it.progress != Progress::Running;
        let latest = *latest.wait_for(settled).await.ok()?;
        match latest.progress {
            Progress::Done(hash) if latest.index == index => Some(Digest {
                hash,
                revision: latest.revision,
            }),
            _ => None,
        }
    }

    /// Computes digests for as long as it is polled. Returns only if the store holds unreadable data.
    pub async fn run<P: Future<Output = ()>>(&self, pace: impl Fn(Duration) -> P) -> io::Error {
        let mut started = self.latest.subscribe();
        loop {
            let (index, view) = {
                let latest = started.borrow_and_update();
                (latest.index, self.view.lock().take())
            };
            let began = Instant::now();
            let compute = async {
                match view {
                    Some(view) => digest(view.await?, &pace).await,
                    None => std::future::pending().await,
                }
            };
            let progress = tokio::select! {
                biased;
                _ = started.changed() => continue,
                hash = compute => match hash {
                    Ok(hash) => Progress::Done(hash),
                    Err(error) if error.kind() == io::ErrorKind::InvalidData => return error,
                    Err(error) => {
                        tracing::warn!(%error, "cannot read the state store for a full comparison");
                        Progress::Failed
                    }
                },
            };
            self.latest.send_modify(|latest| {
                if latest.index == index && latest.progress == Progress::Running {
                    latest.progress = progress;
                    latest.computed = Some((began, Instant::now()));
                }
            });
        }
    }
}

/// Returns the compact revision of `view`, or 0 if it has never been compacted.
pub(super) fn compact_revision(view: &dyn Snapshot) -> io::Result<i64> {
    let row = view.get(Table::Meta, COMPACT_KEY)?;
    let bytes = row.as_deref().and_then(|row| row.try_into().ok());
    Ok(bytes.map_or(0, i64::from_be_bytes))
}

/// Sums the hashes of all rows. Members remove compacted history at their own pace, so at and below the compact revision only
/// the rows that are still visible count. `pace` is awaited after each page, with the time that the page took.
pub async fn digest<P: Future<Output = ()>>(
    view: Arc<dyn Snapshot>,
    pace: impl Fn(Duration) -> P,
) -> io::Result<u64> {
    let compacted = compact_revision(&*view)?;
    let mut sum = 0_u64;
    // Hash of a user key to the hash of its row. Sixteen bytes per key, however long the keys are.
    let mut visible = BTreeMap::<u64, u64>::new();
    for table in [Table::Rev, Table::Meta] {
        let mut after = None;
        loop {
            let began = Instant::now();
            let rows = Arc::clone(&view).read(table, after, PAGE_ROWS).await?;
            let Some((last, _)) = rows.last() else { break };
            after = Some(last.clone());
            for (key, value) in rows {
                if table == Table::Meta && is_raft_metadata(&key) {
                    continue;
                }
                let hash = xxh3_64_with_seed(&value, xxh3_64_with_seed(&key, table as u64));
                let rev = Rev::from_row_key(&key).filter(|_| table == Table::Rev);
                match rev.filter(|(rev, _)| rev.main <= compacted) {
                    Some((_, true)) => drop(visible.remove(&user_key_hash(value))),
                    Some((_, false)) => drop(visible.insert(user_key_hash(value), hash)),
                    None => sum = sum.wrapping_add(hash),
                }
            }
            pace(began.elapsed()).await;
        }
    }
    Ok(visible.into_values().fold(sum, u64::wrapping_add))
}

fn is_raft_metadata(key: &[u8]) -> bool {
    [APPLIED_KEY, MEMBERSHIP_KEY, STATE_HASH_KEY].contains(&key)
}

/// A malformed row counts under the empty key, and so still changes the digest.
fn user_key_hash(row: Bytes) -> u64 {
    xxh3_64(&KeyValue::decode(row).unwrap_or_default().key)
}

#[cfg(test)]
mod tests {
    use baton_proto::etcdserverpb::{
        CompactionRequest, DeleteRangeRequest, LeaseGrantRequest, PutRequest,
    };
    use baton_proto::log::Command;
    use baton_proto::log::command::Op;
    use baton_state_machine::{RowChange, State};
    use futures_util::FutureExt;

    use super::*;
    use crate::{MemStore, StateStore};

    fn put(key: &'static str, value: &'static str) -> Op {
        Op::Put(PutRequest {
            key: key.into(),
            value: value.into(),
            ..PutRequest::default()
        })
    }

    fn compact(revision: i64) -> Op {
        Op::Compact(CompactionRequest {
            revision,
            physical: false,
        })
    }

    fn store_after(ops: impl IntoIterator<Item = Op>) -> MemStore {
        let (mut state, store) = (State::new(), MemStore::new());
        for op in ops {
            let command = Command {
                op: Some(op),
                ..Command::default()
            };
            store.write(state.apply(1, &command, None).rows).unwrap();
        }
        store
    }

    async fn digest_of(store: &MemStore) -> u64 {
        digest(store.snapshot(), |_| async {}).await.unwrap()
    }

    #[tokio::test]
    async fn values_history_and_leases_all_count() {
        let grant = |ttl| Op::LeaseGrant(LeaseGrantRequest { id: 7, ttl });
        let histories = [
            vec![put("a", "1"), put("a", "2")],
            vec![put("a", "0"), put("a", "2")],
            vec![put("a", "1"), put("a", "2"), compact(3)],
            vec![put("a", "1"), put("a", "3"), compact(3)],
            vec![grant(5)],
            vec![grant(6)],
        ];
        let mut digests = std::collections::BTreeSet::new();
        for ops in histories.clone() {
            digests.insert(digest_of(&store_after(ops)).await);
        }
        assert_eq!(digests.len(), histories.len());
    }

    #[tokio::test]
    async fn the_progress_of_a_compaction_does_not_count() {
        let delete = Op::DeleteRange(DeleteRangeRequest {
            key: "b".into(),
            ..DeleteRangeRequest::default()
        });
        let ops = [put("a", "1"), put("b", "1"), delete, put("a", "2")];
        let store = store_after(ops.into_iter().chain([compact(5)]));
        let before = digest_of(&store).await;
        let obsolete = store.scan(Table::Rev, std::ops::Bound::Unbounded, 3);
        for (key, _) in obsolete.unwrap() {
            let removal = RowChange {
                table: Table::Rev,
                key,
                value: None,
            };
            store.write(vec![removal]).unwrap();
            assert_eq!(digest_of(&store).await, before);
        }
    }

    #[tokio::test]
    async fn a_newer_comparison_cancels_the_previous_one() {
        let digests = StateDigests::default();
        digests.start(1, 1, std::future::pending().boxed());
        let newer = async {
            tokio::task::yield_now().await;
            let view = std::future::ready(Ok(MemStore::new().snapshot()));
            digests.start(2, 1, view.boxed());
            digests.at(2).await
        };
        let (older, newer) = tokio::select! {
            error = digests.run(|_| async {}) => panic!("{error}"),
            both = async { tokio::join!(digests.at(1), newer) } => both,
        };
        assert_eq!((older.is_some(), newer.is_some()), (false, true));
    }
}
