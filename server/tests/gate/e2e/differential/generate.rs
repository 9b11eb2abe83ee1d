//! Generates random requests, with edge cases as frequent as ordinary ones.

use std::collections::{BTreeSet, VecDeque};

use baton_proto::etcdserverpb as pb;
use bytes::Bytes;
use pb::compare::TargetUnion;
use pb::request_op::Request as Op;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::request::Request;

/// The state that the next request may refer to, learned from etcd's responses.
#[derive(Debug, Default)]
pub struct KnownState {
    /// The store's revision.
    pub revision: i64,
    /// The compact revision, initially 0.
    pub compacted: i64,
    /// Leases that exist.
    pub leases: BTreeSet<i64>,
    /// Revisions that deleted something.
    pub deletions: BTreeSet<i64>,
}

/// The next step of a run.
#[derive(Debug, Clone)]
pub enum Step {
    Call(Request),
    Watch {
        stream: usize,
        create: pb::WatchCreateRequest,
    },
    Cancel {
        stream: usize,
        choice: usize,
    },
}

/// Number of watch streams.
pub const STREAMS: usize = 3;

/// Maximum nesting depth of transactions.
const NESTING: u32 = 3;

pub struct Generator {
    random: StdRng,
    keys: Vec<Bytes>,
    planned: VecDeque<Step>,
}

impl Generator {
    pub fn new(seed: u64) -> Self {
        let mut keys: Vec<Bytes> = [
            "\0", "\0\0", "a", "a\0", "a/", "a/1", "a/2", "a/20", "b", "c", "lock/1", "lock/2",
        ]
        .iter()
        .map(|key| Bytes::from_static(key.as_bytes()))
        .collect();
        keys.push(Bytes::from_static(b"\xff"));
        keys.push(Bytes::from_static(b"\xff\xff"));
        keys.push(Bytes::from(vec![b'k'; 300]));
        keys.extend((0..8).map(|number| Bytes::from(format!("n{number}"))));
        Self {
            random: StdRng::seed_from_u64(seed),
            keys,
            planned: VecDeque::new(),
        }
    }

    pub fn next(&mut self, known: &KnownState) -> Step {
        if let Some(step) = self.planned.pop_front() {
            return step;
        }
        let call = match self.random.random_range(0..1000) {
            0..300 => Request::Put(self.put(known)),
            300..510 => Request::Range(self.range(known)),
            510..590 => Request::DeleteRange(self.delete()),
            590..800 => Request::Txn(self.txn(known)),
            800..812 => Request::Compact(self.compact(known)),
            812..850 => return self.lease_grant(known),
            850..870 => Request::LeaseRevoke(pb::LeaseRevokeRequest {
                id: self.lease(known),
            }),
            870..885 => Request::LeaseKeepAlive(pb::LeaseKeepAliveRequest {
                id: self.lease(known),
                ..Default::default()
            }),
            885..905 => {
                let keys = self.random.random_bool(0.7);
                Request::LeaseTimeToLive(pb::LeaseTimeToLiveRequest {
                    id: self.lease(known),
                    keys,
                })
            }
            905..910 => Request::LeaseLeases,
            910..930 => Request::HashKv(pb::HashKvRequest {
                revision: self.hash_revision(known),
            }),
            930..934 => self.alarm(),
            934..936 => self.oversize(),
            936..970 => {
                return Step::Watch {
                    stream: self.random.random_range(0..STREAMS),
                    create: self.watch(known),
                };
            }
            _ => {
                return Step::Cancel {
                    stream: self.random.random_range(0..STREAMS),
                    choice: self.random.random_range(0..1000),
                };
            }
        };
        Step::Call(call)
    }

    /// Returns a key. Rarely it is empty, which most calls reject.
    fn key(&mut self) -> Bytes {
        if self.random.random_bool(0.01) {
            return Bytes::new();
        }
        self.keys.choose(&mut self.random).expect("keys").clone()
    }

