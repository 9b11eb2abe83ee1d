//! Gives a restored or forced cluster the expected size and the observers of the lost one.

use baton_proto::etcdserverpb::Member;
use baton_proto::peer::member_change::Kind;
use batond_base::config::member_id;
use batond_storage::inheritance::Inheritance;
use tokio::time::sleep;

use crate::core::Core;
use crate::core::members::MembersError;

impl Core {
    /// Reserves a new ID for each observer, and then sets the expected size. No member is admitted until the size is set, so an
    /// observer cannot join as a voter. Has no effect afterwards, or without autopilot.
    pub(crate) async fn inherit(&self, lost: &Inheritance) {
        if self.identity().autopilot.is_none() {
            return;
        }
        for urls in &lost.observers {
            let observer = Member {
                id: member_id(urls, "", Some(self.unique_id())),
                peer_ur_ls: urls.clone(),
                is_learner: true,
                is_observer: true,
                ..Member::default()
            };
            self.change_until_sized(Kind::Add(observer)).await;
        }
        self.change_until_sized(self.initial_size(lost.expected_size))
            .await;
    }

    /// Retries a change while the cluster has no expected size. The leader refuses an observer that an earlier start has added.
    async fn change_until_sized(&self, change: Kind) {
        while self.membership().expected_size().is_none()
            && let Err(MembersError::Failed(error)) =
                Box::pin(self.membership().change(change.clone())).await
        {
            tracing::warn!(%error, "cannot restore the expected size and the observers yet; retrying");
            sleep(self.identity().election_timeout).await;
        }
    }
}
