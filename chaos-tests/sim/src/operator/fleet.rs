//! The operator's commands on the hosts, each recorded in the history, and the hosts' service manager.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, anyhow};
use baton_proto::peer::member_change::Kind;
use batond::node::sim::{CopyKind, SimHost, SimNet, Volumes};
use batond_replication::core::Core;
use chaos_tests::history::{Member, MemberEvent, MemberStep, Record, Recorder};
use chaos_tests::plan::Plan;
use tokio::time::{Instant, timeout};

use crate::cluster::{Cluster, Control, ProcessCommand, flags_of};

/// Number of hosts that create the cluster.
pub const FOUNDERS: u64 = 3;
const RESTART_DELAY: Duration = Duration::from_millis(500);
/// Time after which the operator interrupts a command.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(5);
const FORCE: &str = "--force-new-cluster";
const BACKUP: &str = "backup.db";
const IMAGE: &str = "image";
const DIVERGED: &str = "found data inconsistency";

pub struct Fleet {
    pub control: Control,
    pub autopilot: bool,
    /// The hosts that run with `--initial-cluster-state=existing`.
    added: BTreeSet<Member>,
    election_timeout: Duration,
    /// When the operator may send the next membership change.
    next_change: Option<Instant>,
    /// Two sites of equal size. A host's flags name only hosts of its own site.
    hosts: BTreeMap<Member, SimHost>,
    /// The hosts whose service is enabled, and when each was last seen running.
    enabled: BTreeMap<Member, Instant>,
    flags: Vec<String>,
    volumes: Arc<Volumes>,
    net: SimNet,
    recorder: Recorder,
}

impl Fleet {
    pub fn provision(cluster: &mut Cluster, plan: &Plan) -> Result<Self> {
        let volumes = Arc::new(Volumes::create()?);
        let fleet = Self {
            hosts: cluster.use_hosts(&volumes),
            control: cluster.control().clone(),
            autopilot: plan.server.autopilot,
            added: BTreeSet::new(),
            election_timeout: Duration::from_millis(plan.server.election_ms),
            next_change: None,
            enabled: BTreeMap::new(),
            flags: flags_of(plan),
            volumes,
            net: cluster.world().net.clone(),
            recorder: cluster.recorder().clone(),
        };
        for host in fleet.all() {
            fleet.configure(host, &[]);
        }
        Ok(fleet)
    }

    fn configure(&self, host: Member, extra: &[&str]) {
        // A host's configuration lists no host that was added later.
        let first = *self.site_of(host).start();
        let listed = first..=host.max(first + FOUNDERS - 1);
        let mut flags = self.flags.clone();
        flags.push(format!("--name=m{host}"));
        if self.autopilot {
            let join = Vec::from_iter(listed.map(SimHost::peer_url)).join(",");
            flags.extend(["--autopilot", "--autopilot-insecure"].map(str::to_owned));
            flags.push(format!("--join={join}"));
        } else {
            let members = listed.map(|it| format!("m{it}={}", SimHost::peer_url(it)));
            flags.push(format!(
                "--initial-cluster={}",
                Vec::from_iter(members).join(",")
            ));
        }
        if self.added.contains(&host) {
            flags.push("--initial-cluster-state=existing".to_owned());
        }
        flags.extend(extra.iter().map(ToString::to_string));
        self.hosts[&host].configure(flags);
    }

    /// Scales a time that suits an election timeout of up to 1 s.
    pub fn stretch(&self, time: Duration) -> Duration {
        time.mul_f64(self.election_timeout.as_secs_f64().max(1.0))
    }

    pub fn mark_added(&mut self, host: Member) {
        self.added.insert(host);
        self.configure(host, &[]);
    }

    pub fn is_restored(&self, host: Member) -> bool {
        self.hosts[&host]
            .data_dir()
            .join("member/restored")
            .exists()
    }

    /// Requests a membership change, unless the last request may still be in progress.
    pub fn change_members(&mut self, host: Member, change: Kind) {
        if self.next_change.is_none_or(|at| at <= Instant::now()) {
            self.next_change = Some(Instant::now() + self.election_timeout);
            self.operate(host, &format!("{change:?}"))
                .change_members(change);
        }
    }

    pub fn all(&self) -> RangeInclusive<Member> {
        1..=self.hosts.len() as u64
    }

    pub fn site_of(&self, host: Member) -> RangeInclusive<Member> {
        let size = self.hosts.len() as u64 / 2;
        let before = (host - 1) / size * size;
        before + 1..=before + size
    }

    /// Returns the host with the same position at the other site.
    pub fn counterpart(&self, host: Member) -> Member {
        let count = self.hosts.len() as u64;
        (host - 1 + count / 2) % count + 1
    }

    pub fn core(&self, host: Member) -> Option<Core> {
        self.hosts[&host].core()
    }

    pub fn record(&self, member: Member, event: MemberEvent) {
        let at = self.recorder.now();
        self.recorder
            .add(Record::Member(MemberStep { member, at, event }));
    }

    /// Records a command, and returns the host to run it on.
    fn operate(&self, host: Member, command: &str) -> &SimHost {
        self.record(host, MemberEvent::Operated(command.to_owned()));
        &self.hosts[&host]
    }

