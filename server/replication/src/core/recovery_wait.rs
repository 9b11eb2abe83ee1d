//! Delays holds after a recovery, until the holders in the lost cluster have given up.

use std::sync::LazyLock;

use baton_proto::log::command::Op;
use baton_recipes_core::recovery::{self, WAITS};
use baton_state_machine::KeyRange;

use super::Core;

static ALL_WAITS: LazyLock<KeyRange> =
    LazyLock::new(|| KeyRange::directory(WAITS.trim_end_matches('/').as_bytes()));

impl Core {
    /// Whether a recovery still delays some holds.
    pub fn awaits_old_holders(&self) -> bool {
        self.stale_state().first_key(&ALL_WAITS).is_some()
    }

    /// Whether `op` may grant a hold that a client of the lost cluster may still rely on.
    pub(super) fn must_wait_for_old_holder(&self, op: &Op) -> bool {
        let exists = |key: &[u8]| self.stale_state().lease_of(key).is_some();
        self.awaits_old_holders() && recovery::must_wait(op, &exists)
    }

    /// Returns once [`propose`](Self::propose) no longer refuses `op` on account of a recovery, or
    /// the member stops. For callers whose clients would not retry.
    pub async fn wait_for_old_holder(&self, op: &Op) {
        if self.must_wait_for_old_holder(op) {
            Box::pin(self.until_old_holder_is_gone(op)).await;
        }
    }

    async fn until_old_holder_is_gone(&self, op: &Op) {
        let (mut applied, mut stopping) = (self.applied(), self.stopping());
        tokio::select! {
            biased;
            _ = stopping.wait_for(|stopping| *stopping) => {}
            () = async {
                while self.must_wait_for_old_holder(op) && applied.changed().await.is_ok() {}
            } => {}
        }
    }
}
