//! Tells the user when a long-running command cannot do its job, and when it recovers.
//!
//! The libraries retry silently, so [`monitor`] reports an unavailable cluster on behalf of all commands. It also prints the log
//! events with the target [`NOTICES`], by which a recipe reports other causes, such as a denied permission.

use std::time::Duration;

use baton_client::{Client, Error};
use tokio::time::{Instant, sleep, timeout};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use crate::output::{LogWriter, queue_stderr};

/// Log target of the recipes' events that are meant for the user.
const NOTICES: &str = "baton_recipes::outage";
/// Outages shorter than this, such as a leader election, are not reported.
const TOLERANCE: Duration = Duration::from_secs(3);
/// Interval between checks of the client's state, which send no request.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Interval between probes while nothing fails. An idle stream does not notice a hung server.
const PROBE_INTERVAL: Duration = Duration::from_secs(10);

/// Reports the start and the end of an outage once each, however many attempts fail in between.
#[derive(Debug, Default)]
pub struct Outage {
    is_reported: bool,
}

impl Outage {
    /// Prints `problem`, unless the outage has been reported.
    pub fn failed(&mut self, problem: impl std::fmt::Display) {
        if !std::mem::replace(&mut self.is_reported, true) {
            queue_stderr(format_args!("batonctl: {problem}"));
        }
    }

    /// Prints `news` if an outage has been reported.
    pub fn recovered(&mut self, news: impl std::fmt::Display) {
        if std::mem::take(&mut self.is_reported) {
            queue_stderr(format_args!("batonctl: {news}"));
        }
    }
}

/// Reports outages in the background until the process exits.
pub fn monitor(client: &Client) {
    let lines = tracing_subscriber::fmt::layer()
        .without_time()
        .with_level(false)
        .with_target(false)
        .with_ansi(false)
        .with_writer(|| LogWriter(|line| queue_stderr(format_args!("batonctl: {line}"))));
    let notices = Targets::new().with_target(NOTICES, LevelFilter::INFO);
    // Fails with `--debug`, whose log includes the notices.
    let _ = tracing_subscriber::registry()
        .with(lines)
        .with(notices)
        .try_init();
    tokio::spawn(report_availability(client.clone()));
}

async fn report_availability(client: Client) {
    // A command that gives up after the default `--command-timeout` reports the cause itself.
    sleep(TOLERANCE).await;
    let mut outage = Outage::default();
    let mut probed = Instant::now();
    loop {
        let is_suspect = outage.is_reported || client.endpoint_failures().is_some();
        if is_suspect || probed.elapsed() >= PROBE_INTERVAL {
            if is_available(&client).await {
                outage.recovered("the cluster is available again");
            } else {
                outage.failed(describe(&client));
            }
            probed = Instant::now();
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// Returns whether a member with quorum responds. The probe needs no permission.
async fn is_available(client: &Client) -> bool {
    let mut probe = std::pin::pin!(async {
        while let Err(Error::Unavailable { .. }) = client.member_list(true).await {}
    });
    // Wait in two steps, because the first timeout may only mean that this process was suspended.
    for _ in 0..2 {
        if timeout(TOLERANCE / 2, &mut probe).await.is_ok() {
            return true;
        }
    }
    false
}

fn describe(client: &Client) -> String {
    let cause = client.endpoint_failures();
    let cause = cause.unwrap_or_else(|| format!("{}: no response", client.endpoint_in_use()));
    if cause.contains("etcdserver: no leader") {
        format!("the cluster has no quorum ({cause}); retrying")
    } else {
        format!("the cluster is unreachable ({cause}); retrying")
    }
}
