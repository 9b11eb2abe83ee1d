//! Service discovery and group membership: watches, re-registration and load balancing.

use std::collections::BTreeMap;
use std::time::Duration;

use baton_client::pb::kv_client::KvClient;
use baton_client::{Client, Get};
use baton_recipes::{Group, Instance, Instances, MemberEvent, Service, Status};

use crate::proxy::{Fate, Proxy};
use crate::support::{Server, on_both, warned};

fn service(client: &Client) -> Service {
    Service::new(client, "services/kv").unwrap()
}

/// Waits until these are the instances, by id.
async fn until(instances: &mut Instances, ids: &[&str]) {
    while instances.all().iter().map(|it| &it.id).ne(ids) {
        instances.changed().await;
    }
}

on_both! {
    async fn instances_are_found_as_they_come_change_and_go(server: Server) {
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
        server.counted("services/", 1).await;
        registration.set_status(Status::Failing).await.unwrap();
        let again = server.client.get(Get::prefix("services/")).await.unwrap().kvs.remove(0);
        assert_ne!(again.lease, first.lease);
        registration.deregister().await.unwrap();
        assert_eq!(server.count("services/").await, 0);
    }

    /// So a program that was started again is not taken out when its predecessor ends.
    async fn an_instance_replaces_the_one_before_it_and_outlives_it(server: Server) {
        let service = service(&server.client);
        let before = service.register("a:1").await.unwrap();
        let after = service.register(Instance::new("a:1").weight(2)).await.unwrap();
        before.deregister().await.unwrap();
        let instances = service.instances().await.unwrap();
        assert_eq!(instances.all(), [after.instance()]);
    }

    async fn an_update_whose_answer_is_lost_is_made_and_undoes_no_later_one(server: Server) {
        let (proxy, client) = server.proxy().await;
        let registration = service(&client).register("a:1").await.unwrap();
        proxy.once(Fate::Keep, |path, _| path.ends_with("/Txn"));
        registration.update(|instance| instance.weight = 2).await.unwrap();
        registration.update(|instance| instance.weight = 3).await.unwrap();
        assert_eq!(proxy.kept(), 1);
        proxy.deliver().await;
        let instances = service(&server.client).instances().await.unwrap();
        assert_eq!(instances.all()[0].weight, 3);
    }

    /// The service is the store itself, through two proxies.
    async fn a_channel_calls_the_instances_that_there_are(server: Server) {
        let service = service(&server.client);
        let channel = service.channel().await.unwrap();
        let mut client = KvClient::new(channel);
        let mut call = async || client.range(Get::key("a").request).await;
        let [a, b] = [server.proxy().await.0, server.proxy().await.0];
        let first = service.register(a.address()).await.unwrap();
        call().await.unwrap();
        let refusing = |proxy: &Proxy| proxy.rule(|_, _| Fate::Deny);
        refusing(&a);
        call().await.unwrap_err();
        let _second = service.register(b.address()).await.unwrap();
        first.deregister().await.unwrap();
        // Whoever is told of the first's end later is still told.
        let mut in_a_row = 0;
        while in_a_row < 20 {
            in_a_row = if call().await.is_ok() { in_a_row + 1 } else { 0 };
        }
    }

    async fn what_is_no_instance_is_passed_over_with_a_warning(server: Server) {
        server.client.put(("services/kv/nonsense", "a:1")).await.unwrap();
        server.client.put(("services/kv/e1", r#"{"Op":0,"Addr":"a:1","Metadata":null}"#)).await.unwrap();
        let service = service(&server.client);
        let instances = service.instances().await;
        warned("services/kv/nonsense").await;
        assert_eq!(instances.unwrap().pick().unwrap(), Instance::new("a:1").id("e1"));
    }

    async fn members_of_a_group_hear_of_each_other(server: Server) {
        let group = Group::new(&server.client, "g").unwrap();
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
