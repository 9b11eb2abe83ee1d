//! Fencing: after a long pause, a holder's fenced write is rejected while its unfenced write succeeds.

#![allow(clippy::print_stdout, reason = "an example prints its progress")]

use baton_recipes::{Error, Get, Put, Txn};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    // Two handles stand in for two processes.
    let paused = baton_recipes::connect()?;
    let next = baton_recipes::connect()?;
    let client = next.client();

    let old = paused.mutex("examples/fenced").lock().await?;
    println!("the first holder has token {}", old.token());
    old.put("examples/balance", "100").await?;

    // Simulate lease expiry: the server revokes a lease that is not renewed within its TTL. A suspended holder does not notice.
    client.revoke(old.fence().session.lease()).await?;
    let new = next.mutex("examples/fenced").lock().await?;
    println!(
        "its lease ended, and the next holder has token {}",
        new.token()
    );
    new.put("examples/balance", "150").await?;

    // The first holder resumes. By its local clock it may still hold the lock.
    match old.put("examples/balance", "90").await {
        Err(error @ (Error::Stale { .. } | Error::Lost { .. })) => {
            println!("its fenced write: {error}")
        }
        other => println!("its fenced write: {other:?}"),
    }
    // A service that receives the fence can use it as a condition in its own transactions.
    let fenced = Txn::new()
        .when(old.fence().compare())
        .then(Put::new("examples/balance", "90"));
    let response = client.txn(fenced).await?;
    println!(
        "a transaction with its fence succeeded: {}",
        response.succeeded
    );

    let balance = client.get(Get::key("examples/balance")).await?;
    println!(
        "the balance is {}",
        String::from_utf8_lossy(&balance.kvs[0].value)
    );
    new.release().await?;
    next.shutdown().await?;
    Ok(())
}
