//! The faulty behavior of those mutants that need more than a condition at the call site.

use std::io;
use std::time::Duration;

use baton_proto::log::Command;
use baton_proto::log::command::Op;
use baton_proto::v1::OwnedShard;
use baton_recipes_core::shards::Keys;
use baton_state_machine::RowChange;
use bytes::Bytes;
use prost::Message;
use tokio::time::{Instant, sleep};

use super::{Mutant, by_wall_clock, planted};
use crate::base::state_lock::StateLock;

/// Returns the likely revision of a put that is the only pending proposal, so that it is acknowledged before it commits.
pub fn guess_revision(
    command: &Bytes,
    pending: impl FnOnce() -> usize,
    state: &StateLock,
) -> Option<i64> {
    if !planted(Mutant::AckBeforeQuorum) {
        return None;
    }
    let revision = state.read().revision();
    let op = Command::decode(command.clone()).ok()?.op;
    (pending() == 1 && matches!(op, Some(Op::Put(_)))).then_some(revision + 1)
}

/// Reports entries as durable before the WAL is synced.
pub fn ack_before_sync(done: &mut Box<dyn FnOnce(io::Result<()>) + Send>) {
    if planted(Mutant::AckBeforeSync) {
        std::mem::replace(done, Box::new(|_| {}))(Ok(()));
    }
}

/// Proposes a forwarded command one extra time.
pub async fn apply_twice<F: Future>(propose: impl FnOnce() -> F) {
    if planted(Mutant::AppliedTwice) {
        propose().await;
    }
}

/// Removes all events but the last from a response, so that each is sent in a response of its own.
pub fn split_events(events: &mut Vec<Bytes>) -> impl Iterator<Item = Vec<Bytes>> {
    let apart = match planted(Mutant::SplitEvents) {
        true => events.len().saturating_sub(1),
        false => 0,
    };
    events.drain(..apart).map(|event| vec![event])
}

/// Returns the current time for lease deadlines.
pub fn now() -> Instant {
    match planted(Mutant::WallClockLeases) {
        true => by_wall_clock(),
        false => Instant::now(),
    }
}

/// Delays the proposal of lease expirations.
pub async fn delay_expiry() {
    if planted(Mutant::LateExpiry) {
        sleep(Duration::from_secs(20)).await;
    }
}

/// Delays a membership change after the current membership has been read.
pub async fn delay_membership_change() {
    if planted(Mutant::MembersOvertaken) {
        sleep(Duration::from_millis(300)).await;
    }
}

/// Removes the applied-position rows from a batch, so that they are written ahead of it.
pub fn split_off_positions(batch: &mut Vec<RowChange>) -> Option<Vec<RowChange>> {
    let is_position = |row: &mut RowChange| row.key.starts_with(b"server/");
    planted(Mutant::AppliedApart).then(|| batch.extract_if(.., is_position).collect())
}

/// Replaces the fencing tokens of a worker's shards with the revision at which the worker joined.
pub fn use_join_revision(state: &StateLock, keys: &Keys, worker: &str, shards: &mut [OwnedShard]) {
    if planted(Mutant::ShardTokenStale)
        && let Some(joined) = state.read().create_revision(&keys.worker(worker))
    {
        shards.iter_mut().for_each(|it| it.fencing_token = joined);
    }
}
