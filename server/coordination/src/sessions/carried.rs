//! The releases that an acquisition carries.

use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use batond_base::core_thread;
use futures_util::future::try_join_all;
use tokio::task::coop::consume_budget;

use super::binding::authorize_user;
use super::release::{Reporting, check_count, end_all, has_ended, is_transient, sorted_ids};
use crate::Coordinator;
use crate::common::lease::check_session;
use crate::rpc::error::RpcError;

/// Maximum number of sessions whose releases one acquisition carries.
const SESSIONS_MAX: usize = 1000;

/// The carried releases that have yet to take effect.
pub(super) struct Carried<'a> {
    coordinator: &'a Coordinator,
    caller: &'a Caller,
    /// Each session's lease, and its IDs in ascending order.
    sessions: Vec<(i64, Vec<u64>)>,
    /// Whether the caller may not use one of the sessions.
    is_denied: bool,
}

impl<'a> Carried<'a> {
    /// Validates `releases`. Drops the ended holds, and the sessions that the caller may not use.
    pub(super) async fn new(
        coordinator: &'a Coordinator,
        caller: &'a Caller,
        releases: Vec<pb::ReleaseHoldRequest>,
    ) -> Result<Self, RpcError> {
        if releases.len() > SESSIONS_MAX {
            let count = releases.len();
            let why = format!("`releases` has {count} entries, but the maximum is {SESSIONS_MAX}");
            return Err(RpcError::InvalidSessionRequest(why.into()));
        }
        let count = releases.iter().map(|it| it.ids.len()).sum();
        check_count("releases", count)?;
        core_thread::leave_to_visit(count.max(releases.len())).await;
        let core = coordinator.core();
        let is_open = |lease| core.stale_state().is_sdk_session(lease);
        // This member may lag behind the opening of a session.
        if !releases.iter().all(|it| is_open(it.session)) {
            Box::pin(core.read_barrier()).await?;
        }
        let (mut sessions, mut is_denied) = (Vec::new(), false);
        for release in releases {
            let (lease, ids) = (check_session(release.session)?, sorted_ids(release)?);
            if !is_open(lease) {
                continue;
            }
            if authorize_user(coordinator, caller, lease).is_err() {
                is_denied = true;
                continue;
            }
            let mut pending = Vec::new();
            for id in ids {
                if !has_ended(coordinator, lease, id).await? {
                    pending.push(id);
                }
                consume_budget().await;
            }
            if !pending.is_empty() {
                sessions.push((lease, pending));
            }
        }
        Ok(Self {
            coordinator,
            caller,
            sessions,
            is_denied,
        })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    /// Waits until this member has applied each release, or the release was refused. Returns
    /// whether all holds have ended: a lost hold keeps its record until the client's own call.
    ///
    /// # Errors
    /// A release has failed for a reason that may pass, so its hold may still be in the way.
    pub(super) async fn end(&self) -> Result<bool, RpcError> {
        let (coordinator, caller) = (self.coordinator, self.caller);
        let sessions = self.sessions.iter().map(|(lease, ids)| async move {
            let results = end_all(coordinator, caller, *lease, ids, Reporting::Deferred).await;
            let have_ended =
                (results.iter()).all(|it| it.as_ref().is_ok_and(|hold| hold.lost.is_none()));
            let mut errors = results.into_iter().filter_map(Result::err);
            errors.find(is_transient).map_or(Ok(have_ended), Err)
        });
        let have_ended = try_join_all(sessions).await?;
        Ok(!self.is_denied && !have_ended.contains(&false))
    }
}
