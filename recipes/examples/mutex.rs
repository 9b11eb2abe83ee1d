//! A lock: two workers acquire it in FIFO order.

#![allow(clippy::print_stdout, reason = "an example prints its progress")]

use std::time::Duration;

use baton_recipes::{BatonBuilder, Error};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    // Two handles stand in for two processes.
    let ann = BatonBuilder::from_env()?.label("ann").build();
    let bob = BatonBuilder::from_env()?.label("bob").build();

    let guard = ann
        .mutex("examples/mutex")
        .lock()
        .value("the nightly report")
        .await?;
    println!("ann holds the lock with token {}", guard.token());

    let none = bob.mutex("examples/mutex").try_lock().await?;
    println!(
        "bob tries: {}",
        if none.is_some() {
            "held"
        } else {
            "not available"
        }
    );
    let impatient = bob
        .mutex("examples/mutex")
        .lock()
        .timeout(Duration::from_millis(200));
    if let Err(error @ Error::TimedOut { .. }) = impatient.await {
        println!("bob waits for 200 ms: {error}");
    }

    let (enqueued, position) = tokio::sync::oneshot::channel();
    let waiting = bob.mutex("examples/mutex").lock().on_enqueued(|position| {
        let _ = enqueued.send(position);
    });
    let waiting = tokio::spawn(waiting.into_future());
    println!("bob is queued, with {} ahead of him", position.await?.0);

    let line = ann.mutex("examples/mutex").inspect().await?;
    for (place, waiter) in line.holder.iter().chain(&line.waiters).enumerate() {
        println!("  {place}: {} with token {}", waiter.label, waiter.token);
    }

    guard.put("examples/report", "written by ann").await?;
    guard.release().await?;
    println!("ann wrote under the lock, and released it");

    let guard = waiting.await??;
    println!(
        "bob holds the lock with the greater token {}",
        guard.token()
    );
    guard.release().await?;

    // `with` acquires the lock, runs the body and releases the lock. A loss cancels the body.
    let token = ann
        .mutex("examples/mutex")
        .with(async |held| {
            held.put("examples/report", "revised by ann").await?;
            Ok(held.token())
        })
        .await?;
    println!("ann wrote in a block, with token {token}");

    ann.shutdown().await?;
    bob.shutdown().await?;
    Ok(())
}
