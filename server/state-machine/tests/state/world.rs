//! Test fixture: a state with its stored rows, and request builders.

use std::cell::Cell;
use std::collections::BTreeMap;

use baton_proto::etcdserverpb as pb;
use baton_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use baton_proto::etcdserverpb::{
    CompactionRequest, Compare, DeleteRangeRequest, LeaseGrantRequest, LeaseRevokeRequest,
    PutRequest, RangeRequest, RangeResponse, RequestOp, TxnRequest, TxnResponse, request_op,
};
use baton_proto::log::command::Op;
use baton_proto::log::{
    AddGuard, AddToCounter, AssignToken, Caller, Command, DataDiffers, EndLeases, Expire,
    GrantLease, KeepHistory, RemoveGuard, RemoveQuota, SetQuota, V2Change, V2Expire,
};
use baton_proto::mvccpb::KeyValue;
use baton_recipes_core::job_queue::{Dir, split_key};
use baton_state_machine::{
    Applied, ApplyError, Archive, CompactCursor, Event, EventKind, HashKv, KeyRange, Loading,
    PastEvent, Rev, RowChange, State, Table, ValueCacheLimits, cost,
};
use bytes::Bytes;
use prost::Message;

/// The state store: rows as written so far.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Rows(BTreeMap<(Table, Bytes), Bytes>);

impl Rows {
    pub fn write(&mut self, changes: &[RowChange]) {
        for RowChange { table, key, value } in changes {
            let row = (*table, key.clone());
            match value {
                Some(value) => drop(self.0.insert(row, value.clone())),
                None => drop(self.0.remove(&row).expect("a removed row exists")),
            }
        }
    }

    pub fn all(&self) -> impl Iterator<Item = (Table, Bytes, Bytes)> {
        self.0
            .iter()
            .map(|((table, key), value)| (*table, key.clone(), value.clone()))
    }

    pub fn insert(&mut self, table: Table, key: &[u8], value: &[u8]) {
        self.0.insert(
            (table, Bytes::copy_from_slice(key)),
            Bytes::copy_from_slice(value),
        );
    }

    pub fn len_of(&self, table: Table) -> usize {
        self.0.keys().filter(|(of, _)| *of == table).count()
    }

    /// Bytes of the rows that count against the quota.
    pub fn bytes_of_keys_and_leases(&self) -> u64 {
        let counted = self
            .0
            .iter()
            .filter(|((table, key), _)| *table == Table::Rev || key.starts_with(b"lease/"));
        counted
            .map(|((_, key), value)| (key.len() + value.len()) as u64)
            .sum()
    }
}

impl Archive for Rows {
    fn read(&self, rev: Rev) -> KeyValue {
        let row = &self.0[&(Table::Rev, Bytes::copy_from_slice(&rev.row_key()))];
        KeyValue::decode(row.clone()).expect("a pair")
    }
}

/// Adds up the cost of the values that an entry fetches.
struct Metered<'a>(&'a Rows, Cell<u64>);

impl Archive for Metered<'_> {
    fn read(&self, rev: Rev) -> KeyValue {
        let pair = self.0.read(rev);
        let cost = cost::FETCH + pair.encoded_len() as u64 / cost::UNIT_BYTES;
        self.1.set(self.1.get() + cost);
        pair
    }
}

/// The estimated cost of an entry, and the cost of the rows and bytes that it did write and fetch.
#[derive(Clone, Copy, Debug, Default)]
pub struct Cost {
    pub estimate: u64,
    pub work: u64,
}

impl Cost {
    /// Factor by which the work and the estimate may differ.
    const ERROR: u64 = 3;
    /// An error of this size does not matter for any entry.
    const SLACK: u64 = cost::LIGHT / 8;

    pub fn is_underestimated(self) -> bool {
        self.work > self.estimate * Self::ERROR + Self::SLACK
    }

    pub fn is_overestimated(self) -> bool {
        self.estimate > self.work * Self::ERROR + Self::SLACK
    }
}

#[derive(Debug, Default)]
pub struct World {
    pub state: State,
    pub rows: Rows,
    pub term: u64,
    /// The caller of the commands, or `None` for a member's internal proposals.
    pub caller: Option<Caller>,
    /// The timestamp of the commands.
    pub time: u64,
    /// Feature level of the commands.
    pub level: u32,
    pub values: ValueCacheLimits,
    /// The cost of the last command.
    pub cost: Cost,
}

impl World {
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns a fixture with a tiny value cache.
    pub fn with_tiny_cache() -> Self {
        let values = ValueCacheLimits {
            long_bytes: 8,
            short: 1,
        };
        Self {
            state: Loading::keeping(values).finish().unwrap(),
            values,
            ..Self::default()
        }
    }

