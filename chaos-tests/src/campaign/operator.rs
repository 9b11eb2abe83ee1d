//! Plans in which an operator makes mistakes on a simulated cluster.

use rand::RngExt;
use rand::seq::IndexedRandom;

use crate::fault::{Fault, Incident};
use crate::plan::{self, Gate, Plan, Server};
use crate::seed;

/// Two sites, each with three founders, two hosts to grow onto, and a spare one.
const HOSTS: u64 = 12;
const INCIDENTS: usize = 3;

/// Election timeouts, each with the highest latency that is drawn for it, in milliseconds.
const TIMINGS: [(u64, u64); 4] = [(500, 10), (500, 50), (1000, 100), (3000, 300)];

/// Returns a plan with random incidents, timers and latency. Odd seeds run without autopilot.
pub fn random(seed: u64) -> Plan {
    let mut rng = seed::stream(seed, "incidents");
    let autopilot = seed.is_multiple_of(2);
    let mut possible = Incident::ALL.to_vec();
    possible.retain(|it| autopilot || it.is_static());
    let mut incidents =
        Vec::from_iter((0..INCIDENTS).filter_map(|_| possible.choose(&mut rng).copied()));
    incidents.insert(rng.random_range(0..=INCIDENTS), Incident::Overlap);
    let (election_ms, latency_max) = *TIMINGS.choose(&mut rng).unwrap_or(&TIMINGS[0]);
    let mut plan = with(seed, incidents);
    plan.server = Server {
        autopilot,
        election_ms,
        heartbeat_ms: (election_ms / 10).max(100),
        latency_ms: Some(rng.random_range(0..=latency_max)),
        ..plan.server
    };
    plan
}

/// Returns a plan with the given incidents, whose details the seed determines.
pub fn with(seed: u64, incidents: impl IntoIterator<Item = Incident>) -> Plan {
    let fault = |incident| (0, Fault::Operator { incident });
    Plan {
        name: format!("operator seed {seed}"),
        seed,
        members: HOSTS,
        server: Server {
            election_ms: 500,
            snapshot_count: 50,
            autopilot: true,
            ..Server::default()
        },
        duration_ms: 0,
        workloads: Vec::new(),
        faults: plan::sequential(0, 0, incidents.into_iter().map(fault)),
        gates: vec![
            Gate::new("durability/writes found", 10),
            Gate::new("fencing/tokens compared", 10),
            Gate::new("one cluster/writes acknowledged", 10),
        ],
    }
}
