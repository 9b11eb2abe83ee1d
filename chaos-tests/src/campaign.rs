//! The plans of the quick and soak campaigns, and the coverage gates that they must meet.

pub mod autopilot;
pub mod operational;
pub mod operator;

use rand::RngExt;
use rand::rngs::SmallRng;

use crate::check::faults;
use crate::fault;
use crate::generate::{self, PlanSpec};
use crate::plan::Target::{All, Follower, Leader, Majority};
use crate::plan::{
    DiskKind, Fault, FileKind, Gate, Load, Plan, PlannedFault, Server, Target, Workload, sequential,
};
use crate::report::campaign::Campaign;
use crate::seed;
use crate::verdict::{Outcome, Verdict};
use crate::workload::members::NO_STRICT_RECONFIG;

/// Returns the runs of the quick campaign, each of which targets a different guarantee.
pub fn quick(seed: u64) -> Vec<Plan> {
    use Workload::{
        Append, Barrier, Election, Jobs, Lease, Lock, Maintenance, Members, Queue, Quota, Recipes,
        Register, Roles, Sessions, Shards, Watch as Watching,
    };
    let runs = [
        Scenario {
            name: "leaders-die",
            members: 3,
            workloads: &[Register, Watching, Roles],
            faults: vec![
                Fault::Kill { target: Leader },
                Fault::KillLoop {
                    target: Leader,
                    period_ms: 1200,
                },
                Fault::Kill { target: All },
            ],
            hold_ms: 2500,
            gates: &[
                ("leaders/changes", 3),
                ("processes/ended by a fault", 5),
                ("watch/events after a resume", 1),
                ("roles/watches ended by the server", 1),
            ],
        },
        Scenario {
            name: "leaders-are-cut-off",
            members: 3,
            workloads: &[Register, Lock, Quota, Shards],
            faults: vec![
                Fault::Isolate { target: Leader },
                Fault::OneWay {
                    target: Leader,
                    inbound: true,
                },
                Fault::OneWay {
                    target: Leader,
                    inbound: false,
                },
                Fault::Isolate { target: OBSERVER },
                Fault::Kill { target: OBSERVER },
            ],
            hold_ms: 2800,
            gates: &[("leaders/changes", 2), ("faults/one_way proved", 2)],
        },
        // The leader is sometimes the only member, and isolating it then has no effect, so no leader change is required.
        Scenario {
            name: "members-come-and-go",
            members: 3,
            workloads: &[Register, Members],
            faults: vec![
                Fault::Isolate { target: Leader },
                Fault::Kill { target: Leader },
                Fault::PowerCut { target: Leader },
            ],
            hold_ms: 2000,
            gates: &[("members/changes", 5)],
        },
        Scenario {
            name: "leaders-stand-still",
            members: 3,
            workloads: &[Register, Lease, Recipes],
            faults: vec![
                Fault::Pause { target: Leader },
                Fault::Pause { target: All },
                Fault::Pause { target: Leader },
            ],
            hold_ms: 3000,
            gates: &[
                ("leaders/changes", 1),
                ("lease/expired", 3),
                ("lease/survived a leader change", 1),
                ("lease/ends judged for being late", 1),
            ],
        },
        Scenario {
            name: "power-fails-alone",
            members: 1,
            workloads: &[Register, Append],
            faults: vec![Fault::PowerCut { target: All }; 3],
            hold_ms: 1000,
            gates: &[("faults/power_cut proved", 3)],
        },
        Scenario {
            name: "power-fails-everywhere",
            members: 3,
            workloads: &[Register, Queue, Jobs],
            faults: vec![
                Fault::PowerCut { target: All },
                Fault::PowerCut { target: Leader },
                Fault::PowerCut { target: Majority },
            ],
            hold_ms: 2000,
            gates: &[("faults/power_cut proved", 3), ("queue/claims", 10)],
        },
        Scenario {
            name: "history-is-compacted",
            members: 3,
            workloads: &[Register, Watching, Maintenance, Sessions],
            faults: vec![
                Fault::Compact { behind: 0 },
                Fault::Isolate { target: Follower },
                Fault::MoveLeader,
                Fault::Defragment { target: All },
                Fault::RollingRestart,
            ],
            hold_ms: 2000,
            gates: &[
                ("watch/ended by compaction", 1),
                ("leaders/changes", 1),
                ("old revisions/compacted revisions refused", 1),
            ],
        },
        Scenario {
            name: "disks-fail",
            members: 3,
            workloads: &[Register, Append],
            faults: vec![
                Fault::DiskFull { target: Leader },
                Fault::FlipBits {
                    target: Follower,
                    file: FileKind::Log,
                    bits: 5,
                },
                Fault::DiskHang { target: Leader },
            ],
            hold_ms: 2500,
            gates: &[
                ("faults/disk_full proved", 1),
                ("faults/flip_bits proved", 1),
                ("faults/disk_hang proved", 1),
            ],
        },
        Scenario {
            name: "links-are-bad",
            members: 5,
            workloads: &[Register, Election, Barrier],
            faults: vec![
                Fault::Reset { target: All },
                Fault::Flap {
                    target: Leader,
                    period_ms: 300,
                },
                Fault::Ring,
            ],
            hold_ms: 2500,
            gates: &[
                ("faults/reset proved", 1),
                ("faults/ring proved", 1),
                ("election/leaders observed", 3),
            ],
        },
    ];
    let mut plans: Vec<Plan> = runs.into_iter().map(|aim| aim.plan(seed)).collect();
    plans.extend([store(seed, 0, 1), noisy(seed, 0, 8000)]);
    plans.extend(operational::all(seed));
    plans.push(autopilot::quick(seed));
    plans
}

