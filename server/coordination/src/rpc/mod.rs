//! The steps that all client calls share: the table of RPCs, admission, validation, proposing, response headers and the error table.

pub mod classify;
pub mod error;
pub mod field_limits;
pub mod header;
pub(crate) mod last_rollback;
mod lease;
pub mod limits;
pub mod metadata;
pub mod reason;
pub mod receipt;
mod renewal_batches;
mod rollback;
pub mod row;
pub mod subject;
pub mod table;
pub mod validate;
pub mod write;

use std::sync::Arc;

use batond_base::auth::Auth;
use batond_replication::core::Core;
use batond_replication::core::admission::Admission;
use batond_storage::apply::lessor::Lessor;
use batond_storage::compactor::Compactor;

pub use limits::FRAME_OVERHEAD_BYTES;
pub use limits::Limits;

/// The parts of a member that a client call uses. Cloning is cheap.
#[derive(Clone)]
pub struct Context {
    /// The handle on the cluster, for proposals and reads.
    pub core: Core,
    /// Tracks lease deadlines while this member is the leader.
    pub lessor: Arc<Lessor>,
    /// This member's local authentication state.
    pub auth: Arc<Auth>,
    /// Removes compacted revisions in the background.
    pub compactor: Arc<Compactor>,
    /// Rejects writes for which this member has no room.
    pub admission: Admission,
    /// Request limits and the schedules of background jobs.
    pub limits: Limits,
    /// Generates lease IDs for grants that specify none.
    pub lease_ids: Arc<lease::Ids>,
    renewals: Arc<renewal_batches::RenewalBatches>,
    pub(crate) last_rollback: Arc<last_rollback::LastRollback>,
}

impl Context {
    /// Creates a context with its own compactor, admission control and lease ID generator.
    pub fn new(core: Core, lessor: Arc<Lessor>, auth: Arc<Auth>, limits: Limits) -> Self {
        Self {
            compactor: Arc::new(core.maintenance().compactor(limits.compaction_pace)),
            admission: Admission::new(core.clone()),
            lease_ids: Arc::new(lease::Ids::new(core.seed())),
            renewals: Arc::default(),
            last_rollback: Arc::default(),
            core,
            lessor,
            auth,
            limits,
        }
    }
}
