//! Group membership and barriers through the server-side recipes.

use std::collections::BTreeMap;

use baton_proto::v1::hold_request::What as Wanted;
use baton_proto::v1::{
    BarrierRequest, FindServiceRequest, FindServiceResponse, HoldRequest, Instance,
    ListGroupRequest, ListGroupResponse,
};
use futures_util::stream::{BoxStream, StreamExt};
use tokio::time::timeout;

use super::following::{GROUP, SERVICE};
use super::rpc::{NoResponse, method};
use super::{Actor, CLEANUP_TIMEOUT, HoldRecord, Incarnation};
use crate::history::RecipeEvent;

const BARRIERS: &str = "recipes/barriers";

/// The registered members with their values.
type Found = BTreeMap<String, String>;

fn members(listed: ListGroupResponse) -> Found {
    let members = listed.members.into_iter();
    members.map(|it| (it.member, it.value)).collect()
}

fn instances(found: FindServiceResponse) -> Found {
    let instances = found.instances.into_iter();
    instances
        .map(|mut it| (it.id, it.metadata.remove("value").unwrap_or_default()))
        .collect()
}

impl Actor {
    /// Stays registered for the lifetime of a stream.
    pub(super) async fn attend_by_call(&mut self, life: &Incarnation, directory: &'static str) {
        let (started_at, id) = (self.now(), self.unique());
        // The name is unique, so the value adds no information.
        let request = match directory {
            GROUP => HoldRequest {
                what: Some(Wanted::Group(GROUP.to_owned())),
                member: id.clone(),
                value: id.clone(),
                ..HoldRequest::default()
            },
            _ => HoldRequest {
                what: Some(Wanted::Service(SERVICE.to_owned())),
                instance: Some(Instance {
                    address: "10.0.0.1:1".to_owned(),
                    id: id.clone(),
                    metadata: [("value".to_owned(), id.clone())].into(),
                    ..Instance::default()
                }),
                ..HoldRequest::default()
            },
        };
        let Some(call) = self.hold(life, directory, request).await else {
            return;
        };
        let name = format!("{directory}/{id}");
        let there = self.recipe_op(&name, started_at, RecipeEvent::There(id.clone()));
        let mut belief = HoldRecord::new(&self.context.recorder, [there]);
        self.look_by_call(life, directory).await;
        self.use_it(life, &mut belief, || call.is_safe()).await;
        drop(belief);
        let Ok(mut found) = self.watch_by_call(life, directory).await else {
            return;
        };
        let started_at = self.now();
        drop(call);
        let gone = async {
            while let Some(found) = found.next().await {
                if !found.contains_key(&id) {
                    return true;
                }
            }
            false
        };
        match timeout(CLEANUP_TIMEOUT, gone).await {
            Ok(true) => {
                self.record(&name, started_at, RecipeEvent::Gone(id));
                self.look_by_call(life, directory).await;
            }
            // The stream that reported it has failed.
            Ok(false) => {}
            Err(_) => self.record(&name, started_at, RecipeEvent::Overlooked),
        }
    }

    async fn look_by_call(&mut self, life: &Incarnation, directory: &'static str) {
        let (started_at, name) = (self.now(), directory.to_owned());
        let found = match directory {
            GROUP => {
                let request = ListGroupRequest { group: name };
                let listed = self.call_with_retries(life, GROUP, request, method!(list_group));
                listed.await.map(members)
            }
            _ => {
                let request = FindServiceRequest { service: name };
                let found = self.call_with_retries(life, SERVICE, request, method!(find_service));
                found.await.map(instances)
            }
        };
        if let Ok(found) = found {
            self.record(directory, started_at, RecipeEvent::Found(found));
        }
    }

    /// Streams the list of members, initially and after each change.
    async fn watch_by_call(
        &mut self,
        life: &Incarnation,
        directory: &'static str,
    ) -> Result<BoxStream<'static, Found>, NoResponse> {
        let name = directory.to_owned();
        if directory == GROUP {
            let request = ListGroupRequest { group: name };
            let listed = self.call_with_retries(life, GROUP, request, method!(watch_group));
            let listed = listed.await?.filter_map(async |listed| listed.ok());
            return Ok(listed.map(members).boxed());
        }
        let request = FindServiceRequest { service: name };
        let found = self.call_with_retries(life, SERVICE, request, method!(watch_service));
        let found = found.await?.filter_map(async |found| found.ok());
        Ok(found.map(instances).boxed())
    }

    /// Closes a private barrier, waits at it, and opens it.
    pub(super) async fn pass_barrier(&mut self, life: &Incarnation) {
        let (started_at, value) = (self.now(), self.unique());
        let barrier = format!("{BARRIERS}/{value}");
        let request = BarrierRequest {
            barrier: barrier.clone(),
        };
        let closed =
            self.call_with_retries(life, BARRIERS, request.clone(), method!(close_barrier));
        if closed.await.is_err() {
            return;
        }
        // Record the closed barrier as the presence of a member.
        let name = format!("{barrier}/{value}");
        let closed = self.recipe_op(&name, started_at, RecipeEvent::There(value.clone()));
        let mut closed = HoldRecord::new(&self.context.recorder, [closed]);
        let started_at = self.now();
        let waiting =
            self.call_with_retries(life, BARRIERS, request.clone(), method!(wait_at_barrier));
        let Ok(mut waiting) = waiting.await else {
            return;
        };
        let Ok(Ok(Some(message))) = timeout(CLEANUP_TIMEOUT, waiting.message()).await else {
            return;
        };
        let found = (!message.open).then(|| (value.clone(), value));
        let found = RecipeEvent::Found(found.into_iter().collect());
        self.record(&barrier, started_at, found);
        closed.is_held(|| true);
        drop(closed);
        let opened = self.call_with_retries(life, BARRIERS, request, method!(open_barrier));
        if opened.await.is_err() {
            return;
        }
        let started_at = self.now();
        let opens = async { while let Ok(Some(_)) = waiting.message().await {} };
        if timeout(CLEANUP_TIMEOUT, opens).await.is_err() {
            self.record(name, started_at, RecipeEvent::Overlooked);
        }
    }
}