/// Returns the runs of [`quick`] that every change must pass. They cover the same guarantees.
pub fn essential(seed: u64) -> Vec<Plan> {
    let operational = operational::all(seed);
    let mut plans = quick(seed);
    plans.retain(|plan| plan.members > 1 && !operational.contains(plan));
    plans
}

/// Returns a run that stresses the state store: `rounds` of backups, snapshot catch-ups and defragmentation under large writes
/// and a stalled flusher. Successive `turn`s go through all combinations of joins, TLS and authentication.
pub fn store(seed: u64, turn: u64, rounds: u64) -> Plan {
    const ROUND_MS: u64 = 12_000;
    let (all, any, follower) = (Target::All, Target::Any, Target::Follower);
    let round = [
        (
            0,
            11_000,
            Fault::StallFlusher {
                target: all,
                ms: 12,
            },
        ),
        (1000, 0, Fault::Backup { target: any }),
        (500, 4000, Fault::Kill { target: follower }),
        (5500, 0, Fault::Defragment { target: any }),
        (7000, 2500, Fault::Isolate { target: follower }),
    ];
    let faults = (0..rounds).flat_map(|number| {
        round.clone().map(|(at_ms, hold_ms, fault)| {
            PlannedFault::new(number * ROUND_MS + at_ms, hold_ms, fault)
        })
    });
    // At most 4 MiB/s, which the stalled flusher can just keep up with.
    let mut workloads = vec![Load::new(Workload::Bulk, 2, 1000)];
    let has_joins = turn & 1 == 1;
    workloads.extend(has_joins.then(|| load(Workload::Members)));
    let name = format!("store {turn}");
    let mut plan = with_gates(Plan {
        seed: seed::stream_seed(seed, &name),
        name,
        members: 3,
        server: Server {
            // A member that is down briefly needs a snapshot.
            snapshot_count: 8,
            flags: has_joins
                .then(|| NO_STRICT_RECONFIG.to_owned())
                .into_iter()
                .collect(),
            tls: turn & 2 == 0,
            users: turn & 4 == 0,
            ..Server::default()
        },
        duration_ms: rounds * ROUND_MS,
        workloads,
        faults: faults.collect(),
        gates: vec![Gate::new("store/snapshots sent", 1)],
    });
    // Small writes keep the Raft log moving. Their gates do not apply, since large writes may starve them.
    plan.workloads.push(load(Workload::Register));
    plan
}