    /// Records and returns the new lines of all server logs.
    pub fn read_logs(&self) -> Vec<(Member, String)> {
        let mut lines = Vec::new();
        for (number, host) in &self.hosts {
            for line in host.read_log() {
                let event = match line.contains(DIVERGED) {
                    true => MemberEvent::Alarming,
                    false => MemberEvent::Logged,
                };
                self.record(*number, event(line.clone()));
                lines.push((*number, line));
            }
        }
        lines
    }

    /// Restarts the enabled services that have exited.
    pub async fn supervise(&mut self) {
        for (host, seen_at) in &mut self.enabled {
            if !self.control.seen(*host).runs {
                if seen_at.elapsed() < RESTART_DELAY {
                    continue;
                }
                self.control.order(*host, ProcessCommand::Start).await;
            }
            *seen_at = Instant::now();
        }
    }

    pub async fn start(&mut self, host: Member) {
        self.enabled.insert(host, Instant::now());
        self.control.order(host, ProcessCommand::Start).await;
    }

    /// Ends the process with `signal`, and disables the service.
    pub async fn stop(&mut self, host: Member, signal: ProcessCommand) {
        self.enabled.remove(&host);
        self.control.order(host, signal).await;
        let _ = timeout(
            self.stretch(COMMAND_TIMEOUT),
            self.control.sees(host, |it| !it.runs),
        )
        .await;
        self.kill(host).await;
    }

    async fn kill(&self, host: Member) {
        self.control.order(host, ProcessCommand::Kill).await;
    }

    /// Cuts the hosts of `side` off from all others, and heals any earlier partition.
    pub fn partition(&self, side: &[Member]) {
        if let Some(host) = side.first() {
            self.operate(*host, &format!("partition {side:?} from the rest"));
        }
        let links = self.all().flat_map(|a| self.all().map(move |b| (a, b)));
        let cut = links.filter(|(a, b)| side.contains(a) != side.contains(b));
        self.net.cut_links(cut.collect());
    }

    pub fn init(&self, host: Member) {
        let init = self.operate(host, "batond init").clone().init();
        tokio::spawn(timeout(self.stretch(COMMAND_TIMEOUT), init));
    }

    pub fn resize(&self, host: Member, size: usize) {
        self.operate(host, &format!("resize to {size}"))
            .change_members(Kind::Resize(size as u32));
    }

    pub fn hang_wal(&self, host: Member) {
        self.operate(host, "hang the WAL").hang_wal();
    }

    pub async fn force(&self, host: Member) {
        self.force_with(host, &[FORCE]).await;
    }

    /// Forces a member that has all writes, and keeps its data unchanged.
    pub async fn force_for_move(&self, host: Member) {
        let flags = [FORCE, "--force-new-cluster-planned-move"];
        self.force_with(host, &flags).await;
    }

    async fn force_with(&self, host: Member, flags: &[&str]) {
        self.kill(host).await;
        let data_dir = self.operate(host, "add --force-new-cluster").data_dir();
        // The manual's step for a member that has not restarted since it was last forced.
        let _ = std::fs::remove_file(data_dir.join("member/forced"));
        self.configure(host, flags);
    }

    pub fn remove_force_flag(&self, host: Member) {
        self.operate(host, "remove --force-new-cluster");
        self.configure(host, &[]);
    }

    pub fn ignore_peers(&self, host: Member) -> Result<()> {
        let data_dir = self.operate(host, "override the peers").data_dir();
        Ok(std::fs::write(data_dir.join("ignore-peers"), "")?)
    }

    pub async fn wipe(&self, host: Member) -> Result<()> {
        self.kill(host).await;
        Ok(Volumes::wipe(&self.operate(host, "wipe").data_dir())?)
    }

    /// Returns the term and index of the last Raft log entry of a stopped member.
    pub fn last_entry(&self, host: Member) -> Result<Option<(u64, u64)>> {
        let host = self.operate(host, "batond inspect");
        host.last_entry().map_err(|it| anyhow!(it))
    }

    pub async fn save_backup(&self, host: Member) -> Result<()> {
        let host = self.operate(host, "save a backup");
        Ok(host.save_backup(&self.volumes.path(BACKUP)).await?)
    }

    /// Replaces the host's data with the last backup.
    pub async fn restore(&self, host: Member) -> Result<()> {
        self.wipe(host).await?;
        let host = self.operate(host, "restore the backup");
        host.restore(&self.volumes.path(BACKUP))
            .map_err(|it| anyhow!(it))
    }

    /// Takes a volume snapshot of the host's data directory.
    pub fn save_image(&self, host: Member) -> Result<()> {
        let from = self.operate(host, "save an image").data_dir();
        Ok(self
            .volumes
            .copy(&from, &self.volumes.path(IMAGE), CopyKind::Blocks)?)
    }

    /// Replaces the host's data with the last image.
    pub async fn install_image(&self, host: Member, kind: CopyKind) -> Result<()> {
        self.kill(host).await;
        let to = self
            .operate(host, &format!("install the image as {kind:?}"))
            .data_dir();
        Ok(self.volumes.copy(&self.volumes.path(IMAGE), &to, kind)?)
    }
}
