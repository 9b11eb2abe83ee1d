//! Detects which faults the host supports by trying each in a sandbox.

use std::future::Future;
use std::process::Stdio;
use std::time::Duration;
use std::{fs, io};

use anyhow::{Context, Result, anyhow, ensure};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;

use super::address::Party;
use super::cgroup::Cgroup;
use super::disk::Disk;
use super::host::Capability;
use super::net::{self, Rule, between, duplicate};
use super::sandbox::Sandbox;
use super::shaper::Shaper;
use super::tool::run;
use super::udp_probe::{self, PING};
use super::{clock, host};
use crate::plan::DiskKind;
use crate::seed;

const FIRST: Party = Party::Member(1);
const SECOND: Party = Party::Member(2);

/// Probes all capabilities.
pub async fn capabilities(sandbox: Sandbox) -> Vec<Capability> {
    let mut found = Vec::new();
    for name in NAMES {
        let missing = missing(sandbox, name).await;
        found.push(Capability {
            name: name.to_owned(),
            missing,
        });
    }
    found
}

/// The names of all capabilities.
pub const NAMES: [&str; 15] = [
    "a network of its own",
    "cuts and loss",
    "duplication",
    "delays",
    "slow links",
    "resets",
    "power cuts on ext4",
    "power cuts on XFS",
    "hung disks",
    "read-only disks",
    "processor limits",
    "memory limits",
    "slow and failing syncs",
    "clocks",
    "descriptor limits",
];

/// Returns the reason why the capability `name` is unavailable, if it is.
pub async fn missing(sandbox: Sandbox, name: &str) -> Option<String> {
    let tried = match name {
        "a network of its own" => on_a_network(async { Ok(()) }).await,
        "cuts and loss" => on_a_network(cuts()).await,
        "duplication" => on_a_network(repeats()).await,
        "delays" => on_a_network(delays()).await,
        "slow links" => on_a_network(slow_links()).await,
        "resets" => resets().await,
        "power cuts on ext4" => on_a_disk(sandbox, DiskKind::Ext4, cut_power).await,
        "power cuts on XFS" => on_a_disk(sandbox, DiskKind::Xfs, cut_power).await,
        "hung disks" => on_a_disk(sandbox, DiskKind::Ext4, hang).await,
        "read-only disks" => on_a_disk(sandbox, DiskKind::Ext4, turn_read_only).await,
        "processor limits" => limits(|group| group.limit_cpu(Some(50))),
        "memory limits" => limits(|group| group.limit_memory(Some(1 << 30))),
        "slow and failing syncs" => traced_syncs().await,
        "clocks" => clocks().await,
        "descriptor limits" => Ok(()),
        _ => Err(anyhow!("unknown capability")),
    };
    tried.err().map(|error| format!("{error:#}"))
}

async fn on_a_network(what: impl Future<Output = Result<()>>) -> Result<()> {
    net::build(2).await?;
    let done = what.await;
    net::tear_down(2).await?;
    done
}

async fn cuts() -> Result<()> {
    let rule = Rule::install(&between(&[FIRST], &[SECOND]), "").await?;
    let seen = udp_probe::send(FIRST, SECOND, PING).await?;
    ensure!(
        seen.arrived == 0 && rule.hits().await? > 0,
        "a partition has no effect"
    );
    rule.remove().await?;
    let seen = udp_probe::send(FIRST, SECOND, PING).await?;
    ensure!(seen.arrived > 0, "a partition does not heal");
    Ok(())
}

async fn repeats() -> Result<()> {
    let _rule = duplicate(&[1, 2], 100).await?;
    let burst = udp_probe::Burst {
        linger: true,
        ..PING
    };
    let seen = udp_probe::send(FIRST, SECOND, burst).await?;
    ensure!(seen.again > 0, "packets are not duplicated");
    Ok(())
}

