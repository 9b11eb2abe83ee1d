//! A barrier: three tasks block until it is opened.

#![allow(clippy::print_stdout, reason = "an example prints its progress")]

use baton_recipes::Error;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let baton = baton_recipes::connect()?;
    let barrier = baton.barrier("examples/barrier")?;

    let revision = barrier.close().await?;
    println!("closed at revision {revision}");
    let mut waiters = Vec::new();
    for name in ["ann", "bob", "eve"] {
        let barrier = barrier.clone();
        waiters.push(tokio::spawn(async move {
            let opened = barrier.wait().await?;
            println!("{name} passes: the barrier was open at revision {opened}");
            Ok::<_, Error>(())
        }));
    }
    let opened = barrier.open().await?;
    println!("opened at revision {opened}");
    for waiter in waiters {
        waiter.await??;
    }
    Ok(())
}
