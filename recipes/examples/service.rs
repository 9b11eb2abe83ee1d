//! Service discovery: a client calls a service by name while instances come and go. The instances are Baton servers.

#![allow(clippy::print_stdout, reason = "an example prints its progress")]

use baton_recipes::client::pb::kv_client::KvClient;
use baton_recipes::{Get, Instance};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let baton = baton_recipes::connect()?;
    let service = baton.service("examples/store")?;
    let mut instances = service.instances().await?;
    let mut store = KvClient::new(service.channel().await?);

    // A server registers at startup and deregisters at shutdown.
    let endpoints = baton.client().endpoints();
    let address = endpoints[0].trim_start_matches("http://");
    let first = service.register(address).await?;
    instances.changed().await;
    println!("found: {instances:?}");
    store.range(Get::key("greeting").request).await?;
    println!("called the service by name");

    let second = Instance::new(address).id("second").weight(2);
    let _second = service.register(second).await?;
    first.deregister().await?;
    while instances.all().len() != 1 {
        instances.changed().await;
    }
    println!("found now: {instances:?}");
    store.range(Get::key("greeting").request).await?;
    println!("called again, with the same client");
    Ok(())
}
