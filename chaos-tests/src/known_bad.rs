//! Positive control: plans that expose the known bugs of Debian's etcd 3.4. The checkers must report those bugs and nothing
//! else; otherwise a VALID verdict on another server would mean little.

use std::collections::BTreeSet;

use crate::campaign;
use crate::plan::Target::{All, Leader};
use crate::plan::{DiskKind, Fault, Load, Plan, Server, Workload, sequential};
use crate::seed;
use crate::verdict::{Outcome, Verdict};

/// A scenario for etcd 3.4 and its expected findings.
#[derive(Debug, Clone, Copy)]
pub struct Case {
    /// The case's name.
    pub name: &'static str,
    /// The known bug, or that there is none.
    pub about: &'static str,
    workloads: &'static [Workload],
    /// Clients per workload.
    clients: u32,
    faults: &'static [Fault],
    /// Duration of each fault.
    hold_ms: u64,
    /// Checkers that must report a violation. If there are none, the run must be valid.
    broken: &'static [&'static str],
    /// Checkers that may report a violation. No others may.
    rarely: &'static [&'static str],
}

/// The result of one run of a case.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CaseResult {
    /// Exactly the known bugs were found.
    AsExpected,
    /// A known bug was not found, but another run may find it.
    NotYet,
    /// Coverage was insufficient, because the host lacks a capability or is too busy.
    Nothing,
    /// A checker reported an unknown violation, or the harness failed.
    Wrong,
}

/// Checkers that may report a violation in etcd 3.4 after a leader change.
const LEADERS: &[&str] = &["election", "exclusion", "lease"];

/// The cases.
pub const CASES: &[Case] = &[
    Case {
        name: "plain",
        about: "no violation for keys, lists, leases, queues and barriers without faults",
        workloads: &[
            Workload::Register,
            Workload::Append,
            Workload::Lease,
            Workload::Queue,
            Workload::Barrier,
        ],
        clients: 4,
        faults: &[],
        hold_ms: 0,
        broken: &[],
        rarely: &[],
    },
    Case {
        name: "lines",
        about: "a lock or a leadership is granted to a session that expired while it waited, because the waiter does not \
             check that its own key still exists. When a leader leaves, an election observer reads the current leader and \
             skips those in between (by design: etcd pull request 7756). Rarely, a wait that is cancelled while its key is \
             being created leaks the key",
        workloads: &[Workload::Lock, Workload::Election],
        // Many wait queues, because few waiters lose their session while waiting.
        clients: 30,
        faults: &[],
        hold_ms: 0,
        broken: &["election", "exclusion"],
        rarely: &["waiters"],
    },
    Case {
        name: "members-die",
        about: "no violation while members are killed and partitioned",
        workloads: &[Workload::Register, Workload::Append],
        clients: 4,
        faults: &[
            Fault::Kill { target: Leader },
            Fault::Isolate { target: Leader },
            Fault::PowerCut { target: All },
        ],
        hold_ms: 2500,
        broken: &[],
        rarely: &[],
    },
    Case {
        name: "compaction",
        about: "watches miss a deletion at the compact revision (etcd issue 18089), and progress notifications overtake \
             events (etcd issue 15220)",
        workloads: &[Workload::Watch, Workload::Maintenance],
        clients: 4,
        faults: &[],
        hold_ms: 0,
        broken: &["watch"],
        rarely: &[],
    },
    Case {
        name: "leases",
        about: "a leader whose disk hangs is deposed, and when it resumes, it revokes leases that were renewed on the new \
             leader (etcd issue 15247). Around a leader change, a lease reports a remaining TTL of centuries (etcd pull \
             request 17642)",
        workloads: &[Workload::Lease],
        clients: 4,
        faults: &[
            Fault::DiskHang { target: Leader },
            Fault::DiskHang { target: Leader },
            Fault::Kill { target: Leader },
        ],
        // Longer than the workload's leases.
        hold_ms: 6000,
        broken: &["lease"],
        rarely: &[],
    },
];

