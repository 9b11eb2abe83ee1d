//! Clusters that run from the generated files.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use baton_test_cluster::logs;
use baton_test_cluster::process::free_port;
use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::time::timeout;

use super::Workspace;
use crate::support::{LIMIT, baton};

const ADMIN: &str = "batonctl --env-file baton-cluster/admin.env";
const PYTHON_SDK: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../sdk/python");

/// Member `nN` listens on 127.0.0.N. All members connect from 127.0.0.1, like multi-homed hosts.
struct Cluster {
    running: BTreeMap<usize, Child>,
    workspace: Workspace,
    port: u16,
    logs: PathBuf,
}

impl Cluster {
    /// Runs `cluster init`, starts the members and adds the application `billing`.
    async fn set_up(size: usize) -> Self {
        let port = loop {
            let port = free_port();
            if [free_port(), free_port()] == [port + 1, port + 2] {
                break port;
            }
        };
        let mut cluster = Self {
            running: BTreeMap::new(),
            workspace: Workspace::new(),
            port,
            logs: logs::create_directory()
                .expect("a directory")
                .expect("a test"),
        };
        let init = format!("batonctl cluster init 127.0.0.{{1..{size}}}:{port}");
        cluster.workspace.ok(&init).await;
        (1..=size).for_each(|n| cluster.start(n));
        cluster.admin("app add billing").await;
        cluster.wait_for_voters().await;
        cluster
    }

    async fn admin(&self, line: &str) -> String {
        self.workspace.ok(&format!("{ADMIN} {line}")).await
    }

    fn directory(&self, n: usize) -> PathBuf {
        self.workspace.path(&format!("baton-cluster/members/n{n}"))
    }

    fn start(&mut self, n: usize) {
        let log = self.logs.join(format!("n{n}.log"));
        logs::report(&log);
        let log = File::options().create(true).append(true).open(log);
        let child = Command::new(baton().path())
            .arg("--config-file")
            .arg(self.directory(n).join("batond.yaml"))
            .stderr(log.expect("a log"))
            .kill_on_drop(true)
            .spawn();
        self.running.insert(n, child.expect("batond can be run"));
    }

    async fn stop(&mut self, n: usize, signal: Signal) {
        let mut child = self.running.remove(&n).expect("a running member");
        let pid = child.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        kill_process(pid.expect("a pid"), signal).expect("a running process");
        timeout(LIMIT, child.wait())
            .await
            .expect("the member exits")
            .expect("a status");
    }

    /// Repeats a script until it succeeds.
    async fn eventually(&self, script: &str) {
        let attempts = async {
            while self.workspace.run(script).await.code != Some(0) {
                tokio::time::sleep(Duration::from_millis(300)).await;
            }
        };
        timeout(LIMIT, attempts).await.expect(script);
    }

    async fn add_host(&self, n: usize) {
        self.admin(&format!("cluster add-host 127.0.0.{n}:{}", self.port))
            .await;
    }

    async fn lose_disk(&mut self, n: usize) {
        self.stop(n, Signal::KILL).await;
        fs::remove_dir_all(self.directory(n).join("data")).expect("a data directory");
    }

    async fn wait_until_ready(&self) {
        for n in self.running.keys() {
            self.eventually(&format!(
                "curl -f --noproxy '*' http://127.0.0.{n}:{}/readyz",
                self.port + 2
            ))
            .await;
        }
    }

    /// Waits until the running members are ready, and are exactly the cluster's voters.
    async fn wait_for_voters(&self) {
        self.wait_until_ready().await;
        let voters: Vec<_> = self
            .running
            .keys()
            .map(|n| format!(" n{n}, false"))
            .collect();
        let listed = format!("{ADMIN} member list | cut -d, -f3,6 | sort");
        self.eventually(&format!("[ \"$({listed})\" = '{}' ]", voters.join("\n")))
            .await;
    }
}

#[tokio::test]
#[ignore = "needs curl and openssl"]
async fn clients_need_a_password_and_peers_a_member_certificate() {
    let cluster = Cluster::set_up(1).await;
    let (workspace, port) = (&cluster.workspace, cluster.port);
    let member = "--cacert ca.crt --cert members/n1/member.pem --key members/n1/member.pem";
    let get = format!("cd baton-cluster; batonctl --endpoints 127.0.0.1:{port} {member} get k");
    workspace.fails(&get, "user name is empty").await;

    let issue = "cd baton-cluster; openssl req -x509 -newkey ed25519 -nodes -subj /CN=billing \
        -CA ca.crt -CAkey ca.key -keyout app.key -out app.crt";
    workspace.ok(issue).await;
    let peer = format!(
        "cd baton-cluster; curl -sS --noproxy '*' https://127.0.0.1:{}/version",
        port + 1
    );
    workspace.ok(&format!("{peer} {member}")).await;
    for identity in ["", "--cert app.crt --key app.key"] {
        workspace
            .fails(&format!("{peer} --cacert ca.crt {identity}"), "curl: ")
            .await;
    }
}

#[tokio::test]
#[ignore = "needs curl and openssl"]
async fn a_running_member_serves_its_renewed_certificate() {
    let cluster = Cluster::set_up(1).await;
    cluster.workspace.ok("batonctl cert renew").await;
    let served = format!(
        "openssl s_client -connect 127.0.0.1:{} < /dev/null | openssl x509",
        cluster.port
    );
    let renewed = "openssl x509 -in baton-cluster/members/n1/member.pem";
    cluster
        .eventually(&format!("cmp <({served}) <({renewed})"))
        .await;
    cluster.admin("get k").await;
}

