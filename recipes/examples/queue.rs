//! A job queue: a job has one worker at a time, is redelivered if the worker crashes, and is deleted when acknowledged.

#![allow(clippy::print_stdout, reason = "an example prints its progress")]

use std::time::Duration;

use baton_recipes::{BatonBuilder, Get, Put};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let baton = baton_recipes::connect()?;
    let client = baton.client();
    let queue = baton.queue("example-mails")?;

    for mail in ["welcome", "invoice", "reminder"] {
        let id = queue.push(mail).await?;
        println!("pushed {mail} as {id}");
    }

    // A worker claims the first job, and then its session ends.
    let dying = BatonBuilder::from_env()?.label("dying").build();
    let job = dying.queue("example-mails")?.pop().await?;
    println!(
        "a worker claimed {:?} with token {}",
        job.payload(),
        job.token()
    );
    println!("the queue has {:?}", queue.counts().await?);
    client.revoke(job.fence().session.lease()).await?;
    println!("its session ended, so its result is rejected:");
    let late = job
        .ack_with([Put::new("examples/sent", "by the dying worker")])
        .await;
    println!("  {}", late.unwrap_err());

    while let Some(job) = queue.try_pop().await? {
        println!(
            "another worker claimed {:?} with token {}",
            job.payload(),
            job.token()
        );
        // Write the result and acknowledge the job in one transaction.
        let result = Put::new("examples/sent", job.payload());
        job.ack_with([result]).await?;
    }
    let sent = client.get(Get::key("examples/sent")).await?;
    println!("last mail sent: {:?}", sent.kvs[0].value);

    let impatient = tokio::time::timeout(Duration::from_millis(200), queue.pop());
    if impatient.await.is_err() {
        println!("no job within 200 ms: the wait was canceled and left no keys behind");
    }
    baton.shutdown().await?;
    Ok(())
}
