//! A worker that does jobs until it is killed.

use std::time::Duration;

use anyhow::Result;
use baton_client::{Client, Put};
use baton_recipes::{Error, Session};
use clap::Args;
use rustix::process::{Signal, set_parent_process_death_signal};

use super::plan::RESULTS;

/// After that, the jobs of a worker that was killed are free again.
const TTL: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_secs(1);

/// Where the jobs are.
#[derive(Args)]
pub struct Worker {
    #[arg(long, value_delimiter = ',')]
    endpoints: Vec<String>,
    #[arg(long)]
    queue: String,
    #[arg(long)]
    batch: usize,
}

/// # Errors
/// If it cannot begin.
pub async fn work(worker: &Worker) -> Result<()> {
    // Whoever starts workers may die, too.
    set_parent_process_death_signal(Some(Signal::KILL))?;
    let client = Client::new(&worker.endpoints)?;
    loop {
        // On a busy machine, one may miss its renewals, or the answer to a request.
        if let Err(error) = work_in_a_session(&client, worker).await {
            println!("a worker begins anew: {error}");
            tokio::time::sleep(PAUSE).await;
        }
    }
}

async fn work_in_a_session(client: &Client, worker: &Worker) -> Result<(), Error> {
    let session = Session::builder(client).ttl(TTL).open().await?;
    let queue = session.queue(&worker.queue)?;
    loop {
        let jobs = queue.pop_many(worker.batch).await?;
        // What a job results in: with which token it was done.
        let done = jobs.into_iter().map(|job| {
            let key = [RESULTS.as_bytes(), job.payload()].concat();
            let token = job.token().revision().to_string();
            (job, [Put::new(key, token)])
        });
        // Those that it had lost by then are another's.
        queue.ack_all_with(done).await?;
    }
}