impl Case {
    /// Returns the plan of run number `run`.
    pub fn plan(&self, seed: u64, run: u64) -> Plan {
        const GAP_MS: u64 = 1500;
        let held = self
            .faults
            .iter()
            .map(|fault| (self.hold_ms, fault.clone()));
        let faults = sequential(3000, GAP_MS, held);
        let ends = faults.last().map_or(0, |last| last.at_ms + last.hold_ms);
        let load = |workload: &Workload| Load {
            workload: *workload,
            clients: self.clients,
            pause_ms: 20,
        };
        campaign::with_gates(Plan {
            name: format!("known-bad {} {run}", self.name),
            seed: seed::stream_seed(seed, &format!("{} {run}", self.name)),
            members: 3,
            server: Server {
                disk: DiskKind::Ext4,
                ..Server::default()
            },
            duration_ms: (ends + 1500).max(20_000),
            workloads: self.workloads.iter().map(load).collect(),
            faults,
            gates: Vec::new(),
        })
    }

    /// Interprets the verdict of a run.
    pub fn said(&self, verdict: &Verdict) -> CaseResult {
        let found: BTreeSet<&str> = verdict
            .judgements
            .iter()
            .filter(|judgement| !judgement.violations.is_empty())
            .map(|judgement| judgement.checker.as_str())
            .filter(|checker| !self.rarely.contains(checker))
            .collect();
        let known: BTreeSet<&str> = self.broken.iter().copied().collect();
        // A spontaneous leader change explains some findings in a case without faults.
        let stays = !self.faults.is_empty() || verdict.counted("leaders/changes") == 0;
        let explained =
            |checker: &&str| known.contains(*checker) || !stays && LEADERS.contains(checker);
        match verdict.outcome {
            Outcome::HarnessError => CaseResult::Wrong,
            _ if !found.iter().all(explained) => CaseResult::Wrong,
            _ if !found.is_subset(&known) => CaseResult::Nothing,
            Outcome::Inconclusive => CaseResult::Nothing,
            Outcome::Valid | Outcome::Invalid if found == known => CaseResult::AsExpected,
            Outcome::Valid | Outcome::Invalid => CaseResult::NotYet,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::verdict::{Judgement, Violation};

    fn case(name: &str) -> &'static Case {
        CASES.iter().find(|case| case.name == name).unwrap()
    }

    /// Returns a case's result for a run with these findings.
    fn said(case_name: &str, found: &[(&str, &str)]) -> CaseResult {
        let judged = found.iter().map(|(checker, what)| {
            let mut judgement = Judgement::new(checker, "");
            judgement.violated(Violation::new(*what));
            judgement
        });
        case(case_name).said(&Verdict::of(judged.collect(), &[]))
    }

    #[test]
    fn what_is_not_known_to_be_wrong_must_not_be_found() {
        assert_eq!(said("plain", &[("watch", "a gap")]), CaseResult::Wrong);
        assert_eq!(
            said("leases", &[("lease", "early")]),
            CaseResult::AsExpected
        );
        let more = [("lease", "early"), ("watch", "a gap")];
        assert_eq!(said("leases", &more), CaseResult::Wrong);
        let one_of_two = [("election", "late")];
        assert_eq!(said("lines", &one_of_two), CaseResult::NotYet);
        let rare = [
            ("election", "late"),
            ("exclusion", "two"),
            ("waiters", "left"),
        ];
        assert_eq!(said("lines", &rare), CaseResult::AsExpected);
    }

    #[test]
    fn a_leader_that_was_to_stay_and_did_not_explains_much() {
        let judged = |checker: &str, changes| {
            let mut lease = Judgement::new(checker, "");
            lease.violated(Violation::new("early"));
            let mut leaders = Judgement::new("leaders", "");
            leaders.count("changes", changes);
            Verdict::of(vec![lease, leaders], &[])
        };
        assert_eq!(case("plain").said(&judged("lease", 1)), CaseResult::Nothing);
        assert_eq!(case("plain").said(&judged("lease", 0)), CaseResult::Wrong);
        assert_eq!(case("plain").said(&judged("watch", 1)), CaseResult::Wrong);
        assert_eq!(case("leases").said(&judged("watch", 1)), CaseResult::Wrong);
    }

    #[test]
    fn what_is_known_to_be_wrong_has_to_be_found() {
        assert_eq!(said("plain", &[]), CaseResult::AsExpected);
        assert_eq!(said("leases", &[]), CaseResult::NotYet);
    }

    #[test]
    fn a_run_that_saw_too_little_says_nothing() {
        let mut unsure = Judgement::new("faults", "");
        unsure.inconclusive.push("no disk of its own".into());
        let verdict = Verdict::of(vec![unsure], &[]);
        for case in CASES {
            assert_eq!(case.said(&verdict), CaseResult::Nothing);
        }
    }
}