#[tokio::test]
#[ignore = "needs curl"]
async fn credentials_work_after_their_directory_is_moved() {
    let cluster = Cluster::set_up(1).await;
    let script =
        "mv baton-cluster/apps/billing .; batonctl --env-file billing/client.env get billing/k";
    cluster.workspace.ok(script).await;
}

#[tokio::test]
#[ignore = "real time"]
async fn a_login_without_quorum_is_not_blamed_on_tls() {
    let mut cluster = Cluster::set_up(2).await;
    cluster.stop(1, Signal::KILL).await;
    let put = format!("BATONCTL_COMMAND_TIMEOUT=10s {ADMIN} put k v");
    cluster.workspace.fails(&put, "quorum").await;
}

#[tokio::test]
#[ignore = "real time"]
async fn sdk_holders_keep_their_locks_while_disks_are_wiped_and_the_cluster_is_resized() {
    let mut cluster = Cluster::set_up(3).await;
    let script = r#"set -a; . baton-cluster/apps/billing/client.env
        PYTHONPATH="$SDK/src" exec python3 -B "$SDK/tests/holders.py" billing/{1..6}"#;
    let mut holders = cluster.workspace.shell(script);
    holders
        .env("SDK", PYTHON_SDK)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped());
    let mut holders = holders.spawn().expect("bash can be run");
    let mut lines = BufReader::new(holders.stdout.take().expect("a pipe")).lines();
    let line = timeout(LIMIT, lines.next_line()).await.expect("a line");
    assert_eq!(line.expect("a line").as_deref(), Some("holding"));

    for n in 1..=3 {
        cluster.lose_disk(n).await;
        cluster.start(n);
        cluster.wait_for_voters().await;
    }

    cluster
        .admin(&format!(
            "cluster add-host 127.0.0.{{4,5}}:{}",
            cluster.port
        ))
        .await;
    assert!(cluster.admin("cluster resize 5").await.contains("Start 2"));
    cluster.start(4);
    cluster.start(5);
    cluster.wait_for_voters().await;

    assert!(cluster.admin("cluster resize 3").await.contains("Stop 2"));
    cluster.stop(1, Signal::TERM).await;
    cluster.stop(5, Signal::TERM).await;
    cluster.wait_for_voters().await;

    // Waiting closes standard input, upon which the holders verify their locks.
    let status = timeout(LIMIT, holders.wait())
        .await
        .expect("the holders exit");
    assert!(status.expect("a status").success(), "a lock was lost");
}

#[tokio::test]
#[ignore = "needs curl"]
async fn a_sole_member_moves_to_another_host() {
    let mut cluster = Cluster::set_up(1).await;
    cluster.add_host(2).await;
    cluster.start(2);
    cluster.wait_until_ready().await;
    cluster.stop(1, Signal::TERM).await;
    let put = format!(
        "{ADMIN} --endpoints https://127.0.0.2:{} put k v",
        cluster.port
    );
    cluster.eventually(&put).await;
}

#[tokio::test]
#[ignore = "real time"]
async fn the_expected_size_and_the_observers_survive_each_kind_of_recovery() {
    let mut cluster = Cluster::set_up(1).await;
    cluster.add_host(2).await;
    let url = format!("https://127.0.0.2:{}", cluster.port + 1);
    cluster
        .admin(&format!("member add n2 --observer --peer-urls {url}"))
        .await;
    cluster.start(2);
    cluster.wait_until_ready().await;
    let roles = "member list | cut -d, -f3- | sort";
    let before = cluster.admin(roles).await;
    for (size, recover) in [
        (
            5,
            "rm -r data; batonctl snapshot restore ../../../backup.db --data-dir data",
        ),
        (7, "echo 'force-new-cluster: true' >> batond.yaml"),
    ] {
        cluster.admin(&format!("cluster resize {size}")).await;
        cluster.admin("snapshot save backup.db").await;
        cluster.stop(1, Signal::KILL).await;
        cluster.lose_disk(2).await;
        cluster
            .workspace
            .ok(&format!("cd baton-cluster/members/n1; {recover}"))
            .await;
        cluster.start(1);
        cluster.start(2);
        cluster.wait_until_ready().await;
        cluster
            .eventually(&format!(
                "[ \"$({ADMIN} {roles})\" = '{}' ]",
                before.trim_end()
            ))
            .await;
        cluster
            .admin(&format!("status | grep 'expected size {size}'"))
            .await;
    }
}

#[tokio::test]
#[ignore = "real time"]
async fn status_reports_a_member_that_missed_a_step_of_a_ca_rotation_until_it_is_fixed() {
    let mut cluster = Cluster::set_up(2).await;
    let botched = "cp baton-cluster/ca.crt old.crt; batonctl cert rotate-ca trust; batonctl cert rotate-ca issue
        cp old.crt baton-cluster/members/n2/ca.crt";
    cluster.workspace.ok(botched).await;
    for problem in [
        r#"to "n1": invalid peer certificate"#,
        r#"to "n2": remote error"#,
    ] {
        cluster
            .eventually(&format!("{ADMIN} status | grep '{problem}'"))
            .await;
    }
    cluster.admin("cert rotate-ca finish").await;
    cluster.eventually(&format!("{ADMIN} status")).await;
    cluster.stop(2, Signal::KILL).await;
    cluster.start(2);
    cluster
        .eventually("batonctl --env-file baton-cluster/apps/billing/client.env put billing/k v")
        .await;
}
