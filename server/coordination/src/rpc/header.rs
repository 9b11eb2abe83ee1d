//! Builds response headers.

use baton_proto::etcdserverpb::ResponseHeader;
use batond_replication::core::Core;

/// Returns a header with `revision`: the revision after a write, or the current revision for a read.
pub fn at(core: &Core, revision: i64) -> ResponseHeader {
    ResponseHeader {
        cluster_id: core.cluster_id(),
        member_id: core.member_id(),
        revision,
        raft_term: core.membership().reported_term(),
    }
}

/// Returns a header with the current revision.
pub fn now(core: &Core) -> ResponseHeader {
    let revision = core.stale_state().revision();
    at(core, revision)
}

/// Like [`now`], but falls back to the last published revision if the state is locked.
pub fn without_waiting(core: &Core) -> ResponseHeader {
    let revision = core.try_stale_state().map(|state| state.revision());
    at(core, revision.unwrap_or_else(|| core.hub().published()))
}

/// Returns a header without a revision, as the cluster service uses.
pub fn without_revision(core: &Core) -> ResponseHeader {
    at(core, 0)
}
