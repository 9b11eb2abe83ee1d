//! Tells apart clusters that were created with the same flags, such as a cluster and the twin that its emptied members form.
//!
//! The first leader draws the incarnation and marks the version that it publishes. Every other member copies the mark. As with
//! [`new_cluster`](super::new_cluster), older releases store the mark unchanged.

use baton_state_machine::State;

use super::new_cluster::{versions, with_mark};

const MARK: &str = "+cluster.";

/// One creation of a cluster, by a first start or a restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Incarnation {
    /// Never 0.
    pub id: u64,
    /// The cluster ID that clients see.
    pub cluster_id: u64,
}

impl Incarnation {
    /// Returns the incarnation of a cluster that an older release created.
    pub fn unmarked(cluster_id: u64) -> Self {
        Self {
            id: cluster_id,
            cluster_id,
        }
    }

    /// Returns the incarnation that the members have published.
    pub fn of(state: &State) -> Option<Self> {
        versions(state).find_map(Self::parse)
    }

    /// Returns the incarnation in a published version.
    pub fn parse(version: &str) -> Option<Self> {
        let mut numbers = version.split_once(MARK)?.1.split(['.', '+']);
        let mut next = || u64::from_str_radix(numbers.next()?, 16).ok();
        Some(Self {
            cluster_id: next()?,
            id: next()?,
        })
    }

    /// Adds this incarnation to a version that is about to be published.
    pub fn mark(self, version: &str) -> String {
        with_mark(
            version,
            &format!("{MARK}{:x}.{:x}", self.cluster_id, self.id),
        )
    }

    /// Removes the incarnation and the epoch from a published version, for display.
    pub fn strip(version: &str) -> String {
        let marks = [MARK, super::epoch::MARK];
        let is_mark = |part: &str| marks.iter().any(|mark| part.starts_with(&mark[1..]));
        let parts = version.split('+').filter(|part| !is_mark(part));
        parts.collect::<Vec<_>>().join("+")
    }
}