    fn range_end(&mut self, key: &Bytes) -> Bytes {
        match self.random.random_range(0..10) {
            0..4 => Bytes::new(),
            4..6 => Bytes::from_static(b"\0"),
            6..8 => successor_of_prefix(key),
            // May be below the key, which makes the range empty.
            _ => self.key(),
        }
    }

    fn value(&mut self) -> Bytes {
        let length = match self.random.random_range(0..20) {
            0 => 0,
            1 => self.random.random_range(100..2000),
            _ => self.random.random_range(1..6),
        };
        // A small alphabet, so that values are sometimes equal.
        let letter = |_| self.random.random_range(b'a'..=b'c');
        (0..length).map(letter).collect()
    }

    fn lease(&mut self, known: &KnownState) -> i64 {
        let known: Vec<i64> = known.leases.iter().copied().collect();
        match self.random.random_range(0..10) {
            0 => self.random.random_range(-2..30),
            _ => known.choose(&mut self.random).copied().unwrap_or(1),
        }
    }

    fn revision(&mut self, known: &KnownState) -> i64 {
        let newest = known.revision;
        match self.random.random_range(0..100) {
            0..55 => 0,
            55..58 => -self.random.random_range(1..3),
            58..65 => newest + self.random.random_range(-1..3),
            65..75 => known.compacted + self.random.random_range(-1..2),
            75..95 => newest - self.random.random_range(0..40).min(newest),
            _ => self.random.random_range(0..=newest.max(1)),
        }
    }

    fn hash_revision(&mut self, known: &KnownState) -> i64 {
        if self.random.random_bool(0.4) {
            0
        } else {
            self.revision(known)
        }
    }

    fn range(&mut self, known: &KnownState) -> pb::RangeRequest {
        let key = self.key();
        let range_end = self.range_end(&key);
        let mut request = pb::RangeRequest {
            key,
            range_end,
            revision: self.revision(known),
            ..Default::default()
        };
        let random = &mut self.random;
        request.serializable = random.random_bool(0.3);
        request.keys_only = random.random_bool(0.1);
        request.count_only = random.random_bool(0.1);
        if random.random_bool(0.4) {
            request.limit = random.random_range(-1..6);
        }
        if random.random_bool(0.4) {
            request.sort_order = random.random_range(0..3);
            request.sort_target = random.random_range(0..5);
        }
        if random.random_bool(0.005) {
            request.sort_order = random.random_range(3..9);
        }
        if random.random_bool(0.15) {
            let newest = known.revision;
            let mut bound = || {
                if random.random_bool(0.5) {
                    0
                } else {
                    random.random_range(-1..=newest + 1)
                }
            };
            request.min_mod_revision = bound();
            request.max_mod_revision = bound();
            request.min_create_revision = bound();
            request.max_create_revision = bound();
        }
        request
    }

    fn put(&mut self, known: &KnownState) -> pb::PutRequest {
        let mut request = pb::PutRequest {
            key: self.key(),
            value: self.value(),
            ..Default::default()
        };
        if self.random.random_bool(0.2) {
            request.lease = self.lease(known);
        }
        request.prev_kv = self.random.random_bool(0.2);
        if self.random.random_bool(0.06) {
            request.ignore_value = true;
            if self.random.random_bool(0.8) {
                request.value = Bytes::new();
            }
        }
        if self.random.random_bool(0.06) {
            request.ignore_lease = true;
            if self.random.random_bool(0.8) {
                request.lease = 0;
            }
        }
        request
    }

    fn delete(&mut self) -> pb::DeleteRangeRequest {
        let key = self.key();
        // Mostly single keys, or the store would always be empty.
        let range_end = if self.random.random_bool(0.7) {
            Bytes::new()
        } else {
            self.range_end(&key)
        };
        pb::DeleteRangeRequest {
            key,
            range_end,
            prev_kv: self.random.random_bool(0.3),
        }
    }

    fn txn(&mut self, known: &KnownState) -> pb::TxnRequest {
        if self.random.random_bool(0.01) {
            return self.long_txn();
        }
        self.txn_of_depth(known, 0)
    }

