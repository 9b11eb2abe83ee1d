//! Services and groups: keys that are there while their owner is, as the recipes and etcd's `naming/endpoints` have them.
//!
//! ```text
//! <service>/<id>       an instance, in JSON
//! <group>/<member>     whatever the member says of itself
//! ```

use std::time::Duration;

use baton_proto::etcdserverpb::{PutRequest, RangeRequest};
use baton_proto::log::Caller;
use baton_proto::mvccpb::KeyValue;
use baton_proto::v1 as pb;
use baton_proto::v1::instance::Status as Health;
use baton_state_machine::{KeyRange, State};
use bytes::Bytes;
use serde_json::{Map, Value, json};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::Status;

use super::Coordinator;
use super::wait_queue::{Claim, News, Stay, taken_over};
use super::{SILENCE_MAX, check_name};
use crate::base::core_thread::patient;
use crate::core::scan;
use crate::rpc::error::RpcError;

/// After a change, how long the next ones are collected: when many restart, they are told together.
const PAUSE: Duration = Duration::from_millis(100);

/// A key that is there for as long as a call lasts, unless somebody else takes its place.
pub(crate) struct Presence {
    pub(crate) key: Bytes,
    pub(crate) value: Bytes,
}

/// One that is there. Dropped, its key is removed.
pub(crate) struct Present {
    pub(crate) key: Bytes,
    /// Its place is its own as long as the key is under this lease. Others may change what the key says, such as that an instance
    /// takes no more calls.
    lease: i64,
    pub(crate) claim: Claim,
    stay: Stay,
}

fn member_key(directory: String, member: &str) -> Result<Bytes, RpcError> {
    let directory = check_name(directory)?;
    match member.is_empty() || member.contains('/') {
        true => Err(RpcError::InvalidSegment),
        false => Ok(format!("{directory}/{member}").into()),
    }
}

impl Presence {
    pub(crate) fn instance(
        service: String,
        instance: Option<pb::Instance>,
    ) -> Result<Self, RpcError> {
        let instance = instance.unwrap_or_default();
        if instance.address.is_empty() {
            return Err(RpcError::NoAddress);
        }
        let id = match instance.id.is_empty() {
            true => &instance.address,
            false => &instance.id,
        };
        Ok(Self {
            key: member_key(service, id)?,
            value: encode(&instance),
        })
    }

    pub(crate) fn member(group: String, member: &str, value: Bytes) -> Result<Self, RpcError> {
        Ok(Self {
            key: member_key(group, member)?,
            value,
        })
    }

    /// Puts the key, in place of one that somebody else left there.
    pub(crate) async fn begin(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        lease: i64,
    ) -> Result<Present, RpcError> {
        let put = PutRequest {
            key: self.key.clone(),
            value: self.value.clone(),
            lease,
            ..PutRequest::default()
        };
        let (coordinator, caller, key) = (coordinator.clone(), caller.clone(), self.key.clone());
        // Its own task: where nobody waits for it any more, the key is removed as soon as it is there.
        let putting = tokio::spawn(patient(async move {
            let answer = coordinator.rpc.write(&caller, put).await?;
            let mod_revision = answer.header.map_or(0, |header| header.revision);
            let claim = Claim {
                create_revision: mod_revision,
                mod_revision,
                held_before: false,
            };
            Ok(Present {
                lease,
                claim,
                stay: coordinator.line.own(&key, claim),
                key,
            })
        }));
        putting.await.unwrap_or(Err(RpcError::Stopped))
    }
}

impl Present {
    /// Returns once the key is gone, or somebody else's.
    pub(crate) async fn ended(&mut self, coordinator: &Coordinator) {
        let core = &coordinator.core;
        let news = News::of_keys(core, [self.key.clone()]);
        loop {
            let changed = self.changed(&core.state().read());
            let Some(mod_revision) = changed else {
                return;
            };
            let resumed_at = core.state().read().mod_revision(&taken_over(&self.key));
            if resumed_at.is_some_and(|at| at > self.claim.create_revision) {
                // The lease is the same, but the key is now that of the call that resumed it.
                return self.stay.keep();
            }
            // Or it would not be removed.
            self.claim.mod_revision = mod_revision;
            self.stay.entered(self.claim);
            news.next().await;
        }
    }

    /// When the key was changed last, if it is still under the lease.
    fn changed(&self, state: &State) -> Option<i64> {
        let lease = state.lease(self.lease)?;
        let is_own = lease.keys.contains(&self.key);
        is_own.then(|| state.mod_revision(&self.key)).flatten()
    }
}

