//! Clears the `NOSPACE` alarm once the store has room again.
//!
//! An alarm does not record its cause. A member attributes it to the quota if the member raised it, found its own alarm at startup,
//! or saw the store nearly full while it was raised. Any other alarm is an operator's, and stays.

use std::time::Duration;

use baton_proto::etcdserverpb::alarm_request::AlarmAction;
use baton_proto::etcdserverpb::{AlarmRequest, AlarmType};
use tokio::time::Instant;

use crate::core::Core;
use crate::core::proposal::INTERNAL_CALLER;

/// Share of the quota below which the store has room, in percent. The gap to the quota keeps the alarm from flapping.
const ROOM_PERCENT: u64 = 90;
/// Time for which the store must have had room.
const ROOM_TIME: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Clears alarms for as long as it is polled.
pub(super) async fn run(core: &Core) {
    let _ = core.ready().wait_for(|is_ready| *is_ready).await;
    let (at_start, _) = core.nospace_alarms(&core.stale_state());
    let mut is_from_quota = at_start.contains(&core.member_id());
    let mut room_since = None;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let (members, used) = {
            let state = core.stale_state();
            (core.nospace_alarms(&state).0, state.size_bytes())
        };
        if members.is_empty() {
            (is_from_quota, room_since) = (false, None);
            continue;
        }
        is_from_quota |= core.take_raised_nospace();
        let quota = core.quota_bytes();
        if quota.is_some_and(|quota| used >= quota / 100 * ROOM_PERCENT) {
            (is_from_quota, room_since) = (true, None);
        } else if is_from_quota
            && room_since.get_or_insert_with(Instant::now).elapsed() >= ROOM_TIME
        {
            for member_id in members {
                clear(core, member_id, used).await;
            }
            room_since = None;
        }
    }
}

async fn clear(core: &Core, member_id: u64, used_bytes: u64) {
    let alarm = AlarmRequest {
        action: AlarmAction::Deactivate.into(),
        member_id,
        alarm: AlarmType::Nospace.into(),
    };
    match core.propose(INTERNAL_CALLER, alarm).await {
        // Another member was faster.
        Ok(cleared) if cleared.response.alarms.is_empty() => {}
        Ok(_) => tracing::info!(
            used_bytes,
            "the store has room again; cleared the NOSPACE alarm"
        ),
        Err(error) => tracing::warn!(%error, "cannot clear the NOSPACE alarm; retrying"),
    }
}
