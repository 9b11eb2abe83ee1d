//! The list of conditions that `batonctl status` and the web UI report, with the rules of `packaging/alerts.yaml` that each covers.
//!
//! [`problems`](super::problems) detects those of recipes, [`cluster`](super::cluster) those of the membership, and
//! [`monitoring`](super::monitoring) those that only the affected member can detect.

use baton_proto::v1::problem::Kind;

/// Returns the title, the alerts and the remedy of a condition.
#[rustfmt::skip]
pub(super) fn describe(kind: Kind) -> (&'static str, &'static [&'static str], &'static str) {
    match kind {
        Kind::Unspecified => ("Problem", &[],
            "Read the server log."),
        Kind::NoQuorum => ("No quorum", &["BatonNoLeader", "BatonClusterDown"],
            "Restart or reconnect members until a majority is up. If their data is lost, follow docs/recovery.md#when-quorum-is-lost."),
        Kind::NoLeader => ("Not replicating", &["BatonNoLeader"],
            "Check the member's server log, and the peer network and TLS files between the member and the leader."),
        Kind::MemberUnreachable => ("Unreachable member", &["BatonMemberDown", "BatonVoterMissing", "BatonNotScraped", "BatonLeaderNotScraped"],
            "Restart or reconnect the member. Replace or empty it only while the others have quorum."),
        Kind::MemberUnhealthy => ("Unhealthy member", &["BatonMemberUnhealthy"],
            "Fix the cause, and the member recovers by itself. Replace a member whose hardware is failing."),
        Kind::ClusterSize => ("Unexpected size", &[],
            "Start the missing members, or run `batonctl cluster resize`. Stop a surplus voter only while all others are healthy, and with SIGTERM."),
        Kind::LearnerWaiting => ("Learner not promoted", &[],
            "Check its lag and its server log. Run `batonctl member promote`, or `batonctl cluster resize` for a standby."),
        Kind::LeaderChanges => ("Unstable leader", &["BatonLeaderChanges"],
            "Check disk latency and the peer network. On a slow network, raise --election-timeout."),
        Kind::ClockSkew => ("Clock skew", &["BatonClockSkew"],
            "Check the time synchronization of the members."),
        Kind::Alarm => ("Alarm", &["BatonNoSpaceAlarm", "BatonCorruptAlarm"],
            "For NOSPACE, delete keys and compact, or raise the quota: --quota-backend-bytes, and at most a fifth of the smallest volume. \
             For CORRUPT, see docs/monitoring.md#when-a-member-diverges."),
        Kind::DivergedStateSaved => ("Diverged state", &["BatonDivergedStateSaved"],
            "Review diverged/ in the member's data directory, then move the files elsewhere."),
        Kind::RolledBack => ("Rolled-back data", &["BatonRolledBack"],
            "Stop all members, and recover with --force-new-cluster: see docs/recovery.md#recover-from-a-surviving-member. \
             If no data directory or volume was put back, the session's client is faulty, and the problem ends after an hour."),
        Kind::RecoveryWait => ("Waiting after recovery", &[],
            "Wait. If the old holder of a resource is known to have stopped, run `batonctl del baton.recovery/NAME`."),
        Kind::StoreNearlyFull => ("Store nearly full", &["BatonNearlyFull"],
            "Delete keys or jobs and compact, or raise the quota: --quota-backend-bytes, and at most a fifth of the smallest volume."),
        Kind::DiskNearlyFull => ("Disk nearly full", &[],
            "Free up space or enlarge the volume. A member exits when its disk is full."),
        Kind::SlowDisk => ("Slow disk", &["BatonSlowDisk"],
            "Use a faster disk, or give the WAL its own with --wal-dir."),
        Kind::MemoryFull => ("Memory full", &["BatonKeysFillMemory"],
            "Delete keys, drain queues, compact, or raise the memory limit."),
        Kind::HistoryFillsMemory => ("History fills memory", &["BatonHistoryFillsMemory"],
            "Set --auto-compaction-retention, run `batonctl compaction`, or raise the memory limit."),
        Kind::MemberFull => ("Full member", &["BatonSessionsRefused"],
            "Look for clients that leak connections or sessions. See docs/limits.md#client-budget."),
        Kind::ConnectionsRefused => ("Connections refused", &["BatonConnectionsRefused"],
            "Raise the memory limit or the open file limit, or find the clients that leave connections open."),
        Kind::Overloaded => ("Overload", &[],
            "Reduce the load, or limit the busiest users with `batonctl quota set`. See docs/limits.md#overload."),
        Kind::QuotaExceeded => ("Quota exceeded", &[],
            "Delete keys or drain the queue, or raise the limit with `batonctl quota set`."),
        Kind::RateLimited => ("Rate limit exceeded", &[],
            "Slow down the user's clients, or raise the limit with `batonctl quota set`."),
        Kind::CertificateExpiring => ("Certificate expiry", &["BatonCertificateEnds"],
            "Replace the file, which the member reloads without a restart. See docs/security.md#rotate-certificates."),
        Kind::TlsFilesUnusable => ("Unusable TLS files", &["BatonCertificateNotUsable"],
            "Fix the files before the member restarts. The server log has the reason."),
        Kind::CertificateRejected => ("Rejected certificate", &[],
            "Restart no member until this is fixed. Each member's CA file must include the CA of every member's certificate. See docs/security.md#rotate-the-ca."),
        Kind::BackupOverdue => ("Backup overdue", &["BatonBackupOverdue"],
            "Check the log of the backup job. See docs/backups.md#monitor-backups."),
        Kind::LockCleanupFailing => ("Locks not cleared", &["BatonLocksNotCleared"],
            "Restore the member's connection to the leader. Until then, the locks stay held unless their leases expire."),
        Kind::Deadlock => ("Deadlock", &["BatonDeadlock"],
            "Force-release one of the locks, and make the clients acquire locks in one order."),
        Kind::PossibleDeadlock => ("Possible deadlock", &["BatonPossibleDeadlock"],
            "`batonctl why NAME` shows the cycle. If the clients are stuck, restart one of them, and make them acquire locks in one order. \
             If their holders and waiters are independent tasks, the cycle is harmless; use an election for a standby."),
        Kind::LockBlocked => ("Blocked lock", &["BatonLockBlocked"],
            "Delete the key, or rename the lock."),
        Kind::LongHold => ("Long hold", &["BatonLongHold"],
            "If the holder is stuck, stop it or force-release the lock."),
        Kind::HoldsExpiring => ("Expired holds", &["BatonHoldsExpiring"],
            "Check the holder's log and its unfinished work. If it only paused, raise its TTL."),
        Kind::NoWorkers => ("No workers", &["BatonQueueWithoutWorkers"],
            "Start a worker, or purge the jobs."),
        Kind::Backlog => ("Backlog", &["BatonQueueBacklog"],
            "Add workers."),
        Kind::QueueFull => ("Full queue", &[],
            "Add workers, or raise the capacity in the queue's policy."),
        Kind::JobsFailing => ("Failing jobs", &["BatonJobsFailing"],
            "Read the errors with `batonctl queue jobs NAME --state delayed,dead`."),
        Kind::DeadJobs => ("Dead jobs", &["BatonDeadJobs"],
            "Revive or discard them."),
        Kind::OverdueClaims => ("Overdue claims", &["BatonOverdueClaims"],
            "Find the hung workers with `batonctl queue jobs NAME --state claimed`, and restart them."),
        Kind::IsolatedJobs => (
            "Isolation",
            &[],
            "If the workers were not just restarted, find out why they died. See docs/workers.md#jobs-that-crash-their-worker.",
        ),
        Kind::ScheduleFailing => ("Failing schedule", &["BatonScheduleFailing"],
            "Fix the job. The next successful run ends the problem."),
        Kind::ScheduleOverdue => ("Overdue schedule", &["BatonScheduleOverdue"],
            "Make room in its queue, or restart the clients that run it."),
        Kind::ScheduleSkipping => ("Skipping schedule", &["BatonScheduleSkipping"],
            "See docs/jobs.md#schedules. The next tick that runs ends the problem."),
        Kind::ServiceUnhealthy => ("No healthy instance", &["BatonServiceUnhealthy"],
            "End a drain, or repair a failing instance."),
        Kind::UnownedShards => ("Unowned shards", &["BatonShardsUnowned"],
            "If the workers are drained, end a drain or start another worker. Otherwise, wait for the handoff or the group's rejoin delay."),
        Kind::FailingShards => ("Failing shards", &["BatonShardsFailing"],
            "Fix the cause of the handler's error. If it fails on only one worker, drain that worker."),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_shipped_alert_has_a_condition() {
        let rules = include_str!("../../../../packaging/alerts.yaml").lines();
        let shipped = rules.filter_map(|line| line.trim().strip_prefix("- alert: "));
        let kinds = (0..).map_while(|number| Kind::try_from(number).ok());
        let covered = kinds.flat_map(|kind| describe(kind).1).copied();
        assert_eq!(BTreeSet::from_iter(shipped), BTreeSet::from_iter(covered));
    }
}
