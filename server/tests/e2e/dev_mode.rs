//! `batond --dev`: the URL that it prints, its temporary data, and its lifetime.

use std::process::Stdio;

use baton_proto::etcdserverpb::MemberListRequest;
use baton_proto::etcdserverpb::cluster_client::ClusterClient;
use baton_proto::etcdserverpb::kv_client::KvClient;
use baton_test_cluster::process::free_port;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::time::timeout;
use tonic::transport::Channel;

use crate::baton;
use crate::support::{TIMEOUT, requests, startup_error, until};

/// A process that is or starts a development server, and the server's `TMPDIR`.
struct Dev {
    child: Child,
    temp: TempDir,
}

fn dev_command() -> Command {
    let mut command = Command::new(baton().path());
    command.arg("--dev");
    command
}

impl Dev {
    fn spawn(command: &mut Command) -> Self {
        let temp = tempfile::tempdir().expect("a directory");
        command.env("TMPDIR", temp.path()).kill_on_drop(true);
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let child = command.spawn().expect("the process starts");
        Self { child, temp }
    }

    /// Reads the first line, and closes the pipe.
    async fn url(&mut self) -> String {
        let mut lines = BufReader::new(self.child.stdout.take().expect("a pipe")).lines();
        let line = timeout(TIMEOUT, lines.next_line())
            .await
            .expect("a URL in time");
        line.expect("text").expect("a line")
    }

    fn has_data(&self) -> bool {
        self.temp.path().read_dir().expect("a directory").count() > 0
    }

    async fn stop_with(&mut self, signal: Signal) {
        let pid = self
            .child
            .id()
            .and_then(|id| Pid::from_raw(id.cast_signed()));
        kill_process(pid.expect("a running process"), signal).expect("a signal");
        let status = timeout(TIMEOUT, self.child.wait()).await.expect("an exit");
        assert!(status.expect("a status").success(), "{signal:?}");
    }

    /// Reads the server log until the server has exited.
    async fn log(&mut self) -> String {
        let (mut log, mut pipe) = (String::new(), self.child.stderr.take().expect("a pipe"));
        let read = timeout(TIMEOUT, pipe.read_to_string(&mut log)).await;
        read.expect("the server exits").expect("text");
        log
    }
}

fn channel(url: &str) -> Channel {
    Channel::from_shared(url.to_owned())
        .expect("a URL")
        .connect_lazy()
}

/// Whether the server at `url` accepts a write, without any retry.
async fn writes(url: &str) -> bool {
    KvClient::new(channel(url))
        .put(requests::put("k"))
        .await
        .is_ok()
}

#[tokio::test]
async fn two_servers_serve_writes_at_the_urls_that_they_print_and_advertise() {
    let mut servers = [(); 2].map(|()| Dev::spawn(&mut dev_command()));
    for server in &mut servers {
        let url = server.url().await;
        assert!(
            url.starts_with("http://127.0.0.1:") && writes(&url).await,
            "{url}"
        );
        let mut cluster = ClusterClient::new(channel(&url));
        let list = cluster.member_list(MemberListRequest::default()).await;
        let member = &list.expect("a list").into_inner().members[0];
        assert_eq!(member.client_ur_ls, [url]);
        assert!(!member.peer_ur_ls[0].ends_with(":0"), "{member:?}");
    }
}

#[tokio::test]
async fn a_signal_stops_the_server_and_removes_its_data() {
    for signal in [Signal::TERM, Signal::INT, Signal::HUP] {
        let mut server = Dev::spawn(&mut dev_command());
        server.url().await;
        assert!(server.has_data());
        server.stop_with(signal).await;
        assert!(!server.has_data(), "{signal:?}");
    }
}

#[tokio::test]
async fn the_server_exits_and_removes_its_data_when_its_parent_is_killed() {
    let mut shell = Command::new("sh");
    let mut parent = Dev::spawn(
        shell
            .args(["-c", r#""$0" --dev & wait"#])
            .arg(baton().path()),
    );
    parent.url().await;
    parent.child.kill().await.expect("kill the shell");
    parent.log().await;
    assert!(!parent.has_data());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_server_outlives_the_thread_that_started_it() {
    let runtime = tokio::runtime::Handle::current();
    let spawn = || {
        let _runtime = runtime.enter();
        let mut server = Dev::spawn(dev_command().arg("--log-level=info"));
        let url = runtime.block_on(server.url());
        (server, url)
    };
    let (mut server, url) =
        std::thread::scope(|scope| scope.spawn(spawn).join().expect("no panic"));
    assert!(writes(&url).await);
    server.stop_with(Signal::TERM).await;
    let log = server.log().await;
    assert_eq!(log.matches("shutting down").count(), 1, "{log}");
}

#[tokio::test]
async fn the_server_uses_an_explicit_port_and_survives_closed_pipes() {
    let url = format!("http://127.0.0.1:{}", free_port());
    let flags = ["--log-level=debug", "--listen-client-urls", &url];
    let mut server = Dev::spawn(dev_command().args(flags));
    drop((server.child.stdout.take(), server.child.stderr.take()));
    until("the server serves", async || writes(&url).await).await;
    server.stop_with(Signal::TERM).await;
    assert!(!server.has_data());
}

#[tokio::test]
async fn the_environment_neither_configures_the_server_nor_causes_warnings() {
    let own = tempfile::tempdir().expect("a directory");
    let mut command = dev_command();
    for name in [
        "ETCD_DATA_DIR",
        "BATON_DATA_DIR",
        "BATON_WAL_DIR",
        "ETCD_CONFIG_FILE",
        "BATON_CACERT",
    ] {
        command.env(name, own.path());
    }
    let mut server = Dev::spawn(command.env("BATON_TTL", "5s"));
    server.url().await;
    server.stop_with(Signal::TERM).await;
    assert!(!server.log().await.contains("variable"));
    assert_eq!(own.path().read_dir().expect("still there").count(), 0);
}

#[tokio::test]
async fn a_failed_start_leaves_no_data() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("http://{}", taken.local_addr().expect("an address"));
    let mut server = Dev::spawn(dev_command().args(["--listen-peer-urls", &url]));
    assert!(server.log().await.contains("address already in use"));
    assert!(!server.has_data());
}

#[tokio::test]
async fn a_missing_temporary_directory_is_reported() {
    let temp = tempfile::tempdir().expect("a directory");
    let mut command = dev_command().into_std();
    command.env("TMPDIR", temp.path().join("missing"));
    assert!(startup_error(command).await.contains("Set TMPDIR"));
}