    fn txn_of_depth(&mut self, known: &KnownState, depth: u32) -> pb::TxnRequest {
        let mut request = pb::TxnRequest::default();
        for _ in 0..self.random.random_range(0..3) {
            request.compare.push(self.compare(known));
        }
        for _ in 0..self.random.random_range(0..4) {
            request.success.push(self.op(known, depth));
        }
        for _ in 0..self.random.random_range(0..4) {
            request.failure.push(self.op(known, depth));
        }
        request
    }

    fn op(&mut self, known: &KnownState, depth: u32) -> pb::RequestOp {
        let op = match self.random.random_range(0..100) {
            0..40 => Some(Op::RequestPut(self.put(known))),
            40..70 => Some(Op::RequestRange(self.range(known))),
            70..85 => Some(Op::RequestDeleteRange(self.delete())),
            85..99 if depth < NESTING => Some(Op::RequestTxn(self.txn_of_depth(known, depth + 1))),
            85..99 => Some(Op::RequestPut(self.put(known))),
            _ => None,
        };
        pb::RequestOp { request: op }
    }

    fn compare(&mut self, known: &KnownState) -> pb::Compare {
        let key = self.key();
        let range_end = if self.random.random_bool(0.8) {
            Bytes::new()
        } else {
            self.range_end(&key)
        };
        let value = self.value();
        let lease = self.lease(known);
        let random = &mut self.random;
        let mut result = random.random_range(0..4);
        if random.random_bool(0.01) {
            result = 9;
        }
        let target = random.random_range(0..5);
        // Occasionally the union does not match the target, or is missing.
        let union = if random.random_bool(0.95) {
            target
        } else {
            random.random_range(0..6)
        };
        let target_union = match union {
            0 => Some(TargetUnion::Version(random.random_range(0..4))),
            1 => Some(TargetUnion::CreateRevision(
                random.random_range(0..=known.revision),
            )),
            2 => Some(TargetUnion::ModRevision(
                random.random_range(0..=known.revision),
            )),
            3 => Some(TargetUnion::Value(value)),
            4 => Some(TargetUnion::Lease(lease)),
            _ => None,
        };
        pb::Compare {
            result,
            target,
            key,
            range_end,
            target_union,
        }
    }

    /// Returns a transaction near the operation limit, sometimes with part of its operations in a nested one.
    fn long_txn(&mut self) -> pb::TxnRequest {
        let put = |number: usize| {
            let key = Bytes::from(format!("long/{number}"));
            pb::RequestOp {
                request: Some(Op::RequestPut(pb::PutRequest {
                    key,
                    ..Default::default()
                })),
            }
        };
        let length = self.random.random_range(126..131);
        let mut request = pb::TxnRequest::default();
        if self.random.random_bool(0.5) {
            request.success = (0..length).map(put).collect();
        } else {
            let outer = self.random.random_range(1..120);
            let nested = pb::TxnRequest {
                success: (outer..length).map(put).collect(),
                ..Default::default()
            };
            request.success = (1..outer).map(put).collect();
            request.success.push(pb::RequestOp {
                request: Some(Op::RequestTxn(nested)),
            });
        }
        // The next step deletes the keys.
        let delete = pb::DeleteRangeRequest {
            key: Bytes::from_static(b"long/"),
            range_end: Bytes::from_static(b"long0"),
            prev_kv: false,
        };
        self.planned
            .push_back(Step::Call(Request::DeleteRange(delete)));
        request
    }

    /// Returns a compaction, except to the revisions that `intended::AVOIDED` lists.
    fn compact(&mut self, known: &KnownState) -> pb::CompactionRequest {
        let physical = self.random.random_bool(0.3);
        let mut revision = match self.random.random_range(0..10) {
            0 => known.revision + self.random.random_range(0..3),
            1 => known.compacted + self.random.random_range(-1..2),
            2 => -1,
            _ => {
                let span = (known.revision - known.compacted).max(1);
                known.compacted + self.random.random_range(0..=span)
            }
        };
        while known.deletions.contains(&revision) {
            revision -= 1;
        }
        pb::CompactionRequest { revision, physical }
    }

