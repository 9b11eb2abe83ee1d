//! Quotas: limits on the live keys under a prefix, with their current usage, and limits on users' request rates.
//!
//! A queue's quota is a quota on the prefix of its keys. Only the limits are stored. Usage is counted when a quota is created or
//! loaded, and updated with every change. Rate limits are only stored here: each member enforces them by its own clock.

use std::collections::BTreeMap;

use baton_proto::log::{QuotaLimits, QuotaSubject, SetQuota};
use bytes::Bytes;
use prost::Message;

use crate::entry::KeyEntry;
use crate::index::Index;
use crate::prefixes::prefixes_of;
use crate::quota_usage::{Usage, is_follow_up};
use crate::{Event, EventKind, KeyRange, RowChange, rows};

/// Maximum number of quotas of all kinds. It also bounds the number of metric series.
pub const QUOTAS_MAX: usize = 1000;

/// A quota on a prefix.
#[derive(Clone, Copy, Debug)]
pub struct StorageQuota {
    /// The limits.
    pub limits: QuotaLimits,
    /// Current usage, which may exceed limits that were set later.
    pub usage: Usage,
    /// The part of `usage` that is due to follow-ups.
    pub follow_ups: Usage,
    /// Number of this member's proposals that the quota has refused since the state was loaded.
    pub rejections: u64,
}

/// Rejections are not part of the replicated state, so equality ignores them.
impl PartialEq for StorageQuota {
    fn eq(&self, other: &Self) -> bool {
        (self.limits, self.usage, self.follow_ups) == (other.limits, other.usage, other.follow_ups)
    }
}

/// All quotas.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Quotas {
    pub(crate) by_prefix: BTreeMap<Bytes, StorageQuota>,
    by_user: BTreeMap<String, QuotaLimits>,
}

impl Quotas {
    /// Returns the storage quotas by prefix.
    pub fn by_prefix(&self) -> &BTreeMap<Bytes, StorageQuota> {
        &self.by_prefix
    }

    /// Returns the rate limits by user name.
    pub fn by_user(&self) -> &BTreeMap<String, QuotaLimits> {
        &self.by_user
    }

    /// Returns the commands that would recreate all quotas.
    pub fn definitions(&self) -> impl Iterator<Item = SetQuota> {
        let set = |prefix, user, limits| SetQuota {
            subject: Some(QuotaSubject { prefix, user }),
            limits: Some(limits),
        };
        let (by_prefix, by_user) = (self.by_prefix.iter(), self.by_user.iter());
        by_prefix
            .map(move |(prefix, quota)| set(prefix.clone(), String::new(), quota.limits))
            .chain(by_user.map(move |(user, limits)| set(Bytes::new(), user.clone(), *limits)))
    }

    pub(crate) fn count_rejection(&mut self, prefix: &Bytes) {
        if let Some(quota) = self.by_prefix.get_mut(prefix) {
            quota.rejections += 1;
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.by_prefix.len() + self.by_user.len()
    }

    pub(crate) fn contains(&self, subject: &QuotaSubject) -> bool {
        match subject.user.is_empty() {
            true => self.by_prefix.contains_key(&subject.prefix),
            false => self.by_user.contains_key(&subject.user),
        }
    }

    /// Sets the limits of a quota, or removes the quota. Returns the row.
    pub(crate) fn set(
        &mut self,
        subject: &QuotaSubject,
        limits: Option<QuotaLimits>,
        index: &Index,
    ) -> RowChange {
        let QuotaSubject { prefix, user } = subject;
        match (user.is_empty(), limits) {
            (true, Some(limits)) => {
                // Copy the prefix, which would otherwise pin the buffer of its log entry.
                let entry = self.by_prefix.entry(Bytes::copy_from_slice(prefix));
                let quota = entry.or_insert_with(|| {
                    let (usage, follow_ups) = count(index, prefix);
                    StorageQuota {
                        limits,
                        usage,
                        follow_ups,
                        rejections: 0,
                    }
                });
                quota.limits = limits;
            }
            (true, None) => {
                self.by_prefix.remove(prefix);
            }
            (false, Some(limits)) => {
                self.by_user.insert(user.clone(), limits);
            }
            (false, None) => {
                self.by_user.remove(user);
            }
        }
        rows::quota(subject, limits.map(|limits| limits.encode_to_vec()))
    }

    /// Counts the usage of all quotas from scratch.
    pub(crate) fn recount(&mut self, index: &Index) {
        for (prefix, quota) in &mut self.by_prefix {
            (quota.usage, quota.follow_ups) = count(index, prefix);
        }
    }

    /// Updates the usage for one change of a key.
    pub(crate) fn record(&mut self, event: &Event) {
        let key = &event.kv.key[..];
        let mut rest = Some(key);
        while let Some(len) = rest.and_then(|rest| self.longest_prefix(rest)) {
            let quota = self.by_prefix.get_mut(&key[..len]).expect("just found");
            if event.kind == EventKind::Put {
                let usage = Usage::of(key, event.kv.value.len());
                quota.usage += usage;
                if is_follow_up(key) {
                    quota.follow_ups += usage;
                }
            }
            if let Some(previous) = &event.previous {
                let value_len = rows::value_len(key.len(), previous.known(), previous.bytes());
                let usage = Usage::of(key, value_len);
                quota.usage -= usage;
                if is_follow_up(key) {
                    quota.follow_ups -= usage;
                }
            }
            rest = len.checked_sub(1).map(|shorter| &key[..shorter]);
        }
    }

    /// Returns the length of the longest prefix of `key` that has a quota.
    fn longest_prefix(&self, key: &[u8]) -> Option<usize> {
        let (prefix, _) = prefixes_of(&self.by_prefix, key).next()?;
        Some(prefix.len())
    }
}

/// Returns the length of a live key's value, without reading the value.
pub(crate) fn value_len(entry: &KeyEntry) -> usize {
    let newest = entry.newest();
    let metadata = newest.pair(Bytes::new(), Bytes::new());
    rows::value_len(entry.key().len(), &metadata, newest.row_bytes as usize)
}

/// Returns the live keys under `prefix`.
pub(crate) fn keys_under<'a>(
    index: &'a Index,
    prefix: &'a Bytes,
) -> impl Iterator<Item = &'a KeyEntry> {
    let entries = index.live(&KeyRange::new(prefix.clone(), Bytes::from_static(&[0])));
    entries.take_while(move |entry| entry.key().starts_with(prefix))
}

/// Returns the usage under `prefix`, and the part of it that is due to follow-ups.
fn count(index: &Index, prefix: &Bytes) -> (Usage, Usage) {
    let (mut all, mut follow_ups) = (Usage::default(), Usage::default());
    for entry in keys_under(index, prefix) {
        let usage = Usage::of(entry.key(), value_len(entry));
        all += usage;
        if is_follow_up(entry.key()) {
            follow_ups += usage;
        }
    }
    (all, follow_ups)
}
