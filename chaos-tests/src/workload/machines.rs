//! Interface through which the membership workload controls members' machines, real or simulated.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use futures_util::future::BoxFuture;

use crate::history::Member;

/// What is done to a machine.
#[derive(Debug, Clone)]
pub enum MachineAction {
    /// Its member is about to be removed: from now on its process may end by itself.
    Excuse,
    /// It stays a member: its process may not end by itself any more.
    Blame,
    /// Its process is given so long to end by itself.
    Await(Duration),
    /// Its process is ended, its disk emptied, and the member started that was added with this answer.
    Join(pb::MemberAddResponse),
}

/// The machines of a cluster. Cheap to clone.
#[derive(Clone)]
pub struct Machines(Arc<Handler>);

type Handler = dyn Fn(Member, MachineAction) -> BoxFuture<'static, ()> + Send + Sync;

impl Machines {
    /// Machines to which `does` does what it is asked for.
    pub fn new(
        does: impl Fn(Member, MachineAction) -> BoxFuture<'static, ()> + Send + Sync + 'static,
    ) -> Self {
        Self(Arc::new(does))
    }

    /// Does something to the machine of a member, and returns when it is done.
    pub async fn act(&self, member: Member, action: MachineAction) {
        self.0(member, action).await;
    }
}

impl fmt::Debug for Machines {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Machines")
    }
}
