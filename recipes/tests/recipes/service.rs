//! Service discovery and group membership: watches, re-registration and load balancing.

use std::collections::BTreeMap;
use std::time::Duration;

use baton_client::pb::kv_client::KvClient;
use baton_client::{Client, Get};
use baton_recipes::{Instance, Instances, Listing, MemberEvent, Service, Status};
use baton_test_cluster::grpc_proxy::{Action, Proxy};

use crate::support::{Server, handle, on_both, wait_for_warning};

fn service(client: &Client) -> Service {
    handle(client).service("services/kv").unwrap()
}

/// Waits until these are the instances, by id.
async fn until(instances: &mut Instances, ids: &[&str]) {
    while instances.all().iter().map(|it| &it.id).ne(ids) {
        instances.changed().await;
    }
}

on_both! {
    async fn discovery_follows_registrations_updates_and_deregistrations(server: Server) {
        let service = service(&server.client);
        let mut instances = service.instances().await.unwrap();
        assert_eq!(instances.pick(), None);
        let a = service.register(Instance::new("a:1").metadata("zone", "x")).await.unwrap();
        let b = service.register("b:1").await.unwrap();
        until(&mut instances, &["a:1", "b:1"]).await;
        assert_eq!(instances.all(), [a.instance(), b.instance()]);
        b.set_status(Status::Draining).await.unwrap();
        while instances.all()[1].status != Status::Draining {
            instances.changed().await;
        }
        assert!((0..20).all(|_| instances.pick() == Some(a.instance())));
        a.deregister().await.unwrap();
        assert_eq!(server.count("services/kv/").await, 1);
        drop(b);
        until(&mut instances, &[]).await;
    }

    async fn an_instance_whose_lease_is_gone_is_registered_again(server: Server) {
        let service = service(&server.client).ttl(Duration::from_secs(3));
        let registration = service.register("a:1").await.unwrap();
        let first = server.client.get(Get::prefix("services/")).await.unwrap().kvs.remove(0);
        server.client.revoke(first.lease).await.unwrap();
        server.wait_for_count("services/", 1).await;
        registration.set_status(Status::Failing).await.unwrap();
        let again = server.client.get(Get::prefix("services/")).await.unwrap().kvs.remove(0);
        assert_ne!(again.lease, first.lease);
        registration.deregister().await.unwrap();
        assert_eq!(server.count("services/").await, 0);
    }

    /// A restarted process stays registered when its predecessor deregisters.
    async fn an_instance_replaces_the_one_before_it_and_outlives_it(server: Server) {
        let service = service(&server.client);
        let before = service.register("a:1").await.unwrap();
        let after = service.register(Instance::new("a:1").weight(2)).await.unwrap();
        before.deregister().await.unwrap();
        let instances = service.instances().await.unwrap();
        assert_eq!(instances.all(), [after.instance()]);
    }

    async fn a_replaced_instance_does_not_take_its_key_back(server: Server) {
        let service = service(&server.client);
        let before = service.register("a:1").await.unwrap();
        let _after = service.register("a:1").await.unwrap();
        before.listing().wait_for(|it| *it == Listing::Replaced).await.unwrap();
        before.set_status(Status::Draining).await.unwrap();
        let stored = server.client.get("services/kv/a:1").await.unwrap();
        assert_eq!(stored.kvs[0].version, 2);
    }

    async fn a_drain_outlasts_updates_and_ends_in_the_owners_status(server: Server) {
        let service = service(&server.client);
        let status = async || service.list().await.unwrap()[0].status;
        let registration = service.register("a:1").await.unwrap();
        service.set_status("a:1", Status::Draining).await.unwrap();
        for own in [Status::Ready, Status::Failing] {
            registration.set_status(own).await.unwrap();
            assert_eq!(status().await, Status::Draining);
        }
        assert_eq!(*registration.listing().borrow(), Listing::Drained);
        service.set_status("a:1", Status::Ready).await.unwrap();
        assert_eq!(status().await, Status::Failing);
        registration.set_status(Status::Ready).await.unwrap();
        assert_eq!(status().await, Status::Ready);
    }

    async fn an_instance_that_drains_itself_does_not_drain_its_successor(server: Server) {
        let service = service(&server.client);
        let before = service.register("a:1").await.unwrap();
        before.set_status(Status::Draining).await.unwrap();
        let _after = service.register("a:1").await.unwrap();
        assert_eq!(service.list().await.unwrap()[0].status, Status::Ready);
    }

    async fn a_delayed_update_does_not_overwrite_a_later_one(server: Server) {
        let (proxy, client) = server.proxy().await;
        let registration = service(&client).register("a:1").await.unwrap();
        proxy.once(Action::Withhold, |path, _| path.ends_with("/Txn"));
        registration.update(|instance| instance.weight = 2).await.unwrap();
        registration.update(|instance| instance.weight = 3).await.unwrap();
        assert_eq!(proxy.deliver().await, 1);
        let instances = service(&server.client).instances().await.unwrap();
        assert_eq!(instances.all()[0].weight, 3);
    }

    /// The service is the store itself, through two proxies.
    async fn a_channel_follows_the_registered_instances(server: Server) {
        let service = service(&server.client);
        let channel = service.channel().await.unwrap();
        let mut client = KvClient::new(channel);
        let mut call = async || client.range(Get::key("a").request).await;
        let [a, b] = [server.proxy().await.0, server.proxy().await.0];
        let first = service.register(a.address()).await.unwrap();
        call().await.unwrap();
        let refusing = |proxy: &Proxy| proxy.rule(|_, _| Action::Deny);
        refusing(&a);
        call().await.unwrap_err();
        let _second = service.register(b.address()).await.unwrap();
        first.deregister().await.unwrap();
        // The channel learns of the deregistration asynchronously.
        let mut in_a_row = 0;
        while in_a_row < 20 {
            in_a_row = if call().await.is_ok() { in_a_row + 1 } else { 0 };
        }
    }

    async fn a_malformed_instance_is_skipped_with_a_warning(server: Server) {
        server.client.put(("services/kv/nonsense", "a:1")).await.unwrap();
        server.client.put(("services/kv/e1", r#"{"Op":0,"Addr":"a:1","Metadata":null}"#)).await.unwrap();
        let service = service(&server.client);
        let instances = service.instances().await;
        wait_for_warning("services/kv/nonsense").await;
        assert_eq!(instances.unwrap().pick().unwrap(), Instance::new("a:1").id("e1"));
    }

    async fn a_group_reports_joins_updates_and_departures(server: Server) {
        let group = handle(&server.client).group("g").unwrap();
        let mut members = group.members().await.unwrap();
        assert_eq!(members.next().await, []);
        let ann = group.join("ann", "1").await.unwrap();
        let name = || "ann".to_owned();
        let joined = MemberEvent::Joined { member: name(), value: "1".into() };
        assert_eq!(members.next().await, [joined]);
        assert_eq!(members.all(), BTreeMap::from([(name(), "1".into())]));
        ann.set_value("2").await.unwrap();
        let updated = MemberEvent::Updated { member: name(), value: "2".into() };
        assert_eq!(members.next().await, [updated]);
        ann.leave().await.unwrap();
        assert_eq!(members.next().await, [MemberEvent::Left { member: name() }]);
    }
}
