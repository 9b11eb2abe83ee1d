//! Tests of the sandbox, network, disks and nemesis for real processes, each in its own sandbox.

use std::io::Read;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use baton_test_cluster::programs::baton;
use chaos_tests::check;
use chaos_tests::history::{FaultStep, History, Phase, Record, Recorder};
use chaos_tests::plan::{DiskKind, Fault, FileKind, Plan, PlannedFault, Server, Target};
use chaos_tests::real::address::Party;
use chaos_tests::real::cluster::Cluster;
use chaos_tests::real::disk::{self, Disk};
use chaos_tests::real::host::{self, program};
use chaos_tests::real::nemesis::Nemesis;
use chaos_tests::real::net::{self, Rule, between};
use chaos_tests::real::probe;
use chaos_tests::real::sandbox::{self, Sandbox};
use chaos_tests::real::shaper::Shaper;
use chaos_tests::real::udp_probe::{self, Burst, PING};
use chaos_tests::real::wait::until;
use chaos_tests::seed;
use chaos_tests::verdict::Outcome;
use chaos_tests::workload::witness::Witnessed;
use rustix::process::Signal;
use tokio::sync::watch;

const FIRST: Party = Party::Member(1);
const SECOND: Party = Party::Member(2);

/// A probe whose datagrams must arrive. It returns as soon as they have.
const PATIENT: Burst = Burst {
    timeout: Duration::from_secs(30),
    ..PING
};

/// Runs `body` in a sandbox, by executing this test binary there with only `test` selected.
fn in_sandbox<F: Future<Output = ()>>(
    test: &str,
    needed: &[&str],
    body: impl FnOnce(Sandbox) -> F,
) {
    let lacking = needed.iter().find_map(|name| program(name).err());
    if let Some(reason) = lacking.or_else(sandbox::missing) {
        panic!("this test cannot run: {reason}");
    }
    if host::in_sandbox() {
        let sandbox = sandbox::enter().unwrap();
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        let runtime = runtime.enable_all().build().unwrap();
        runtime.block_on(body(sandbox));
        return;
    }
    run_test_with(&mut sandbox::command().unwrap(), test);
}

/// Runs one test of this binary through the command `inside`.
fn run_test_with(inside: &mut Command, test: &str) {
    let this = std::env::current_exe().unwrap();
    let output = inside
        .arg(this)
        .args(["--exact", test, "--include-ignored"])
        .stderr(Stdio::inherit())
        .output()
        .unwrap();
    // A misspelled name would run no test, and succeed.
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success() && report.contains(" 1 passed;"),
        "{test} failed in its sandbox: {report}"
    );
}

#[test]
#[ignore = "needs root"]
fn a_cut_holds_both_ways_and_heals() {
    let test = "a_cut_holds_both_ways_and_heals";
    in_sandbox(test, &["ip", "nft"], |_| async {
        net::build(2).await.unwrap();
        let open = udp_probe::send(FIRST, SECOND, PATIENT).await.unwrap();
        assert_eq!(open.arrived, open.sent);

        let pairs = between(&[FIRST], &[SECOND]);
        let rule = Rule::install(&pairs, "").await.unwrap();
        for (from, to) in pairs {
            assert_eq!(udp_probe::send(from, to, PING).await.unwrap().arrived, 0);
        }
        assert!(rule.hits().await.unwrap() > 0);
        let clients = udp_probe::send(Party::Clients, FIRST, PATIENT)
            .await
            .unwrap();
        assert_eq!(clients.arrived, clients.sent, "clients are not cut off");

        rule.remove().await.unwrap();
        let open = udp_probe::send(FIRST, SECOND, PATIENT).await.unwrap();
        assert_eq!(open.arrived, open.sent);
        net::tear_down(2).await.unwrap();
        net::build(2).await.unwrap();
    });
}

#[test]
#[ignore = "needs root"]
fn overlapping_partitions_each_count_the_dropped_packets() {
    let test = "overlapping_partitions_each_count_the_dropped_packets";
    in_sandbox(test, &["ip", "nft"], |_| async {
        net::build(2).await.unwrap();
        let pairs = between(&[FIRST], &[SECOND]);
        let earlier = Rule::install(&pairs, "").await.unwrap();
        let later = Rule::install(&pairs, "").await.unwrap();
        let seen = udp_probe::send(FIRST, SECOND, PING).await.unwrap();
        assert_eq!(seen.arrived, 0);
        for rule in [earlier, later] {
            assert!(rule.hits().await.unwrap() > 0, "{rule:?}");
        }
    });
}

