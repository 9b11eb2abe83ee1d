//! Mutants: deliberate bugs that prove that the tests detect real ones.
//!
//! They exist only with the feature `planted`. Otherwise [`planted`] is a constant `false` and the code behind it is compiled out.
//! [`plant`] activates one mutant at a time.

use std::collections::BTreeSet;

use bytes::Bytes;

macro_rules! mutants {
    ($($(#[doc = $doc:literal])+ $variant:ident = $name:literal,)+) => {
        /// A deliberate bug. Each variant describes the defect and the symptom that a client sees.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[repr(u8)]
        pub enum Mutant {
            $($(#[doc = $doc])+ $variant,)+
        }

        #[cfg(feature = "planted")]
        impl Mutant {
            /// All mutants.
            pub const ALL: &[Self] = &[$(Self::$variant),+];

            /// Returns the mutant's name.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)+
                }
            }

            /// Returns a description of the defect and its symptom.
            pub fn about(self) -> &'static str {
                match self {
                    $(Self::$variant => concat!($($doc),+).trim_ascii(),)+
                }
            }
        }
    };
}

mutants! {
    /// The log is written and never synced. Acknowledged writes are lost when the power of a majority fails.
    SkipLogSync = "skip-log-sync",
    /// A member takes entries for durable that it has only handed to its log. Acknowledged writes are lost when a
    /// majority is killed before it wrote them.
    AckBeforeSync = "ack-before-sync",
    /// A leader answers a put before anyone else has it. The write is lost with the leader, and a read
    /// after the answer may not see it.
    AckBeforeQuorum = "ack-before-quorum",
    /// A vote is granted and not saved. After a restart the member votes again in the same term, and the
    /// term may have two leaders.
    VoteNotSaved = "vote-not-saved",
    /// Linearizable reads are answered from what this member happens to have applied. A member that is cut off or
    /// behind answers with old values.
    LocalReads = "local-reads",
    /// A read learns the leader's commit index and does not wait until it is applied here. A follower
    /// answers with old values.
    ReadBeforeApply = "read-before-apply",
    /// The applied position is stored ahead of the rows it is of. A crash in between, and after the restart
    /// the member lacks writes and counts other revisions than the others.
    AppliedApart = "applied-apart",
    /// A proposal that another member forwards is put into the log twice. A write takes effect again, after
    /// newer ones.
    AppliedTwice = "applied-twice",
    /// The revision is taken from the newest put when the state is read back. After a restart behind a
    /// delete a revision is given a second time.
    RevisionReused = "revision-reused",
    /// A condition on the modification revision holds whatever the revision is. A compare-and-swap
    /// overwrites what it has not seen.
    CompareIgnored = "compare-ignored",
    /// Compaction removes a tombstone at the compact revision. A watch from there misses the delete.
    DropTombstone = "drop-tombstone",
    /// A watch that begins in the past begins one revision late. After a reconnection an event is missing.
    WatchGap = "watch-gap",
    /// A watch that begins in the past begins one revision early. After a reconnection an event comes twice.
    WatchDuplicate = "watch-duplicate",
    /// Progress is answered with the revision of the store. Events at or below it come after it.
    ProgressAhead = "progress-ahead",
    /// Events of one transaction are sent in a response each. A client sees part of a revision.
    SplitEvents = "split-events",
    /// Deadlines of leases follow the wall clock. Where it jumps ahead leases end early, where it jumps
    /// back they stay.
    WallClockLeases = "wall-clock-leases",
    /// A new leader takes half of each lease's time for gone. Leases that were renewed end early.
    NoLeaseExtension = "no-lease-extension",
    /// The end of leases takes effect whoever led when it was proposed, and is proposed by whoever led once. A
    /// leader that stalled ends what its successor renewed.
    StaleExpiry = "stale-expiry",
    /// The end of leases is proposed long after their time is over. Keys of those that died stay.
    LateExpiry = "late-expiry",
    /// Renewing a lease that is gone is answered as if it were there. A holder believes it still holds.
    KeepaliveAfterRevoke = "keepalive-after-revoke",
    /// A lease's keys are deleted in the order of a hash map. Members differ in the order of the
    /// events of one revision.
    UnorderedRevoke = "unordered-revoke",
    /// Snapshots are sent without leases. A member that installs one keeps keys whose lease ends, and as a leader
    /// knows no lease.
    SnapshotWithoutLeases = "snapshot-without-leases",
    /// A waiter's turn is told without looking whether its key is still there. A lock is given to a session that
    /// ended while it waited.
    LockUnchecked = "lock-unchecked",
    /// A waiter whose predecessor goes is told it is its turn. When a waiter gives up, the one behind it passes
    /// the holder.
    LockOutOfOrder = "lock-out-of-order",
    /// The key of a caller that goes away while it waits is not removed. Everybody behind it waits until its
    /// lease ends.
    WaiterStays = "waiter-stays",
    /// An observer whose leader is gone looks who leads now. Leaders that came and went meanwhile are skipped.
    ObserveSkips = "observe-skips",
    /// A right that is taken from a role is stored as gone, and goes on to count. Users read and write what they may not
    /// any more.
    RevocationIgnored = "revocation-ignored",
    /// What a transaction within a transaction does takes no right. Users read and write whatever they like by one.
    NestedUnchecked = "nested-unchecked",
    /// A watch is not told that its user lost the right to it. It goes on, and events with it.
    WatchOutlivesRight = "watch-outlives-right",
    /// A new password leaves the tokens that were given for the old one. Whoever knew it goes on.
    TokenOutlivesPassword = "token-outlives-password",
    /// A deletion in a transaction is not asked for the lock of a guard. A holder that lost its lock deletes what belongs to
    /// the next.
    GuardIgnored = "guard-ignored",
    /// A call that holds something says that its lease was renewed, and renews nothing. When the lease ends, it goes on, and two
    /// hold the same.
    HoldUnrenewed = "hold-unrenewed",
    /// The id of a call of the server's own recipes is passed over. Sent again, it takes effect again.
    CallRepeated = "call-repeated",
    /// A session that goes on is not renewed, though its caller is told so. A worker that needs more time believes that it has
    /// jobs which others get.
    SessionUnrenewed = "session-unrenewed",
    /// Jobs of a group that are pushed together are free at once. Workers do them at the same time.
    GroupFree = "group-free",
    /// Of jobs that are acknowledged together, those that others have by now are not named. Two workers believe that they did
    /// the same job.
    LostUnsaid = "lost-unsaid",
    /// A change of the members is made to those that there were a moment ago. Of two changes at the same time, the second
    /// undoes the first.
    MembersOvertaken = "members-overtaken",
    /// Nobody tells a member that it was removed, or refuses it. It goes on to vote, and to serve.
    RemovedVotes = "removed-votes",
    /// A member that comes to a running cluster begins one of its own. It acknowledges writes alone, and they are lost when
    /// the others find it.
    JoinerFounds = "joiner-founds",
    /// A Raft snapshot's rows are ahead of its log position, and the receiver does not check. The receiver applies
    /// entries twice and diverges.
    TornSnapshot = "torn-snapshot",
    /// One member applies one entry twice and diverges.
    ApplyTwice = "apply-entry-twice",
    /// One member skips one entry and diverges.
    SkipEntry = "skip-entry",
    /// A lease renewal waits for the apply loop. A holder that renews in time loses its lease during another client's
    /// heavy request.
    RenewalBehindApply = "renewal-behind-apply",
}

#[cfg(feature = "planted")]
mod chosen {
    use std::sync::atomic::{AtomicU8, Ordering};

    use super::Mutant;

    /// The active mutant's discriminant plus one, or 0 for none.
    static CHOSEN: AtomicU8 = AtomicU8::new(0);

    /// Whether the mutant is active.
    pub fn planted(mutant: Mutant) -> bool {
        CHOSEN.load(Ordering::Relaxed) == mutant as u8 + 1
    }

    /// Returns whether the mutant is active and deactivates it, so that it takes effect once each time it is planted.
    pub fn planted_once(mutant: Mutant) -> bool {
        let order = Ordering::Relaxed;
        let taken = CHOSEN.compare_exchange(mutant as u8 + 1, 0, order, order);
        taken.is_ok()
    }

    /// Activates a mutant for the whole process, replacing the previous one.
    pub fn plant(mutant: Option<Mutant>) {
        let number = mutant.map_or(0, |mutant| mutant as u8 + 1);
        CHOSEN.store(number, Ordering::Relaxed);
    }
}

#[cfg(feature = "planted")]
pub use chosen::{plant, planted, planted_once};

/// Returns `false`: this build has no mutants.
#[cfg(not(feature = "planted"))]
#[inline(always)]
pub const fn planted(_: Mutant) -> bool {
    false
}

/// Returns `false`: this build has no mutants.
#[cfg(not(feature = "planted"))]
#[inline(always)]
pub const fn planted_once(_: Mutant) -> bool {
    false
}

/// If the mutant is active, deletes a lease's keys in hash order before the ordered deletion runs.
#[allow(clippy::disallowed_types, reason = "that is the bug")]
pub(crate) fn revoke_unordered(keys: &BTreeSet<Bytes>, delete: impl FnMut(Bytes)) {
    if planted(Mutant::UnorderedRevoke) {
        let unordered: std::collections::HashSet<_> = keys.iter().cloned().collect();
        unordered.into_iter().for_each(delete);
    }
}
