//! Generator of random key-value requests that covers the whole KV API.

use std::collections::BTreeMap;

use baton_proto::etcdserverpb as pb;
use baton_proto::mvccpb::KeyValue;
use bytes::Bytes;
use pb::compare::{CompareResult, TargetUnion};
use pb::range_request::{SortOrder, SortTarget};
use pb::request_op::Request as Op;
use pb::response_op::Response as OpResponse;
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, SliceRandom};

pub use super::kv_ops::{compare, op};
use super::kv_ops::{get, put};
use crate::history::{Outcome, Request, Response, executed_ops};

/// One client's request generator: its current keys and their last observed state.
#[derive(Debug)]
pub struct Draw {
    /// Prefix of every value.
    name: String,
    serial: u64,
    prefix: String,
    keys: Vec<Bytes>,
    /// The last observed state of each key.
    seen: BTreeMap<Bytes, KeyValue>,
    /// The highest revision observed.
    revision: i64,
}

impl Draw {
    /// Creates a generator whose values begin with `name`, which must be unique.
    pub fn new(name: String) -> Self {
        Self {
            name,
            serial: 0,
            prefix: String::new(),
            keys: Vec::new(),
            seen: BTreeMap::new(),
            revision: 1,
        }
    }

    /// Switches to `keys` keys under `prefix`, which must end in a slash. Does nothing if they are current.
    pub fn on(&mut self, prefix: &str, keys: usize) {
        if self.prefix == prefix {
            return;
        }
        prefix.clone_into(&mut self.prefix);
        self.keys = (b'a'..)
            .take(keys)
            .map(|letter| format!("{prefix}{}", char::from(letter)).into())
            .collect();
        self.seen.clear();
    }

    /// Generates a request.
    pub fn next(&mut self, rng: &mut SmallRng) -> Request {
        match rng.random_range(0..100) {
            0..18 => self.put(rng).into(),
            18..36 => self.get(rng).into(),
            36..56 => self.compare_and_swap(rng).into(),
            56..64 => delete((self.key(rng), Bytes::new()), rng).into(),
            64..67 => delete(self.span(rng), rng).into(),
            67..85 => self.range(rng).into(),
            85..94 => self.several(rng).into(),
            _ => self.nested(rng).into(),
        }
    }

    /// Updates the observed state from an outcome.
    pub fn learn(&mut self, request: &Request, outcome: &Outcome) {
        let Outcome::Ok(reply) = outcome else {
            return;
        };
        self.revision = self.revision.max(reply.header().revision);
        match (request, reply) {
            (Request::Range(request), Response::Range(reply)) => self.learn_range(request, reply),
            (Request::Txn(request), Response::Txn(reply)) => {
                for (op, response) in executed_ops(request, reply) {
                    if let (
                        Some(Op::RequestRange(request)),
                        Some(OpResponse::ResponseRange(reply)),
                    ) = (&op.request, &response.response)
                    {
                        self.learn_range(request, reply);
                    }
                }
            }
            _ => {}
        }
    }

    fn learn_range(&mut self, request: &pb::RangeRequest, response: &pb::RangeResponse) {
        if request.keys_only || request.revision != 0 {
            return;
        }
        if request.range_end.is_empty() && response.kvs.is_empty() && !request.count_only {
            self.seen.remove(&request.key);
        }
        for kv in &response.kvs {
            self.seen.insert(kv.key.clone(), kv.clone());
        }
    }

    fn key(&self, rng: &mut SmallRng) -> Bytes {
        self.keys.choose(rng).cloned().unwrap_or_default()
    }

    fn value(&mut self) -> Bytes {
        self.serial += 1;
        format!("{}/{}", self.name, self.serial).into()
    }

    fn put(&mut self, rng: &mut SmallRng) -> pb::PutRequest {
        let keeps = rng.random_bool(0.05);
        pb::PutRequest {
            key: self.key(rng),
            value: if keeps { Bytes::new() } else { self.value() },
            prev_kv: rng.random_bool(0.5),
            ignore_value: keeps,
            ignore_lease: rng.random_bool(0.05),
            ..Default::default()
        }
    }

    fn get(&self, rng: &mut SmallRng) -> pb::RangeRequest {
        pb::RangeRequest {
            key: self.key(rng),
            serializable: rng.random_bool(0.3),
            revision: self.revision(rng),
            ..Default::default()
        }
    }

    /// Returns a read revision: usually 0 for the latest, otherwise one near the last observed.
    fn revision(&self, rng: &mut SmallRng) -> i64 {
        match rng.random_range(0..100) {
            0..80 => 0,
            80..98 => (self.revision - rng.random_range(0..100)).max(1),
            _ => self.revision + rng.random_range(0..50),
        }
    }

    /// Returns a random key range, or that of all keys.
    fn span(&self, rng: &mut SmallRng) -> (Bytes, Bytes) {
        match rng.random_range(0..4) {
            0 => (self.key(rng), self.key(rng)),
            1 => (self.key(rng), self.end()),
            _ => (self.prefix.clone().into(), self.end()),
        }
    }

    /// Returns the range end of the current keys.
    fn end(&self) -> Bytes {
        format!("{}0", self.prefix.trim_end_matches('/')).into()
    }

