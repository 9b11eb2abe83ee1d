//! File corruption, applied while a member is down.
//!
//! A member may refuse to start on corrupted files; the nemesis then restores them. A member that has lost acknowledged data
//! must not rejoin under its old identity, so every corrupted member first starts in isolation. If its Raft log, vote or
//! identity was corrupted, it gets its files back before it rejoins. If only its applied state was corrupted, which it can
//! rebuild, it may rejoin unless it refused to start.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;

use super::process::{kill_all, restart_stopped};
use super::{FaultResult, Injection, NetworkFaultGuard, idle, need, parties, skip};
use crate::check::faults::REFUSED;
use crate::plan::{FileKind, Target};
use crate::real::address::Party;
use crate::real::net::{Rule, between};
use crate::real::node::Node;
use crate::real::tool::run;

/// Time that a member may take to reject its files and exit.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(2);

/// Time that a member may take to rebuild its state and respond.
const REBUILD_TIMEOUT: Duration = Duration::from_secs(15);

/// The kinds of corruption.
#[derive(Debug, Clone, Copy)]
pub(super) enum Corruption {
    /// Flips this many bits of one file.
    Flip(u32),
    /// Truncates one file.
    Truncate,
    /// Swaps two files.
    Swap,
    /// Deletes all files.
    Lose,
}

pub(super) async fn files(
    injection: &mut Injection,
    target: Target,
    kind: FileKind,
    harm: Corruption,
) -> FaultResult {
    let nodes = take_minority(injection, target).await?;
    let needed = if matches!(harm, Corruption::Swap) {
        2
    } else {
        1
    };
    for node in &nodes {
        if files_of(node.data(), kind)?.len() < needed {
            return idle(format!("m{} has too few files of this kind", node.member));
        }
    }
    injection.installing();
    let excuses: Vec<_> = nodes.iter().map(Node::excuse).collect();
    kill_all(&nodes).await;
    let mut said = Vec::new();
    for node in &nodes {
        copy(node.data(), &saved(injection, node)).await?;
        let done = harm.apply(node.data(), kind, &mut injection.rng)?;
        node.sync_data()?;
        said.push(format!("m{}: {done}", node.member));
    }
    let cut_off = cut_off(injection, &nodes).await?;
    let refused = start_isolated(&nodes, &mut said).await?;
    injection.proved(said.join("; "));
    let rebuilds = kind == FileKind::State && !refused;
    let mut cut_off = Some(cut_off);
    let mut responded = false;
    if rebuilds {
        if let Some((rule, _network)) = cut_off.take() {
            rule.remove().await?;
        }
        responded = true;
        for node in &nodes {
            responded &= node.responds_within(REBUILD_TIMEOUT).await;
        }
    }
    injection.hold().await;
    injection.healing();
    if responded {
        for node in &nodes {
            fs::remove_dir_all(saved(injection, node))?;
        }
        drop(excuses);
        let text = restart_stopped(&nodes).await?;
        injection.healed(format!("the member rebuilt the data by itself; {text}"));
        return Ok(());
    }
    if rebuilds && nodes.iter().any(|node| node.runs()) {
        // The member may have voted or acknowledged entries by now, so the saved copy is stale.
        drop(excuses);
        injection.healed("left for the member to repair; it is running but has not responded yet");
        return Ok(());
    }
    for node in &nodes {
        node.kill().await;
        restore(&saved(injection, node), node).await?;
    }
    if let Some((rule, _network)) = cut_off {
        rule.remove().await?;
    }
    drop(excuses);
    let text = restart_stopped(&nodes).await?;
    injection.healed(format!("the member's files were restored; {text}"));
    Ok(())
}

pub(super) async fn roll_back(injection: &mut Injection, target: Target) -> FaultResult {
    let nodes = take_minority(injection, target).await?;
    injection.installing();
    kill_all(&nodes).await;
    let old = |node: &Node| node.home().join(format!("old-{}", node.member));
    for node in &nodes {
        copy(node.data(), &old(node)).await?;
    }
    restart_stopped(&nodes).await?;
    // Let the member accumulate data to lose.
    injection.until = tokio::time::Instant::now() + injection.hold;
    injection.hold().await;
    let excuses: Vec<_> = nodes.iter().map(Node::excuse).collect();
    kill_all(&nodes).await;
    let mut said = Vec::new();
    for node in &nodes {
        copy(node.data(), &saved(injection, node)).await?;
        restore(&old(node), node).await?;
        let aged = age(&saved(injection, node), node.data())?;
        said.push(format!("m{}: {aged}", node.member));
    }
    let (rule, network) = cut_off(injection, &nodes).await?;
    start_isolated(&nodes, &mut said).await?;
    injection.proved(said.join("; "));
    injection.healing();
    for node in &nodes {
        node.kill().await;
        restore(&saved(injection, node), node).await?;
    }
    rule.remove().await?;
    drop(network);
    drop(excuses);
    let text = restart_stopped(&nodes).await?;
    injection.healed(format!("the member's newest files were restored; {text}"));
    Ok(())
}

