//! The process of `batond --dev --members N`: starts the cluster, relays its logs, and runs control calls until it is stopped.

use std::fs::OpenOptions;
use std::io::{self, BufRead, BufReader, Write};
use std::pin::Pin;
use std::sync::mpsc::{self, TryRecvError};
use std::time::Duration;

use anyhow::Result;
use rustix::process::{Resource, getrlimit, setrlimit};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;

use crate::cluster::{Cluster, Options};
use crate::control;

const LOG_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum wait for the last log lines. Standard error may be a full pipe.
const LOG_FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs a development cluster until SIGTERM or SIGINT, or until `orphaned` resolves.
///
/// # Errors
/// If the cluster does not start.
pub fn run(options: Options, orphaned: Pin<Box<dyn Future<Output = ()>>>) -> Result<()> {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime
        .enable_all()
        .build()?
        .block_on(supervise(options, orphaned))
}

async fn supervise(options: Options, orphaned: impl Future<Output = ()>) -> Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    // Every proxied connection takes two file descriptors.
    let mut files = getrlimit(Resource::Nofile);
    files.current = files.maximum;
    let _ = setrlimit(Resource::Nofile, files);

    let mut cluster = Cluster::new(options)?;
    let flush_logs = relay_logs(&cluster)?;
    let result = tokio::select! {
        result = serve(&mut cluster) => result,
        _ = terminate.recv() => Ok(()),
        _ = interrupt.recv() => Ok(()),
        () = orphaned => Ok(()),
    };
    let killed = cluster.kill(&cluster.all()).await;
    let _ = tokio::time::timeout(LOG_FLUSH_TIMEOUT, flush_logs).await;
    result.and(killed)
}

async fn serve(cluster: &mut Cluster) -> Result<()> {
    let mut member_exited = signal(SignalKind::child())?;
    let (control_url, mut calls) = control::listen().await?;
    cluster.start(&cluster.all()).await?;
    let announcement = format!("{}\n{control_url}\n", cluster.endpoints().join(","));
    // A closed pipe does not stop the cluster.
    let _ = io::stdout().write_all(announcement.as_bytes());
    loop {
        tokio::select! {
            Some(call) = calls.recv() => call.run(cluster).await,
            _ = member_exited.recv() => cluster.update_network().await?,
        }
    }
}

/// Copies the members' logs to standard error, on a thread so that a full pipe cannot block the proxies. Awaiting the returned
/// future copies the remaining lines and ends the thread.
fn relay_logs(cluster: &Cluster) -> io::Result<impl Future<Output = ()> + use<>> {
    let mut logs = Vec::new();
    for (name, path) in cluster.log_files() {
        let file = OpenOptions::new()
            .read(true)
            .append(true)
            .create(true)
            .open(path)?;
        logs.push((name, BufReader::new(file), Vec::new()));
    }
    let (stop, stopped) = mpsc::channel::<()>();
    let (finish, finished) = oneshot::channel::<()>();
    std::thread::spawn(move || {
        let mut is_running = true;
        while is_running {
            // Unlike `recv_timeout`, a relative sleep works under libfaketime.
            std::thread::sleep(LOG_INTERVAL);
            is_running = stopped.try_recv() == Err(TryRecvError::Empty);
            for (name, file, line) in &mut logs {
                while file.read_until(b'\n', line).is_ok() && line.ends_with(b"\n") {
                    let _ = io::stderr().write_all(&[name.as_bytes(), b" | ", line].concat());
                    line.clear();
                }
            }
        }
        drop(finish);
    });
    Ok(async move {
        drop(stop);
        let _ = finished.await;
    })
}
