//! Service discovery: a client calls a service by name while instances come and go. The instances are Baton servers.

#![allow(clippy::print_stdout, reason = "an example prints its progress")]

use baton_client::pb::kv_client::KvClient;
use baton_client::{Client, Get};
use baton_recipes::{Instance, Service};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let endpoints =
        std::env::var("BATON_ENDPOINTS").unwrap_or_else(|_| "127.0.0.1:2379".to_owned());
    let client = Client::new(endpoints.split(','))?;
    let service = Service::new(&client, "examples/store")?;
    let mut instances = service.instances().await?;
    let mut store = KvClient::new(service.channel().await?);

    // A server registers at startup and deregisters at shutdown.
    let address = endpoints.split(',').next().unwrap_or_default();
    let address = address.trim_start_matches("http://");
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
