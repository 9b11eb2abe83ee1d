//! Live configuration: a change takes effect without a restart.

#![allow(clippy::print_stdout, reason = "an example prints its progress")]

use baton_recipes::{Put, Txn};

#[derive(Debug, serde::Deserialize)]
struct Settings {
    workers: u16,
    greeting: String,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let baton = baton_recipes::connect()?;
    let set = async |workers, greeting| {
        let txn = Txn::new().then(Put::new("examples/config/workers", workers));
        let txn = txn.then(Put::new("examples/config/greeting", greeting));
        baton.client().txn(txn).await
    };
    set("4", "hello").await?;

    let config = baton.config::<Settings>("examples/config/");
    let config = config.check(|settings| match settings.workers {
        0 => Err("workers must be at least 1"),
        _ => Ok(()),
    });
    let mut config = config.open().await?;
    let settings = config.get();
    println!("{} from {} workers", settings.greeting, settings.workers);

    set("8", "good morning").await?;
    println!("both changed at once: {:?}", config.changed().await);

    set("0", "good night").await?;
    set("16", "good evening").await?;
    println!(
        "the invalid update was ignored: {:?}",
        config.changed().await
    );
    Ok(())
}
