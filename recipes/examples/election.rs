//! Leader election: two candidates lead in turn, and an observer reports each term.

#![allow(clippy::print_stdout, reason = "an example prints its progress")]

use std::time::Duration;

use baton_recipes::{Error, LeaderEvent};
use futures_util::StreamExt;

const ELECTION: &str = "examples/election";

#[tokio::main]
async fn main() -> Result<(), Error> {
    let baton = baton_recipes::connect()?;
    let mut events = baton.election(ELECTION).observe();
    tokio::spawn(async move {
        while let Some(Ok(event)) = events.next().await {
            if let LeaderEvent::Elected(leader) | LeaderEvent::Updated(leader) = event {
                let value = String::from_utf8_lossy(&leader.candidate.value);
                println!("  observer: the leader's value is {value:?}");
            }
        }
    });

    tokio::try_join!(candidate("ann"), candidate("bob"))?;
    baton.shutdown().await
}

/// Stands in for a process.
async fn candidate(name: &str) -> Result<(), Error> {
    let baton = baton_recipes::connect()?;
    let election = baton.election(ELECTION);
    // A loss cancels the callback, and the candidate campaigns again. Returning resigns.
    let terms = election.run(name, async move |leader| {
        println!("{name} is the leader, term {}", leader.term());
        leader.proclaim(format!("{name}, at your service")).await?;
        tokio::time::sleep(Duration::from_millis(200)).await;
        Ok(())
    });
    terms.await?;
    println!("{name} has resigned");
    baton.shutdown().await
}