impl Corruption {
    /// Corrupts the files and describes the change.
    fn apply(self, data: &Path, kind: FileKind, rng: &mut SmallRng) -> Result<String> {
        let mut files = files_of(data, kind)?;
        files.shuffle(rng);
        let name = |path: &Path| {
            path.strip_prefix(data)
                .unwrap_or(path)
                .display()
                .to_string()
        };
        let first = files.first().context("no file of this kind")?.clone();
        match self {
            Self::Flip(bits) => {
                let mut bytes = fs::read(&first)?;
                let used = used(&bytes);
                for _ in 0..bits {
                    let byte = rng.random_range(0..used);
                    bytes[byte] ^= 1 << rng.random_range(0..8);
                }
                fs::write(&first, bytes)?;
                Ok(format!("{bits} bits of {} flipped", name(&first)))
            }
            Self::Truncate => {
                let bytes = fs::read(&first)?;
                let used = used(&bytes);
                let left = rng.random_range(used / 2..used);
                let file = fs::File::options().write(true).open(&first)?;
                file.set_len(u64::try_from(left)?)?;
                Ok(format!(
                    "{} truncated from {} to {left} bytes",
                    name(&first),
                    bytes.len()
                ))
            }
            Self::Swap => {
                let second = files.get(1).context("no second file of this kind")?;
                let aside = first.with_extension("aside");
                fs::rename(&first, &aside)?;
                fs::rename(second, &first)?;
                fs::rename(&aside, second)?;
                Ok(format!("{} and {} swapped", name(&first), name(second)))
            }
            Self::Lose => {
                for file in &files {
                    fs::remove_file(file)?;
                }
                Ok(format!("{} files deleted", files.len()))
            }
        }
    }
}

/// Returns the length of a file without its preallocated trailing zeros.
fn used(bytes: &[u8]) -> usize {
    bytes
        .iter()
        .rposition(|byte| *byte != 0)
        .map_or(1, |last| last + 1)
}

/// Claims the target, which must be a minority.
async fn take_minority(injection: &mut Injection, target: Target) -> FaultResult<Vec<Arc<Node>>> {
    need("cp")?;
    need("nft")?;
    let nodes = injection.take(target).await?;
    if nodes.len() > (injection.everybody().len() - 1) / 2 {
        return skip(
            "corrupting more than a minority of the members would lose acknowledged writes",
        );
    }
    Ok(nodes)
}

/// Returns the non-empty files of one kind, sorted.
fn files_of(data: &Path, kind: FileKind) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    let mut directories = vec![data.to_owned()];
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(&directory)? {
            let path = entry?.path();
            if path.is_dir() {
                directories.push(path);
            } else if kind_of(path.strip_prefix(data)?) == Some(kind) && path.metadata()?.len() > 0
            {
                found.push(path);
            }
        }
    }
    found.sort();
    Ok(found)
}

/// Classifies a file by the naming conventions of Baton and etcd.
fn kind_of(path: &Path) -> Option<FileKind> {
    let names: Vec<&str> = path.iter().filter_map(|name| name.to_str()).collect();
    let last = names.last().copied().unwrap_or_default();
    if ["LOCK", "lock", "ballast"].contains(&last) {
        None
    } else if names.iter().any(|name| *name == "log" || *name == "wal") {
        Some(FileKind::Log)
    } else if last == "db"
        || last == "CURRENT"
        || names.iter().any(|name| name.starts_with("state-"))
    {
        Some(FileKind::State)
    } else {
        Some(FileKind::Meta)
    }
}

/// Returns the path of the copy of a member's latest data.
fn saved(injection: &Injection, node: &Node) -> PathBuf {
    node.home().join(format!("saved-{}", injection.number))
}

async fn copy(from: &Path, to: &Path) -> Result<()> {
    let text = |path: &Path| path.to_str().map(str::to_owned);
    let from = text(from).context("the paths of a run must be valid UTF-8")?;
    let to = text(to).context("the paths of a run must be valid UTF-8")?;
    run("cp", &["--archive", "--sparse=always", &from, &to]).await?;
    Ok(())
}

/// Replaces a member's data with a saved copy.
async fn restore(saved: &Path, node: &Node) -> Result<()> {
    fs::remove_dir_all(node.data())?;
    copy(saved, node.data()).await?;
    node.sync_data()?;
    fs::remove_dir_all(saved)?;
    Ok(())
}

/// Isolates members from their peers and from clients. This counts as a network fault until the guard is dropped.
async fn cut_off(injection: &Injection, nodes: &[Arc<Node>]) -> Result<(Rule, NetworkFaultGuard)> {
    let network = injection.on_the_network();
    let inside: Vec<_> = nodes.iter().map(|node| node.member).collect();
    let mut outside = injection.everybody();
    outside.retain(|member| !inside.contains(member));
    let mut outside = parties(&outside);
    outside.push(Party::Clients);
    let mut pairs = between(&parties(&inside), &outside);
    pairs.extend(between(&parties(&inside), &parties(&inside)));
    pairs.sort_unstable();
    pairs.dedup();
    Ok((Rule::install(&pairs, "").await?, network))
}

/// Starts isolated members and appends each result to `said`. Returns whether any refused to start.
async fn start_isolated(nodes: &[Arc<Node>], said: &mut [String]) -> Result<bool> {
    for node in nodes {
        node.start()?;
    }
    let mut refused = false;
    for (node, said) in nodes.iter().zip(said) {
        if node.ended(REFUSAL_TIMEOUT).await {
            refused = true;
            said.push_str(&format!(", and {REFUSED}: {}", node.last_log_line()));
        } else {
            said.push_str(", and it starts");
        }
    }
    Ok(refused)
}

/// Describes how many files differ between the old and the latest data.
fn age(newest: &Path, old: &Path) -> Result<String> {
    let all = [FileKind::Log, FileKind::State, FileKind::Meta];
    let mut changed = 0;
    for kind in all {
        for file in files_of(newest, kind)? {
            let before = old.join(file.strip_prefix(newest)?);
            if fs::read(&file)? != fs::read(&before).unwrap_or_default() {
                changed += 1;
            }
        }
    }
    anyhow::ensure!(changed > 0, "nothing has changed since the older copy");
    Ok(format!("{changed} files were rolled back to an older copy"))
}
