//! Scenarios for the names, repair, draining and watching of service instances and group members.

use baton_proto::v1::{self as pb, baton_client::BatonClient, hold_request::What};
use baton_recipes::{Baton, Service, Status};
use tonic::transport::Channel;

use crate::conformance::driver::{Call::*, Error, Resource::*};
use crate::conformance::harness::Test;

fn service(t: &Test) -> Service {
    Baton::builder(&t.store).build().service(&t.name).unwrap()
}

async fn set_status(t: &Test, id: &str, status: Status) {
    assert!(service(t).set_status(id, status).await.unwrap());
}

/// Waits until an instance in this zone is listed, and returns its status.
async fn status_in(t: &Test, zone: &str) -> Status {
    let mut changes = service(t).changes().await.unwrap();
    loop {
        let mut instances = changes.next().await.into_iter().filter_map(|it| it.now);
        if let Some(instance) = instances.find(|it| it.metadata["zone"] == zone) {
            return instance.status;
        }
    }
}

async fn revoke(t: &Test, id: &str) {
    let key = t.store.get(format!("{}/{id}", t.name)).await.unwrap();
    t.store.revoke(key.kvs[0].lease).await.unwrap();
}

fn baton(t: &Test) -> BatonClient<Channel> {
    let client = baton_test_cluster::client::Client::new(&t.store.endpoint_in_use());
    BatonClient::new(client.channel())
}

scenarios! {
    // etcd's services have only locks and elections.
    all - lock_service - lock_service_etcd;

    async fn a_nested_name_is_a_separate_service_or_group(t: Test) {
        let _instances = [
            t.named("*/s").acquire(Instance("a:1", "x")).await,
            t.named("*/s/admin").acquire(Instance("b:1", "y")).await,
            t.named("*/g").acquire(Member("ann", "1")).await,
            t.named("*/g/admin").acquire(Member("bob", "2")).await,
        ];
        t.until_keys("*/", 4).await;
        assert_eq!(t.named("*/s").call(Instances).await, "a:1 x");
        assert_eq!(t.named("*/s/admin").call(Instances).await, "b:1 y");
        assert_eq!(t.named("*/g").call(Members).await, "ann 1");
    }

    async fn an_address_may_contain_slashes(t: Test) {
        let _plain = t.acquire(Instance("a/b", "x")).await;
        let _escaped = t.acquire(Instance("a%2Fb", "y")).await;
        // As etcd's `naming/endpoints` stores it.
        let value = r#"{"Op":0,"Addr":"unix:///s","Metadata":{"zone":"z"}}"#;
        t.store.put((format!("{}/unix:///s", t.name), value)).await.unwrap();
        t.until_keys("*/", 3).await;
        assert_eq!(t.call(Instances).await, "a%2Fb y, a/b x, unix:///s z");
        for (id, zone) in [("a/b", "x"), ("unix:///s", "z")] {
            set_status(&t, id, Status::Draining).await;
            assert_eq!(status_in(&t, zone).await, Status::Draining);
        }
        assert_eq!(status_in(&t, "y").await, Status::Ready);
    }

    async fn an_instance_inherits_the_drain_of_the_one_that_it_replaces(t: Test) {
        let _first = t.acquire(Instance("a:1", "x")).await;
        t.until_keys("*/", 1).await;
        set_status(&t, "a:1", Status::Draining).await;
        let _second = t.acquire(Instance("a:1", "y")).await;
        assert_eq!(status_in(&t, "y").await, Status::Draining);
        set_status(&t, "a:1", Status::Ready).await;
        assert_eq!(status_in(&t, "y").await, Status::Ready);
    }
}

scenarios! {
    // A `Hold` call and a session's hold end with their registration, and etcd's services have none.
    [rust, rust_etcd, cli];

    async fn a_deleted_member_rejoins(t: Test) {
        let _member = t.acquire(Member("ann", "1")).await;
        t.until_keys("*/", 1).await;
        t.store.delete(t.named("*/ann").name).await.unwrap();
        t.until_keys("*/", 1).await;
        assert_eq!(t.call(Members).await, "ann 1");
    }

    async fn a_drained_instance_comes_back_drained(t: Test) {
        let _instance = t.acquire(Instance("a:1", "x")).await;
        t.until_keys("*/", 1).await;
        set_status(&t, "a:1", Status::Draining).await;
        revoke(&t, "a:1").await;
        assert_eq!(status_in(&t, "x").await, Status::Draining);
        t.store.delete(t.named("*/a:1").name).await.unwrap();
        assert_eq!(status_in(&t, "x").await, Status::Draining);
        t.store.put((t.named("*/a:1").name, "junk")).await.unwrap();
        assert_eq!(status_in(&t, "x").await, Status::Draining);
    }

    async fn a_replaced_instance_comes_back_when_its_replacement_leaves(t: Test) {
        let _first = t.acquire(Instance("a:1", "x")).await;
        t.until_keys("*/", 1).await;
        let second = t.acquire(Instance("a:1", "y")).await;
        status_in(&t, "y").await;
        assert_eq!(t.call(Instances).await, "a:1 y");
        second.finish().await;
        assert_eq!(status_in(&t, "x").await, Status::Ready);
    }
}

scenarios! {
    // The library and batonctl register again.
    [grpc, session];

    async fn a_deleted_registration_is_reported_as_lost(t: Test) {
        let member = t.acquire(Member("ann", "1")).await;
        t.store.delete(t.named("*/ann").name).await.unwrap();
        assert!(matches!(member.error().await, Error::Other(reason) if reason.contains("removed")));
    }
}

scenarios! {
    // The change streams of the other interfaces are tested with them.
    [grpc];

    async fn an_instance_is_notified_when_it_is_drained(t: Test) {
        let request = pb::HoldRequest {
            what: Some(What::Service(t.name.clone())),
            instance: Some(pb::Instance { address: "a:1".into(), ..Default::default() }),
            ttl_ms: 900_000,
            ..Default::default()
        };
        let mut hold = baton(&t).hold(request).await.unwrap().into_inner();
        t.until_keys("*/", 1).await;
        for (status, is_draining) in [(Status::Draining, true), (Status::Ready, false)] {
            set_status(&t, "a:1", status).await;
            while hold.message().await.unwrap().unwrap().draining != is_draining {}
        }
    }

    async fn a_change_stream_sends_a_snapshot_and_then_only_changes(t: Test) {
        let first = t.acquire(Instance("a:1", "x")).await;
        let request = pb::FindServiceRequest { service: t.name.clone() };
        let mut stream = baton(&t).watch_service_changes(request).await.unwrap().into_inner();
        let mut next = async || loop {
            let changes = stream.message().await.unwrap().unwrap();
            if changes != pb::ServiceChanges::default() {
                let ids: Vec<_> = changes.instances.iter().map(|it| &it.id).collect();
                return format!("{} {ids:?} {:?}", changes.snapshot, changes.removed);
            }
        };
        assert_eq!(next().await, r#"true ["a:1"] []"#);
        let _nested = t.named("*/admin").acquire(Instance("c:1", "z")).await;
        let _second = t.acquire(Instance("b:1", "y")).await;
        assert_eq!(next().await, r#"false ["b:1"] []"#);
        first.finish().await;
        assert_eq!(next().await, r#"false [] ["a:1"]"#);
    }
}
