//! Plans in which an operator makes mistakes on a simulated autopilot cluster.

use rand::seq::IndexedRandom;

use crate::fault::{Fault, Incident};
use crate::plan::{self, Gate, Plan, Server};
use crate::seed;

/// Two sites, each with three founders, two hosts to grow onto, and a spare one.
const HOSTS: u64 = 12;
const INCIDENTS: usize = 3;

/// Returns a plan with random incidents.
pub fn random(seed: u64) -> Plan {
    let mut rng = seed::stream(seed, "incidents");
    let incidents = (0..INCIDENTS).filter_map(|_| Incident::ALL.choose(&mut rng));
    with(seed, incidents.copied())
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
            Gate::new("one cluster/writes acknowledged", 10),
        ],
    }
}
