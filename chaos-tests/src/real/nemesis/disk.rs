//! Disk faults: power cuts, and full, hung or read-only filesystems. They require a private disk for the member.

use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use anyhow::{Context, anyhow};
use rustix::fs::{FallocateFlags, fallocate};
use rustix::process::Signal;
use tokio::sync::oneshot;

use super::process::{kill_all, restart_stopped, settle};
use super::{FaultResult, Injection, need, skip};
use crate::plan::{DiskKind, Target};
use crate::real::disk::{self, Disk};
use crate::real::node::Node;

/// Time that a write to a healthy disk may take.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// A write that takes longer than this counts as hung.
const HANG_THRESHOLD: Duration = Duration::from_millis(300);

pub(super) async fn power_cut(injection: &mut Injection, target: Target) -> FaultResult {
    need("xfs_io")?;
    let nodes = injection.take(target).await?;
    let disks = disks(injection, &nodes)?;
    injection.installing();
    let excuses: Vec<_> = nodes.iter().map(Node::excuse).collect();
    // Pause all targets first, so that none sees its disk fail.
    for node in &nodes {
        node.signal(Signal::STOP);
    }
    for disk in &disks {
        write_marker(&disk.path().join("lost"), false)?;
    }
    for disk in &disks {
        disk.cut_power().await?;
    }
    kill_all(&nodes).await;
    let mut proof = true;
    for disk in &disks {
        disk.unmount().await?;
        disk.mount().await?;
        let lost = disk.path().join("lost");
        proof &= disk.keeps() && !has_marker(&lost);
        // The marker is normally gone already.
        let _ = fs::remove_file(lost);
    }
    injection.proved_if(proof, "synced data survived, and unsynced data was lost");
    injection.hold().await;
    injection.healing();
    drop(excuses);
    injection.healed(restart_stopped(&nodes).await?);
    Ok(())
}

pub(super) async fn full(injection: &mut Injection, target: Target) -> FaultResult {
    let nodes = injection.take(target).await?;
    let disks = disks(injection, &nodes)?;
    injection.installing();
    let excuses: Vec<_> = nodes.iter().map(Node::excuse).collect();
    let mut proof = true;
    for disk in &disks {
        proof &= fill(&disk.path().join("filler"))?;
    }
    injection.proved_if(proof, "a write fails with `no space left`");
    injection.hold().await;
    injection.healing();
    for disk in &disks {
        fs::remove_file(disk.path().join("filler"))?;
        let probe = disk.path().join("probe");
        write_marker(&probe, true).context("the disk is still full")?;
        fs::remove_file(probe)?;
    }
    settle(&nodes).await;
    drop(excuses);
    let text = restart_stopped(&nodes).await?;
    injection.healed(format!("writes succeed again; {text}"));
    Ok(())
}

pub(super) async fn hang(injection: &mut Injection, target: Target) -> FaultResult {
    need("fsfreeze")?;
    let nodes = injection.take(target).await?;
    let disks = disks(injection, &nodes)?;
    injection.installing();
    let frozen = Frozen::new(&disks).await?;
    let mut writes: Vec<_> = disks.iter().map(|disk| write_in_background(disk)).collect();
    tokio::time::sleep(HANG_THRESHOLD).await;
    let hang = writes.iter_mut().all(|write| write.try_recv().is_err());
    injection.proved_if(
        hang,
        format!("a write has been blocked for {HANG_THRESHOLD:?}"),
    );
    injection.hold().await;
    injection.healing();
    frozen.thaw().await?;
    for write in writes {
        let written = tokio::time::timeout(WRITE_TIMEOUT, write).await;
        let ended = written.map_err(|_| anyhow!("a write is still blocked"))?;
        ended.context("the writer thread has exited")?;
    }
    injection.healed("the blocked write has completed");
    Ok(())
}

