//! The command line.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Args, value_parser};

use crate::fault_kind::FaultKind;
use crate::service::{self, REPLICAS_MAX, Service};
use crate::single_fault::SingleFault;

const SECONDS_MAX: u64 = 86_400;
/// A TTL up to this many seconds is waited for even if it exceeds `--seconds`. etcd's default is 60.
const TTL_AWAITED: u64 = 120;
/// The longest TTL, in seconds, that leaves time for many faults.
pub const SHORT_TTL: u64 = 5;

const AFTER_HELP: &str = r#"Examples:
  baton-chaos app --check ./verify.sh -- python worker.py
  baton-chaos app --service 'api:2=./api' --service 'worker=python worker.py' --load ./traffic.sh

Environment of the replicas, --load, --setup and --check:
  BATON_ENDPOINTS       The members. Also set as BATONCTL_ENDPOINTS and ETCDCTL_ENDPOINTS
  BATON_TTL             2s, unless it is already set
  BATON_CHAOS_REPLICA   The replica's number, from 1
  BATON_CHAOS_DIR       A shared directory that starts empty
  BATON_CHAOS_EVENTS    A file to append {"effect": "orders", "token": 17} to after each write

Exit codes: 0 VALID, 1 INVALID, 2 INCONCLUSIVE, 3 the run could not be carried out, 64 usage error."#;

/// Tests your application: runs its replicas on a disposable cluster, and aims faults at holders, leaders, workers and producers.
#[derive(Args, Clone, Debug)]
#[command(after_help = AFTER_HELP, args_override_self = true)]
pub struct Options {
    /// Number of copies of the command. A replica that exits is restarted.
    #[arg(long, default_value_t = 3, value_name = "N", value_parser = value_parser!(u8).range(1..=i64::from(REPLICAS_MAX)))]
    pub(crate) replicas: u8,
    /// A service with N replicas (default: --replicas) that run a shell command. Can be repeated.
    #[arg(long, value_name = "NAME[:N]=COMMAND", value_parser = service::parse)]
    pub(crate) service: Vec<Service>,
    /// Shell command that generates load. It gets no faults, and is restarted when it exits.
    #[arg(long, value_name = "COMMAND")]
    pub(crate) load: Option<OsString>,
    /// Duration of the faults, counted from the first acquisition. Positions that have had no fault by then get up to 180 s more. The outage follows.
    #[arg(long, default_value_t = 60, value_name = "N", value_parser = value_parser!(u64).range(1..=SECONDS_MAX))]
    pub(crate) seconds: u64,
    /// Ends the faults early, once this many have hit a holder after the start-up, and each contended resource, position and producer has had one.
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..))]
    pub(crate) hits: Option<u32>,
    /// Shell command that runs before the replicas start.
    #[arg(long, value_name = "COMMAND")]
    pub(crate) setup: Option<OsString>,
    /// Shell command that runs after the replicas have stopped. A nonzero exit status fails the run.
    #[arg(long, value_name = "COMMAND")]
    pub(crate) check: Option<OsString>,
    /// Seed of the fault plan. Default: random.
    #[arg(long, value_name = "N")]
    pub(crate) seed: Option<u64>,
    /// Injects only these faults. Default: all.
    #[arg(
        long,
        value_name = "KIND,...",
        value_delimiter = ',',
        ignore_case = true
    )]
    pub(crate) faults: Vec<FaultKind>,
    /// Injects only this fault, which the explanation of a failed --check prints.
    #[arg(long, value_name = "JSON", value_parser = |text: &str| serde_json::from_str::<SingleFault>(text))]
    pub(crate) only: Option<SingleFault>,
    /// Skips the reruns that explain a failed --check, and so keeps the failed run's data.
    #[arg(long)]
    pub(crate) no_explain: bool,
    /// Time that the application gets to recover after the faults. Its first acquisition may take this or --seconds.
    #[arg(long, default_value_t = 30, value_name = "SECONDS", value_parser = value_parser!(u64).range(1..=SECONDS_MAX))]
    pub(crate) timeout: u64,
    /// Time between SIGTERM and SIGKILL.
    #[arg(long, default_value_t = 10, value_name = "SECONDS", value_parser = value_parser!(u64).range(..=SECONDS_MAX))]
    pub(crate) grace: u64,
    /// Timeout of --setup and of --check.
    #[arg(long, default_value_t = 60, value_name = "SECONDS", value_parser = value_parser!(u64).range(1..=SECONDS_MAX))]
    pub(crate) check_timeout: u64,
    /// Parent of the run's directory, which has the reports and logs.
    #[arg(long, default_value = "chaos-runs", value_name = "DIRECTORY")]
    pub(crate) out: PathBuf,
    /// Where to write the JUnit XML. Default: junit.xml in the run's directory.
    #[arg(long, value_name = "FILE")]
    pub(crate) junit: Option<PathBuf>,
    /// The server. Default: batond beside this program, or in PATH.
    #[arg(long, value_name = "PATH")]
    pub(crate) bin: Option<PathBuf>,
    /// Runs as the supervisor of the command.
    #[arg(long, hide = true)]
    pub(crate) supervise: bool,
    /// Lets the harness intercept the supervised command's messages.
    #[arg(long, hide = true)]
    pub(crate) intercept: bool,
    /// The application and its arguments.
    #[arg(required_unless_present = "service", trailing_var_arg = true)]
    pub(crate) command: Vec<OsString>,
}

impl Options {
    /// Returns the service and the command of each replica.
    pub(crate) fn commands(&self) -> Vec<(Option<String>, Vec<OsString>)> {
        let count = if self.command.is_empty() {
            0
        } else {
            self.replicas
        };
        let mut all = vec![(None, self.command.clone()); count.into()];
        for service in &self.service {
            let replica = (Some(service.name.clone()), shell(&service.script));
            all.extend(vec![
                replica;
                service.replicas.unwrap_or(self.replicas).into()
            ]);
        }
        all
    }

    /// Returns the longest TTL, in seconds, that a fault waits for.
    pub(crate) fn ttl_max(&self) -> u64 {
        self.seconds.max(TTL_AWAITED)
    }
}

pub fn shell(script: impl Into<OsString>) -> Vec<OsString> {
    vec!["/bin/sh".into(), "-c".into(), script.into()]
}
