//! `chaos probe`: lists the faults that this host can inject.

use anyhow::Result;
use chaos_tests::real::host::{self, Capability};
use chaos_tests::real::{probe, sandbox};
use chaos_tests::verdict::Outcome;

/// Options of `chaos probe`.
#[derive(clap::Args)]
pub struct Probe {
    /// Prints JSON instead of a table.
    #[arg(long)]
    json: bool,
}

impl Probe {
    /// Probes each capability and prints the results.
    pub fn run(self) -> Result<Outcome> {
        let mut capabilities = vec![Capability {
            name: "a box".into(),
            missing: sandbox::missing(),
        }];
        capabilities.extend(host::programs());
        if capabilities[0].missing.is_none() {
            let sandbox = sandbox::enter()?;
            capabilities.extend(super::runtime()?.block_on(probe::capabilities(sandbox)));
        }
        if self.json {
            println!("{}", serde_json::to_string_pretty(&capabilities)?);
            return Ok(Outcome::Valid);
        }
        for Capability { name, missing } in &capabilities {
            let name = label(name);
            match missing {
                None => println!("{name:<24} yes"),
                Some(reason) => println!("{name:<24} no: {reason}"),
            }
        }
        Ok(Outcome::Valid)
    }
}

/// Returns the table's label for a capability. The names themselves are part of the JSON output, and must not change.
fn label(name: &str) -> &str {
    match name {
        "a box" => "sandbox",
        "a network of its own" => "private network",
        "cuts and loss" => "partitions, packet loss",
        "processor limits" => "CPU limits",
        name => name,
    }
}
