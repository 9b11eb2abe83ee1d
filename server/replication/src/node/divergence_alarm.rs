//! The CORRUPT alarm of a member that has been repaired.

use baton_proto::etcdserverpb::alarm_request::AlarmAction;
use baton_proto::etcdserverpb::{AlarmRequest, AlarmType};

use crate::core::Core;
use crate::core::proposal::INTERNAL_CALLER;

/// Clears the alarm of a member that had diverged and was resynchronized at this start.
pub(super) async fn clear(core: &Core) {
    let member_id = core.member_id();
    let cleared = AlarmRequest {
        action: AlarmAction::Deactivate.into(),
        member_id,
        alarm: AlarmType::Corrupt.into(),
    };
    while core.stale_state().has_diverged(member_id) && !*core.health().divergence().borrow() {
        match core.propose(INTERNAL_CALLER, cleared).await {
            Ok(_) => tracing::info!("this member is consistent with the majority again"),
            Err(error) => tracing::warn!(%error, "cannot clear the CORRUPT alarm; retrying"),
        }
    }
}
