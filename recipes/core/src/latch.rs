//! Countdown latches. A latch counts distinct participants, so an arrival is idempotent. No key has a lease.
//!
//! ```text
//! baton.recipes/latch/<name>/count           the required number of arrivals, set by the first arrival
//! baton.recipes/latch/<name>/arrived/<who>   one arrival
//! ```

use baton_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use baton_proto::etcdserverpb::{Compare, RangeRequest, RequestOp, TxnRequest};
use baton_proto::mvccpb::Event;
use baton_proto::mvccpb::event::EventType;
use bytes::Bytes;

use crate::txn;

/// Prefix of all latches.
pub const PREFIX: &str = "baton.recipes/latch/";

/// The keys and transactions of one latch.
#[derive(Clone, Copy, Debug)]
pub struct Latch<'a>(pub &'a str);

impl Latch<'_> {
    fn key(self, suffix: &str) -> Bytes {
        format!("{PREFIX}{}/{suffix}", self.0).into()
    }

    /// Returns the prefix of all keys of the latch. Deleting them resets the latch.
    pub fn prefix(self) -> Bytes {
        self.key("")
    }

    /// Returns the key that holds the required number of arrivals.
    pub fn count_key(self) -> Bytes {
        self.key("count")
    }

    /// Request that counts the arrivals.
    pub fn count_arrivals(self) -> RangeRequest {
        RangeRequest {
            count_only: true,
            ..txn::prefix(&self.arrivals_prefix())
        }
    }

    /// Returns the prefix of the arrivals.
    pub fn arrivals_prefix(self) -> Bytes {
        self.key("arrived/")
    }

    fn put_arrival(self, who: &str) -> RequestOp {
        txn::put(&self.key(&format!("arrived/{who}")), Bytes::new(), 0)
    }

    /// Transaction that records an arrival unless the latch has a different count. It needs no prior read.
    pub fn arrive(self, who: &str, count: u32) -> TxnRequest {
        let (key, count) = (self.count_key(), Bytes::from(count.to_string()));
        let same_count = Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Value.into(),
            key: key.clone(),
            target_union: Some(TargetUnion::Value(count.clone())),
            ..Compare::default()
        };
        TxnRequest {
            compare: vec![txn::if_created(&key, 0)],
            success: vec![txn::put(&key, count, 0), self.put_arrival(who)],
            failure: vec![txn::nested(txn::when(
                vec![same_count],
                vec![self.put_arrival(who)],
            ))],
        }
    }

    /// Transaction that records an arrival if the count key is still the one created at `created` (0: absent). Its last
    /// operation counts the arrivals.
    pub fn arrive_and_count(self, who: &str, count: u32, created: i64) -> TxnRequest {
        let key = self.count_key();
        let mut success = vec![self.put_arrival(who)];
        if created == 0 {
            success.push(txn::put(&key, count.to_string().into(), 0));
        }
        success.push(txn::range(self.count_arrivals()));
        txn::when(vec![txn::if_created(&key, created)], success)
    }
}

/// The state of a latch at one revision. A waiter reads it once and then applies every revision, because a latch may be open
/// for only one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tally {
    /// The value of the count key, or `None` before the first arrival.
    pub count: Option<Bytes>,
    /// The number of arrivals.
    pub arrived: u64,
}

impl Tally {
    /// Applies the events under the latch's prefix, and stops after the first revision at which `is_final` holds.
    pub fn replay(&mut self, latch: Latch<'_>, events: &[Event], is_final: impl Fn(&Self) -> bool) {
        let (count_key, arrivals) = (latch.count_key(), latch.arrivals_prefix());
        let revision = |event: &Event| event.kv.as_ref().map(|pair| pair.mod_revision);
        for events in events.chunk_by(|a, b| revision(a) == revision(b)) {
            for event in events {
                let Some(pair) = &event.kv else { continue };
                let is_put = event.r#type() == EventType::Put;
                if pair.key == count_key {
                    self.count = is_put.then(|| pair.value.clone());
                } else if pair.key.starts_with(&arrivals) {
                    self.arrived = match is_put {
                        // A repeated arrival rewrites its key, so only version 1 counts.
                        true => self.arrived + u64::from(pair.version == 1),
                        false => self.arrived.saturating_sub(1),
                    };
                }
            }
            if is_final(self) {
                return;
            }
        }
    }
}

/// Returns the number of missing participants. The latch is open at 0.
pub fn missing(count: u32, arrived: impl TryInto<u32>) -> u32 {
    count.saturating_sub(arrived.try_into().unwrap_or(u32::MAX))
}
