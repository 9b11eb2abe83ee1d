//! Stores a cluster's [`Epoch`] as a mark in the versions that its members publish, like its
//! [incarnation](super::incarnation).
//!
//! The mark names the cluster's ID between peers, so a forced cluster does not inherit it.

use baton_proto::peer::Epoch;
use baton_state_machine::State;

use super::new_cluster::{versions, with_mark};

pub(crate) const MARK: &str = "+epoch.";

/// Returns the epoch that the members of `cluster_id` have published.
pub fn of(state: &State, cluster_id: u64) -> Option<Epoch> {
    versions(state).find_map(|version| {
        let mut numbers = version.split_once(MARK)?.1.split(['.', '+']);
        let mut next = || u64::from_str_radix(numbers.next()?, 16).ok();
        let (id, revision, time_ms) = (next()?, next()?, next()?);
        (id == cluster_id).then_some(Epoch { revision, time_ms })
    })
}

/// Adds the epoch of `cluster_id` to a version that is about to be published.
pub fn mark(version: &str, cluster_id: u64, Epoch { revision, time_ms }: Epoch) -> String {
    let mark = format!("{MARK}{cluster_id:x}.{revision:x}.{time_ms:x}");
    with_mark(version, &mark)
}
