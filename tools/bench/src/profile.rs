//! The `profile` command: attributes server CPU time per operation to subsystems, using `perf` samples.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use clap::Args;

use crate::metric::Metric;
use crate::report;
use crate::scenarios::{self, Scenario};
use crate::target::{self, NO_QUOTA, Target};

/// Delimit the generated section of the Markdown page.
const MARKERS: [&str; 2] = ["<!-- profile -->", "<!-- end of profile -->"];

/// The most common client workloads.
const DEFAULT_SCENARIOS: [&str; 5] = ["put-64", "get-64", "watch-500", "keepalive", "handoff-2"];

/// Subsystems and the symbol substrings that identify them. A sample counts for its innermost matching frame, and
/// within that symbol for the leftmost match.
const SUBSYSTEMS: &[(&str, &[&str])] = &[
    (
        "Kernel: waking and switching threads",
        &["try_to_wake", "schedule", "futex", "epoll", "eventfd"],
    ),
    (
        "Kernel: sockets",
        &["tcp_", "sock_", "inet_", "net_rx", "unix_stream", "skb_"],
    ),
    (
        "Kernel: disk",
        &[
            "ext4",
            "jbd2",
            "xfs_",
            "blk_",
            "fsync",
            "vfs_write",
            "vfs_read",
            "filemap",
        ],
    ),
    (
        "HTTP/2 and gRPC",
        &["h2::", "hyper", "tonic", "http::", "tower"],
    ),
    ("Protobuf", &["prost", "baton_wire", "baton_proto"]),
    ("Tasks and timers", &["tokio", "mio::", "futures_"]),
    (
        "Raft",
        &["openraft", "batond::raft", "batond_replication::raft"],
    ),
    (
        "Peer streams",
        &["batond::peer", "batond_replication::peer"],
    ),
    (
        "Raft log and state store",
        &[
            "batond::storage",
            "batond_storage::storage",
            "batond_storage::wal",
            "batond_storage::flusher",
            "batond_storage::compactor",
            "batond_storage::state_",
            "fjall",
            "lsm_tree",
        ],
    ),
    (
        "Keys, watches, leases and wait queues",
        &[
            "baton_state_machine",
            "batond::apply",
            "batond_storage::apply",
            "batond::watch",
            "batond_storage::watch",
            "batond::coordination::locks::wait_queue",
            "batond_coordination::coordination::locks::wait_queue",
            "batond_coordination::locks::wait_queue",
        ],
    ),
    ("Services and connections", &["batond"]),
    ("Allocation", &["mi_", "malloc", "free", "realloc"]),
    (
        "Copies and comparisons",
        &["memmove", "memcpy", "memcmp", "memset"],
    ),
];
const OTHER: &str = "Other";

#[derive(Args)]
pub struct Options {
    /// The server executable. Default: batond next to this executable.
    #[arg(long)]
    server: Option<PathBuf>,
    /// Scenarios to profile, separated by commas. See `compare --list`.
    #[arg(long, value_delimiter = ',', default_values_t = DEFAULT_SCENARIOS.map(str::to_owned))]
    only: Vec<String>,
    /// Cluster size.
    #[arg(long, default_value_t = 3)]
    members: usize,
    /// Duration of each scenario in seconds.
    #[arg(long, default_value_t = 5)]
    seconds: u64,
    /// Writes the table into this page, between its two markers.
    #[arg(long)]
    page: Option<PathBuf>,
}

/// Runs the scenarios under `perf` and prints the CPU time per operation of each subsystem.
pub async fn run(options: &Options) -> Result<()> {
    let server = target::batond(options.server.as_deref())?.flag(NO_QUOTA);
    let chosen = options.only.iter().map(|name| scenarios::find(name));
    let chosen: Vec<&Scenario> = chosen.collect::<Result<_>>()?;
    let time = Duration::from_secs(options.seconds);
    let mut columns = Vec::new();
    let mut target = Target::start(&server, options.members).await?;
    scenarios::prepare(&target).await?;
    for scenario in chosen {
        println!("{}: {}", scenario.name, scenario.about);
        columns.push((scenario, profile(scenario, &mut target, time).await?));
    }
    let text = table(&columns);
    println!("{text}");
    match &options.page {
        Some(file) => report::replace(file, MARKERS, &text),
        None => Ok(()),
    }
}