/// Returns a run with a noisy neighbour and no faults, so that no expired lease is excused.
pub fn noisy(seed: u64, turn: u64, duration_ms: u64) -> Plan {
    let name = format!("noisy {turn}");
    with_gates(Plan {
        seed: seed::stream_seed(seed, &name),
        name,
        members: if turn % 3 == 2 { 1 } else { 3 },
        server: Server {
            users: turn & 1 == 1,
            ..Server::default()
        },
        duration_ms,
        workloads: vec![load(Workload::Neighbour)],
        faults: Vec::new(),
        gates: Vec::new(),
    })
}

/// Returns a run in which lock holders compete with bursts of requests. It has no faults, so that no expired lease is excused.
fn overloaded(seed: u64, turn: u64) -> Plan {
    let name = format!("overloaded {turn}");
    let memory_limit = crate::workload::overload::MEMORY_LIMIT_BYTES;
    let workloads = [Workload::Overload, Workload::Lock, Workload::Register];
    with_gates(Plan {
        seed: seed::stream_seed(seed, &name),
        name,
        members: 3,
        server: Server {
            flags: vec![format!("--memory-limit-bytes={memory_limit}")],
            ..Server::default()
        },
        duration_ms: 30_000,
        workloads: workloads.map(load).to_vec(),
        faults: Vec::new(),
        gates: vec![
            Gate::new("renewals/timely", 1),
            Gate::new("priorities/shed", 1),
        ],
    })
}

/// Returns a run in which large writes turn over a small storage quota beside lock holders, across leader changes.
fn pressure(seed: u64, turn: u64) -> Plan {
    const QUOTA_BYTES: u64 = 24 << 20;
    let name = format!("pressure {turn}");
    // About 3 MiB/s, so that the 3 s of history that are never compacted fit the quota.
    let bulk = Load::new(Workload::Bulk, 1, 700);
    let faults = [Fault::MoveLeader, Fault::Kill { target: Leader }];
    with_gates(Plan {
        seed: seed::stream_seed(seed, &name),
        name,
        members: 3,
        server: Server {
            flags: vec![format!("--quota-backend-bytes={QUOTA_BYTES}")],
            ..Server::default()
        },
        duration_ms: 60_000,
        workloads: vec![bulk, load(Workload::Lock), load(Workload::Register)],
        faults: sequential(20_000, 15_000, faults.map(|fault| (2000, fault))),
        gates: vec![Gate::new("priorities/reads behind automatic compaction", 1)],
    })
}

/// The run of the quick campaign that uses TLS.
const WITH_TLS: &str = "leaders-die";

/// The runs of the quick campaign that have an observer beside their three voters.
const WITH_OBSERVER: [&str; 2] = ["leaders-are-cut-off", "history-is-compacted"];
const OBSERVER: Target = Target::Member(4);

/// Compact description of a run of the quick campaign.
struct Scenario {
    name: &'static str,
    members: u64,
    workloads: &'static [Workload],
    /// Injected back to back.
    faults: Vec<Fault>,
    /// Duration of each fault.
    hold_ms: u64,
    /// Gates in addition to those of [`with_gates`].
    gates: &'static [(&'static str, u64)],
}

impl Scenario {
    fn plan(self, seed: u64) -> Plan {
        const GAP_MS: u64 = 1500;
        // The lease checker needs this long without faults to call an expiry late.
        const CALM_MS: u64 = 8000;
        let held = self.faults.into_iter().map(|fault| (self.hold_ms, fault));
        let faults = sequential(2000, GAP_MS, held);
        let ends = faults.last().map_or(0, |last| last.at_ms + last.hold_ms);
        let has_leases = self.workloads.contains(&Workload::Lease);
        let rest_ms = if has_leases { CALM_MS } else { GAP_MS };
        let loads = self.workloads.iter().map(|workload| load(*workload));
        let changes_members = self.workloads.contains(&Workload::Members);
        let hurry = changes_members.then(|| NO_STRICT_RECONFIG.to_owned());
        let observer = WITH_OBSERVER.contains(&self.name);
        with_gates(Plan {
            name: self.name.to_owned(),
            seed: seed::stream_seed(seed, self.name),
            members: self.members + u64::from(observer),
            server: Server {
                snapshot_count: 200,
                disk: DiskKind::Ext4,
                tls: self.name == WITH_TLS,
                observer,
                flags: hurry.into_iter().collect(),
                ..Server::default()
            },
            duration_ms: ends + rest_ms,
            workloads: loads.collect(),
            faults,
            gates: self
                .gates
                .iter()
                .map(|(fact, at_least)| Gate::new(fact, *at_least))
                .collect(),
        })
    }
}

