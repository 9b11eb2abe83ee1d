//! The start of a copy that is behind its peers. See [`batond_startup::Inquiry::floor`].

use std::io;
use std::sync::Arc;
use std::time::Duration;

use batond_base::blocking;
use batond_base::config::Config;
use batond_startup::Position;
use batond_storage::restore::wait_durable;
use batond_storage::wal::{Log, Vote, WeakLog};
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};

use super::inquiry::position;
use super::{Host, disk};

const POLL_INTERVAL: Duration = Duration::from_millis(50);
const FIRST_LOG: Duration = Duration::from_secs(10);
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// Spends the member's vote in the term of `floor`, which it may have cast and forgotten.
pub(super) async fn adopt_term(log: &Log, member_id: u64, floor: Position) -> io::Result<()> {
    if log.state().vote.map_or(0, |it| it.term) >= floor.term {
        return Ok(());
    }
    let vote = Vote {
        term: floor.term,
        member_id,
        committed: false,
    };
    wait_durable(|done| log.save_vote(vote, done)).await
}

/// Waits until the log has reached `floor`. Until then, a restart must ask the peers again.
pub(super) async fn until_reached(
    config: Config,
    host: Arc<dyn Host>,
    log: WeakLog,
    floor: Position,
) {
    let mut log_at = Instant::now() + FIRST_LOG;
    while let Some(last) = log.upgrade().map(|it| position(it.last_durable())) {
        if last >= floor {
            let mark = move || disk::mark_own(&config, &*host);
            let _ = blocking::spawn(&Handle::current(), mark).await;
            return;
        }
        if log_at <= Instant::now() {
            log_at += LOG_INTERVAL;
            tracing::warn!(
                term = floor.term,
                index = floor.index,
                "this data directory is a copy, and has not caught up with the longest Raft log of \
                 its peers, so this member votes for no shorter log. Start the other members. If \
                 that log is lost, see docs/recovery.md#when-quorum-is-lost"
            );
        }
        sleep(POLL_INTERVAL).await;
    }
}
