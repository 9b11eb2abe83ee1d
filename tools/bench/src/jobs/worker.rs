//! The worker process of the stress test, which claims and acknowledges jobs until it is killed.

use std::time::Duration;

use anyhow::Result;
use baton_client::{Client, Put};
use baton_recipes::{Baton, Error, Queue};
use clap::Args;
use rustix::process::{Signal, set_parent_process_death_signal};

use super::plan::RESULTS;

/// Session TTL, after which a killed worker's jobs are redelivered.
const TTL: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_secs(1);

/// Options of the hidden `worker` command.
#[derive(Args)]
pub struct Worker {
    #[arg(long, value_delimiter = ',')]
    endpoints: Vec<String>,
    #[arg(long)]
    queue: String,
    #[arg(long)]
    batch: usize,
}

pub async fn work(worker: &Worker) -> Result<()> {
    // Do not outlive the parent.
    set_parent_process_death_signal(Some(Signal::KILL))?;
    let client = Client::new(&worker.endpoints)?;
    let queue = Baton::builder(&client)
        .ttl(TTL)
        .build()
        .queue(&worker.queue)?;
    loop {
        // On a busy machine the session may expire or a request may time out.
        if let Err(error) = drain(&queue, worker.batch).await {
            println!("worker is retrying: {error}");
            tokio::time::sleep(PAUSE).await;
        }
    }
}

async fn drain(queue: &Queue, batch: usize) -> Result<(), Error> {
    loop {
        let jobs = queue.pop_many(batch).await?;
        // The result of a job is its fencing token.
        let done = jobs.into_iter().map(|job| {
            let key = [RESULTS.as_bytes(), job.payload()].concat();
            let token = job.token().revision().to_string();
            (job, [Put::new(key, token)])
        });
        // Jobs whose claim was lost in the meantime belong to another worker.
        queue.ack_all_with(done).await?;
    }
}