    /// Applies a command and checks the invariants that hold for every entry.
    pub fn apply(&mut self, op: impl Into<Request>) -> Applied {
        let command = Command {
            caller: self.caller.clone(),
            time: self.time,
            level: self.level,
            ..command(op)
        };
        let before = self.state.revision();
        let op = command.op.as_ref();
        let estimate = op.map_or(cost::ENTRY, |op| self.state.cost(op, u32::MAX.into()));
        let archive = Metered(&self.rows, Cell::new(0));
        let applied = self
            .state
            .apply_reading(self.term, &command, &archive, true);
        let bytes = applied.rows.iter().map(RowChange::bytes).sum();
        let work = cost::of_write(applied.rows.len() as u64, bytes);
        // Fetches do not count here, because the entry may have evicted values since the estimate.
        let written = Cost { estimate, work };
        assert!(
            !written.is_underestimated() || dead_letters(&command, &applied),
            "{written:?}"
        );
        self.cost = Cost {
            estimate,
            work: work + archive.1.get(),
        };
        self.rows.write(&applied.rows);
        assert_eq!(applied.revision, self.state.revision());
        let revisions = applied.events.iter().map(|events| events.revision);
        let expected = Vec::from_iter(before + 1..=applied.revision);
        assert_eq!(Vec::from_iter(revisions), expected, "a gap in revisions");
        if applied.outcome.is_err() {
            assert!(
                applied.rows.is_empty() && applied.effects.is_empty() && applied.events.is_empty()
            );
        }
        self.state.check_invariants().unwrap();
        applied
    }

    /// Returns an event's kind, key-value pair and previous pair.
    pub fn expand(&self, event: &Event) -> (EventKind, KeyValue, Option<KeyValue>) {
        let previous = event.previous.as_ref();
        let previous = previous.and_then(|it| it.pair(|rev| Some(self.rows.read(rev))));
        (event.kind, event.kv.clone(), previous)
    }

    pub fn rejected(&mut self, op: impl Into<Request>) -> ApplyError {
        let before = State::load(&mut self.rows.all()).unwrap();
        let error = self.apply(op).outcome.expect_err("the command is rejected");
        assert_eq!(self.state, before, "a rejected entry changes nothing");
        error
    }

    pub fn read_txn(&self, txn: &TxnRequest) -> Result<TxnResponse, ApplyError> {
        let mut scan = self.state.begin_txn(txn, &self.rows)?;
        while !scan.step(&self.state, 1) {}
        while !scan.fetch(&self.rows, 1) {}
        Ok(scan.finish(&self.rows))
    }

    pub fn range(&self, request: RangeRequest) -> Result<RangeResponse, ApplyError> {
        let mut scan = self.state.begin_range(&request)?;
        while !scan.step(&self.state, 1) {}
        while !scan.fetch(&self.rows, 1) {}
        Ok(scan.finish(&self.rows))
    }

    /// Returns the keys of a range in response order, separated by spaces.
    pub fn keys(&self, request: RangeRequest) -> String {
        let response = self.range(request).unwrap();
        let keys: Vec<_> = response
            .kvs
            .iter()
            .map(|kv| String::from_utf8_lossy(&kv.key))
            .collect();
        keys.join(" ")
    }

    pub fn value(&self, key: &str) -> Option<String> {
        let response = self.range(get(key)).unwrap();
        response
            .kvs
            .first()
            .map(|kv| String::from_utf8_lossy(&kv.value).into_owned())
    }

    pub fn kv(&self, key: &str) -> KeyValue {
        self.range(get(key)).unwrap().kvs.remove(0)
    }

    pub fn history(&self, range: &KeyRange, from: i64, to: i64) -> Vec<PastEvent> {
        let mut scan = self.state.begin_history(range, from, to);
        while !scan.step(&self.state, 1) {}
        scan.finish()
    }

    pub fn hash(&self, revision: i64) -> Result<HashKv, ApplyError> {
        let mut scan = self.state.begin_hash(revision)?;
        while !scan.step(&self.state, 1) {}
        while !scan.fetch(&self.rows, 1) {}
        Ok(scan.finish(&self.rows))
    }

    /// Removes all compacted rows.
    pub fn compact_physically(&mut self) {
        let mut cursor = CompactCursor::new();
        while !cursor.is_done() {
            let removed = self.state.compact_step(&mut cursor, 1, i64::MAX);
            self.rows.write(&removed);
        }
        self.state.check_invariants().unwrap();
    }

    /// Loads the state from the rows, as a restart does.
    pub fn reloaded(&self) -> State {
        Loading::keeping(self.values)
            .load(&mut self.rows.all())
            .unwrap()
    }
}

/// Whether a claim has moved abandoned jobs to the dead-letter queue, which no estimate foresees.
fn dead_letters(command: &Command, applied: &Applied) -> bool {
    let mut events = applied.events.iter().flat_map(|it| it.events.iter());
    matches!(&command.op, Some(Op::QueueStep(step)) if step.finish.is_empty())
        && events.any(|event| matches!(split_key(&event.kv.key), Some((_, Dir::Dead))))
}

/// The operation of a command.
#[derive(Clone)]
pub struct Request(pub Option<Op>);

macro_rules! request {
    ($($message:ty => $variant:ident),+ $(,)?) => {
        $(impl From<$message> for Request {
            fn from(message: $message) -> Self {
                Request(Some(Op::$variant(message)))
            }
        })+
    };
}

