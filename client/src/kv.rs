//! Builders for KV requests and transactions.

use baton_proto::etcdserverpb as pb;
use bytes::Bytes;
use pb::compare::{CompareResult, CompareTarget, TargetUnion};
use pb::range_request::{SortOrder, SortTarget};
use pb::request_op::Request;

/// Returns the exclusive end of the range of keys that start with `prefix`. Returns `\0`, meaning unbounded, if `prefix` is
/// empty or all `0xff` bytes.
pub fn prefix_end(prefix: impl AsRef<[u8]>) -> Bytes {
    let prefix = prefix.as_ref();
    match prefix.iter().rposition(|byte| *byte != 0xff) {
        None => Bytes::from_static(b"\0"),
        Some(at) => {
            let mut end = prefix[..=at].to_vec();
            end[at] += 1;
            end.into()
        }
    }
}

fn bytes(data: impl AsRef<[u8]>) -> Bytes {
    Bytes::copy_from_slice(data.as_ref())
}

/// Returns the start of a prefix range. etcd does not allow an empty key, so the smallest key is `\0`.
fn prefix_start(prefix: &[u8]) -> Bytes {
    if prefix.is_empty() {
        Bytes::from_static(b"\0")
    } else {
        bytes(prefix)
    }
}

macro_rules! from_keys {
    ($request:ident) => {
        impl From<&str> for $request {
            fn from(key: &str) -> Self {
                Self::key(key)
            }
        }
        impl From<String> for $request {
            fn from(key: String) -> Self {
                Self::key(key)
            }
        }
        impl From<&[u8]> for $request {
            fn from(key: &[u8]) -> Self {
                Self::key(key)
            }
        }
        impl From<Bytes> for $request {
            fn from(key: Bytes) -> Self {
                Self::key(key)
            }
        }
        impl From<&Bytes> for $request {
            fn from(key: &Bytes) -> Self {
                Self::key(key)
            }
        }
    };
}

/// A request to read a key or a range of keys. Reads are linearizable unless you call [`serializable`](Self::serializable).
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Get {
    /// The underlying protobuf message.
    pub request: pb::RangeRequest,
}

from_keys!(Get);

impl Get {
    /// Reads a single key.
    pub fn key(key: impl AsRef<[u8]>) -> Self {
        Self::range(key, "")
    }

    /// Reads all keys that start with `prefix`.
    pub fn prefix(prefix: impl AsRef<[u8]>) -> Self {
        let prefix = prefix.as_ref();
        Self::range(prefix_start(prefix), prefix_end(prefix))
    }

    /// Reads the keys from `start` (inclusive) to `end` (exclusive). An `end` of `\0` means unbounded.
    pub fn range(start: impl AsRef<[u8]>, end: impl AsRef<[u8]>) -> Self {
        Self {
            request: pb::RangeRequest {
                key: bytes(start),
                range_end: bytes(end),
                ..Default::default()
            },
        }
    }

    /// Returns at most `limit` keys. 0 means no limit.
    #[must_use]
    pub fn limit(mut self, limit: i64) -> Self {
        self.request.limit = limit;
        self
    }

    /// Reads the keys as of `revision`. 0 means the current revision.
    #[must_use]
    pub fn revision(mut self, revision: i64) -> Self {
        self.request.revision = revision;
        self
    }

    /// Sorts the results by `target`.
    #[must_use]
    pub fn sort(mut self, target: SortTarget, order: SortOrder) -> Self {
        self.request.sort_target = target.into();
        self.request.sort_order = order.into();
        self
    }

    /// Returns only the key with the lowest create revision.
    #[must_use]
    pub fn first_created(self) -> Self {
        self.sort(SortTarget::Create, SortOrder::Ascend).limit(1)
    }

    /// Returns only the key with the highest create revision.
    #[must_use]
    pub fn last_created(self) -> Self {
        self.sort(SortTarget::Create, SortOrder::Descend).limit(1)
    }

