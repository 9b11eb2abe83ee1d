//! Delays holds after a recovery, until the holders in the lost cluster have given up.

use std::sync::LazyLock;

use baton_proto::log::command::Op;
use baton_recipes_core::recovery::{self, WAITS};
use baton_recipes_core::wait_queue::keys::Range;
use baton_state_machine::KeyRange;
use bytes::Bytes;

use super::Core;

static ALL_WAITS: LazyLock<KeyRange> =
    LazyLock::new(|| KeyRange::directory(WAITS.trim_end_matches('/').as_bytes()));

impl Core {
    /// Whether a recovery still delays some holds.
    pub fn delays_holds(&self) -> bool {
        self.stale_state().first_key(&ALL_WAITS).is_some()
    }

    /// Whether a recovery delays the hold with these keys of `lease`.
    pub fn delays_hold(&self, keys: &[Bytes], lease: i64) -> bool {
        self.delays_holds() && recovery::delays_hold(keys, lease, &|range| self.exists(range))
    }

    /// Whether [`propose`](Self::propose) refuses `op`, because it may grant a delayed hold.
    pub fn delays_write(&self, op: &Op) -> bool {
        // The commonest writes grant nothing, and need no lookup.
        let may_grant = match op {
            Op::Put(put) => put.lease != 0,
            Op::QueueStep(step) => !step.claims.is_empty(),
            Op::ReleaseHold(_) => false,
            _ => true,
        };
        may_grant && self.delays_holds() && recovery::delays_write(op, &|range| self.exists(range))
    }

    /// Returns once `is_delayed` is false. Checks again after each applied entry.
    pub async fn wait_while(&self, is_delayed: impl Fn() -> bool) {
        if !is_delayed() {
            return;
        }
        // Boxed, so that every write does not reserve space for this rare case.
        Box::pin(async {
            let mut applied = self.applied();
            while is_delayed() {
                if applied.changed().await.is_err() {
                    // The member has stopped, which ends its calls.
                    std::future::pending::<()>().await;
                }
            }
        })
        .await;
    }

    fn exists(&self, (key, range_end): Range) -> bool {
        let range = KeyRange::new(key, range_end);
        self.stale_state().first_key(&range).is_some()
    }
}