fn load(workload: Workload) -> Load {
    Load {
        workload,
        clients: match workload {
            Workload::Lock | Workload::Election => 6,
            Workload::Maintenance => 1,
            Workload::Members | Workload::Sessions => 2,
            _ => 4,
        },
        pause_ms: 20,
    }
}

/// Rounds of a [`store`] run in a soak.
pub const STORE_ROUNDS: u64 = 12;

/// One in this many runs of a soak is long.
const LONG_EVERY: u64 = 20;

/// Returns run `number` of a soak: usually a random plan of one to three minutes, periodically a [`store`], [`noisy`],
/// [`long`], [`autopilot`], overloaded or storage pressure run.
pub fn soak(seed: u64, number: u64) -> Plan {
    match number % 10 {
        0 => return store(seed, number / 10, STORE_ROUNDS),
        6 => return noisy(seed, number / 10, 60_000),
        8 => return autopilot::soak(seed, number / 10),
        2 if number % 20 == 2 => return pressure(seed, number / 20),
        2 => return overloaded(seed, number / 20),
        _ => {}
    }
    let seed = seed::stream_seed(seed, &format!("soak {number}"));
    if number % LONG_EVERY == LONG_EVERY / 4 {
        return long(seed, number);
    }
    let seconds = seed::stream(seed, "length").random_range(60..=180);
    let spec = PlanSpec {
        seconds: Some(seconds),
        ..PlanSpec::default()
    };
    with_gates(generate::plan(seed, &spec))
}

/// Failpoints that simulation does not target.
const PROCESS_ONLY_POINTS: &[&str] = &[
    "replace.before_current",
    "replace.after_current",
    "observe.look",
];

/// Returns a run that crashes or stalls the server at a series of failpoints. Successive `turn`s cover all failpoints.
pub fn points(seed: u64, turn: u64) -> Plan {
    use Workload::{Election, Lease, Queue, Register, Watch as Watching};
    const AIMED_AT: u64 = 7;
    // Long enough to reach the failpoint and to restart after a crash.
    const STEP_MS: u64 = 11_000;
    let name = format!("points {turn}");
    let mut rng = seed::stream(seed, &name);
    let all = [fault::POINTS, PROCESS_ONLY_POINTS].concat();
    let mut faults = Vec::new();
    for number in 0..AIMED_AT {
        let at_ms = 2000 + number * STEP_MS;
        let point = all[((turn * AIMED_AT + number) % all.len() as u64) as usize];
        let cause = trigger_for(point);
        faults.push(PlannedFault {
            at_ms,
            hold_ms: 1000,
            fault: Fault::Point {
                // Any member may be the one that the trigger takes to the failpoint.
                target: match cause {
                    Some(_) => Target::All,
                    None => target_for(point, &mut rng),
                },
                point: point.to_owned(),
                action: fault::point_action(&mut rng),
            },
        });
        faults.extend(cause.map(|fault| PlannedFault::new(at_ms + 500, 3000, fault)));
    }
    with_gates(Plan {
        seed: seed::stream_seed(seed, &name),
        name,
        members: 3,
        server: Server {
            // A member that is down briefly needs a snapshot.
            snapshot_count: 50,
            disk: DiskKind::Ext4,
            ..Server::default()
        },
        duration_ms: 2000 + AIMED_AT * STEP_MS,
        workloads: [Register, Watching, Lease, Election, Queue]
            .map(load)
            .to_vec(),
        faults,
        gates: vec![Gate::new("faults/point proved", 2)],
    })
}

