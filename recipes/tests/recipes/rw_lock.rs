//! Read-write lock: upgrades, downgrades and wake-ups.

use std::sync::atomic::Ordering;
use std::time::Duration;

use baton_recipes::Baton;

use crate::support::{Server, on_both, open, spawn_waiter};

on_both! {
    async fn one_session_can_hold_several_read_guards(server: Server) {
        let lock = server.handle().await.rw_lock("l");
        let _guards = (lock.read().await.unwrap(), lock.read().await.unwrap());
        assert!(lock.try_write().await.unwrap().is_none());
        assert_eq!(lock.inspect().await.unwrap().holders().count(), 2);
    }

    async fn a_downgrade_admits_readers_but_no_writer(server: Server) {
        let (a, b) = (server.handle().await, server.handle().await);
        let writer = a.rw_lock("l").write().await.unwrap();
        let reader = spawn_waiter(b.rw_lock("l").read()).await;
        let next = spawn_waiter(b.rw_lock("l").write()).await;
        let (fence, signal, token) = (writer.fence().clone(), writer.lost(), writer.token());
        writer.put("data", "1").await.unwrap();
        let downgraded = writer.downgrade().await.unwrap();
        let reader = reader.await.unwrap().unwrap();
        assert_eq!(downgraded.token(), token);
        downgraded.fence().verify(&server.client).await.unwrap();
        assert!(fence.verify(&server.client).await.is_err());
        assert!(signal.now().is_some());
        reader.release().await.unwrap();
        assert!(!next.is_finished());
        downgraded.release().await.unwrap();
        next.await.unwrap().unwrap().release().await.unwrap();
        assert_eq!(server.count("l/").await, 0);
    }

    async fn an_upgrade_requires_no_other_holder_or_waiter(server: Server) {
        let (a, b) = (server.handle().await, server.handle().await);
        let lock = a.rw_lock("l");
        let (reader, other) = (lock.read().await.unwrap(), b.rw_lock("l").read().await.unwrap());
        let reader = reader.try_upgrade().await.unwrap().unwrap_err();
        let writer = spawn_waiter(b.rw_lock("l").write()).await;
        other.release().await.unwrap();
        let reader = reader.try_upgrade().await.unwrap().unwrap_err();
        reader.release().await.unwrap();
        writer.await.unwrap().unwrap().release().await.unwrap();
        let reader = lock.read().await.unwrap();
        let token = reader.token();
        let writer = reader.try_upgrade().await.unwrap().expect("no other holder or waiter");
        assert!(writer.token() > token);
        assert!(b.rw_lock("l").try_read().await.unwrap().is_none());
        // Downgrade and upgrade again.
        let reader = writer.downgrade().await.unwrap();
        drop(b.rw_lock("l").try_read().await.unwrap().expect("no writer"));
        server.wait_for_count("l/", 1).await;
        let writer = reader.try_upgrade().await.unwrap().expect("no other holder or waiter");
        writer.release().await.unwrap();
        assert_eq!(server.count("l/").await, 0);
    }

    async fn a_reader_is_woken_by_the_last_writer_before_it_and_no_other(server: Server) {
        let (proxy, client) = server.proxy().await;
        let (a, b) = (server.handle().await, server.handle().await);
        let c = open(Baton::builder(&client).ttl(Duration::from_secs(600))).await;
        let first = a.rw_lock("l").write().await.unwrap();
        let second = spawn_waiter(b.rw_lock("l").write()).await;
        let reader = spawn_waiter(c.rw_lock("l").read()).await;
        let reads = proxy.count(|path, _| path.ends_with("/Txn"));
        first.release().await.unwrap();
        let second = second.await.unwrap().unwrap();
        client.get("x").await.unwrap();
        assert_eq!(reads.load(Ordering::SeqCst), 0);
        second.release().await.unwrap();
        drop(reader.await.unwrap().unwrap());
    }
}
