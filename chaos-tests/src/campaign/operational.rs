//! The runs with operational faults: half-alive members, and restarts by an orchestrator. Most are also the trial of a mutant.

use super::with_gates;
use crate::fault::DiskState::{Authorized, Intact, Stale, Wiped};
use crate::plan::Target::{Follower, Leader};
use crate::plan::{DiskKind, Fault, Gate, Load, Plan, Server, Workload, sequential};
use crate::seed;

/// Returns all runs.
pub fn all(seed: u64) -> [Plan; 6] {
    [
        hung_disk,
        slow_follower,
        wiped_disks,
        swapped_addresses,
        slow_dns,
        clock_skew,
    ]
    .map(|plan| plan(seed))
}

/// The leader's disk hangs until clients have written three times as much as the leader can buffer.
pub fn hung_disk(seed: u64) -> Plan {
    let fault = Fault::LongDiskHang {
        target: Leader,
        mib: 24,
    };
    let mut plan = base("disk-stays-hung", seed, 0, vec![(0, fault)]);
    // A member buffers an eighth of its memory limit.
    plan.server.flags = vec![format!("--memory-limit-bytes={}", 64 << 20)];
    plan.workloads.push(Load::new(Workload::Bulk, 3, 800));
    with_gates(plan)
}

/// A follower stays slow until clients have written 128 MiB. With this quota, the Raft log may hold 80 MiB.
pub fn slow_follower(seed: u64) -> Plan {
    let fault = Fault::SlowFollower {
        kbit: 4000,
        mib: 128,
    };
    let mut plan = base("follower-stays-slow", seed, 0, vec![(0, fault)]);
    plan.server.flags = vec![format!("--quota-backend-bytes={}", 8 << 20)];
    // The link queues packets for 2 s. With shorter timeouts the follower is disconnected, and no longer holds back purges.
    plan.server.election_ms = 5000;
    plan.workloads.push(Load::new(Workload::Ballast, 4, 500));
    plan.gates.push(Gate::new("growth/log sizes", 4));
    with_gates(plan)
}

/// A minority and a majority lose their disks, and the members start in every order. A wrong
/// `create-cluster` file lets some start Raft, where only their peers can stop them.
pub fn wiped_disks(seed: u64) -> Plan {
    let orders = [
        [Authorized, Stale, Intact],
        [Wiped, Intact, Stale],
        [Stale, Wiped, Intact],
        [Stale, Intact, Wiped],
        [Intact, Wiped, Stale],
        [Intact, Stale, Wiped],
        [Wiped, Wiped, Intact],
        [Authorized, Authorized, Intact],
        [Authorized, Intact, Wiped],
        [Intact, Wiped, Wiped],
    ];
    let faults = orders.map(|order| {
        (
            100,
            Fault::WipeDisks {
                order: order.into(),
            },
        )
    });
    let mut plan = base("disks-are-wiped", seed, 0, faults.into());
    // Elections take most of the time.
    (plan.server.heartbeat_ms, plan.server.election_ms) = (50, 500);
    plan.gates
        .push(Gate::new("store/wiped members that exited", 9));
    plan.gates
        .push(Gate::new("store/wiped members in a new cluster", 2));
    with_gates(plan)
}

/// The members restart on each other's addresses.
pub fn swapped_addresses(seed: u64) -> Plan {
    let faults = vec![(3000, Fault::SwapAddresses)];
    with_gates(base("addresses-are-swapped", seed, 0, faults))
}

/// The leader loses its connections while every DNS lookup outlasts a dial.
fn slow_dns(seed: u64) -> Plan {
    let faults = vec![(6000, Fault::Isolate { target: Leader })];
    let mut plan = base("dns-is-slow", seed, 0, faults);
    plan.server.slow_dns = true;
    with_gates(plan)
}

/// The clock of a follower is a day ahead, and then the leader's clock is a day ahead and a day behind.
pub fn clock_skew(seed: u64) -> Plan {
    const DAY: i64 = 86_400;
    let jumps = [(Follower, DAY), (Leader, DAY), (Leader, -DAY)];
    let faults = jumps.map(|(target, seconds)| (2000, Fault::ClockJump { target, seconds }));
    let mut plan = base("one-clock-is-wrong", seed, 1500, faults.into());
    plan.workloads = vec![Load::new(Workload::Timers, 3, 100)];
    with_gates(plan)
}

/// Returns a plan with a light load, in which every fault must be proved.
pub(super) fn base(name: &str, seed: u64, gap_ms: u64, faults: Vec<(u64, Fault)>) -> Plan {
    let faults = sequential(2000, gap_ms, faults);
    Plan {
        name: name.to_owned(),
        seed: seed::stream_seed(seed, name),
        members: 3,
        server: Server {
            // High enough that only its size in bytes limits the Raft log.
            snapshot_count: 10_000,
            disk: DiskKind::Ext4,
            ..Server::default()
        },
        duration_ms: faults.last().map_or(0, |last| last.at_ms + last.hold_ms),
        workloads: vec![Load::new(Workload::Register, 4, 40)],
        gates: vec![Gate::new("faults/proved", faults.len() as u64)],
        faults,
    }
}
