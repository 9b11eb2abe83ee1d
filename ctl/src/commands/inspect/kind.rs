//! The kinds of resources that `list` and `describe` accept.

use clap::ValueEnum;

/// A kind of resource. Each accepts its singular, its plural and its name in `role grant-recipe`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Kind {
    /// Locks; the list includes elections and semaphores
    #[value(alias = "locks")]
    Lock,
    /// Elections, as far as the server can tell them from locks
    #[value(alias = "elections")]
    Election,
    /// Semaphores
    #[value(alias = "semaphores")]
    Semaphore,
    /// Shard groups
    #[value(aliases = ["shard-groups", "shard", "shards"])]
    ShardGroup,
    /// Job queues
    #[value(alias = "queues")]
    Queue,
    /// Schedules and the cron jobs of `batonctl run`
    #[value(aliases = ["schedules", "cron", "crons"])]
    Schedule,
    /// One-time tasks of `batonctl once`
    #[value(aliases = ["tasks", "once", "run-once"], name = "task")]
    Once,
    /// Rate limiters
    #[value(aliases = ["rate-limiters", "rate", "rates"], name = "rate-limiter")]
    Rate,
    /// Barriers; the list has only double barriers, because any key can be a barrier
    #[value(alias = "barriers")]
    Barrier,
    /// Double barriers that have a participant
    #[value(alias = "double-barriers")]
    DoubleBarrier,
    /// Countdown latches
    #[value(alias = "latches")]
    Latch,
    /// Counters and sequences
    #[value(aliases = ["counters", "sequence", "sequences"])]
    Counter,
    /// Services
    #[value(alias = "services")]
    Service,
    /// Groups
    #[value(alias = "groups")]
    Group,
    /// Configuration stored under NAME/; the list has the first segments of keys without a lease
    #[value(alias = "configs")]
    Config,
    /// Leases, with what they hold and wait for
    #[value(alias = "sessions")]
    Session,
    /// The wait-for graph and its deadlocks
    #[value(alias = "wait")]
    Waits,
}

impl Kind {
    /// Returns the kind as it is typed on the command line.
    pub fn name(self) -> String {
        let value = self.to_possible_value();
        value.map_or_else(String::new, |value| value.get_name().to_owned())
    }

    /// Returns the kind as it appears in a sentence.
    pub fn noun(self) -> String {
        self.name().replace('-', " ")
    }
}
