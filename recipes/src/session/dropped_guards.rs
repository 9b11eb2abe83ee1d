//! The guards that were dropped, and are being released in the background. The session's next
//! request for their names waits for that, or a try would find the lock still held.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::timeout;

use super::shutdown::CLEANUP_TIMEOUT;
use crate::{LossReason, Name};

/// A hold's loss signal, whose sender is dropped once the keys are gone.
type Signal = watch::Receiver<Option<LossReason>>;

/// The last dropped guard of each name.
#[derive(Default)]
pub(crate) struct DroppedGuards(Mutex<BTreeMap<Name, Signal>>);

impl DroppedGuards {
    pub(crate) fn add(&self, names: &[Name], signal: &Signal) {
        let mut dropped = self.0.lock();
        for name in names {
            // Amortized cleanup.
            if dropped.len().is_power_of_two() {
                dropped.retain(|_, signal| signal.has_changed().is_ok());
            }
            dropped.insert(name.clone(), signal.clone());
        }
    }

    /// Waits briefly until the dropped guards of `names` are released. Cancel safe.
    pub(crate) async fn released(&self, names: &[Name]) {
        let signals = Vec::from_iter(names.iter().filter_map(|it| self.0.lock().get(it).cloned()));
        let all = async {
            for mut signal in signals {
                let _ = signal.wait_for(|_| false).await;
            }
        };
        let _ = timeout(CLEANUP_TIMEOUT, all).await;
    }
}
