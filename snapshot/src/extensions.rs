//! State that Baton adds to etcd's format. etcd and older Baton releases ignore it.

use std::collections::{BTreeMap, BTreeSet};

use baton_proto::log::{SetQuota, StoredAnswer, StoredLease};
use bytes::Bytes;
use prost::Message;

use crate::bucket;
use crate::read::{Database, Error};

/// Baton's additions to a snapshot, apart from the write guards in [`Contents`](crate::Contents).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Extensions {
    /// TTLs in milliseconds by lease ID, for leases whose TTL is not a whole number of seconds.
    pub lease_ttls_ms: BTreeMap<i64, u32>,
    /// Number of finished holds that the hold history keeps, or 0 if it is disabled.
    pub holds_kept: u32,
    /// Encoded responses to requests that carried a request ID, oldest first.
    pub responses: Vec<Bytes>,
    /// Quotas, each with a distinct subject.
    pub quotas: Vec<SetQuota>,
}

impl Extensions {
    /// Key of [`holds_kept`](Self::holds_kept) in [`bucket::SETTINGS`].
    pub const HOLDS_KEPT: &[u8] = b"holdsKept";

    /// Reads the extensions of a snapshot. They are empty if it has none.
    ///
    /// # Errors
    /// The database is damaged.
    pub fn read(database: &Database) -> Result<Self, Error> {
        let mut extensions = Self::default();
        let mut leases = database.rows(bucket::LEASE)?;
        while let Some(row) = leases.next() {
            let (key, value) = row?;
            let lease = StoredLease::decode(value);
            let lease = lease.map_err(|_| leases.damaged(&key, "is not a valid lease"))?;
            if lease.ttl_ms != 0 {
                extensions.lease_ttls_ms.insert(lease.id, lease.ttl_ms);
            }
        }
        let mut settings = database.rows(bucket::SETTINGS)?;
        while let Some(row) = settings.next() {
            let (key, value) = row?;
            if key == Self::HOLDS_KEPT {
                let count = value[..].try_into();
                let count = count.map_err(|_| settings.damaged(&key, "is not a 32-bit number"))?;
                extensions.holds_kept = u32::from_be_bytes(count);
            }
        }
        let mut responses = database.rows(bucket::RESPONSES)?;
        let mut request_ids = BTreeSet::new();
        while let Some(row) = responses.next() {
            let (key, value) = row?;
            let response = StoredAnswer::decode(value.clone());
            if !response.is_ok_and(|response| request_ids.insert(response.retry_id)) {
                return Err(responses.damaged(&key, "is not a response with a unique request ID"));
            }
            extensions.responses.push(value);
        }
        let mut quotas = database.rows(bucket::QUOTAS)?;
        let mut subjects = BTreeSet::new();
        while let Some(row) = quotas.next() {
            let (key, value) = row?;
            let quota = SetQuota::decode(value).ok().filter(|quota| {
                let subject = quota.subject.clone().unwrap_or_default();
                subject.prefix.is_empty() != subject.user.is_empty()
                    && subjects.insert((subject.prefix, subject.user))
            });
            let invalid = || quotas.damaged(&key, "is not a quota with a unique subject");
            extensions.quotas.push(quota.ok_or_else(invalid)?);
        }
        Ok(extensions)
    }
}
