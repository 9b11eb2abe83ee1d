//! `Config`: typed configuration that follows a key prefix.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use baton_client::{Client, Options, Put, Txn};
use baton_recipes::{ConfigBuilder, Error};

use crate::support::{Server, handle, on_both, wait_for_warning};

type Limits = BTreeMap<String, u32>;

async fn put(server: &Server, limits: &[(&str, &str)]) {
    let puts = limits
        .iter()
        .map(|(name, limit)| Put::new(format!("config/{name}"), limit));
    let txn = puts.fold(Txn::new(), Txn::then);
    server.client.txn(txn).await.unwrap();
}

fn checked(client: &Client, last_good: &Path) -> ConfigBuilder<Limits> {
    let config = handle(client)
        .config::<Limits>("config/")
        .last_good(last_good);
    config.check(|limits| match limits.get("low") > limits.get("high") {
        true => Err("low is above high"),
        false => Ok(()),
    })
}

on_both! {
    async fn updates_are_atomic_and_invalid_ones_are_ignored(server: Server) {
        let copy = server.cluster.directory().join("last-good");
        put(&server, &[("low", "1"), ("high", "2")]).await;
        let mut config = checked(&server.client, &copy).open().await.unwrap();
        assert_eq!(config.get()["high"], 2);
        put(&server, &[("low", "3"), ("high", "4")]).await;
        assert_eq!(*config.changed().await, Limits::from([("low".into(), 3), ("high".into(), 4)]));
        put(&server, &[("low", "5")]).await;
        put(&server, &[("high", "six")]).await;
        put(&server, &[("high", "7")]).await;
        assert_eq!(*config.changed().await, Limits::from([("low".into(), 5), ("high".into(), 7)]));
        assert!(config.fault().is_none());
    }

    async fn a_validator_that_panics_does_not_stop_later_updates(server: Server) {
        put(&server, &[("high", "1")]).await;
        let config = handle(&server.client).config::<Limits>("config/").check(|limits| {
            assert!(limits["high"] != 2, "high is two");
            Ok::<_, String>(())
        });
        let mut config = config.open().await.unwrap();
        put(&server, &[("high", "2")]).await;
        wait_for_warning("config/: validation panicked: high is two").await;
        put(&server, &[("high", "3")]).await;
        assert_eq!(config.changed().await["high"], 3);
    }

    async fn a_program_starts_with_the_last_good_configuration(server: Server) {
        let copy = server.cluster.directory().join("last-good");
        put(&server, &[("high", "2")]).await;
        checked(&server.client, &copy).open().await.unwrap();
        assert_eq!(copy.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        // The server is unreachable.
        let (proxy, _) = server.proxy().await;
        proxy.cut();
        let options = Options { request_timeout: std::time::Duration::from_millis(200), ..Options::default() };
        let client = Client::with_options([proxy.address()], options).unwrap();
        let mut config = checked(&client, &copy).open().await.unwrap();
        assert_eq!(config.get()["high"], 2);
        assert!(matches!(config.fault(), Some(Error::Client(_))));
        put(&server, &[("high", "3")]).await;
        proxy.heal();
        assert_eq!(config.changed().await["high"], 3);
        // The stored configuration is invalid.
        put(&server, &[("low", "4")]).await;
        let config = checked(&server.client, &copy).open().await.unwrap();
        assert_eq!(config.get().len(), 1);
        assert_eq!(config.fault().unwrap().to_string(), "config/: low is above high");
        let without_copy = handle(&server.client).config::<Limits>("config/").check(|_| Err("no"));
        assert!(matches!(without_copy.open().await, Err(Error::Config(_))));
    }
}