/// `Op`, `Addr` and `Metadata` are etcd's, and the rest is passed over by its clients. An instance that takes no calls has no
/// `Addr`, so that these don't call it either.
fn encode(instance: &pb::Instance) -> Bytes {
    let metadata = instance.metadata.iter();
    let metadata: Map<String, Value> = metadata
        .map(|(name, value)| (name.clone(), value.clone().into()))
        .collect();
    let is_ready = instance.status() == Health::Ready;
    let mut stored = json!({
        "Op": 0,
        "Addr": if is_ready { &instance.address } else { "" },
        "Metadata": if metadata.is_empty() { Value::Null } else { metadata.into() },
        "Weight": instance.weight.unwrap_or(1),
    });
    if !is_ready {
        let status = match instance.status() {
            Health::Draining => "draining",
            _ => "failing",
        };
        stored["Unready"] = json!({ "Address": instance.address, "Status": status });
    }
    stored.to_string().into()
}

/// `None` if the pair is nothing that etcd's clients would take for an instance either.
fn decode(prefix: usize, pair: &KeyValue) -> Option<pb::Instance> {
    let stored: Value = serde_json::from_slice(&pair.value).ok()?;
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let (address, status) = match &stored["Unready"] {
        Value::Null => (text(&stored["Addr"]), Health::Ready),
        unready if unready["Status"] == "draining" => (text(&unready["Address"]), Health::Draining),
        unready => (text(&unready["Address"]), Health::Failing),
    };
    let metadata = stored["Metadata"].as_object().into_iter().flatten();
    let as_text = |value: &Value| match value {
        Value::String(text) => text.clone(),
        other => other.to_string(),
    };
    (!address.is_empty()).then(|| pb::Instance {
        id: String::from_utf8_lossy(&pair.key[prefix..]).into_owned(),
        address,
        weight: Some(
            stored["Weight"]
                .as_u64()
                .map_or(1, |weight| u32::try_from(weight).unwrap_or(u32::MAX)),
        ),
        status: status.into(),
        metadata: metadata
            .map(|(name, value)| (name.clone(), as_text(value)))
            .collect(),
    })
}

/// A service or a group: who is there.
pub(crate) struct Directory(KeyRange);

impl Directory {
    pub(crate) fn new(name: String) -> Result<Self, RpcError> {
        Ok(Self(KeyRange::directory(check_name(name)?.as_bytes())))
    }

    async fn read(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
    ) -> Result<Vec<KeyValue>, RpcError> {
        let (key, range_end) = self.0.bounds_on_wire();
        let all = RangeRequest {
            key,
            range_end,
            ..RangeRequest::default()
        };
        Ok(scan::range(&coordinator.core, caller, &all).await?.0.kvs)
    }

    fn instances(&self, pairs: &[KeyValue]) -> pb::FindServiceResponse {
        let prefix = self.0.start().len();
        let instances = pairs.iter().filter_map(|pair| decode(prefix, pair));
        pb::FindServiceResponse {
            instances: instances.collect(),
        }
    }

    fn members(&self, pairs: &[KeyValue]) -> pb::ListGroupResponse {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let members = pairs.iter().map(|pair| pb::Member {
            member: text(&pair.key[self.0.start().len()..]),
            value: text(&pair.value),
            session: pair.lease,
        });
        pb::ListGroupResponse {
            members: members.collect(),
        }
    }

    pub(crate) async fn find(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
    ) -> Result<pb::FindServiceResponse, RpcError> {
        coordinator.core.read_barrier().await?;
        Ok(self.instances(&self.read(coordinator, caller).await?))
    }

    pub(crate) async fn list(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
    ) -> Result<pb::ListGroupResponse, RpcError> {
        coordinator.core.read_barrier().await?;
        Ok(self.members(&self.read(coordinator, caller).await?))
    }

    pub(crate) async fn watch_instances(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        answers: &mpsc::Sender<Result<pb::FindServiceResponse, Status>>,
    ) -> Result<(), RpcError> {
        self.watch(coordinator, caller, answers, |pairs| self.instances(pairs))
            .await
    }

    pub(crate) async fn watch_members(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        answers: &mpsc::Sender<Result<pb::ListGroupResponse, Status>>,
    ) -> Result<(), RpcError> {
        self.watch(coordinator, caller, answers, |pairs| self.members(pairs))
            .await
    }

    /// Tells who is there, and again whenever that has changed.
    async fn watch<T: PartialEq + Clone>(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        answers: &mpsc::Sender<Result<T, Status>>,
        answer: impl Fn(&[KeyValue]) -> T,
    ) -> Result<(), RpcError> {
        let news = News::of_range(&coordinator.core, &self.0);
        coordinator.core.read_barrier().await?;
        let caller = &coordinator.established(caller)?;
        let mut told = None;
        loop {
            let now = Some(answer(&self.read(coordinator, caller).await?));
            if let Some(now) = now.clone().filter(|_| told != now)
                && answers.send(Ok(now)).await.is_err()
            {
                return Ok(());
            }
            told = now;
            tokio::time::sleep(PAUSE).await;
            // After so long, the same again will do.
            if timeout(SILENCE_MAX, news.next()).await.is_err() {
                told = None;
            }
        }
    }
}