/// Returns a target that can reach `point`. Some failpoints are only on the leader's path, and some only on a follower's.
fn target_for(point: &str, rng: &mut SmallRng) -> Target {
    match point {
        "lease.expire" | "lease.renew" | "read_index.answer" | "forward.receive" => Target::Leader,
        "read_index.send" | "read_index.receive" | "forward.send" => Target::Follower,
        _ => fault::minority_target(rng),
    }
}

/// Returns a fault that takes the server to a rarely reached failpoint.
fn trigger_for(point: &str) -> Option<Fault> {
    let (part, _) = point.split_once('.')?;
    match part {
        "vote" | "truncate" => Some(Fault::Isolate { target: Leader }),
        "snapshot" | "install" | "replace" => Some(Fault::Isolate { target: Follower }),
        "compact" => Some(Fault::Compact { behind: 0 }),
        _ => None,
    }
}

/// Returns a run that is long enough to reveal resource leaks. The load is fixed, so that runs are comparable, and includes
/// compaction. The faults churn connections, streams, leaders and leases, but end no process.
fn long(seed: u64, number: u64) -> Plan {
    const MEMBERS: u64 = 3;
    let faults = [
        "isolate",
        "one_way",
        "cut_clients",
        "flap",
        "swizzle",
        "loss",
        "reset",
        "pause",
        "compact",
        "defragment",
        "move_leader",
    ];
    let spec = PlanSpec {
        members: Some(MEMBERS),
        seconds: Some(660),
        faults: faults.map(str::to_owned).to_vec(),
        disk: Some(DiskKind::Ext4),
        ..PlanSpec::default()
    };
    let mut plan = generate::plan(seed, &spec);
    plan.name = format!("long {number}");
    plan.server = Server {
        disk: DiskKind::Ext4,
        ..Server::default()
    };
    plan.workloads = [
        (Workload::Register, 3),
        (Workload::Watch, 3),
        (Workload::Lease, 3),
        (Workload::Lock, 5),
        (Workload::Queue, 3),
        (Workload::Maintenance, 1),
    ]
    .map(|(workload, clients)| Load::new(workload, clients, 60))
    .to_vec();
    plan.gates.push(Gate::new("growth/long lives", MEMBERS));
    with_gates(plan)
}

/// Adds the standard gates: every member accepts a final write, a planned fault takes effect, and each workload makes progress.
pub fn with_gates(mut plan: Plan) -> Plan {
    let mut gate = |fact: &str, at_least: u64| plan.gates.push(Gate::new(fact, at_least));
    gate("final reads/members that took a write", plan.members);
    gate("final reads/members that were read", plan.members);
    if plan.members > 1 {
        gate("final reads/members whose hashes were compared", 2);
    }
    if !plan.faults.is_empty() {
        gate("faults/proved", 1);
    }
    for load in &plan.workloads {
        match load.workload {
            Workload::Register => {
                gate("revisions/writes acknowledged", 50);
                gate("revisions/reads compared", 50);
                gate("real time/linearizable reads ordered", 50);
                gate("real time/members that were read", plan.members);
                gate("linearizability/operations on keys", 50);
            }
            Workload::Append => gate("append/transactions on several lists", 10),
            Workload::Watch => gate("watch/events compared", 100),
            Workload::Lease => gate("lease/granted", 5),
            Workload::Lock => gate("exclusion/hand-overs", 5),
            Workload::Election => gate("election/leaderships", 3),
            Workload::Queue => gate("queue/acknowledgements", 5),
            Workload::Barrier => {
                gate("barrier/barriers passed", 1);
                gate("barrier/double barriers left", 1);
            }
            Workload::Pulse | Workload::RecipesMisused => {}
            Workload::Roles => {
                gate("roles/changes of rules", 30);
                gate("roles/allowed", 50);
                gate("roles/refused", 50);
            }
            Workload::Members => gate("members/changes", 2),
            Workload::Recipes => {
                gate("sharing/holds", 10);
                gate("jobs/pushed", 2);
            }
            Workload::Jobs => {
                gate("policies/claims", 3);
                gate("policies/ticks", 2);
            }
            Workload::Sessions => {
                gate("sessions/holds", 10);
                gate("sharing/holds", 10);
            }
            Workload::Shards => {
                gate("shard tokens/successions", 5);
                gate("shard owners/shards", 1);
            }
            Workload::Bulk => {
                gate("store/large writes", 3);
                gate("store/old values read", 1);
            }
            Workload::Burst => gate("revisions/writes acknowledged", 20),
            Workload::Ballast => gate("store/large writes", 3),
            Workload::Timers => gate("pace/polls", 50),
            Workload::Quota => {
                gate("quotas/changes of usage", 10);
                gate("quotas/refusals", 1);
                gate("quotas/listings", 1);
            }
            Workload::Neighbour => gate("renewals/leases that outlived a heavy request", 1),
            // A single member has no peer to compare hashes with.
            Workload::Maintenance if plan.members == 1 => gate("hashes/HashKV under load", 1),
            Workload::Maintenance => gate("hashes/revisions compared under load", 1),
            Workload::Overload => {
                gate("overload/taken", 1);
                gate("overload/too large and refused", 1);
                if plan
                    .workloads
                    .iter()
                    .any(|other| other.workload != Workload::Overload)
                {
                    gate("overload/others served meanwhile", 1);
                }
            }
        }
    }
    plan
}