pub(super) async fn read_only(injection: &mut Injection, target: Target) -> FaultResult {
    need("e2fsck")?;
    let nodes = injection.take(target).await?;
    let disks = disks(injection, &nodes)?;
    if disks.iter().any(|disk| disk.kind() != DiskKind::Ext4) {
        return skip("only ext4 turns read-only after an error");
    }
    injection.installing();
    let excuses: Vec<_> = nodes.iter().map(Node::excuse).collect();
    for disk in &disks {
        disk.turn_read_only()?;
    }
    let refused = |disk: &&Disk| {
        let probe = File::create(disk.path().join("probe"));
        probe.is_err_and(|error| error.kind() == ErrorKind::ReadOnlyFilesystem)
    };
    let proof = disks.iter().all(refused);
    injection.proved_if(proof, "creating a file fails with `read-only file system`");
    injection.hold().await;
    injection.healing();
    kill_all(&nodes).await;
    for disk in &disks {
        disk.repair().await?;
        let probe = disk.path().join("probe");
        write_marker(&probe, true).context("the disk is still read-only")?;
        fs::remove_file(probe)?;
    }
    drop(excuses);
    let text = restart_stopped(&nodes).await?;
    injection.healed(format!(
        "the file system was repaired and is writable; {text}"
    ));
    Ok(())
}

/// Returns the members' private disks, or skips the fault.
fn disks<'a>(injection: &Injection, nodes: &'a [Arc<Node>]) -> FaultResult<Vec<&'a Disk>> {
    let disks: Vec<&Disk> = nodes.iter().filter_map(|node| node.disk.as_ref()).collect();
    if disks.len() < nodes.len() {
        let sandbox = injection.cluster().sandbox();
        let missing = [DiskKind::Ext4, DiskKind::Xfs].map(|kind| disk::missing(sandbox, kind));
        let reason = missing.into_iter().flatten().next();
        return skip(format!(
            "the members have no dedicated disks: {}",
            reason
                .as_deref()
                .unwrap_or("the plan uses plain directories")
        ));
    }
    Ok(disks)
}

const MARKER: &[u8] = b"planted";

/// Writes a marker file, durably if `sync`.
fn write_marker(path: &Path, sync: bool) -> std::io::Result<()> {
    let mut file = File::create(path)?;
    file.write_all(MARKER)?;
    if sync {
        file.sync_all()?;
        if let Some(directory) = path.parent() {
            File::open(directory)?.sync_all()?;
        }
    }
    Ok(())
}

fn has_marker(path: &Path) -> bool {
    fs::read(path).is_ok_and(|found| found == MARKER)
}

/// Fills the disk. Returns whether a write failed for lack of space.
fn fill(path: &PathBuf) -> anyhow::Result<bool> {
    let file = File::create(path)?;
    let block = vec![1; 64 << 10];
    let mut end = 0;
    // The member may free space concurrently.
    for _ in 0..16 {
        let mut step = 256 << 20;
        while step >= 1 << 20 {
            match fallocate(&file, FallocateFlags::empty(), end, step) {
                Ok(()) => end += step,
                Err(_) => step /= 2,
            }
        }
        // More than the space that can remain.
        for _ in 0..64 {
            let written = file.write_all_at(&block, end);
            if let Err(error) = written.and_then(|()| file.sync_data()) {
                return Ok(error.kind() == ErrorKind::StorageFull);
            }
            end += 64 << 10;
        }
    }
    Ok(false)
}

/// Frozen filesystems, which are also thawed on drop.
struct Frozen<'a>(Vec<&'a Disk>);

impl<'a> Frozen<'a> {
    async fn new(disks: &[&'a Disk]) -> anyhow::Result<Self> {
        let mut frozen = Self(Vec::new());
        for disk in disks {
            frozen.0.push(disk);
            disk.freeze().await?;
        }
        Ok(frozen)
    }

    async fn thaw(mut self) -> anyhow::Result<()> {
        while let Some(disk) = self.0.last() {
            disk.thaw().await?;
            self.0.pop();
        }
        Ok(())
    }
}

impl Drop for Frozen<'_> {
    fn drop(&mut self) {
        for disk in &self.0 {
            disk.thaw_at_once();
        }
    }
}

/// Writes to the disk on a separate thread, since the write may block for long.
fn write_in_background(disk: &Disk) -> oneshot::Receiver<()> {
    let path = disk.path().join("probe");
    let (done, is_done) = oneshot::channel();
    thread::spawn(move || {
        // Only the completion matters.
        let _ = write_marker(&path, true).and_then(|()| fs::remove_file(&path));
        let _ = done.send(());
    });
    is_done
}
