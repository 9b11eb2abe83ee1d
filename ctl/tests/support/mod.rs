//! Test fixtures: runs command-line tools.

pub mod background;

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use baton_test_cluster::process::{Cluster, Member, Program};
use baton_test_cluster::programs::tool;
pub use baton_test_cluster::programs::{baton, etcd};
use baton_test_cluster::proxy::{Mode, Proxy};
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

/// Timeout that turns a hang into a failure.
pub const LIMIT: Duration = Duration::from_secs(180);

/// TTL of a lease that must expire during a test. Until then, its holder survives a stall of 1.8 s.
pub const SHORT_TTL: &str = "--ttl=5";

/// Like [`SHORT_TTL`], for tests that expect the warnings before the expiry. Each is printed only within a quarter of the TTL.
pub const WARNING_TTL: &str = "--ttl=8";

/// For commands that must outlast a Raft election or heavy load.
pub const LONG_TIMEOUT: &str = "--command-timeout=1m";

/// Command lines, each with its standard input. One space separates words; two spaces enclose an empty word.
pub type Lines<'a> = &'a [(&'a str, &'a str)];

/// Like [`baton`], but accepts membership changes before the members have been connected for five seconds.
pub fn lenient() -> Program {
    baton().flag("--strict-reconfig-check=false")
}

/// Starts a single-member cluster of [`baton`] with default flags.
pub async fn single() -> Cluster {
    Cluster::start(&baton(), 1).await.expect("a cluster")
}

/// A single-member cluster for tests that never restart it.
pub struct Server {
    pub cluster: Cluster,
    pub address: String,
}

impl Server {
    pub async fn start() -> Self {
        let program = baton().flag("--bcrypt-cost=4");
        let cluster = Cluster::start(&program, 1).await.expect("a cluster");
        let address = cluster.members[0].address();
        Self { cluster, address }
    }

    /// Runs `batonctl` against this server.
    pub async fn ctl(&self, line: &str) -> Output {
        Tool::batonctl().run(&self.address, line, "").await
    }

    /// Runs `batonctl` against this server, and asserts that it succeeds.
    pub async fn ok(&self, line: &str) -> Output {
        let output = self.ctl(line).await;
        assert_eq!(output.code, Some(0), "{line}: {output}");
        output
    }
}

/// Silences a proxy's open connections and closes new ones.
pub fn partition(proxy: &Proxy) {
    proxy.set_new(Mode::Cut);
    proxy.set_existing(Mode::Stall);
}

/// Ends a [`partition`] for new connections only.
pub fn heal(proxy: &Proxy) {
    proxy.set_new(Mode::Pass);
}

/// Stops a member with SIGTERM, and waits until it has exited.
pub async fn stop(member: &mut Member) {
    member.terminate().await.expect("the member exits");
}

/// Kills a member and deletes its data directory.
pub fn lose_disk(member: &mut Member) {
    member.kill();
    std::fs::remove_dir_all(member.data_directory()).expect("a data directory");
}

/// Saves a snapshot of the first member with `tool`, and returns its path.
pub async fn save(tool: &Tool, cluster: &Cluster) -> PathBuf {
    let file = cluster.directory().join("backup.db");
    let line = format!("{LONG_TIMEOUT} snapshot save {}", file.display());
    let output = tool.run(&cluster.members[0].address(), &line, "").await;
    assert_eq!(output.code, Some(0), "{output}");
    assert!(output.out.contains("Snapshot saved at "), "{output}");
    file
}

/// Restores a snapshot into a member's data directory with `tool`, passing `more` as additional flags.
pub async fn restore(tool: &Tool, member: &Member, snapshot: &Path, more: &str) {
    let flags = member.arguments();
    let of_cluster = [
        "--name",
        "--data-dir",
        "--initial-cluster=",
        "--initial-advertise",
    ];
    let flags = flags
        .iter()
        .filter(|flag| of_cluster.iter().any(|of| flag.starts_with(of)));
    let flags: Vec<&str> = flags.map(String::as_str).collect();
    let line = format!(
        "snapshot restore {} {} --initial-cluster-token=baton-test{more}",
        snapshot.display(),
        flags.join(" ")
    );
    let output = tool.run_without_endpoint(&line).await;
    assert_eq!(output.code, Some(0), "{output}");
}

/// The output and exit code of a command.
#[derive(Debug, PartialEq, Eq)]
pub struct Output {
    pub out: String,
    pub err: String,
    pub code: Option<i32>,
}

impl std::fmt::Display for Output {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "exit {:?}, out {:?}, err {:?}",
            self.code, self.out, self.err
        )
    }
}

/// A command-line tool.
pub struct Tool {
    path: PathBuf,
    environment: Vec<(String, String)>,
}

impl Tool {
    /// The installed etcdctl.
    pub fn etcdctl() -> Self {
        Self {
            path: tool("etcdctl"),
            environment: vec![("ETCDCTL_API".to_owned(), "3".to_owned())],
        }
    }

    pub fn batonctl() -> Self {
        Self {
            path: env!("CARGO_BIN_EXE_batonctl").into(),
            environment: Vec::new(),
        }
    }

