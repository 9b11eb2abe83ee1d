//! The steps between autopilot's creation of a single-member cluster and its first client. A restart repeats them.

use baton_proto::peer::member_change::Kind;
use tokio::time::sleep;

use crate::core::Core;

/// Returns the number of members that a creation waits for. Three tolerate the loss of one disk.
pub fn founders(expected_size: u32) -> usize {
    expected_size.min(3) as usize
}

/// The initial settings of a cluster.
#[derive(Clone, Debug)]
pub struct Founding {
    /// Expected number of voters.
    pub expected_size: u32,
}

impl Founding {
    /// Returns once the expected size is set and the other members have joined.
    pub(super) async fn complete(&self, core: &Core) {
        let pause = core.identity().election_timeout / 10;
        while core.membership().expected_size().is_none() {
            let resize = Kind::Resize(self.expected_size);
            if let Err(error) = core.membership().change(resize).await {
                tracing::warn!(%error, "cannot configure the new cluster yet; retrying");
                sleep(pause).await;
            }
        }
        tracing::info!("created the cluster; waiting for the other members to join");
        while core.membership().voters().len() < founders(self.expected_size) {
            sleep(pause).await;
        }
    }
}
