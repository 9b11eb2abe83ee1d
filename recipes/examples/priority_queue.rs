//! A priority queue: a waiting worker claims the highest-priority job, not the job that woke it.

#![allow(clippy::print_stdout, reason = "an example prints its progress")]

use baton_recipes::{NewJob, Queue};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let baton = baton_recipes::connect()?;
    let queue = baton.queue("example-alarms")?;

    // Priority 0 goes first and 65535 last. A plain `push` uses `Queue::DEFAULT_PRIORITY`.
    queue
        .push(NewJob::new("disk almost full").priority(2000))
        .await?;
    queue.push("certificate ends soon").await?;
    queue.push(NewJob::new("site is down").priority(0)).await?;
    queue.push("certificate ended").await?;
    println!(
        "four jobs; the default priority is {}",
        Queue::DEFAULT_PRIORITY
    );

    while let Some(job) = queue.try_pop().await? {
        println!("{:>5}: {:?}", job.id().priority(), job.payload());
        job.ack().await?;
    }
    baton.shutdown().await?;
    Ok(())
}
