//! Keeps client requests from a member that accepts connections but has not finished starting.
//!
//! Such a member may lack its cluster's ID, its users and recent writes, so it serves only the calls that diagnose an outage.

use batond_coordination::rpc::error::RpcError;
use batond_replication::core::Core;
use batond_replication::node::root_password;
use tokio::sync::watch;
use tokio::time::timeout;

/// Election timeouts for which a request waits for a member that is about to serve.
const WAIT_TIMEOUTS: u32 = 3;

/// The stages of a member's process, as its clients see them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The member waits for quorum, catches up or checks its data.
    Starting,
    /// The member serves clients.
    Serving,
    /// The member serves only its remaining clients.
    Stopping,
}

/// A member's current [`Phase`].
pub struct Gate {
    core: Core,
    phase: watch::Sender<Phase>,
}

impl Gate {
    pub(crate) fn new(core: Core) -> Self {
        let phase = watch::Sender::new(Phase::Starting);
        Self { core, phase }
    }

    pub(crate) fn enter(&self, phase: Phase) {
        self.phase.send_replace(phase);
    }

    pub(super) fn phase(&self) -> Phase {
        *self.phase.borrow()
    }

    /// Whether the RPC at a gRPC path must first [`pass`](Self::pass).
    pub(super) fn holds(&self, path: &str) -> bool {
        self.phase() == Phase::Starting
            && match path {
                // An overview names locks and queues.
                "/baton.v1.Baton/GetOverview" => root_password::is_pending(&self.core),
                "/baton.v1.Baton/GetQuorum" => false,
                _ => !path.starts_with("/grpc.health.v1.Health/"),
            }
    }

    /// Waits briefly until the member has started. Fails at once if it has lost quorum, so that the client fails over.
    pub(super) async fn pass(&self) -> Result<(), RpcError> {
        if self.phase() != Phase::Starting {
            return Ok(());
        }
        let has_leader = || self.core.membership().leadership().borrow().leader != 0;
        // As with etcd, a script may send its first request before a new cluster's first election.
        if has_leader() || self.core.applied_index() == 0 {
            let limit = WAIT_TIMEOUTS * self.core.identity().election_timeout;
            let mut phase = self.phase.subscribe();
            let _ = timeout(limit, phase.wait_for(|it| *it != Phase::Starting)).await;
        }
        match self.phase() {
            Phase::Starting if has_leader() => Err(RpcError::RefusedOutOfService),
            Phase::Starting => Err(RpcError::NoLeader),
            Phase::Serving | Phase::Stopping => Ok(()),
        }
    }
}
