//! An HTTP service that exports under a lock, and cleans up while it is the leader.

use std::env;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::StatusCode;
use axum::{Router, routing::post};
use baton_recipes::{Baton, Grant, Leadership};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt::init();
    let baton = baton_recipes::connect()?;

    // A task keeps the leader running during the shutdown, so that it can stop in order.
    let election = baton.election("axum.cleanup");
    let candidate = tokio::spawn(async move { election.run(replica(), clean_up).await });
    let result = tokio::select! {
        served = serve(baton.clone()) => served,
        failed = candidate => failed?.map_err(Into::into),
    };
    baton.shutdown().await?;
    result
}

/// Serves until a signal has arrived and the running requests have finished.
async fn serve(baton: Baton) -> anyhow::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    let stop = async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = tokio::signal::ctrl_c() => {}
        }
    };
    let port = env::var("PORT").unwrap_or_else(|_| "8080".into());
    let listener = TcpListener::bind(format!("127.0.0.1:{port}")).await?;
    let app = Router::new().route("/export", post(export));
    let server = axum::serve(listener, app.with_state(baton));
    Ok(server.with_graceful_shutdown(stop).await?)
}

async fn export(State(baton): State<Baton>) -> Result<(), (StatusCode, String)> {
    let lock = baton.mutex("axum.export").lock();
    lock.timeout(Duration::from_secs(10))
        .with(async |held| {
            work("export", &held).await;
            Ok(())
        })
        .await
        .map_err(|error| (StatusCode::SERVICE_UNAVAILABLE, error.to_string()))
}

async fn clean_up(leadership: Arc<Leadership>) -> anyhow::Result<()> {
    loop {
        tokio::select! {
            // A shutdown fires this signal, and cancels a leader that does not return in time.
            _ = leadership.lost() => return Ok(()),
            () = work("cleanup", &leadership) => {}
        }
    }
}

/// Stands for a second of work that must not run in two places at once.
async fn work(task: &str, held: &Grant) {
    let journal = Journal { task, held };
    journal.record("begin");
    tokio::time::sleep(Duration::from_secs(1)).await;
    journal.record("commit");
}

/// Records the end of the work on drop, because losing a hold cancels its work.
struct Journal<'a> {
    task: &'a str,
    held: &'a Grant,
}

impl Journal<'_> {
    #[expect(clippy::print_stdout, reason = "the fault tests read these lines")]
    fn record(&self, event: &str) {
        let Self { task, held } = self;
        println!("work {event} {task} {} {}", replica(), held.token());
    }
}

impl Drop for Journal<'_> {
    fn drop(&mut self) {
        self.record("end");
    }
}

fn replica() -> String {
    env::var("REPLICA").unwrap_or_else(|_| "local".into())
}
