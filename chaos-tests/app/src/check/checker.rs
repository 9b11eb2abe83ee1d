//! The name, guarantee and usual remedy of each checker.

use chaos_tests::verdict::Judgement;

pub struct Checker {
    name: &'static str,
    promise: &'static str,
    remedy: &'static str,
}

impl Checker {
    pub fn judgement(&self) -> Judgement {
        Judgement::new(self.name, self.promise)
    }
}

/// Returns the usual remedy, if the checker has found a violation.
pub fn remedy(judgement: &Judgement) -> Option<&'static str> {
    let mut all = [STALE, OVERLAP, REPEATED, LOST, PROGRESS, RECOVERY, COMMAND].into_iter();
    Some(
        all.find(|it| it.name == judgement.checker && !judgement.violations.is_empty())?
            .remedy,
    )
}

pub const STALE: Checker = Checker {
    name: "stale-token",
    promise: "No write is applied after a write with a newer fencing token.",
    remedy: "Store the fencing token with the data, and reject a lower one in the same transaction \
        (UPDATE ... SET token = :token WHERE token <= :token). Also stop working at the loss signal. \
        Checking the hold before the write is not enough, because a pause can follow the check.",
};
pub const OVERLAP: Checker = Checker {
    name: "overlap",
    promise: "A former holder does not complete its work after its successor has written.",
    remedy: "Cancel the work at the loss signal, and check the fencing token in the same transaction as the write. \
        If the commit is already fenced, end the effect immediately after it.",
};
pub const REPEATED: Checker = Checker {
    name: "repeated-job",
    promise: "At most one attempt of a job applies each effect.",
    remedy: "Jobs are delivered at least once, so make the handler idempotent: insert a key from the payload, or the \
        job's ID, under a unique constraint in the same transaction as the write. \
        Report a deduplicated write as skipped.",
};
pub const LOST: Checker = Checker {
    name: "lost-job",
    promise: "No fault causes a job to be acknowledged without its effect.",
    remedy: "Return from the handler only after the commit, let errors propagate, and mark a job as done in the same \
        transaction as its write.",
};
pub const PROGRESS: Checker = Checker {
    name: "progress",
    promise: "Every lock, election, queue and shard in use makes progress after the faults.",
    remedy: "Release holds on every error path. After a lost session, acquire or campaign again, or exit so that the \
        process is restarted. Let a leader report its effects, and report a skipped effect if there \
        is nothing to write. If the application is only slow, raise --timeout.",
};
pub const RECOVERY: Checker = Checker {
    name: "recovery",
    promise: "Every running replica acquires and works again after an outage.",
    remedy: "Look in the replica's log for the error that ended its loop or thread. Retry after \
        Unavailable, OutcomeUnknown and Lost (with an etcd client, on a new session), or exit so \
        that the process is restarted. If the replica is only slow, raise --timeout.",
};
pub const COMMAND: Checker = Checker {
    name: "check",
    promise: "The --check command succeeds.",
    remedy: "After a pause or a cut-off, look for a write that does not check its token in the same transaction, or for state that \
        outlives a hold. After a kill, look for work that is not atomic, not idempotent, or acknowledged before its commit. \
        After the kill of a producer, look for a push that needs a transactional outbox.",
};
pub const COVERAGE: Checker = Checker {
    name: "faults",
    promise: "Faults hit a holder of each contended resource, and each position that was found.",
    remedy: "",
};
pub const EVENTS: Checker = Checker {
    name: "events",
    promise: "Every reported effect belongs to one hold.",
    remedy: "",
};
pub const RUN: Checker = Checker {
    name: "run",
    promise: "The test runs to its end.",
    remedy: "",
};
