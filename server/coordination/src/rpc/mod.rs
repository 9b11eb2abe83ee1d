//! The steps that all client calls share: the table of RPCs, admission, validation, proposing, response headers and the error table.

mod classify;
pub(crate) mod error;
pub(crate) mod field_limits;
pub(crate) mod header;
mod lease;
mod limits;
pub(crate) mod metadata;
pub(crate) mod reason;
pub(crate) mod receipt;
mod renewal_batches;
pub(crate) mod row;
pub(crate) mod table;
pub(crate) mod validate;
pub(crate) mod write;

use std::sync::Arc;

pub(crate) use limits::FRAME_OVERHEAD_BYTES;
pub use limits::Limits;

use crate::apply::lessor::Lessor;
use crate::auth::Auth;
use crate::core::Core;
use crate::core::admission::Admission;
use crate::storage::compactor::Compactor;

/// The parts of a member that a client call uses. Cloning is cheap.
#[derive(Clone)]
pub(crate) struct Context {
    pub core: Core,
    pub lessor: Arc<Lessor>,
    pub auth: Arc<Auth>,
    pub compactor: Arc<Compactor>,
    pub admission: Admission,
    pub limits: Limits,
    pub lease_ids: Arc<lease::Ids>,
    renewals: Arc<renewal_batches::RenewalBatches>,
}

impl Context {
    pub(crate) fn new(core: Core, lessor: Arc<Lessor>, auth: Arc<Auth>, limits: Limits) -> Self {
        Self {
            compactor: Arc::new(Compactor::new(
                limits.compaction_pace,
                core.pins().clone(),
                core.shared.removal.clone(),
            )),
            admission: Admission::new(core.clone()),
            lease_ids: Arc::new(lease::Ids::new(core.seed())),
            renewals: Arc::default(),
            core,
            lessor,
            auth,
            limits,
        }
    }
}