    /// Adds an environment variable.
    pub fn with(mut self, name: &str, value: &str) -> Self {
        self.environment.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Runs a script and normalizes its outputs. `LEASE` stands for the ID of the last lease granted.
    pub async fn run_all(&self, endpoint: &str, script: Lines<'_>) -> Vec<Output> {
        let mut outputs = Vec::new();
        let mut lease = String::new();
        for (line, input) in script {
            let expanded = line.replace("LEASE", &lease);
            let mut output = self.run(endpoint, &expanded, input).await;
            if line.starts_with("lease grant") && output.out.starts_with("lease ") {
                output.out[6..22].clone_into(&mut lease);
            }
            normalize(&mut output);
            outputs.push(output);
        }
        outputs
    }

    pub async fn run(&self, endpoint: &str, line: &str, input: &str) -> Output {
        let mut words = vec![format!("--endpoints={endpoint}")];
        words.extend(line.split(' ').map(str::to_owned));
        self.execute(&words, input).await
    }

    /// Runs a command with a tiny `--timeout`. That flag also limits opening the session to one second, so the command is
    /// repeated until it gets past that step.
    pub async fn run_until_session_opens(&self, endpoint: &str, line: &str) -> Output {
        let attempts = async {
            loop {
                let output = self.run(endpoint, line, "").await;
                if !output.err.contains("no server responded") {
                    return output;
                }
            }
        };
        let output = tokio::time::timeout(LIMIT, attempts).await;
        output.expect("a session opens")
    }

    pub async fn run_without_endpoint(&self, line: &str) -> Output {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        self.execute(&words, "").await
    }

    async fn execute(&self, words: &[String], input: &str) -> Output {
        let mut child = Command::new(&self.path)
            .args(words)
            .envs(self.environment.iter().cloned())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .expect("the tool can be run");
        let mut stdin = child.stdin.take().expect("its input");
        // A command that reads nothing may have ended already.
        let _ = stdin.write_all(input.as_bytes()).await;
        drop(stdin);
        let output = tokio::time::timeout(LIMIT, child.wait_with_output()).await;
        let output = output
            .unwrap_or_else(|_| panic!("{words:?} hangs"))
            .expect("its output");
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        Output {
            out: text(&output.stdout),
            err: text(&output.stderr),
            code: output.status.code(),
        }
    }
}

/// Masks lease IDs and durations, which vary between runs, and drops the JSON log lines of older etcdctl versions.
fn normalize(output: &mut Output) {
    for text in [&mut output.out, &mut output.err] {
        *text = text
            .lines()
            .filter(|line| !line.starts_with("{\"level\""))
            .map(|line| format!("{}\n", mask_durations(&mask_leases(line))))
            .collect();
    }
}

fn mask_leases(line: &str) -> String {
    let mut line = line.to_owned();
    // IDs appear as 16 hexadecimal digits or as decimal field values.
    let is_hex = |word: &str| word.len() == 16 && word.bytes().all(|byte| byte.is_ascii_hexdigit());
    let words: Vec<&str> = line.split(' ').collect();
    let is_about_leases = line.starts_with("lease ")
        || is_hex(&line)
        || line.starts_with("\"Lease\"")
        || line.starts_with("\"ID\"");
    if is_about_leases {
        let kept: Vec<&str> = words
            .iter()
            .map(|word| {
                let is_number = word.len() > 9 && word.bytes().all(|byte| byte.is_ascii_digit());
                if is_hex(word) || is_number {
                    "LEASE"
                } else {
                    word
                }
            })
            .collect();
        line = kept.join(" ");
    }
    for field in ["\"lease\":", "\"ID\":", "\"id\":"] {
        let mut from = 0;
        while let Some(at) = line[from..].find(field) {
            let start = from + at + field.len();
            let digits = line[start..].bytes().take_while(u8::is_ascii_digit).count();
            if digits > 9 {
                line.replace_range(start..start + digits, "LEASE");
            }
            from = start;
        }
    }
    line
}

/// Masks request latencies and remaining TTLs.
fn mask_durations(line: &str) -> String {
    let mut line = line.to_owned();
    for (before, after) in [
        ("\"took\":\"", "\""),
        ("\"Took\" : ", ""),
        ("remaining(", "s)"),
        ("\"ttl\":", ","),
    ] {
        if let Some(at) = line.find(before) {
            let start = at + before.len();
            if line[start..].starts_with('-') {
                continue;
            }
            let end = if after.is_empty() {
                line.len()
            } else {
                line[start..]
                    .find(after)
                    .map_or(line.len(), |end| start + end)
            };
            line.replace_range(start..end, "TIME");
        }
    }
    if line.starts_with('|') || line.starts_with('+') {
        // The width of a table depends on its durations.
        let has_time = line.split(" |").any(|cell| {
            let number = cell.strip_suffix('s').unwrap_or_default();
            let number = number.trim_end_matches(['m', 'µ']);
            number.trim().parse::<f64>().is_ok()
        });
        if has_time || line.contains("TOOK") || line.matches('+').count() == 5 {
            return "a row of a table with times".to_owned();
        }
    }
    if line.starts_with("\"TTL\" : ") && !line.ends_with("-1") {
        return "\"TTL\" : TIME".to_owned();
    }
    line
}
