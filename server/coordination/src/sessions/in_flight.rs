//! The releases that this member has started.
//!
//! A client names a pending release in every acquisition and renewal until it has seen the result.
//! Those calls wait for the release in flight, instead of proposing it again.

use std::collections::btree_map::{BTreeMap, Entry};

use parking_lot::Mutex;
use tokio::sync::oneshot;

/// A session's lease and a hold's ID.
type HoldId = (i64, u64);

/// The holds that a call is releasing, each with the calls that wait for it.
#[derive(Default)]
pub(crate) struct InFlightReleases(Mutex<BTreeMap<HoldId, Vec<oneshot::Sender<()>>>>);

/// RAII guard of a release in flight.
pub(super) struct InFlight<'a> {
    releases: &'a InFlightReleases,
    hold: HoldId,
}

impl InFlightReleases {
    /// Registers a release. If one is in flight already, returns a channel that closes at its end.
    pub(super) fn begin(&self, hold: HoldId) -> Result<InFlight<'_>, oneshot::Receiver<()>> {
        match self.0.lock().entry(hold) {
            Entry::Vacant(entry) => {
                entry.insert(Vec::new());
                Ok(InFlight {
                    releases: self,
                    hold,
                })
            }
            Entry::Occupied(mut entry) => {
                let (sender, receiver) = oneshot::channel();
                entry.get_mut().push(sender);
                Err(receiver)
            }
        }
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.releases.0.lock().remove(&self.hold);
    }
}