    fn range(&self, rng: &mut SmallRng) -> pb::RangeRequest {
        let (key, range_end) = self.span(rng);
        let orders = [SortOrder::None, SortOrder::Ascend, SortOrder::Descend];
        let targets = [
            SortTarget::Key,
            SortTarget::Version,
            SortTarget::Create,
            SortTarget::Mod,
            SortTarget::Value,
        ];
        let sorted = rng.random_bool(0.3);
        let bound = |rng: &mut SmallRng| {
            if rng.random_bool(0.1) {
                (self.revision - rng.random_range(0..20)).max(1)
            } else {
                0
            }
        };
        pb::RangeRequest {
            key,
            range_end,
            limit: if rng.random_bool(0.3) {
                rng.random_range(1..=3)
            } else {
                0
            },
            revision: self.revision(rng),
            sort_order: *orders
                .choose(rng)
                .filter(|_| sorted)
                .unwrap_or(&SortOrder::None) as i32,
            sort_target: *targets
                .choose(rng)
                .filter(|_| sorted)
                .unwrap_or(&SortTarget::Key) as i32,
            serializable: rng.random_bool(0.2),
            keys_only: rng.random_bool(0.1),
            count_only: rng.random_bool(0.1),
            min_mod_revision: bound(rng),
            max_mod_revision: bound(rng),
            min_create_revision: bound(rng),
            max_create_revision: bound(rng),
        }
    }

    /// Returns a comparison that usually holds if `key` is unchanged since it was last observed.
    fn guard(&self, rng: &mut SmallRng, key: Bytes) -> pb::Compare {
        let seen = self.seen.get(&key).cloned().unwrap_or_default();
        let union = match rng.random_range(0..5) {
            0 | 1 if seen.version > 0 => TargetUnion::Value(seen.value),
            2 => TargetUnion::Version(seen.version),
            3 => TargetUnion::CreateRevision(seen.create_revision),
            4 => TargetUnion::Lease(seen.lease),
            _ => TargetUnion::ModRevision(seen.mod_revision),
        };
        let result = match rng.random_range(0..20) {
            0 => CompareResult::NotEqual,
            1 => CompareResult::Greater,
            2 => CompareResult::Less,
            _ => CompareResult::Equal,
        };
        compare(key, Bytes::new(), result, union)
    }

    fn overwrite(&mut self, rng: &mut SmallRng, key: &Bytes) -> pb::PutRequest {
        pb::PutRequest {
            prev_kv: rng.random_bool(0.3),
            ..put(key, self.value(), 0)
        }
    }

    fn compare_and_swap(&mut self, rng: &mut SmallRng) -> pb::TxnRequest {
        let key = self.key(rng);
        let read = get(&key);
        let write = self.overwrite(rng, &key);
        pb::TxnRequest {
            compare: vec![self.guard(rng, key)],
            success: vec![op(Op::RequestPut(write))],
            failure: vec![op(Op::RequestRange(read))],
        }
    }

    /// Returns a transaction whose operations use distinct keys.
    fn several(&mut self, rng: &mut SmallRng) -> pb::TxnRequest {
        let mut keys = self.keys.clone();
        keys.shuffle(rng);
        let guarded = rng.random_range(0..=2usize);
        let compare = keys.iter().take(guarded).cloned();
        let mut compare: Vec<pb::Compare> = compare.map(|key| self.guard(rng, key)).collect();
        if rng.random_bool(0.1) {
            let (key, end) = (self.prefix.clone().into(), self.end());
            let union = TargetUnion::CreateRevision(self.revision);
            compare.push(self::compare(key, end, CompareResult::Less, union));
        }
        let success = keys
            .iter()
            .take(rng.random_range(2..=4))
            .map(|key| self.operation(rng, key.clone()))
            .collect();
        let failure = keys
            .iter()
            .take(rng.random_range(0..=2))
            .map(|key| self.operation(rng, key.clone()))
            .collect();
        pb::TxnRequest {
            compare,
            success,
            failure,
        }
    }

    /// An operation of a transaction.
    fn operation(&mut self, rng: &mut SmallRng, key: Bytes) -> pb::RequestOp {
        op(match rng.random_range(0..10) {
            0..5 => Op::RequestPut(self.overwrite(rng, &key)),
            5..7 => Op::RequestDeleteRange(delete((key, Bytes::new()), rng)),
            7..9 => Op::RequestRange(pb::RangeRequest {
                key,
                revision: if rng.random_bool(0.1) {
                    self.revision
                } else {
                    0
                },
                ..Default::default()
            }),
            // This read also sees the transaction's earlier writes.
            _ => Op::RequestRange(pb::RangeRequest {
                range_end: self.end(),
                ..get(&self.prefix)
            }),
        })
    }

    /// Returns a nested transaction that follows a write which its comparison must not see.
    fn nested(&mut self, rng: &mut SmallRng) -> pb::TxnRequest {
        let mut keys = self.keys.clone();
        keys.shuffle(rng);
        let key = |at: usize| keys.get(at).cloned().unwrap_or_default();
        let inner = pb::TxnRequest {
            compare: vec![self.guard(rng, key(0))],
            success: vec![self.operation(rng, key(1)), self.operation(rng, key(2))],
            failure: vec![self.operation(rng, key(2))],
        };
        let write = put(&key(0), self.value(), 0);
        pb::TxnRequest {
            compare: vec![self.guard(rng, key(1))],
            success: vec![op(Op::RequestPut(write)), op(Op::RequestTxn(inner))],
            failure: vec![self.operation(rng, key(3))],
        }
    }
}

fn delete((key, range_end): (Bytes, Bytes), rng: &mut SmallRng) -> pb::DeleteRangeRequest {
    pb::DeleteRangeRequest {
        key,
        range_end,
        prev_kv: rng.random_bool(0.5),
    }
}