    /// Returns only keys created at or before `revision`.
    #[must_use]
    pub fn max_create_revision(mut self, revision: i64) -> Self {
        self.request.max_create_revision = revision;
        self
    }

    /// Reads from the local state of the member that receives the request. This needs no quorum, but the result may be stale.
    #[must_use]
    pub fn serializable(mut self) -> Self {
        self.request.serializable = true;
        self
    }

    /// Omits the values. etcd 3.7 and later also omit the lease IDs.
    #[must_use]
    pub fn keys_only(mut self) -> Self {
        self.request.keys_only = true;
        self
    }

    /// Returns only the number of keys.
    #[must_use]
    pub fn count_only(mut self) -> Self {
        self.request.count_only = true;
        self
    }
}

/// A request to write one key.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Put {
    /// The underlying protobuf message.
    pub request: pb::PutRequest,
}

impl<K: AsRef<[u8]>, V: AsRef<[u8]>> From<(K, V)> for Put {
    fn from((key, value): (K, V)) -> Self {
        Self::new(key, value)
    }
}

impl Put {
    /// Sets `key` to `value`.
    pub fn new(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Self {
        Self {
            request: pb::PutRequest {
                key: bytes(key),
                value: bytes(value),
                ..Default::default()
            },
        }
    }

    /// Attaches the key to a lease. The key is deleted when the lease expires or is revoked. 0 means no lease.
    #[must_use]
    pub fn lease(mut self, id: i64) -> Self {
        self.request.lease = id;
        self
    }

    /// Also returns the previous value.
    #[must_use]
    pub fn prev_kv(mut self) -> Self {
        self.request.prev_kv = true;
        self
    }
}

/// A request to delete a key or a range of keys.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Delete {
    /// The underlying protobuf message.
    pub request: pb::DeleteRangeRequest,
}

from_keys!(Delete);

impl Delete {
    /// Deletes a single key.
    pub fn key(key: impl AsRef<[u8]>) -> Self {
        Self::range(key, "")
    }

    /// Deletes all keys that start with `prefix`.
    pub fn prefix(prefix: impl AsRef<[u8]>) -> Self {
        let prefix = prefix.as_ref();
        Self::range(prefix_start(prefix), prefix_end(prefix))
    }

    /// Deletes the keys from `start` (inclusive) to `end` (exclusive). An `end` of `\0` means unbounded.
    pub fn range(start: impl AsRef<[u8]>, end: impl AsRef<[u8]>) -> Self {
        Self {
            request: pb::DeleteRangeRequest {
                key: bytes(start),
                range_end: bytes(end),
                prev_kv: false,
            },
        }
    }

    /// Also returns the deleted keys and their values.
    #[must_use]
    pub fn prev_kv(mut self) -> Self {
        self.request.prev_kv = true;
        self
    }
}

/// A transaction condition. With [`over`](Self::over), it must hold for every key in a range, and an empty range is treated as
/// one missing key.
#[derive(Clone, Debug, PartialEq)]
pub struct Compare {
    /// The underlying protobuf message.
    pub compare: pb::Compare,
}

impl Compare {
    fn new(
        key: impl AsRef<[u8]>,
        result: CompareResult,
        target: CompareTarget,
        union: TargetUnion,
    ) -> Self {
        Self {
            compare: pb::Compare {
                result: result.into(),
                target: target.into(),
                key: bytes(key),
                range_end: Bytes::new(),
                target_union: Some(union),
            },
        }
    }

    /// Compares the revision at which `key` was created. A missing key has create revision 0.
    pub fn create_revision(key: impl AsRef<[u8]>, result: CompareResult, revision: i64) -> Self {
        let union = TargetUnion::CreateRevision(revision);
        Self::new(key, result, CompareTarget::Create, union)
    }