    fn lease_grant(&mut self, known: &KnownState) -> Step {
        let ttl = match self.random.random_range(0..10) {
            0 => self.random.random_range(-1..4),
            1 => *[9_000_000_000, 9_000_000_001, i64::MAX]
                .choose(&mut self.random)
                .unwrap_or(&1),
            _ => self.random.random_range(100_000..1_000_000),
        };
        let id = match self.random.random_range(0..10) {
            0 => self.lease(known),
            1 => -self.random.random_range(1..100),
            _ => self.random.random_range(1..30),
        };
        // With ID 0, each server would choose a different ID.
        let id = if id == 0 { 31 } else { id };
        // A lease that could expire during the run is revoked at once, because expiry is not in lockstep.
        if ttl < 100_000 {
            let revoke = Request::LeaseRevoke(pb::LeaseRevokeRequest { id });
            self.planned.push_back(Step::Call(revoke));
        }
        Step::Call(Request::LeaseGrant(pb::LeaseGrantRequest { ttl, id }))
    }

    fn alarm(&mut self) -> Request {
        const GET: i32 = 0;
        const ACTIVATE: i32 = 1;
        const DEACTIVATE: i32 = 2;
        const NOSPACE: i32 = 1;
        let alarm = |action| {
            Request::Alarm(pb::AlarmRequest {
                action,
                member_id: 77,
                alarm: NOSPACE,
            })
        };
        if self.random.random_bool(0.7) {
            let which = self.random.random_range(0..3);
            return Request::Alarm(pb::AlarmRequest {
                action: GET,
                member_id: 0,
                alarm: which,
            });
        }
        let known = KnownState {
            revision: 1,
            ..Default::default()
        };
        for _ in 0..self.random.random_range(1..15) {
            let step = match self.random.random_range(0..5) {
                0 => Request::Put(self.put(&known)),
                1 => Request::Txn(self.txn_of_depth(&known, NESTING)),
                2 => Request::DeleteRange(self.delete()),
                3 => Request::LeaseGrant(pb::LeaseGrantRequest {
                    ttl: 500_000,
                    id: self.random.random_range(1..30),
                }),
                _ => Request::Range(self.range(&known)),
            };
            self.planned.push_back(Step::Call(step));
        }
        self.planned.push_back(Step::Call(alarm(GET)));
        self.planned.push_back(Step::Call(alarm(DEACTIVATE)));
        self.planned.push_back(Step::Call(alarm(GET)));
        alarm(ACTIVATE)
    }

    /// Returns a put that exceeds the request size limit or the gRPC message size limit.
    fn oversize(&mut self) -> Request {
        let length = *[1_600_000, 2_200_000]
            .choose(&mut self.random)
            .unwrap_or(&1_600_000);
        let value = Bytes::from(vec![b'v'; length]);
        Request::Put(pb::PutRequest {
            key: self.key(),
            value,
            ..Default::default()
        })
    }

    fn watch(&mut self, known: &KnownState) -> pb::WatchCreateRequest {
        let key = self.key();
        let range_end = self.range_end(&key);
        let start_revision = self.revision(known).max(0);
        let random = &mut self.random;
        let filters = match random.random_range(0..10) {
            0 => vec![0],
            1 => vec![1],
            2 => vec![0, 1],
            _ => Vec::new(),
        };
        pb::WatchCreateRequest {
            key,
            range_end,
            start_revision,
            progress_notify: random.random_bool(0.2),
            filters,
            prev_kv: random.random_bool(0.5),
            // 0 lets the server choose. Small IDs occasionally collide.
            watch_id: if random.random_bool(0.7) {
                0
            } else {
                random.random_range(1..40)
            },
            fragment: random.random_bool(0.2),
        }
    }
}

/// Returns the range end of `prefix`, or `\0` (unbounded) if it has none.
fn successor_of_prefix(prefix: &Bytes) -> Bytes {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if last < 0xff {
            end.push(last + 1);
            return Bytes::from(end);
        }
    }
    Bytes::from_static(b"\0")
}
