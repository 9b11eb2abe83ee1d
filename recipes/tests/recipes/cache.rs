//! `Cache`: a local copy of a key prefix that a watch keeps current.

use baton_client::{Delete, Put, Txn};
use baton_recipes::Change;

use crate::support::{Server, handle, on_both, wait_for_warning};

/// Formats the changed keys as `key=value`, with `-` for a deletion.
fn reported(change: &Change) -> Vec<String> {
    let keys = change.keys.iter().map(|key| {
        let value = key.now.as_ref().map_or(&b"-"[..], |pair| &pair.value);
        String::from_utf8_lossy(&[&key.key, &b"="[..], value].concat()).into_owned()
    });
    keys.collect()
}

on_both! {
    async fn a_transaction_appears_as_one_change(server: Server) {
        server.client.put(("c/a", "1")).await.unwrap();
        let cache = handle(&server.client).cache("c/").await.unwrap();
        let mut changes = cache.changes();
        assert_eq!(reported(&changes.next().await), ["c/a=1"]);
        let txn = Txn::new().then(Put::new("c/b", "2")).then(Delete::key("c/a")).then(Put::new("d", ""));
        server.client.txn(txn).await.unwrap();
        let change = changes.next().await;
        assert_eq!(reported(&change), ["c/a=-", "c/b=2"]);
        assert_eq!(change.keys[0].before.as_ref().unwrap().value, "1");
        assert_eq!((cache.revision(), cache.snapshot().pairs.len()), (change.revision, 1));
    }

    async fn after_a_compaction_only_the_difference_is_reported(server: Server) {
        let (proxy, client) = server.proxy().await;
        for key in ["c/a", "c/b", "c/c"] {
            server.client.put((key, "1")).await.unwrap();
        }
        let cache = handle(&client).cache("c/").await.unwrap();
        let mut changes = cache.changes();
        assert_eq!(changes.next().await.keys.len(), 3);
        proxy.cut();
        server.client.delete("c/a").await.unwrap();
        server.client.put(("c/b", "2")).await.unwrap();
        server.client.put(("c/d", "1")).await.unwrap();
        server.client.put(("d", "")).await.unwrap();
        server.compact(server.revision().await).await;
        assert_eq!(cache.get("c/b").unwrap().value, "1", "a disconnected cache keeps its values");
        proxy.heal();
        assert_eq!(reported(&changes.next().await), ["c/a=-", "c/b=2", "c/d=1"]);
    }

    async fn a_cache_is_not_current_while_it_is_disconnected(server: Server) {
        let (proxy, client) = server.proxy().await;
        let cache = handle(&client).cache("disconnected/").await.unwrap();
        assert!(cache.is_current());
        proxy.cut();
        wait_for_warning("the view of the keys under \"disconnected/\" is not current").await;
        assert!(!cache.is_current());
        proxy.heal();
        while !cache.is_current() {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    }

    async fn a_group_view_is_not_current_while_it_is_disconnected(server: Server) {
        let (proxy, client) = server.proxy().await;
        let members = handle(&client).group("cut-group").unwrap().members().await.unwrap();
        assert!(members.is_current());
        proxy.cut();
        wait_for_warning("the view of the keys under \"cut-group/\" is not current").await;
        assert!(!members.is_current());
    }

    async fn wait_for_accepts_a_revision_outside_the_prefix(server: Server) {
        let cache = handle(&server.client).cache("c/").await.unwrap();
        server.client.put(("c/a", "1")).await.unwrap();
        let elsewhere = server.client.put(("d", "")).await.unwrap().header.unwrap().revision;
        cache.wait_for(elsewhere).await.unwrap();
        assert_eq!(cache.get("c/a").unwrap().value, "1");
        assert!(cache.revision() >= elsewhere);
    }
}
