//! Applies changes to the [quotas](crate::quotas) and checks writes against them.
//!
//! A write is refused if its net effect increases the keys or bytes of a quota, and leaves them above the limit.
//! Follow-ups do not count, so that a pipeline cannot use up the room of other writes.

use std::collections::BTreeMap;
use std::sync::Arc;

use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::{PutRequest, TxnRequest};
use baton_proto::log::{QuotaLimits, QuotaSubject, RemoveQuota, SetQuota};
use bytes::Bytes;

use crate::applied::Changes;
use crate::prefixes::prefixes_of;
use crate::quota_usage::{
    QUOTA_FOLLOW_UPS_LEVEL, QUOTA_METADATA_LEVEL, QuotaExceeded, Resource, Usage, is_follow_up,
};
use crate::quotas::{QUOTAS_MAX, Quotas, value_len};
use crate::txn::{Branches, taken};
use crate::{ApplyError, Effect, KeyRange, Response, State};

impl State {
    /// Returns the quotas.
    pub fn quotas(&self) -> &Quotas {
        &self.quotas
    }

    /// Works during a NOSPACE alarm, when an operator most needs to stop the client that fills the store.
    pub(crate) fn set_quota(
        &mut self,
        quota: &SetQuota,
        changes: &mut Changes,
    ) -> Result<Response, ApplyError> {
        self.alarms.admit()?;
        let subject = quota.subject.as_ref().ok_or(ApplyError::Malformed)?;
        if self.quotas.len() >= QUOTAS_MAX && !self.quotas.contains(subject) {
            return Err(ApplyError::TooManyQuotas);
        }
        let limits = quota.limits.unwrap_or_default();
        Ok(self.change_quota(subject, Some(limits), changes))
    }

    pub(crate) fn remove_quota(
        &mut self,
        quota: &RemoveQuota,
        changes: &mut Changes,
    ) -> Result<Response, ApplyError> {
        self.alarms.admit()?;
        let subject = quota.subject.as_ref().ok_or(ApplyError::Malformed)?;
        if !self.quotas.contains(subject) {
            return Err(ApplyError::QuotaNotFound);
        }
        Ok(self.change_quota(subject, None, changes))
    }

    fn change_quota(
        &mut self,
        subject: &QuotaSubject,
        limits: Option<QuotaLimits>,
        changes: &mut Changes,
    ) -> Response {
        let row = self.quotas.set(subject, limits, &self.index);
        changes.rows.push(row);
        if !subject.user.is_empty() {
            changes.effects.push(Effect::AuthChanged);
        }
        Response::Done
    }

    /// Checks a put against the quotas.
    pub(crate) fn check_put_quotas(&self, put: &PutRequest) -> Result<(), ApplyError> {
        let mut writes = Writes::new(self);
        writes.put(put);
        writes.check()
    }

    /// Checks that the quotas on `prefix` have room for this many more keys and bytes.
    pub(crate) fn check_room(
        &self,
        prefix: &[u8],
        keys: u64,
        bytes: u64,
    ) -> Result<(), ApplyError> {
        let quotas = prefixes_of(&self.quotas.by_prefix, prefix);
        let usage_after = quotas.map(|(prefix, quota)| {
            let usage = Usage {
                keys: quota.usage.keys.saturating_add(keys),
                bytes: quota.usage.bytes.saturating_add(bytes),
                data_bytes: quota.usage.data_bytes.saturating_add(bytes),
            };
            (prefix, usage)
        });
        Writes::new(self).check_limits(&usage_after.collect())
    }

    /// Checks the net effect of the branches that a transaction takes against the quotas.
    pub(crate) fn check_txn_quotas(
        &self,
        txn: &TxnRequest,
        branches: &Branches,
    ) -> Result<(), ApplyError> {
        self.check_scaled_quotas(txn, branches, 1)
    }

    /// Like [`check_txn_quotas`](Self::check_txn_quotas), against `factor` times each limit.
    pub(crate) fn check_scaled_quotas(
        &self,
        txn: &TxnRequest,
        branches: &Branches,
        factor: u64,
    ) -> Result<(), ApplyError> {
        if self.quotas.by_prefix.is_empty() {
            return Ok(());
        }
        let mut writes = Writes::new(self);
        writes.factor = factor;
        writes.txn(txn, &mut branches.walk());
        writes.check()
    }
}

/// The writes of one entry, collected before any is applied.
struct Writes<'a> {
    state: &'a State,
    /// Final value length of each key that is put under a quota.
    puts: BTreeMap<&'a Bytes, usize>,
    /// Ranges whose current keys are overwritten or deleted.
    replaced: Vec<KeyRange>,
    /// The multiple of each limit that the writes may reach.
    factor: u64,
}

