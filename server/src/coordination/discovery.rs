//! Lists and watches the instances of a service or the members of a group.

use baton_proto::log::Caller;
use baton_proto::mvccpb::KeyValue;
use baton_proto::v1 as pb;
use baton_recipes_core::discovery::{self, Record, UPDATE_INTERVAL};
use baton_recipes_core::txn;
use baton_state_machine::KeyRange;
use bytes::Bytes;
use tokio::time::{sleep, timeout};

use super::wait_queue::ChangeListener;
use super::{Coordinator, KEEPALIVE_INTERVAL, Responses, check_name};
use crate::core::scan;
use crate::rpc::error::RpcError;

/// A service or a group, with the function that turns its keys into a response.
pub(crate) struct Directory<T> {
    prefix: Bytes,
    response: fn(&Bytes, &[KeyValue]) -> T,
}

pub(crate) fn service(name: String) -> Result<Directory<pb::FindServiceResponse>, RpcError> {
    Directory::new(name, |prefix, kvs| {
        let instances = kvs.iter().filter_map(|kv| {
            Record::decode_lenient(&kv.value)?.into_instance(discovery::id(prefix, &kv.key))
        });
        pb::FindServiceResponse {
            instances: instances.collect(),
        }
    })
}

pub(crate) fn group(name: String) -> Result<Directory<pb::ListGroupResponse>, RpcError> {
    Directory::new(name, |prefix, kvs| {
        let members = kvs.iter().map(|kv| pb::Member {
            member: discovery::id(prefix, &kv.key),
            value: String::from_utf8_lossy(&kv.value).into_owned(),
            session: kv.lease,
        });
        pb::ListGroupResponse {
            members: members.collect(),
        }
    })
}

impl<T: PartialEq + Clone> Directory<T> {
    fn new(name: String, response: fn(&Bytes, &[KeyValue]) -> T) -> Result<Self, RpcError> {
        let prefix = discovery::prefix(&check_name(name)?).into();
        Ok(Self { prefix, response })
    }

    async fn read(&self, coordinator: &Coordinator, caller: &Caller) -> Result<T, RpcError> {
        let (range, _) =
            scan::range(coordinator.core(), caller, &txn::prefix(&self.prefix)).await?;
        Ok((self.response)(&self.prefix, &range.kvs))
    }

    /// Lists the directory with a linearizable read.
    pub(crate) async fn list(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
    ) -> Result<T, RpcError> {
        coordinator.core().read_barrier().await?;
        self.read(coordinator, caller).await
    }

    /// Streams the whole list: now, after each change, and as a keepalive.
    pub(crate) async fn watch(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        responses: &Responses<T>,
    ) -> Result<(), RpcError> {
        let keys = KeyRange::new(self.prefix.clone(), txn::prefix_end(&self.prefix));
        let changes = ChangeListener::of_range(coordinator.core(), &keys);
        coordinator.core().read_barrier().await?;
        let caller = &coordinator.established(caller)?;
        let mut sent = None;
        loop {
            let current = self.read(coordinator, caller).await?;
            if sent.as_ref() != Some(&current) && responses.send(Ok(current.clone())).await.is_err()
            {
                return Ok(());
            }
            sent = Some(current);
            sleep(UPDATE_INTERVAL).await;
            if timeout(KEEPALIVE_INTERVAL, changes.next()).await.is_err() {
                sent = None;
            }
        }
    }
}
