//! Refusing the fields that a member of the previous release would ignore or misread.

use batond_base::feature_level::{self, LEVEL};

use crate::Coordinator;
use crate::rpc::error::RpcError;

impl Coordinator {
    /// Fails if one of the named `fields` is set, unless every member runs this release.
    pub(crate) async fn check_new_fields<const N: usize>(
        &self,
        fields: [(&'static str, bool); N],
    ) -> Result<(), RpcError> {
        let Some((field, _)) = fields.into_iter().find(|(_, is_set)| *is_set) else {
            return Ok(());
        };
        if self.core().feature_level() >= LEVEL {
            return Ok(());
        }
        // This member may lag behind the one that the client has asked for the level.
        let barrier = Box::pin(self.core().read_barrier()).await?;
        match feature_level::of_cluster(&barrier.state()) {
            LEVEL.. => Ok(()),
            _ => Err(RpcError::UpgradeUnfinished(field)),
        }
    }
}