impl<'a> Writes<'a> {
    fn new(state: &'a State) -> Self {
        Self {
            state,
            puts: BTreeMap::new(),
            replaced: Vec::new(),
            factor: 1,
        }
    }

    fn put(&mut self, put: &'a PutRequest) {
        let mut quotas = prefixes_of(&self.state.quotas.by_prefix, &put.key);
        // A put that keeps the value changes no size.
        if quotas.next().is_some() && !put.ignore_value {
            self.puts.insert(&put.key, put.value.len());
            self.replaced
                .push(KeyRange::new(put.key.clone(), Bytes::new()));
        }
    }

    fn txn(&mut self, txn: &'a TxnRequest, branches: &mut impl Iterator<Item = bool>) {
        for op in taken(txn, branches.next().unwrap_or_default()) {
            match &op.request {
                Some(Request::RequestPut(put)) => self.put(put),
                Some(Request::RequestDeleteRange(delete)) => {
                    let range = KeyRange::new(delete.key.clone(), delete.range_end.clone());
                    if range.is_single() {
                        self.puts.remove(&delete.key);
                    } else {
                        self.puts.retain(|key, _| !range.contains(key));
                    }
                    self.replaced.push(range);
                }
                Some(Request::RequestTxn(nested)) => self.txn(nested, branches),
                Some(Request::RequestRange(_)) | None => {}
            }
        }
    }

    fn check(mut self) -> Result<(), ApplyError> {
        if self.puts.is_empty() {
            return Ok(());
        }
        let quotas = &self.state.quotas.by_prefix;
        let mut usage_after: BTreeMap<&Bytes, Usage> = BTreeMap::new();
        for (key, value_len) in &self.puts {
            for (prefix, quota) in prefixes_of(quotas, key) {
                *usage_after.entry(prefix).or_insert(quota.usage) += Usage::of(key, *value_len);
            }
        }
        // Most writes fit even if they free nothing.
        if self.check_limits(&usage_after).is_ok() {
            return Ok(());
        }
        // Ranges may overlap. In this order, each can resume behind the last key visited.
        self.replaced.sort_by(|a, b| a.start().cmp(b.start()));
        let mut visited: Option<&[u8]> = None;
        for range in &self.replaced {
            let after = visited.filter(|key| *key >= &range.start()[..]);
            if after.is_some_and(|key| !range.contains(key)) {
                continue;
            }
            let after = after.map(Bytes::copy_from_slice);
            for entry in self.state.index.live_after(range, after.as_ref()) {
                visited = Some(entry.key());
                for (prefix, _) in prefixes_of(quotas, entry.key()) {
                    if let Some(usage) = usage_after.get_mut(prefix) {
                        *usage -= Usage::of(entry.key(), value_len(entry));
                    }
                }
            }
        }
        self.check_limits(&usage_after)
    }

    fn check_limits(&self, usage_after: &BTreeMap<&Bytes, Usage>) -> Result<(), ApplyError> {
        // A client must not escape the quota by writing keys that look like follow-ups.
        let spares_follow_ups = !self.puts.keys().any(|key| is_follow_up(key));
        // Of nested quotas, report the innermost.
        for (&prefix, after) in usage_after.iter().rev() {
            let quota = &self.state.quotas.by_prefix[prefix];
            let (limits, before) = (quota.limits, quota.usage);
            let adds_data = after.data_bytes > before.data_bytes;
            let (bytes_before, bytes_after) =
                match adds_data && self.state.command_level >= QUOTA_METADATA_LEVEL {
                    true => (before.bytes, after.bytes),
                    false => (before.data_bytes, after.data_bytes),
                };
            let spared =
                match spares_follow_ups && self.state.command_level >= QUOTA_FOLLOW_UPS_LEVEL {
                    true => quota.follow_ups,
                    false => Usage::default(),
                };
            for (resource, limit, used, after, spared) in [
                (
                    Resource::Keys,
                    limits.max_keys,
                    before.keys,
                    after.keys,
                    spared.keys,
                ),
                (
                    Resource::Bytes,
                    limits.max_bytes,
                    bytes_before,
                    bytes_after,
                    spared.bytes,
                ),
            ] {
                let allowed = |limit: u64| limit.saturating_mul(self.factor).saturating_add(spared);
                if let Some(limit) = limit.filter(|it| after > used.max(allowed(*it))) {
                    return Err(ApplyError::QuotaExceeded(Arc::new(QuotaExceeded {
                        prefix: prefix.clone(),
                        resource,
                        limit,
                        used,
                        added: after - used,
                    })));
                }
            }
        }
        Ok(())
    }
}