/// Facts that the quick campaign as a whole must cover.
pub const QUICK_COVERAGE: &[&str] = &[
    "autopilot/convergences",
    "counting/sums",
    "exclusion/lost while holding",
    "following/configurations used",
    "guarding/changes",
    "hashes/revisions compared under load",
    "job options/acknowledged",
    "leaders/changes",
    "lease/expired",
    "lease/survived a leader change",
    "liveness/faults that left a quorum",
    "pace/permits of a rate",
    "queue/claims that ended with a lease",
    "sessions/client sides dropped",
    "sessions/member sides dropped",
    "sessions/proxy restarts",
    "sessions/requests delayed past their release",
    "sessions/responses swallowed",
    "sessions/retries after a loss",
    "shards/handoffs",
    "sharing/holds by calls",
    "waiters/turns",
    "watch/events after a resume",
    "watch/progress notifications",
];

/// Facts that a soak must cover in addition.
pub const SOAK_COVERAGE: &[&str] = &[
    "exclusion/control broken",
    "exclusion/fenced writes refused",
    "faults/backup proved",
    "faults/stall_flusher proved",
    "lease/expired across a leader change",
    "quotas/jobs removed from a full queue",
    "sessions/holds that expired",
    "shard tokens/returns to a restarted worker",
    "shards/crashes",
    "shards/drains",
    "shards/partitions",
    "shards/replacements",
    "shards/resizes",
    "shards/revocations",
    "store/rewrites",
];

/// Describes the coverage that a campaign lacks.
pub fn missing<'a>(
    campaign: &Campaign,
    wanted: impl IntoIterator<Item = &'a &'a str>,
) -> Vec<String> {
    let mut missing = Vec::new();
    for fact in wanted {
        if campaign.counted(fact) == 0 {
            missing.push(format!("{fact}: none"));
        }
    }
    // If the server exposes state hashes, some must have been compared between members.
    if campaign.counted("hashes/state hashes") > 0
        && campaign.counted("hashes/indexes compared") == 0
    {
        missing.push("hashes/indexes compared: none".to_owned());
    }
    missing.extend(unserved_faults(campaign));
    missing
}

/// Describes the shortfall if clients were served during fewer than half of the faults that left a quorum. A short fault may
/// end before the failover does.
fn unserved_faults(campaign: &Campaign) -> Option<String> {
    let faults = campaign.counted("liveness/faults that left a quorum");
    let served = campaign.counted("liveness/faults that left a quorum and were served through");
    (faults >= 8 && served * 2 < faults).then(|| {
        format!("of {faults} faults that left a quorum, only {served} were served through")
    })
}

