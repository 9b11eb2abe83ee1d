//! Applies the commands of client-renewed sessions. [`hold_commands`] has the rules of holds.
//!
//! The writes run as a transaction, which checks the alarms, write guards and quotas.

use baton_proto::etcdserverpb::{Compare, RequestOp};
use baton_proto::log::{AcquireHold, BindSession, Caller, OpenSession, ReleaseHold};
use baton_proto::mvccpb::KeyValue;
use baton_recipes_core::hold_commands::{self, View};
use baton_recipes_core::txn::when;
use baton_recipes_core::wait_queue::keys::Range;
use baton_recipes_core::{hold_ids, session_holds};
use bytes::Bytes;

use crate::applied::Changes;
use crate::archive::ResponseContext;
use crate::txn::{self, Branches};
use crate::{ApplyError, Archive, KeyRange, Response, State};

struct Keys<'a>(&'a State, &'a dyn Archive);

impl View for Keys<'_> {
    fn is_true(&self, condition: &Compare) -> bool {
        txn::holds(self.0, condition, self.1)
    }

    fn get(&self, key: &Bytes) -> Option<KeyValue> {
        let fetch = || Some(self.1.read(self.0.index.get(key)?.0.rev()));
        self.0.cached_pair(key).or_else(fetch)
    }

    fn count(&self, range: Range) -> u64 {
        self.0.count_in(range)
    }
}

impl State {
    /// Plans the [retirement](hold_ids::retire) of a hold's ID, given the value of the watermark.
    pub fn retirement(&self, lease: i64, id: u64, watermark: &[u8]) -> Vec<RequestOp> {
        let watermark = hold_ids::parse_watermark(watermark);
        let count = |range| self.count_in(range);
        hold_ids::retire(lease, id, watermark, hold_ids::WINDOW, count)
    }

    pub(crate) fn count_in(&self, (start, end): Range) -> u64 {
        self.count_keys(&KeyRange::new(start, end)) as u64
    }

    pub(crate) fn open_session(
        &mut self,
        caller: Option<&Caller>,
        open: &OpenSession,
        context: ResponseContext<'_>,
        changes: &mut Changes,
    ) -> Result<Response, ApplyError> {
        let keys = session_holds::open(open.lease, open.label.clone());
        // An error must change nothing, so whatever can refuse the keys precedes the grant.
        let branches = Branches::decide(self, &keys, context.archive);
        self.admit_changes(caller, &keys, &branches)?;
        self.check_txn_quotas(&keys, &branches)?;
        let seconds = i64::from(open.ttl_ms / 1000).max(1);
        let is_whole = open.ttl_ms.is_multiple_of(1000);
        let ttl_ms = if is_whole { 0 } else { open.ttl_ms };
        self.new_lease(open.lease, seconds, ttl_ms, changes)?;
        self.txn(caller, &keys, context, changes)?;
        if caller.is_some() && self.auth.is_enabled() {
            let bind = BindSession {
                lease: open.lease,
                token_hash: open.token_hash.clone(),
                opens: true,
            };
            self.bind_session(caller, &bind, changes)?;
        }
        Ok(Response::Done)
    }

    pub(crate) fn acquire_hold(
        &mut self,
        caller: Option<&Caller>,
        command: &AcquireHold,
        context: ResponseContext<'_>,
        changes: &mut Changes,
    ) -> Result<Response, ApplyError> {
        self.alarms.admit_growth()?;
        let keys = Keys(self, context.archive);
        let decided = hold_commands::acquire(command, &keys, self.revision + 1);
        let (entered, writes) = decided.ok_or(ApplyError::Malformed)?;
        self.txn(caller, &when(Vec::new(), writes), context, changes)?;
        Ok(Response::AcquireHold(Box::new(entered)))
    }

    pub(crate) fn release_hold(
        &mut self,
        caller: Option<&Caller>,
        command: &ReleaseHold,
        context: ResponseContext<'_>,
        changes: &mut Changes,
    ) -> Result<Response, ApplyError> {
        let (ended, writes) = hold_commands::release(command, &Keys(self, context.archive));
        self.txn(caller, &when(Vec::new(), writes), context, changes)?;
        Ok(Response::ReleaseHold(ended))
    }
}