#[test]
#[ignore = "needs root"]
fn delayed_packets_come_late_and_out_of_order() {
    let test = "delayed_packets_come_late_and_out_of_order";
    in_sandbox(test, &["ip", "iptables"], |sandbox| async move {
        assert_eq!(probe::missing(sandbox, "delays").await, None);
        net::build(2).await.unwrap();
        let (delay, jitter) = (Duration::from_millis(60), Duration::from_millis(40));
        let rng = seed::stream(1, "delays");
        let shaper = Shaper::install(delay, jitter, rng).await.unwrap();
        let burst = Burst {
            count: 40,
            gap: Duration::from_millis(2),
            ..PATIENT
        };
        let seen = udp_probe::send(FIRST, SECOND, burst).await.unwrap();
        assert_eq!(seen.arrived, seen.sent);
        assert!(seen.delays.iter().all(|taken| *taken >= delay - jitter));
        assert!(seen.overtaken > 0);
        assert!(shaper.delayed() >= u64::from(seen.sent));
        shaper.remove().await.unwrap();
    });
}

async fn a_power_cut_on(kind: DiskKind) {
    let home = tempfile::tempdir().unwrap();
    let mount = home.path().join("mount");
    let disk = Disk::make(&mount, kind).await.unwrap().unwrap();
    let (kept, lost) = (mount.join("synced"), mount.join("lost"));
    std::fs::write(&kept, "kept").unwrap();
    for path in [&kept, &mount] {
        std::fs::File::open(path).unwrap().sync_all().unwrap();
    }
    std::fs::write(&lost, "lost").unwrap();
    assert_eq!(read(&lost), "lost", "it is there as long as the power is");

    disk.cut_power().await.unwrap();
    disk.unmount().await.unwrap();
    disk.mount().await.unwrap();
    assert_eq!(read(&kept), "kept");
    assert_eq!(read(&lost), "");
    disk.unmount().await.unwrap();
}

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_default()
}

#[test]
#[ignore = "needs root"]
fn a_power_cut_loses_what_was_not_synced_and_nothing_else() {
    let test = "a_power_cut_loses_what_was_not_synced_and_nothing_else";
    in_sandbox(test, &["xfs_io"], |sandbox| async move {
        for (kind, ability) in [
            (DiskKind::Ext4, "power cuts on ext4"),
            (DiskKind::Xfs, "power cuts on XFS"),
        ] {
            assert_eq!(disk::missing(sandbox, kind), None);
            assert_eq!(probe::missing(sandbox, ability).await, None);
            a_power_cut_on(kind).await;
        }
    });
}

#[test]
#[ignore = "needs root"]
fn everything_in_a_box_ends_with_it_even_if_it_is_killed() {
    if let Some(reason) = sandbox::missing() {
        panic!("this test cannot run: {reason}");
    }
    let mut inside = sandbox::command().unwrap();
    let script = "sleep 1000 & setsid sleep 1000 & echo started; wait";
    inside.args(["sh", "-c", script]).stdout(Stdio::piped());
    let mut outside = inside.spawn().unwrap();
    let mut output = outside.stdout.take().unwrap();
    let mut started = [0; 8];
    output.read_exact(&mut started).unwrap();
    outside.kill().unwrap();
    outside.wait().unwrap();
    // Every process in the sandbox holds this pipe, so EOF means that all have exited.
    assert_eq!(output.read_to_end(&mut Vec::new()).unwrap(), 0);
}

#[test]
#[ignore = "needs root"]
fn nothing_in_a_box_reaches_the_network_outside() {
    let test = "nothing_in_a_box_reaches_the_network_outside";
    let port = std::env::var("CHAOS_TEST_PORT");
    let Ok(port) = port else {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        if let Some(reason) = sandbox::missing() {
            panic!("this test cannot run: {reason}");
        }
        let mut inside: Command = sandbox::command().unwrap();
        inside.env("CHAOS_TEST_PORT", port.to_string());
        run_test_with(&mut inside, test);
        return;
    };
    sandbox::enter().unwrap();
    let reached = std::net::TcpStream::connect(format!("127.0.0.1:{port}"));
    assert!(reached.is_err());
}

fn empty_plan(name: &str, members: u64, disk: DiskKind) -> Plan {
    Plan {
        name: name.into(),
        seed: 1,
        members,
        server: Server {
            disk,
            ..Server::default()
        },
        duration_ms: 7000,
        workloads: Vec::new(),
        faults: Vec::new(),
        gates: Vec::new(),
    }
}

/// A running cluster whose faults the test injects directly.
struct Fixture {
    nemesis: Arc<Nemesis>,
    over: watch::Sender<bool>,
    _home: tempfile::TempDir,
}

impl Fixture {
    async fn build(sandbox: Sandbox, members: u64, disk: DiskKind) -> Self {
        let home = tempfile::tempdir().unwrap();
        let (plan, server) = (
            empty_plan("stage", members, disk),
            baton().path().to_owned(),
        );
        let recorder = Recorder::begin();
        let cluster = Cluster::provision(sandbox, &plan, &server, home.path(), &recorder);
        let mut cluster = cluster.await.unwrap();
        cluster.start(None, &recorder).await.unwrap();
        let (over, is_over) = watch::channel(false);
        let dial = net::dial(Party::Clients, None);
        let witnessed = Witnessed::default();
        let nemesis = Nemesis::new(cluster.into(), recorder, dial, witnessed, 1, is_over);
        Self {
            nemesis: nemesis.into(),
            over,
            _home: home,
        }
    }