/// Returns whether a longer run of `plan` could supply coverage that the quick campaign still lacks.
pub fn could_add_coverage(plan: &Plan, campaign: &Campaign) -> bool {
    let produces = |fact: &str| match fact.split('/').next() {
        Some("exclusion" | "waiters") => plan.has(Workload::Lock),
        Some("hashes") => plan.has(Workload::Maintenance),
        Some("job options") => plan.has(Workload::Jobs),
        Some("lease") => plan.has(Workload::Lease),
        Some("queue") => plan.has(Workload::Queue),
        Some("sessions") => plan.has(Workload::Sessions),
        Some("shards") => plan.has(Workload::Shards),
        Some("counting" | "following" | "guarding" | "pace" | "sharing") => {
            plan.has(Workload::Recipes)
        }
        Some("watch") => plan.has(Workload::Watch),
        _ => false,
    };
    let isolates = |planned: &PlannedFault| matches!(planned.fault, Fault::Isolate { .. });
    let mut facts = QUICK_COVERAGE.iter();
    facts.any(|fact| campaign.counted(fact) == 0 && produces(fact))
        || (unserved_faults(campaign).is_some() && plan.faults.iter().any(isolates))
}

/// Returns whether a run is inconclusive only because it missed a gate or could not prove a fault, as on a slow machine.
pub fn lacks_only_coverage(verdict: &Verdict) -> bool {
    let mut judgements = verdict.judgements.iter();
    verdict.outcome == Outcome::Inconclusive
        && judgements.all(|it| it.inconclusive.is_empty() || it.checker == faults::CHECKER)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::verdict::{Judgement, Violation};

    #[test]
    fn a_violation_or_an_undecided_checker_is_not_a_lack_of_coverage() {
        let gates = [Gate::new("leaders/changes", 1)];
        let is_repeated = |judgement| lacks_only_coverage(&Verdict::of(vec![judgement], &gates));
        let undecided = |checker| Judgement {
            inconclusive: vec![String::new()],
            ..Judgement::new(checker, "")
        };
        let mut violated = Judgement::default();
        violated.violated(Violation::new(""));
        assert!(is_repeated(Judgement::default()));
        assert!(is_repeated(undecided(faults::CHECKER)));
        assert!(!is_repeated(undecided("queue")));
        assert!(!is_repeated(violated));
    }

    #[test]
    fn a_missing_fact_selects_the_run_that_produces_it() {
        let mut campaign = Campaign::default();
        for fact in QUICK_COVERAGE {
            let count = u64::from(!fact.starts_with("queue/"));
            campaign.facts.insert((*fact).to_owned(), count);
        }
        let mut plans = quick(1);
        plans.retain(|plan| could_add_coverage(plan, &campaign));
        assert_eq!(plans.len(), 1);
        assert!(plans[0].has(Workload::Queue));
    }

    /// Returns the checkers in the *Check* columns of the manual's tables of guarantees.
    fn documented_checkers() -> BTreeSet<&'static str> {
        let mut checkers = BTreeSet::new();
        let mut column = None;
        for line in include_str!("../../docs/guarantees.md").lines() {
            let cells: Vec<&str> = line.split('|').map(str::trim).collect();
            match column.and_then(|index: usize| cells.get(index).copied()) {
                Some(cell) => checkers.extend(cell.split('`').skip(1).step_by(2)),
                None => column = cells.iter().position(|cell| *cell == "Check"),
            }
        }
        checkers
    }

    #[test]
    fn every_documented_checker_must_examine_something_in_the_essential_runs() {
        let mut plans = essential(1);
        // The simulator's tests run a plan with these gates.
        plans.push(operator::random(1));
        let gates = plans.iter().flat_map(|plan| &plan.gates);
        let mut required: Vec<&str> = gates.map(|gate| gate.fact.as_str()).collect();
        required.extend_from_slice(QUICK_COVERAGE);
        let checkers = documented_checkers();
        assert!(checkers.len() > 30, "{checkers:?}");
        for checker in checkers {
            let prefix = format!("{checker}/");
            let is_required = required.iter().any(|fact| fact.starts_with(&prefix));
            assert!(is_required, "no essential run requires a fact of {checker}");
        }
    }

    #[test]
    fn the_quick_campaign_has_every_workload_but_the_overload() {
        let loads: BTreeSet<Workload> = quick(1)
            .iter()
            .flat_map(|plan| plan.workloads.iter().map(|load| load.workload))
            .collect();
        assert_eq!(loads.len(), 20);
        assert!(!loads.contains(&Workload::Overload));
    }

    #[test]
    fn the_quick_campaign_schedules_less_than_200_s_of_load() {
        let load_ms: u64 = quick(1).iter().map(|plan| plan.duration_ms).sum();
        assert!(load_ms < 200_000, "{load_ms} ms of load");
    }

    #[test]
    fn a_cluster_of_one_is_exempt_from_what_takes_two() {
        let gates = |members| {
            let mut spec = PlanSpec {
                members: Some(members),
                workloads: vec![Workload::Maintenance],
                ..PlanSpec::default()
            };
            spec.faults.push("kill".to_owned());
            let plan = with_gates(generate::plan(1, &spec));
            let facts = plan.gates.iter().map(|gate| gate.fact.clone());
            facts.collect::<BTreeSet<String>>()
        };
        for takes_two in [
            "hashes/revisions compared under load",
            "final reads/members whose hashes were compared",
        ] {
            assert!(gates(3).contains(takes_two));
            assert!(!gates(1).contains(takes_two));
        }
    }

    #[test]
    fn a_campaign_reports_what_it_has_not_seen() {
        let mut campaign = Campaign::default();
        assert_eq!(
            missing(&campaign, QUICK_COVERAGE).len(),
            QUICK_COVERAGE.len()
        );
        for fact in QUICK_COVERAGE {
            campaign.facts.insert((*fact).to_owned(), 1);
        }
        let faults = "liveness/faults that left a quorum";
        campaign.facts.insert(faults.to_owned(), 8);
        for (served, wanted) in [(3, 1), (4, 0)] {
            let through = format!("{faults} and were served through");
            campaign.facts.insert(through, served);
            assert_eq!(missing(&campaign, QUICK_COVERAGE).len(), wanted);
        }
        let shown = "hashes/state hashes";
        campaign.facts.insert(shown.to_owned(), 9);
        let nothing = missing(&campaign, QUICK_COVERAGE);
        assert_eq!(nothing, ["hashes/indexes compared: none"]);
    }

    #[test]
    fn a_soak_has_a_long_run_in_which_no_fault_ends_a_process() {
        let plans: Vec<Plan> = (0..LONG_EVERY).map(|number| soak(1, number)).collect();
        let long: Vec<&Plan> = plans
            .iter()
            .filter(|plan| plan.duration_ms >= 600_000)
            .collect();
        assert_eq!(long.len(), 1);
        let ends = |fault: &Fault| {
            let kind = fault.kind();
            ["kill", "terminate", "power", "restart", "disk", "sync"]
                .iter()
                .any(|word| kind.contains(word))
        };
        assert!(long[0].faults.len() > 50);
        assert!(long[0].faults.iter().all(|planned| !ends(&planned.fault)));
        assert_eq!(long[0].workloads.len(), 6);
    }

    #[test]
    fn a_few_runs_one_after_another_come_to_every_point_of_the_code() {
        let mut points = BTreeSet::new();
        for turn in 0..6 {
            for planned in super::points(1, turn).faults {
                if let Fault::Point { point, .. } = planned.fault {
                    points.insert(point);
                }
            }
        }
        let known = fault::POINTS.len() + PROCESS_ONLY_POINTS.len();
        assert_eq!(points.len(), known);
    }

    #[test]
    fn runs_of_a_soak_differ_and_can_be_drawn_again() {
        assert_eq!(soak(1, 1), soak(1, 1));
        assert_ne!(soak(1, 1), soak(1, 2));
        assert_ne!(soak(1, 1), soak(2, 1));
    }
}
