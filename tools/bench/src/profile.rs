//! Where a server's processor time goes, by what `perf` sees of it.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use baton_test_cluster::process::Program;
use clap::Args;

use crate::generator::Figure;
use crate::report;
use crate::scenarios::{self, Measure};
use crate::target::{NO_QUOTA, Side};

/// What is between these in a page belongs to this program.
const MARKS: [&str; 2] = ["<!-- profile -->", "<!-- end of profile -->"];

/// What is profiled where nothing is named: that which most clients do all day.
const USUAL: [&str; 5] = ["put-64", "get-64", "watch-500", "keepalive", "handoff-2"];

/// The parts of the work, each with names of functions and modules. Of a stack, the innermost function that is named here
/// counts; of the names in it, the first.
const PARTS: &[(&str, &[&str])] = &[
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
    ("Messages", &["prost", "baton_wire", "baton_proto"]),
    ("Tasks and timers", &["tokio", "mio::", "futures_"]),
    ("Consensus", &["openraft", "batond::raft"]),
    ("Streams between members", &["batond::peer"]),
    (
        "Log and state store",
        &[
            "batond::storage",
            "batond::storage::flusher",
            "fjall",
            "lsm_tree",
        ],
    ),
    (
        "Keys, watches, leases and lines",
        &[
            "baton_state_machine",
            "batond::apply::apply_loop",
            "batond::watch",
            "batond::apply::lessor",
            "batond::coordination::wait_queue",
            "batond::apply::pending_proposals",
        ],
    ),
    ("Services and connections", &["batond"]),
    ("Allocation", &["mi_", "malloc", "free", "realloc"]),
    (
        "Copies and comparisons",
        &["memmove", "memcpy", "memcmp", "memset"],
    ),
];
const OTHER: &str = "All else";

#[derive(Args)]
pub struct Choice {
    /// The server. Default: batond beside this executable.
    #[arg(long)]
    server: Option<PathBuf>,
    /// What is done meanwhile, separated by commas: see `compare --list`.
    #[arg(long, value_delimiter = ',', default_values_t = USUAL.map(str::to_owned))]
    only: Vec<String>,
    /// Members of the cluster.
    #[arg(long, default_value_t = 3)]
    members: usize,
    /// Seconds for each.
    #[arg(long, default_value_t = 5)]
    seconds: u64,
    /// Writes the table into this page, between its two marks.
    #[arg(long)]
    page: Option<PathBuf>,
}

/// Puts load on a server, and prints how much processor time an operation takes in each part of it.
///
/// # Errors
/// If the server or `perf` cannot be run, or an answer is wrong.
pub async fn run(choice: &Choice) -> Result<()> {
    let server = match &choice.server {
        Some(path) => path.clone(),
        None => std::env::current_exe()?.with_file_name("batond"),
    };
    let chosen = choice.only.iter().map(|name| {
        let found = scenarios::ALL.iter().find(|measure| measure.name == name);
        found.with_context(|| format!("there is no measure {name}: see baton-bench compare --list"))
    });
    let chosen: Vec<&Measure> = chosen.collect::<Result<_>>()?;
    let time = Duration::from_secs(choice.seconds);
    let mut columns = Vec::new();
    let mut side = Side::start(&Program::new(server).flag(NO_QUOTA), choice.members).await?;
    scenarios::prepare(&side).await?;
    for measure in chosen {
        println!("{}: {}", measure.name, measure.about);
        columns.push((measure, profile(measure, &mut side, time).await?));
    }
    let text = table(&columns);
    println!("{text}");
    match &choice.page {
        Some(file) => report::replace(file, MARKS, &text),
        None => Ok(()),
    }
}

/// Microseconds of each part for an operation.
type Micros = BTreeMap<&'static str, f64>;

async fn profile(measure: &Measure, side: &mut Side, time: Duration) -> Result<Micros> {
    let file = side.cluster.directory().join("perf.data");
    let mut perf = record(&file, side, time)?;
    let figures = measure.round(side, time).await?;
    if !perf.wait()?.success() {
        bail!("perf cannot record: as root it can, or with `sysctl kernel.perf_event_paranoid=1`");
    }
    let cpu = figures
        .iter()
        .find(|(figure, _)| *figure == Figure::CpuMicros);
    let (_, cpu) = cpu.with_context(|| format!("{} has no operations", measure.name))?;
    let output = Command::new("perf")
        .args(["script", "-F", "comm,ip,sym", "-i"])
        .arg(&file)
        .stderr(Stdio::null())
        .output()?;
    let samples = samples(&String::from_utf8_lossy(&output.stdout));
    let all: f64 = samples.values().sum::<u32>().into();
    if all == 0.0 {
        bail!("perf saw nothing of {}", side.name);
    }
    let micros = samples
        .into_iter()
        .map(|(part, count)| (part, cpu * f64::from(count) / all));
    Ok(micros.collect())
}

fn record(file: &Path, side: &Side, time: Duration) -> Result<Child> {
    let pids: Vec<_> = side.pids().map(|pid| pid.to_string()).collect();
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
        .context("cannot run perf: on Debian it is in the package linux-perf")
}

/// How many samples each part has. They are stacks, innermost function first, with an empty line behind each.
fn samples(script: &str) -> BTreeMap<&'static str, u32> {
    let mut counts = BTreeMap::new();
    for sample in script
        .split("\n\n")
        .filter(|sample| !sample.trim().is_empty())
    {
        // The first line names the thread.
        let functions = sample.trim_start().lines().skip(1);
        let part = functions.filter_map(part_of).next().unwrap_or(OTHER);
        *counts.entry(part).or_default() += 1;
    }
    counts
}

fn part_of(function: &str) -> Option<&'static str> {
    let places = PARTS.iter().flat_map(|(part, names)| {
        let places = names.iter().filter_map(|name| function.find(name));
        places.map(move |place| (place, *part))
    });
    // Where two begin at the same place, the part that is listed first is the narrower one.
    places.min_by_key(|(place, _)| *place).map(|(_, part)| part)
}

fn table(columns: &[(&Measure, Micros)]) -> String {
    let mut text = String::from("| CPU for each, µs |");
    for (measure, _) in columns {
        let _ = write!(text, " {}<br>`{}` |", measure.about, measure.name);
    }
    text.push_str("\n| --- |");
    text.push_str(&" ---: |".repeat(columns.len()));
    for part in PARTS.iter().map(|(part, _)| *part).chain([OTHER]) {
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
            ("Consensus", 1),
            ("Copies and comparisons", 1),
        ];
        assert_eq!(samples(script), expected.into());
    }
}
