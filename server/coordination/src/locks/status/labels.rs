//! Adds the labels of their sessions to holders and waiters.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_recipes_core::wait_queue::keys;

use crate::rpc::error::RpcError;
use crate::{Coordinator, read};

/// Number of places at the front of a list that get a label. Each label costs a read, and can be larger than its place.
const LABELED_MAX: usize = 1000;

impl Coordinator {
    /// Sets the label of each of the first places whose session has one that the caller may read.
    pub(crate) async fn label(
        &self,
        caller: &Caller,
        places: &mut [pb::Place],
    ) -> Result<(), RpcError> {
        // Each session is read once, because the permission check can visit all of its keys.
        let mut labels = BTreeMap::new();
        for place in places.iter_mut().take(LABELED_MAX) {
            let label = match labels.entry(place.session) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => new.insert(self.label_of(caller, place.session).await?),
            };
            place.label.clone_from(label);
        }
        Ok(())
    }

    /// Returns the label of a session, or nothing if it has none that the caller may read.
    pub(crate) async fn label_of(&self, caller: &Caller, session: i64) -> Result<String, RpcError> {
        match read(self, caller, &keys::session(session).into()).await {
            Ok(Some(label)) => Ok(String::from_utf8_lossy(&label.value).into_owned()),
            Ok(None) | Err(RpcError::PermissionDenied) => Ok(String::new()),
            Err(error) => Err(error),
        }
    }
}