async fn delays() -> Result<()> {
    let delay = Duration::from_millis(50);
    let shaper = Shaper::install(delay, Duration::ZERO, seed::stream(0, "probe")).await?;
    let seen = udp_probe::send(FIRST, SECOND, PING).await?;
    shaper.remove().await?;
    ensure!(seen.median() >= delay, "packets are not delayed");
    Ok(())
}

async fn slow_links() -> Result<()> {
    let shape = ["rate", "100kbit", "burst", "2kb", "latency", "2s"];
    let arguments = [
        "-n", "cn1", "qdisc", "replace", "dev", "eth0", "root", "tbf",
    ];
    run("tc", &[&arguments[..], &shape[..]].concat()).await?;
    Ok(())
}

async fn resets() -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    let _connection = TcpStream::connect(address).await?;
    let port = format!("( dport = :{} )", address.port());
    let gone = run("ss", &["-K", "-H", "-tn", "state", "established", &port]).await?;
    ensure!(
        !gone.is_empty(),
        "the kernel cannot reset the connections of other processes"
    );
    Ok(())
}

/// Runs `what` on a temporary disk.
async fn on_a_disk<F: Future<Output = Result<()>>>(
    sandbox: Sandbox,
    kind: DiskKind,
    what: impl FnOnce(Disk) -> F,
) -> Result<()> {
    ensure!(sandbox.privileged(), "mounting disks requires root");
    let home = tempfile::tempdir()?;
    let disk = Disk::make(&home.path().join("mount"), kind).await?;
    what(disk.context("no disk")?).await
}

async fn cut_power(disk: Disk) -> Result<()> {
    disk.cut_power().await?;
    let probe = fs::write(disk.path().join("probe"), "");
    disk.unmount().await?;
    ensure!(probe.is_err(), "the file system still accepts writes");
    Ok(())
}

async fn hang(disk: Disk) -> Result<()> {
    host::program("fsfreeze").map_err(anyhow::Error::msg)?;
    disk.freeze().await?;
    disk.thaw().await?;
    disk.unmount().await
}

async fn turn_read_only(disk: Disk) -> Result<()> {
    host::program("e2fsck").map_err(anyhow::Error::msg)?;
    let turned = disk.turn_read_only();
    let probe = fs::write(disk.path().join("probe"), "");
    disk.unmount().await?;
    turned?;
    ensure!(probe.is_err(), "the file system still accepts writes");
    Ok(())
}

/// Checks that a cgroup can be created and limited.
fn limits(limit: impl FnOnce(&Cgroup) -> io::Result<()>) -> Result<()> {
    let group = Cgroup::make(&format!("chaos-probe-{}", std::process::id()))?;
    let limited = limit(&group);
    group.remove();
    limited.context("cannot set cgroup limits")
}

async fn traced_syncs() -> Result<()> {
    let home = tempfile::tempdir()?;
    let log = home.path().join("log");
    let log = log.to_str().context("paths must be valid UTF-8")?;
    let inject = "inject=fsync,fdatasync,sync_file_range,msync:error=EIO";
    let arguments = ["-f", "-o", log, "-e", inject, "sync", "-d", log];
    // The injected error must make `sync` fail.
    let failed = run("strace", &arguments).await.is_err();
    let injected = fs::read_to_string(log)?.contains("INJECTED");
    ensure!(failed && injected, "strace cannot inject an fsync error");
    Ok(())
}

async fn clocks() -> Result<()> {
    let home = tempfile::tempdir()?;
    let moved = clock::Clock::make(home.path())?;
    moved.set("+1000000")?;
    let now = run("date", &["+%s"]).await?;
    if let Some(reason) = clock::missing(&host::program("date").map_err(anyhow::Error::msg)?) {
        return Err(anyhow!(reason));
    }
    let output = Command::new("date")
        .arg("+%s")
        .envs(moved.environment())
        .stdin(Stdio::null())
        .output()
        .await?;
    let later: i64 = String::from_utf8_lossy(&output.stdout).trim().parse()?;
    ensure!(
        later - now.trim().parse::<i64>()? > 500_000,
        "the clock cannot be shifted"
    );
    Ok(())
}
