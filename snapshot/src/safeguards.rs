//! Safeguards against reissuing what a lost cluster has already handed out.

use baton_proto::log::Invalidate;
use serde::{Deserialize, Serialize};

/// Adjustments to recovered state, applied before the new cluster serves its first request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Safeguards {
    /// Amount added to the revision, and so to future fencing tokens.
    pub bump_revision: i64,
    /// Amount added to every counter.
    pub bump_counters: i64,
    /// Whether the leases of all holders and waiters are revoked.
    pub revoke_holds: bool,
}

impl Safeguards {
    /// Returns the log entry that bumps counters and revokes holds, if either was requested.
    pub fn invalidation(self) -> Option<Invalidate> {
        let entry = Invalidate {
            bump_counters: self.bump_counters,
            revoke_holds: self.revoke_holds,
        };
        (entry != Invalidate::default()).then_some(entry)
    }

    /// Returns a warning for each safeguard that a restore omits.
    pub fn restore_warnings(self) -> Vec<String> {
        self.warnings(
            "restore again",
            [
                "--bump-revision 1000000000 --mark-compacted",
                "--bump-counters 1000000000",
                "--revoke-holds",
            ],
        )
    }

    /// Returns a warning for each omitted safeguard. `flags` enable the safeguards, in field order, and `action` is the step
    /// that takes those flags.
    pub fn warnings(self, action: &str, flags: [&str; 3]) -> Vec<String> {
        let hazards = [
            (
                self.bump_revision == 0,
                "fencing tokens can repeat, and a write guard can accept a stale holder",
            ),
            (
                self.bump_counters == 0,
                "counters and sequences can hand out the same numbers again",
            ),
            (
                !self.revoke_holds,
                "released holds can come back until their leases expire",
            ),
        ];
        let warning = |((is_omitted, hazard), flag): ((bool, &str), &str)| {
            is_omitted.then(|| format!("if any writes were lost, {hazard}; {action} with {flag}"))
        };
        hazards.into_iter().zip(flags).filter_map(warning).collect()
    }
}
