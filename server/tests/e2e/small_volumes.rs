//! Members on small volumes: the quota that they impose, and a restart on a full one.

use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use baton_test_cluster::process::{Cluster, Member};

use crate::baton;
use crate::processes::{Result, TIMEOUT, status};
use crate::support::{grant, until};

const MIB: i64 = 1 << 20;

/// A private mount namespace, which lasts as long as its process.
struct Mounts(Child);

impl Mounts {
    fn new() -> Result<Self> {
        let mut process = Command::new("unshare")
            .args(["--mount", "sh", "-c", "echo && exec cat"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let output = process.stdout.as_mut().expect("a pipe");
        output.read_exact(&mut [0])?;
        Ok(Self(process))
    }

    fn nsenter_flag(&self) -> String {
        format!("--mount=/proc/{}/ns/mnt", self.0.id())
    }

    /// Returns a cluster whose members will run in this namespace.
    fn cluster(&self, members: usize) -> Result<Cluster> {
        let program = baton().launched_by(["nsenter", &self.nsenter_flag()]);
        Cluster::on_disk(&program, members)
    }

    fn mount(&self, dir: &Path, options: &str) -> Result {
        fs::create_dir_all(dir)?;
        let mounted = Command::new("nsenter")
            .arg(self.nsenter_flag())
            .args(["mount", "-t", "tmpfs", "-o", options, "none"])
            .arg(dir)
            .status()?;
        anyhow::ensure!(mounted.success(), "cannot mount {}", dir.display());
        Ok(())
    }

    /// Returns the path by which the test reaches `path` in this namespace.
    fn reach(&self, path: &Path) -> PathBuf {
        format!("/proc/{}/root{}", self.0.id(), path.display()).into()
    }
}

impl Drop for Mounts {
    fn drop(&mut self) {
        // Closes the standard input, which ends the process.
        let _ = self.0.wait();
    }
}

/// Starts a cluster whose first member has a volume of 100 MiB, and so a quota of 10 MiB.
async fn start(mounts: &Mounts, members: usize) -> Result<Cluster> {
    let cluster = mounts.cluster(members)?;
    mounts.mount(&cluster.members[0].data_directory(), "size=100m")?;
    cluster.started().await
}

async fn until_quota(member: &Member, bytes: i64) {
    let client = member.client();
    let has_quota = async || {
        status(&client)
            .await
            .is_ok_and(|it| it.db_size_quota == bytes)
    };
    until("the quota changes", has_quota).await;
}

/// Puts new keys until the cluster refuses them.
async fn until_full(member: &Member) {
    let (client, mut keys) = (member.client(), 0);
    until("puts are refused", async || {
        keys += 1;
        let put = client.put(format!("key{keys}"), vec![0; 500_000]).await;
        put.is_err_and(|error| error.message().contains("space exceeded"))
    })
    .await;
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_small_volume_that_the_quorum_needs_stops_puts_and_not_leases() -> Result {
    let mounts = Mounts::new()?;
    let mut cluster = start(&mounts, 3).await?;
    cluster.members[2].kill();
    until_quota(&cluster.members[1], 10 * MIB).await;
    until_full(&cluster.members[1]).await;
    grant(&cluster.members[1].client(), 60).await;
    Ok(())
}

#[tokio::test]
#[ignore = "needs root"]
async fn the_volume_of_a_voter_that_is_down_still_limits_the_quota() -> Result {
    let mounts = Mounts::new()?;
    let mut cluster = start(&mounts, 3).await?;
    until_quota(&cluster.members[1], 10 * MIB).await;
    cluster.members[0].kill();
    until_full(&cluster.members[1]).await;
    until_quota(&cluster.members[1], 10 * MIB).await;
    Ok(())
}

#[tokio::test]
#[ignore = "needs root"]
async fn enlarging_the_volume_ends_the_refusals() -> Result {
    let mounts = Mounts::new()?;
    let cluster = start(&mounts, 1).await?;
    let (member, client) = (&cluster.members[0], cluster.members[0].client());
    until_full(member).await;
    mounts.mount(&member.data_directory(), "remount,size=628m")?;
    until_quota(member, 100 * MIB).await;
    until("a put succeeds", async || {
        client.put("k", "v").await.is_ok()
    })
    .await;
    Ok(())
}

#[tokio::test]
#[ignore = "needs root"]
async fn the_volume_of_the_wal_limits_the_quota() -> Result {
    let mounts = Mounts::new()?;
    let mut cluster = mounts.cluster(1)?;
    let wal = cluster.directory().join("wal");
    mounts.mount(&wal, "size=100m")?;
    cluster.members[0].start_with(&[format!("--wal-dir={}", wal.display())])?;
    cluster.members[0].serves().await?;
    until_quota(&cluster.members[0], 10 * MIB).await;
    Ok(())
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_member_restarts_on_a_volume_that_is_still_full() -> Result {
    let mounts = Mounts::new()?;
    let mut cluster = start(&mounts, 1).await?;
    let member = &mut cluster.members[0];
    let (client, data) = (member.client(), mounts.reach(&member.data_directory()));
    let ballast = data.join("member/ballast");
    let has_ballast = async || fs::metadata(&ballast).is_ok_and(|it| it.len() > 0);
    until("the member has ballast", has_ballast).await;
    fs::write(data.join("other"), vec![1; 100 << 20]).expect_err("a full volume");
    until("the member exits", async || {
        let _ = client.put("k", vec![0; 10_000]).await;
        !member.is_running()
    })
    .await;
    member.ended(TIMEOUT).await?;
    member.start()?;
    member.serves().await?;
    member.client().put("k", "v").await?;
    Ok(())
}
