//! The list of mutants.

macro_rules! mutants {
    ($($(#[doc = $doc:literal])+ $variant:ident = $name:literal,)+) => {
        /// A deliberate bug. Each variant describes the defect and the symptom that a client sees.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[repr(u8)]
        pub enum Mutant {
            $($(#[doc = $doc])+ $variant,)+
        }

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
    /// The WAL is never synced. Acknowledged writes are lost when a majority loses power.
    SkipLogSync = "skip-log-sync",
    /// A member acknowledges entries that are only queued for its WAL. Acknowledged writes are lost when a majority is
    /// killed before writing them.
    AckBeforeSync = "ack-before-sync",
    /// The leader acknowledges a put before replicating it. The write is lost with the leader, and a later read may miss it.
    AckBeforeQuorum = "ack-before-quorum",
    /// A vote is granted but not persisted. After a restart the member votes again in the same term, which may then have two
    /// leaders.
    VoteNotSaved = "vote-not-saved",
    /// Linearizable reads are served from the local state. A partitioned or lagging member returns stale values.
    LocalReads = "local-reads",
    /// A read gets the read index but does not wait for it to be applied. A follower returns stale values.
    ReadBeforeApply = "read-before-apply",
    /// The applied index is persisted before its rows. After a crash in between, the member lacks writes and its revisions
    /// diverge.
    AppliedApart = "applied-apart",
    /// A forwarded proposal is appended to the log twice. A write takes effect again after newer ones.
    AppliedTwice = "applied-twice",
    /// Loading the state takes the revision from the newest put. A restart after a delete reuses a revision.
    RevisionReused = "revision-reused",
    /// A condition on the mod revision is always true. A compare-and-swap overwrites a value that it has not seen.
    CompareIgnored = "compare-ignored",
    /// Compaction removes a tombstone at the compact revision. A watch from there misses the delete.
    DropTombstone = "drop-tombstone",
    /// A watch from a past revision starts one revision late. An event is missing after a reconnect.
    WatchGap = "watch-gap",
    /// A watch from a past revision starts one revision early. An event is duplicated after a reconnect.
    WatchDuplicate = "watch-duplicate",
    /// A progress notification reports the store's revision. Events at or below that revision arrive after it.
    ProgressAhead = "progress-ahead",
    /// A progress notification reports a revision below a sent event. A client that resumes from it
    /// receives the event again.
    ProgressBehind = "progress-behind",
    /// Each event of a transaction is sent in its own response. A client sees part of a revision.
    SplitEvents = "split-events",
    /// Lease deadlines follow the wall clock. Leases expire early when it jumps forward and late when it jumps back.
    WallClockLeases = "wall-clock-leases",
    /// A new leader treats half of each lease's TTL as elapsed. Renewed leases expire early.
    NoLeaseExtension = "no-lease-extension",
    /// Lease expiry is not fenced by term, and former leaders keep proposing it. A stalled leader expires leases that its
    /// successor renewed.
    StaleExpiry = "stale-expiry",
    /// Lease expiry is proposed long after the deadline. The keys of dead clients remain.
    LateExpiry = "late-expiry",
    /// Renewing a revoked lease succeeds. A holder believes that it still holds its lock.
    KeepaliveAfterRevoke = "keepalive-after-revoke",
    /// A lease's keys are deleted in the order of a hash map. Members differ in the order of the
    /// events of one revision.
    UnorderedRevoke = "unordered-revoke",
    /// Snapshots omit leases. A member that installs one keeps the keys of expired leases, and knows no leases as leader.
    SnapshotWithoutLeases = "snapshot-without-leases",
    /// A lock is granted without checking that the waiter's key still exists. A session that ended while waiting acquires
    /// the lock.
    LockUnchecked = "lock-unchecked",
    /// A waiter is granted the lock as soon as its predecessor is deleted. When a waiter gives up, its successor overtakes
    /// the holder.
    LockOutOfOrder = "lock-out-of-order",
    /// The key of a waiter that disconnects is not deleted. All later waiters block until its lease expires.
    WaiterStays = "waiter-stays",
    /// When the leader leaves, an observer reads only the current leader. Leaders that came and went in between are skipped.
    ObserveSkips = "observe-skips",
    /// A permission revoked from a role is persisted as revoked but stays in effect. Users keep their read and write access.
    RevocationIgnored = "revocation-ignored",
    /// Nested transactions are not authorized. Users can read and write any key through one.
    NestedUnchecked = "nested-unchecked",
    /// A watch is not cancelled when its user loses permission. It keeps delivering events.
    WatchOutlivesRight = "watch-outlives-right",
    /// A password change does not invalidate existing tokens. Anyone who logged in with the old password keeps access.
    TokenOutlivesPassword = "token-outlives-password",
    /// A delete inside a transaction bypasses write guards. A stale holder deletes the next holder's data.
    GuardIgnored = "guard-ignored",
    /// A put inside a transaction bypasses quotas. A prefix or a queue grows beyond its limit.
    QuotaIgnored = "quota-ignored",
    /// Deleting a key that has a lease does not reduce a quota's usage. Writes are refused although there is room.
    QuotaLeaks = "quota-leaks",
    /// A Hold stream reports lease renewals without renewing. It outlives its lease, so two clients hold the same lock.
    HoldUnrenewed = "hold-unrenewed",
    /// Server-side recipe calls ignore their request ID. A retry takes effect again.
    CallRepeated = "call-repeated",
    /// A resumed session is reported as renewed but is not. A worker that needs more time believes that it still has jobs
    /// that were redelivered.
    SessionUnrenewed = "session-unrenewed",
    /// RenewSession succeeds without renewing. The session expires before the deadline that its client was given.
    RenewalSkipped = "renewal-skipped",
    /// A session ends when its WatchSession stream closes. A proxy that drops a connection releases the holds of a live client.
    StreamReleases = "stream-releases",
    /// Acquire ignores the highest ended ID. A request that arrives after its release holds the resource until the session ends.
    WatermarkIgnored = "watermark-ignored",
    /// ReleaseHold does not end an ID that has no hold yet. An Acquire that it overtook leaves an orphan.
    EarlyReleaseIgnored = "early-release-ignored",
    /// Acquire ignores the record of an earlier attempt. A retry gets a second fencing token, even after the hold was lost.
    RetryAcquires = "retry-acquires",
    /// A revoked shard is granted again without waiting for its owner's deadline. Two workers work on the shard at once.
    ShardDeadlineIgnored = "shard-deadline-ignored",
    /// A shard's fencing token is the revision at which its owner joined. It decreases when the shard moves to an older worker.
    ShardTokenStale = "shard-token-stale",
    /// The leader keeps assigning shards to workers that have left. Those shards never get an owner.
    ShardDepartureIgnored = "shard-departure-ignored",
    /// Jobs of one group that are pushed together are all available at once. Workers process them concurrently.
    GroupFree = "group-free",
    /// A batch acknowledgement does not report the jobs that other workers have since claimed. Two workers believe that they
    /// completed the same job.
    LostUnsaid = "lost-unsaid",
    /// A new leader takes the latest tick of each schedule for one that is still due. That tick pushes a second job.
    TickRepeated = "tick-repeated",
    /// Queue steps ignore the maximum attempts of a queue's policy. A failing job is retried forever.
    AttemptsIgnored = "attempts-ignored",
    /// Queue steps ignore that a queue is paused. Workers keep receiving jobs.
    PauseIgnored = "pause-ignored",
    /// Queue steps ignore the concurrency limit of a queue's policy. More jobs run at once than it allows.
    ConcurrencyIgnored = "concurrency-ignored",
    /// CancelJobs reports a job as cancelled, but does not delete it. A worker then completes a cancelled job.
    CancelIgnored = "cancel-ignored",
    /// An acknowledgement pushes no follow-ups. A pipeline loses its next step.
    FollowUpDropped = "follow-up-dropped",
    /// The leader never fails a job that has exceeded its time limit. A hung worker keeps its job forever.
    DeadlineIgnored = "deadline-ignored",
    /// A postponement is applied as a failure. A job that only waits uses up its attempts.
    PostponementCounted = "postponement-counted",
    /// A push ignores its deduplication mode. A change that arrives while its job runs is never processed.
    DuplicateSkipped = "duplicate-skipped",
    /// Queue steps ignore the rate limit of a queue's policy. Workers claim jobs faster than it allows.
    RateIgnored = "rate-ignored",
    /// A membership change is based on a stale membership. Of two concurrent changes, the second undoes the first.
    MembersOvertaken = "members-overtaken",
    /// A removed member is neither notified nor rejected. It keeps voting and serving.
    RemovedVotes = "removed-votes",
    /// A joining member bootstraps its own cluster. It acknowledges writes alone, which are lost when the real cluster finds
    /// it.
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
    /// A member with a hung disk stays in service. As the leader, it stops all writes once its buffers are full.
    StalledMemberServes = "stalled-member-serves",
    /// The leader keeps every entry that a slow follower has yet to receive. Its Raft log grows without bound.
    SlowFollowerPinsLog = "slow-follower-pins-log",
    /// A member that lost its data votes under its old ID. It elects a stale peer, and acknowledged writes are lost.
    EmptyMemberVotes = "empty-member-votes",
    /// Under autopilot, an emptied member that finds no cluster creates one. Two clusters serve the same clients.
    AutopilotCreates = "autopilot-creates",
    /// Autopilot gives an emptied member its old ID, even without quorum. Its vote elects a stale peer.
    AutopilotKeepsId = "autopilot-keeps-id",
    /// A connection that reached the wrong member is reused. Members that swap addresses never regain quorum.
    StaleAddressKept = "stale-address-kept",
    /// A member uses its own wall clock although the majority disagrees. Delayed jobs run early, and rate limits are exceeded.
    OutlierClockUsed = "outlier-clock-used",
    /// A restored member starts although its peers still run the old cluster. Two clusters serve the same clients.
    RestoreIgnoresPeers = "restore-ignores-peers",
    /// A copy of a data directory on another host acts as the original member. It forms a second quorum.
    CloneKeepsId = "clone-keeps-id",
    /// A member does not record that its data was rolled back. After a restart, its vote elects a stale peer.
    RollbackForgotten = "rollback-forgotten",
    /// Emptied founders do not learn of a cluster that was recovered on another host. `batond init` creates a second one.
    FoundersStranded = "founders-stranded",
    /// A copy joins the cluster that its data lists, although its flags name only other hosts.
    CopyJoinsOriginal = "copy-joins-original",
    /// A copy of the files votes whatever logs its peers have reported. An outdated one then drops
    /// acknowledged writes.
    CopyIgnoresFloor = "copy-ignores-floor",
    /// A recovered cluster continues at the revision of its data. Fencing tokens repeat.
    RecoveryKeepsRevision = "recovery-keeps-revision",
    /// A recovery skips at least a billion revisions, even beyond the clock. Fencing tokens repeat
    /// if a backup is restored twice.
    RecoveryAddsABillion = "recovery-adds-a-billion",
    /// A recovered cluster grants holds at once. They overlap with those of the lost cluster.
    RecoverySkipsWait = "recovery-skips-wait",
    /// A recovery revokes no hold. The token of a superseded holder passes write guards again.
    RecoveryKeepsHolds = "recovery-keeps-holds",
    /// A new leader never announces the leases that it has inherited. Frequent leader changes keep
    /// an abandoned one for ever.
    FailoverRestartsTtl = "failover-restarts-ttl",
}
