//! Detects data that was rolled back without a recovery, such as by file copies.
//!
//! A renewal carries the highest revision that its session has seen. A cluster of the same
//! incarnation that is below that revision after a read barrier has lost writes, and refuses the
//! renewal. The client may lie, so the refusal writes nothing. The lease then expires, which also
//! gives the holder time to stop before its surviving holds pass on.

use std::time::Duration;

use baton_proto::log::Caller;
use tokio::time::{Instant, sleep, timeout};

use super::Context;
use super::last_rollback::{Rollback, Seen};

/// The check delays a renewal by at most this fraction of the TTL, and [`DELAY_MAX`]. That is below
/// the clients' attempt timeouts, so a member whose apply loop stalls keeps its sessions.
const DELAYS_PER_TTL: u32 = 20;
const DELAY_MAX: Duration = Duration::from_millis(500);
const LOCK_RETRY_DELAY: Duration = Duration::from_millis(1);

impl Context {
    /// Whether a session is ahead of this member, which may merely lag. Takes no lock.
    pub(crate) fn is_ahead(&self, seen: Seen) -> bool {
        self.exceeds(seen, self.core.hub().published())
    }

    fn exceeds(&self, seen: Seen, revision: i64) -> bool {
        seen.revision > revision && seen.incarnation == self.core.session_incarnation()
    }

    /// Returns the sessions that are provably ahead of the cluster, and records the problem.
    ///
    /// Call this after the renewal, which has waited for a leader. Without a proof in time, the
    /// result is empty, and the next renewal is checked again.
    pub(crate) async fn rolled_back(&self, caller: &Caller, suspects: &[Seen]) -> Vec<i64> {
        if !suspects.iter().any(|seen| self.is_ahead(*seen)) {
            return Vec::new();
        }
        let ttl = |seen: &Seen| self.core.lease_view().ttl(seen.session);
        let delays = suspects.iter().filter_map(ttl);
        let delay = delays.fold(DELAY_MAX, |delay, ttl| delay.min(ttl / DELAYS_PER_TTL));
        let Ok(Some(revision)) = timeout(delay, self.linearizable_revision()).await else {
            return Vec::new();
        };
        let mut sessions = Vec::new();
        for &seen in suspects.iter().filter(|it| self.exceeds(**it, revision)) {
            self.last_rollback.record(Rollback {
                seen,
                user: caller.user.clone(),
                revision,
                at: Instant::now(),
            });
            sessions.push(seen.session);
        }
        sessions
    }

    /// Polls the state's lock, because a renewal must not block its thread.
    async fn linearizable_revision(&self) -> Option<i64> {
        self.core.read_barrier().await.ok()?;
        loop {
            let revision = self.core.try_stale_state().map(|state| state.revision());
            if revision.is_some() {
                return revision;
            }
            sleep(LOCK_RETRY_DELAY).await;
        }
    }
}