request! {
    PutRequest => Put,
    DeleteRangeRequest => DeleteRange,
    TxnRequest => Txn,
    CompactionRequest => Compact,
    LeaseGrantRequest => LeaseGrant,
    LeaseRevokeRequest => LeaseRevoke,
    baton_proto::etcdserverpb::AlarmRequest => Alarm,
    baton_proto::log::Publish => Publish,
    Expire => Expire,
    pb::AuthEnableRequest => AuthEnable,
    pb::AuthDisableRequest => AuthDisable,
    pb::AuthUserAddRequest => UserAdd,
    pb::AuthUserDeleteRequest => UserDelete,
    pb::AuthUserChangePasswordRequest => UserChangePassword,
    pb::AuthUserGrantRoleRequest => UserGrantRole,
    pb::AuthUserRevokeRoleRequest => UserRevokeRole,
    pb::AuthRoleAddRequest => RoleAdd,
    pb::AuthRoleDeleteRequest => RoleDelete,
    pb::AuthRoleGrantPermissionRequest => RoleGrantPermission,
    pb::AuthRoleRevokePermissionRequest => RoleRevokePermission,
    AssignToken => AssignToken,
    DataDiffers => DataDiffers,
    V2Change => V2Change,
    V2Expire => V2Expire,
    AddGuard => AddGuard,
    AddToCounter => AddToCounter,
    RemoveGuard => RemoveGuard,
    GrantLease => GrantLease,
    KeepHistory => KeepHistory,
    EndLeases => EndLeases,
    baton_proto::log::QueueStep => QueueStep,
    baton_proto::log::OpenSession => OpenSession,
    baton_proto::log::BindSession => BindSession,
    baton_proto::log::AcquireHold => AcquireHold,
    baton_proto::log::ReleaseHold => ReleaseHold,
    SetQuota => SetQuota,
    RemoveQuota => RemoveQuota,
}

pub fn command(op: impl Into<Request>) -> Command {
    Command {
        op: op.into().0,
        ..Command::default()
    }
}

pub fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

pub fn put(key: &str, value: &str) -> PutRequest {
    PutRequest {
        key: bytes(key),
        value: bytes(value),
        ..Default::default()
    }
}

pub fn leased(key: &str, value: &str, lease: i64) -> PutRequest {
    PutRequest {
        lease,
        ..put(key, value)
    }
}

pub fn with_previous(put: PutRequest) -> PutRequest {
    PutRequest {
        prev_kv: true,
        ..put
    }
}

pub fn ignoring_value(put: PutRequest) -> PutRequest {
    PutRequest {
        ignore_value: true,
        ..put
    }
}

pub fn get(key: &str) -> RangeRequest {
    RangeRequest {
        key: bytes(key),
        ..Default::default()
    }
}

pub fn get_at(key: &str, revision: i64) -> RangeRequest {
    RangeRequest {
        revision,
        ..get(key)
    }
}

pub fn range(key: &str, range_end: &str) -> RangeRequest {
    RangeRequest {
        range_end: bytes(range_end),
        ..get(key)
    }
}

pub fn everything() -> RangeRequest {
    range("\0", "\0")
}

pub fn delete(key: &str) -> DeleteRangeRequest {
    delete_range(key, "")
}

pub fn delete_range(key: &str, range_end: &str) -> DeleteRangeRequest {
    DeleteRangeRequest {
        key: bytes(key),
        range_end: bytes(range_end),
        prev_kv: false,
    }
}

pub fn compact(revision: i64) -> CompactionRequest {
    CompactionRequest {
        revision,
        physical: false,
    }
}

pub fn grant(id: i64, ttl: i64) -> LeaseGrantRequest {
    LeaseGrantRequest { id, ttl }
}

pub fn revoke(id: i64) -> LeaseRevokeRequest {
    LeaseRevokeRequest { id }
}

pub fn expire(term: u64, lease_ids: &[i64]) -> Expire {
    Expire {
        term,
        lease_ids: lease_ids.to_vec(),
        ..Expire::default()
    }
}

pub fn when(compare: Vec<Compare>, success: Vec<RequestOp>, failure: Vec<RequestOp>) -> TxnRequest {
    TxnRequest {
        compare,
        success,
        failure,
    }
}

/// Returns a transaction without conditions.
pub fn txn(ops: impl Into<Vec<RequestOp>>) -> TxnRequest {
    when(vec![], ops.into(), vec![])
}

pub fn if_created(key: &str, range_end: &str, create_revision: i64) -> Compare {
    Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Create.into(),
        key: bytes(key),
        range_end: bytes(range_end),
        target_union: Some(TargetUnion::CreateRevision(create_revision)),
    }
}

pub trait IntoOp {
    fn op(self) -> RequestOp;
}

macro_rules! into_op {
    ($($message:ty => $variant:ident),+ $(,)?) => {
        $(impl IntoOp for $message {
            fn op(self) -> RequestOp {
                RequestOp { request: Some(request_op::Request::$variant(self)) }
            }
        })+
    };
}

into_op! {
    RangeRequest => RequestRange,
    PutRequest => RequestPut,
    DeleteRangeRequest => RequestDeleteRange,
    TxnRequest => RequestTxn,
}
