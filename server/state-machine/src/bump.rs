//! Revision bumps: skipping revisions, so that new fencing tokens exceed all that a lost cluster or a diverged member issued.
//!
//! The revision of a store is that of its last row, here as in etcd's snapshot files. A bump therefore writes a marker key at
//! the new revision and deletes it again. This needs no new kind of row, survives a backup, and keeps the history readable.

use baton_proto::etcdserverpb::PutRequest;
pub use baton_recipes_core::REVISION_BUMP_KEY;
use bytes::Bytes;

use crate::applied::Changes;
use crate::archive::ResponseContext;
use crate::revision::NextRevision;
use crate::{RevisionEvents, State};

/// No bump goes beyond this revision, so that later writes cannot overflow.
const REVISION_MAX: i64 = i64::MAX / 2;

impl State {
    /// Skips `by` revisions, on account of `member`. Neither alarms nor write guards apply.
    pub(crate) fn bump_revision(
        &mut self,
        by: u64,
        member: u64,
        response_context: ResponseContext<'_>,
        changes: &mut Changes,
    ) {
        if by == 0 {
            return;
        }
        let target = self.revision.saturating_add_unsigned(by).min(REVISION_MAX);
        self.revision = self.revision.max(target);
        let key = Bytes::from_static(REVISION_BUMP_KEY);
        let marker = PutRequest {
            key: key.clone(),
            value: format!("{member:x}").into(),
            ..PutRequest::default()
        };
        let mut written = NextRevision::begin(self, changes);
        written.put(&marker, response_context);
        written.commit();
        let mut deleted = NextRevision::begin(self, changes);
        deleted.delete_key(key);
        deleted.commit();
    }
}

impl RevisionEvents {
    /// Whether this revision may directly follow `previous`. Only a bump leaves a gap.
    pub fn follows(&self, previous: i64) -> bool {
        let is_bump = || matches!(&self.events[..], [event] if event.kv.key == REVISION_BUMP_KEY);
        self.revision == previous + 1 || (self.revision > previous && is_bump())
    }
}
