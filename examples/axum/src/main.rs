//! An HTTP service that exports under a lock, queues and sends mails, and cleans up while it is the
//! leader.

mod work;

use std::env;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::{get, post};
use baton_recipes::{ActiveJob, Baton, Error, Leadership, chaos};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

type Response = Result<(), (StatusCode, String)>;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt::init();
    let baton = baton_recipes::connect()?;

    // Tasks keep the leader and the worker running during the shutdown, so that they stop in order.
    let election = baton.election("axum.cleanup");
    let candidate = tokio::spawn(async move { election.run(work::replica(), clean_up).await });
    let worker = tokio::spawn(baton.queue("axum.mail")?.worker().work(send_mail));
    // Both outlive any outage. They end early only if they cannot continue, as after a denial.
    let result = tokio::select! {
        served = serve(baton.clone()) => served,
        failed = candidate => failed?.map_err(Into::into),
        failed = worker => failed?.map_err(Into::into),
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
    let app = Router::new()
        .route("/export", post(export))
        .route("/mail", post(queue_mail))
        .route("/health", get(health));
    let server = axum::serve(listener, app.with_state(baton));
    Ok(server.with_graceful_shutdown(stop).await?)
}

async fn export(State(baton): State<Baton>) -> Response {
    let lock = baton.mutex("axum.export").lock();
    lock.timeout(Duration::from_secs(10))
        .with(async |held| {
            // If the client hangs up, axum drops this future. The lock stays held until the
            // blocking work has ended.
            let grant = held.clone();
            let export = held.spawn_blocking(move || work::exclusive("export", &grant));
            anyhow::ensure!(export.await?, "the export was interrupted");
            Ok(())
        })
        .await
        .map_err(unavailable)
}

async fn queue_mail(State(baton): State<Baton>, text: String) -> Response {
    let queue = baton.queue("axum.mail").map_err(unavailable)?;
    queue.push(text).await.map(drop).map_err(unavailable)
}

async fn health(State(baton): State<Baton>) -> Response {
    baton.health().await.map_err(unavailable)
}

fn unavailable(error: Error) -> (StatusCode, String) {
    (StatusCode::SERVICE_UNAVAILABLE, error.to_string())
}

async fn clean_up(leader: Arc<Leadership>) -> anyhow::Result<()> {
    // A shutdown also fires the loss signal, which ends the work.
    while leader.is_held() {
        let term = leader.clone();
        let cleanup = leader.spawn_blocking(move || work::exclusive("cleanup", &term));
        cleanup.await?;
    }
    Ok(())
}

/// A job is delivered at least once, so its ID deduplicates the mail.
async fn send_mail(job: ActiveJob) -> anyhow::Result<()> {
    let send = work::send_once(job.id().to_string());
    chaos::effect(job.fence(), "mail", send).await?;
    Ok(())
}