/// CPU microseconds per operation, by subsystem.
type Micros = BTreeMap<&'static str, f64>;

async fn profile(scenario: &Scenario, target: &mut Target, time: Duration) -> Result<Micros> {
    let file = target.cluster.directory().join("perf.data");
    let mut perf = record(&file, target, time)?;
    let metrics = scenario.round(target, time).await?;
    if !perf.wait()?.success() {
        bail!("perf cannot record: run as root, or set `sysctl kernel.perf_event_paranoid=1`");
    }
    let cpu = metrics
        .iter()
        .find(|(metric, _)| *metric == Metric::CpuMicros);
    let (_, cpu) = cpu.with_context(|| format!("{} has no operations", scenario.name))?;
    let output = Command::new("perf")
        .args(["script", "-F", "comm,ip,sym", "-i"])
        .arg(&file)
        .stderr(Stdio::null())
        .output()?;
    let samples = samples(&String::from_utf8_lossy(&output.stdout));
    let all: f64 = samples.values().sum::<u32>().into();
    if all == 0.0 {
        bail!("perf recorded no samples for {}", target.name);
    }
    let micros = samples
        .into_iter()
        .map(|(part, count)| (part, cpu * f64::from(count) / all));
    Ok(micros.collect())
}

fn record(file: &Path, target: &Target, time: Duration) -> Result<Child> {
    let pids: Vec<_> = target.pids().iter().map(u32::to_string).collect();
    Command::new("perf")
        .args([
            "record",
            "-q",
            "-g",
            "-e",
            "cpu-clock",
            "-F",
            "999",
            "-p",
            &pids.join(","),
        ])
        .arg("-o")
        .arg(file)
        .args(["--", "sleep", &time.as_secs().to_string()])
        .stdout(Stdio::null())
        .spawn()
        .context("cannot run perf: on Debian, install the linux-perf package")
}

/// Counts samples by subsystem. `perf script` prints stacks innermost frame first, separated by blank lines.
fn samples(script: &str) -> BTreeMap<&'static str, u32> {
    let mut counts = BTreeMap::new();
    for sample in script
        .split("\n\n")
        .filter(|sample| !sample.trim().is_empty())
    {
        // The first line names the thread.
        let functions = sample.trim_start().lines().skip(1);
        let part = functions.filter_map(subsystem_of).next().unwrap_or(OTHER);
        *counts.entry(part).or_default() += 1;
    }
    counts
}

fn subsystem_of(function: &str) -> Option<&'static str> {
    let matches = SUBSYSTEMS.iter().flat_map(|(part, names)| {
        let matches = names.iter().filter_map(|name| function.find(name));
        matches.map(move |offset| (offset, *part))
    });
    // On a tie the subsystem listed first wins, because it is the more specific one.
    matches
        .min_by_key(|(offset, _)| *offset)
        .map(|(_, part)| part)
}

fn table(columns: &[(&Scenario, Micros)]) -> String {
    let mut text = String::from("| CPU per operation, µs |");
    for (scenario, _) in columns {
        let _ = write!(text, " {}<br>`{}` |", scenario.about, scenario.name);
    }
    text.push_str("\n| --- |");
    text.push_str(&" ---: |".repeat(columns.len()));
    for part in SUBSYSTEMS.iter().map(|(part, _)| *part).chain([OTHER]) {
        let _ = write!(text, "\n| {part} |");
        for (_, micros) in columns {
            let _ = write!(
                text,
                " {:.1} |",
                micros.get(part).copied().unwrap_or_default()
            );
        }
    }
    text.push_str("\n| **All** |");
    for (_, micros) in columns {
        let _ = write!(text, " **{:.1}** |", micros.values().sum::<f64>());
    }
    text.push('\n');
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sample_belongs_to_its_innermost_known_function() {
        let script = "rpc-0\n\t    ffff _raw_spin_unlock_irqrestore\n\t    ffff tcp_sendmsg\n\t    ffff h2::proto::x\n\n\
                      core\n\t    1 <core::iter::Map<I,F> as Iterator>::next\n\n\
                      core\n\t    1 <batond::raft::log_store::A as openraft::B>::append\n\n\
                      core\n\t    1 __memmove_avx\n";
        let expected = [
            ("Kernel: sockets", 1),
            (OTHER, 1),
            ("Raft", 1),
            ("Copies and comparisons", 1),
        ];
        assert_eq!(samples(script), expected.into());
    }
}
