//! Interface through which the membership workload controls members' machines, real or simulated.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use futures_util::future::BoxFuture;

use crate::history::Member;

/// An action on a member's machine.
#[derive(Debug, Clone)]
pub enum MachineAction {
    /// Allows the process to exit, because the member is about to be removed.
    Excuse,
    /// Treats an exit as a crash again, because the member was not removed.
    Blame,
    /// Waits up to this long for the process to exit.
    Await(Duration),
    /// Kills the process, wipes the disk, and starts the member that was added with this response.
    Join(pb::MemberAddResponse),
}

/// The machines of a cluster. Cheap to clone.
#[derive(Clone)]
pub struct Machines(Arc<Handler>);

type Handler = dyn Fn(Member, MachineAction) -> BoxFuture<'static, ()> + Send + Sync;

impl Machines {
    /// Creates machines whose actions `does` performs.
    pub fn new(
        does: impl Fn(Member, MachineAction) -> BoxFuture<'static, ()> + Send + Sync + 'static,
    ) -> Self {
        Self(Arc::new(does))
    }

    /// Performs an action on the machine of `member`.
    pub async fn act(&self, member: Member, action: MachineAction) {
        self.0(member, action).await;
    }
}

impl fmt::Debug for Machines {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Machines")
    }
}
