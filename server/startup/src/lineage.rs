//! Keeps members that have lost their data apart from members that still have it.
//!
//! Member and cluster IDs derive from the flags, so an emptied member returns under its old ID, without the votes and entries that
//! it had acknowledged. Every stream therefore begins with what the caller's data says about both ends.

use std::collections::{BTreeMap, BTreeSet};

use baton_proto::peer::{Epoch, Hello};

/// The history of the cluster, according to this member's data.
#[derive(Clone, Debug, Default)]
pub struct Lineage {
    /// ID of the cluster's incarnation, or 0 if it is not known yet.
    pub incarnation: u64,
    /// Members that have published their attributes, which each does before it serves.
    pub served: BTreeSet<u64>,
    /// This member started without data, and has not tried to publish its attributes since.
    pub is_new: bool,
    /// The clusters whose other members `--force-new-cluster` has declared lost.
    pub lost_clusters: BTreeSet<u64>,
    /// The epoch that the members have published.
    pub epoch: Option<Epoch>,
    /// The peer URLs of the other clusters with this cluster's token that have called this member.
    pub rival_urls: BTreeSet<String>,
    /// The member names in the entries that were not applied at startup. Applying them needs a quorum.
    pub unapplied_names: BTreeMap<u64, String>,
}

/// Why two members must not exchange Raft messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LineageConflict {
    /// This member has served, but started without data.
    DataLost,
    /// This member has lost its data, and has since formed a new cluster without the caller.
    Twin,
    /// The caller has lost its data, or its data belongs to another incarnation.
    ForeignCaller,
}

impl Lineage {
    /// Adds what this member's data shows to the first frame of a stream.
    pub fn stamp(&self, hello: Hello) -> Hello {
        Hello {
            cluster_incarnation: self.incarnation,
            from_is_new: self.is_new,
            to_has_served: self.served.contains(&hello.to),
            cluster_has_served: !self.served.is_empty(),
            ..hello
        }
    }

    /// Checks a stream that is addressed to this member.
    pub fn conflict(&self, hello: &Hello) -> Option<LineageConflict> {
        let (ours, theirs) = (self.incarnation, hello.cluster_incarnation);
        let is_foreign = ours != 0 && theirs != 0 && ours != theirs;
        let caller_has_served = self.served.contains(&hello.from);
        // Two restores of one backup share their IDs too, but the operator has replaced the first.
        let began_empty = self.epoch.is_none_or(|it| it.revision == 0);
        if is_foreign && began_empty && hello.to_has_served && !caller_has_served {
            Some(LineageConflict::Twin)
        } else if is_foreign || hello.from_is_new && caller_has_served {
            Some(LineageConflict::ForeignCaller)
        } else {
            (self.is_new && hello.to_has_served).then_some(LineageConflict::DataLost)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use LineageConflict::{DataLost, ForeignCaller, Twin};

    fn lineage(incarnation: u64, served: &[u64]) -> Lineage {
        Lineage {
            incarnation,
            served: served.iter().copied().collect(),
            is_new: served.is_empty(),
            ..Lineage::default()
        }
    }

    /// Returns what member 1 and member 3 each conclude when the other dials.
    fn conflicts(first: &Lineage, third: &Lineage) -> [Option<LineageConflict>; 2] {
        let hello = |from, to| Hello {
            from,
            to,
            ..Hello::default()
        };
        [
            first.conflict(&third.stamp(hello(3, 1))),
            third.conflict(&first.stamp(hello(1, 3))),
        ]
    }

    #[test]
    fn a_late_founder_is_accepted() {
        assert_eq!(
            conflicts(&lineage(0, &[]), &lineage(7, &[2, 3])),
            [None, None]
        );
    }

    #[test]
    fn an_emptied_member_stops_and_is_refused() {
        let found = conflicts(&lineage(0, &[]), &lineage(7, &[1, 2, 3]));
        assert_eq!(found, [Some(DataLost), Some(ForeignCaller)]);
    }

    #[test]
    fn a_twin_yields_to_the_survivor() {
        let found = conflicts(&lineage(8, &[1, 2]), &lineage(7, &[1, 2, 3]));
        assert_eq!(found, [Some(Twin), Some(ForeignCaller)]);
    }

    #[test]
    fn a_member_of_an_earlier_restore_does_not_stop_a_later_one() {
        let restored = |incarnation, served, revision| Lineage {
            epoch: Some(Epoch {
                revision,
                time_ms: 0,
            }),
            ..lineage(incarnation, served)
        };
        let found = conflicts(&restored(8, &[1, 2], 200), &restored(7, &[1, 2, 3], 100));
        assert_eq!(found, [Some(ForeignCaller); 2]);
    }

    #[test]
    fn an_old_disk_does_not_stop_a_cluster_that_all_members_created_again() {
        let found = conflicts(&lineage(8, &[1, 2, 3]), &lineage(7, &[1, 2, 3]));
        assert_eq!(found, [Some(ForeignCaller); 2]);
    }
}