    /// Compares the revision at which `key` was last modified. A missing key has mod revision 0.
    pub fn mod_revision(key: impl AsRef<[u8]>, result: CompareResult, revision: i64) -> Self {
        let union = TargetUnion::ModRevision(revision);
        Self::new(key, result, CompareTarget::Mod, union)
    }

    /// Compares the version of `key`: the number of writes to it since its creation. A missing key has version 0.
    pub fn version(key: impl AsRef<[u8]>, result: CompareResult, version: i64) -> Self {
        let union = TargetUnion::Version(version);
        Self::new(key, result, CompareTarget::Version, union)
    }

    /// Compares the value of `key`. The comparison is false if the key does not exist.
    pub fn value(key: impl AsRef<[u8]>, result: CompareResult, value: impl AsRef<[u8]>) -> Self {
        let union = TargetUnion::Value(bytes(value));
        Self::new(key, result, CompareTarget::Value, union)
    }

    /// Compares the lease ID of `key`, which is 0 if the key has no lease or does not exist.
    pub fn lease(key: impl AsRef<[u8]>, result: CompareResult, id: i64) -> Self {
        let union = TargetUnion::Lease(id);
        Self::new(key, result, CompareTarget::Lease, union)
    }

    /// Succeeds if `key` does not exist.
    pub fn absent(key: impl AsRef<[u8]>) -> Self {
        Self::create_revision(key, CompareResult::Equal, 0)
    }

    /// Succeeds if `key` exists and was created at `revision`.
    pub fn created_at(key: impl AsRef<[u8]>, revision: i64) -> Self {
        Self::create_revision(key, CompareResult::Equal, revision)
    }

    /// Applies the comparison to every key from its own key (inclusive) to `end` (exclusive).
    #[must_use]
    pub fn over(mut self, end: impl AsRef<[u8]>) -> Self {
        self.compare.range_end = bytes(end);
        self
    }
}

/// One operation of a transaction.
#[derive(Clone, Debug, PartialEq)]
pub struct Op {
    /// The underlying protobuf message.
    pub op: pb::RequestOp,
}

impl Op {
    fn new(request: Request) -> Self {
        Self {
            op: pb::RequestOp {
                request: Some(request),
            },
        }
    }
}

impl From<Get> for Op {
    fn from(get: Get) -> Self {
        Self::new(Request::RequestRange(get.request))
    }
}

impl From<Put> for Op {
    fn from(put: Put) -> Self {
        Self::new(Request::RequestPut(put.request))
    }
}

impl From<Delete> for Op {
    fn from(delete: Delete) -> Self {
        Self::new(Request::RequestDeleteRange(delete.request))
    }
}

impl From<Txn> for Op {
    fn from(txn: Txn) -> Self {
        Self::new(Request::RequestTxn(txn.request))
    }
}

/// An atomic if/then/else transaction. It executes one list of operations if all conditions hold and another list otherwise, at
/// a single revision.
///
/// ```
/// use baton_client::{Compare, Get, Put, Txn};
///
/// let txn = Txn::new()
///     .when(Compare::absent("config/leader"))
///     .then(Put::new("config/leader", "me"))
///     .or_else(Get::key("config/leader"));
/// ```
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Txn {
    /// The underlying protobuf message.
    pub request: pb::TxnRequest,
}

impl Txn {
    /// Creates an empty transaction.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a condition. The transaction succeeds only if all conditions hold.
    #[must_use]
    pub fn when(mut self, compare: Compare) -> Self {
        self.request.compare.push(compare.compare);
        self
    }

    /// Adds an operation to execute if all conditions hold.
    #[must_use]
    pub fn then(mut self, op: impl Into<Op>) -> Self {
        self.request.success.push(op.into().op);
        self
    }

    /// Adds an operation to execute if any condition fails.
    #[must_use]
    pub fn or_else(mut self, op: impl Into<Op>) -> Self {
        self.request.failure.push(op.into().op);
        self
    }
}