    /// Injects a fault and holds it for `hold_ms`, or until `over` turns true.
    fn play(&self, number: usize, hold_ms: u64, fault: Fault) -> impl Future<Output = ()> + use<> {
        let planned = PlannedFault::new(0, hold_ms, fault);
        self.nemesis.clone().play(number, planned)
    }

    /// Tears the cluster down and returns the history.
    async fn end(self) -> History {
        let nemesis = Arc::into_inner(self.nemesis).unwrap();
        let cluster = Arc::into_inner(nemesis.cluster).unwrap();
        cluster.end(false).await.unwrap();
        nemesis.recorder.history()
    }
}

#[test]
#[ignore = "needs root"]
fn a_fault_on_a_member_that_ended_by_itself_does_not_hide_that() {
    let test = "a_fault_on_a_member_that_ended_by_itself_does_not_hide_that";
    in_sandbox(test, &["ip", "nft", "nsenter"], |sandbox| async move {
        let fixture = Fixture::build(sandbox, 1, DiskKind::Directory).await;
        let node = fixture.nemesis.cluster.nodes[0].clone();
        node.signal(Signal::KILL);
        assert!(node.ended(Duration::from_secs(30)).await);
        let target = Target::All;
        fixture.play(0, 0, Fault::Pause { target }).await;
        let plan = empty_plan(test, 1, DiskKind::Directory);
        let verdict = check::verdict(&fixture.end().await, &plan);
        assert_eq!(verdict.outcome, Outcome::Invalid, "{:?}", verdict.first());
    });
}

#[test]
#[ignore = "needs root"]
fn a_cut_heals_in_good_order_while_a_damaged_member_is_kept_from_the_others() {
    let test = "a_cut_heals_in_good_order_while_a_damaged_member_is_kept_from_the_others";
    in_sandbox(test, &["ip", "nft", "nsenter"], |sandbox| async move {
        let fixture = Fixture::build(sandbox, 3, DiskKind::Directory).await;
        let target = Target::Member(1);
        let damage = Fault::Truncate {
            target,
            file: FileKind::Log,
        };
        let damaged = tokio::spawn(fixture.play(0, 3_600_000, damage));
        let recorder = fixture.nemesis.recorder.clone();
        let holds = || async { recorder.look(0, |seen| seen.iter().any(proves).then_some(())) };
        until(Duration::from_secs(60), holds).await.unwrap();
        fixture.play(1, 0, Fault::Isolate { target }).await;
        fixture.over.send_replace(true);
        damaged.await.unwrap();
        let steps = fixture.end().await.faults;
        let healed = |step: &&FaultStep| matches!(step.phase, Phase::Healed(_));
        assert_eq!(steps.iter().filter(healed).count(), 2, "{steps:?}");
    });
}

fn proves(record: &Record) -> bool {
    matches!(record, Record::Fault(step) if matches!(step.phase, Phase::Proved(_)))
}

fn all_threads_are_stopped(pid: u32) -> bool {
    let threads = std::fs::read_dir(format!("/proc/{pid}/task")).unwrap();
    threads
        .flatten()
        .all(|thread| read(&thread.path().join("status")).contains("State:\tT"))
}

async fn a_power_cut_by_a_fault_on(sandbox: Sandbox, kind: DiskKind) {
    let fixture = Fixture::build(sandbox, 1, kind).await;
    let node = fixture.nemesis.cluster.nodes[0].clone();
    let disk = node.disk.as_ref().unwrap().path();
    // An fsync by the server would persist the rename, and a thread stops only after its current system call.
    node.signal(Signal::STOP);
    let pid = node.pid().unwrap();
    let stopped = || async { all_threads_are_stopped(pid).then_some(()) };
    until(Duration::from_secs(30), stopped).await.unwrap();
    let (old, new) = (disk.join("old"), disk.join("new"));
    std::fs::write(&old, "").unwrap();
    for path in [&*old, disk] {
        std::fs::File::open(path).unwrap().sync_all().unwrap();
    }
    std::fs::rename(&old, &new).unwrap();
    let target = Target::All;
    fixture.play(0, 0, Fault::PowerCut { target }).await;
    let names = [old.exists(), new.exists()];
    drop(node);
    let steps = fixture.end().await.faults;
    assert_eq!(names, [true, false], "the old name is back on {kind:?}");
    let proved = |step: &FaultStep| matches!(step.phase, Phase::Proved(_));
    assert!(steps.iter().any(proved), "{steps:?}");
}

#[test]
#[ignore = "needs root"]
fn a_power_cut_takes_back_a_new_name_that_was_not_synced() {
    let test = "a_power_cut_takes_back_a_new_name_that_was_not_synced";
    in_sandbox(test, &["ip", "nsenter", "xfs_io"], |sandbox| async move {
        for kind in [DiskKind::Ext4, DiskKind::Xfs] {
            assert_eq!(disk::missing(sandbox, kind), None);
            a_power_cut_by_a_fault_on(sandbox, kind).await;
        }
    });
}
