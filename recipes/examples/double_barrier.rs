//! A double barrier: three members enter and leave together twice, then one member times out.

#![allow(clippy::print_stdout, reason = "an example prints its progress")]

use std::time::Duration;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let mut members = Vec::new();
    for me in ["ann", "bob", "eve"] {
        // Each handle stands in for a process.
        let baton = baton_recipes::connect()?;
        let barrier = baton.double_barrier("example-stage", ["ann", "bob", "eve"], me)?;
        members.push(tokio::spawn(async move {
            for _ in 0..2 {
                let inside = barrier.enter().await?;
                println!(
                    "{me} entered generation {} with {:?}",
                    inside.generation(),
                    inside.members()
                );
                inside.leave().await?;
                println!("{me} and all others have left");
            }
            anyhow::Ok(baton.shutdown().await?)
        }));
    }
    for member in members {
        member.await??;
    }

    let baton = baton_recipes::connect()?;
    let alone = baton.double_barrier("example-stage", ["ann", "bob", "eve"], "bob")?;
    if let Err(error) = alone.enter_within(Duration::from_millis(300)).await {
        println!("bob alone: {error}");
    }
    baton.shutdown().await?;
    Ok(())
}
