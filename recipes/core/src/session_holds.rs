//! The holds of a client-renewed session: their records, and the transactions that begin and end them.
//!
//! ```text
//! baton.recipes/lanes/<lease>/ended                  the highest ID of a hold that has ended
//! baton.recipes/lanes/<lease>/holds/<id>             a `HoldRecord`, created together with the hold's keys
//! baton.recipes/lanes/<lease>/links/<parent>-<id>    created together with a hold that has a parent
//! baton.recipes/lanes/<lease>/registrations/<key>    rewritten by each hold that registers <key>
//! ```
//!
//! These keys are among the session's lanes, so permissions on session keys cover them.
//!
//! A record stays until the client ends its hold, even if another client deletes the hold's keys. A retry therefore finds the
//! record, and cannot acquire again. After that, `ended` rejects an acquisition that was delayed in the network, which would
//! otherwise hold the resource for as long as the session lives.
//!
//! Links let deadlock detection find a hold's children by key prefix, and its parent by create revision, without reading all
//! records of the session.

use baton_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use baton_proto::etcdserverpb::{Compare, RequestOp, TxnRequest, TxnResponse};
use baton_proto::log::HoldRecord;
use baton_proto::log::hold_record::Kind;
use baton_proto::mvccpb::KeyValue;
use bytes::Bytes;
use prost::Message;

use crate::txn::{delete, get, if_attached, if_created, if_modified, nested, put, response, when};
use crate::wait_queue::lock::MULTI_LOCK_MAX;
use crate::wait_queue::{Plan, Position, keys};

/// Maximum size of a session's label.
pub const LABEL_BYTES_MAX: usize = 1024;

/// Returns the key that stores the highest ended ID. A lease is a client-renewed session if this key exists.
pub fn ended_key(lease: i64) -> Bytes {
    format!("{}/ended", keys::lanes(lease)).into()
}

/// Returns the directory of a session's records.
pub fn records(lease: i64) -> String {
    format!("{}/holds", keys::lanes(lease))
}

/// Returns the key of a hold's record.
pub fn record_key(lease: i64, id: u64) -> Bytes {
    format!("{}/{}", records(lease), sortable(id)).into()
}

/// Returns the directory of a session's links.
pub fn links(lease: i64) -> String {
    format!("{}/links", keys::lanes(lease))
}

/// Returns the prefix of the links from a hold to its children.
pub fn links_from(lease: i64, parent: u64) -> Bytes {
    format!("{}/{}-", links(lease), sortable(parent)).into()
}

/// Returns the key that links a hold to its parent, if it has one.
fn link_key(lease: i64, id: u64, record: &HoldRecord) -> Option<Bytes> {
    let key = |parent| [&links_from(lease, parent), sortable(id).as_bytes()].concat();
    (record.parent != 0).then(|| key(record.parent).into())
}

/// Returns the hold's ID in the key of a record, or the parent's ID in the key of a link.
pub fn leading_id(key: &[u8]) -> Option<u64> {
    let (_, name) = keys::split_last(key)?;
    let digits = name.split(|byte| *byte == b'-').next()?;
    u64::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()
}

/// Returns the key whose mod revision is the fencing token of the session's latest registration of `key`.
pub fn registration_key(lease: i64, key: &[u8]) -> Bytes {
    let directory = keys::lanes(lease);
    [directory.as_bytes(), b"/registrations/", key]
        .concat()
        .into()
}

/// Formats an ID so that byte order is numeric order.
fn sortable(id: u64) -> String {
    format!("{id:016x}")
}

/// Turns a new lease into a session.
pub fn open(lease: i64, label: Bytes) -> TxnRequest {
    let label = put(&keys::session(lease).into(), label, lease);
    when(Vec::new(), vec![label, set_ended(lease, 0)])
}

fn set_ended(lease: i64, id: u64) -> RequestOp {
    put(&ended_key(lease), sortable(id).into(), lease)
}

/// Condition that the session exists, and that all holds that have ended have a lower ID.
fn if_unused(lease: i64, id: u64) -> Compare {
    Compare {
        result: CompareResult::Less.into(),
        target: CompareTarget::Value.into(),
        key: ended_key(lease),
        target_union: Some(TargetUnion::Value(sortable(id).into())),
        ..Compare::default()
    }
}

/// A hold as it is stored.
#[derive(Clone, Debug, PartialEq)]
pub struct StoredHold {
    /// The session's lease.
    pub lease: i64,
    /// The ID that the client chose.
    pub id: u64,
    /// The fencing token.
    pub token: i64,
    /// The record, which has at least one key.
    pub record: HoldRecord,
}

impl StoredHold {
    /// Parses a record. Returns `None` for any other key, such as one that a client has written there itself.
    pub fn parse(pair: &KeyValue) -> Option<Self> {
        let (lease, id) = (pair.lease, leading_id(&pair.key)?);
        let record = HoldRecord::decode(pair.value.clone()).ok()?;
        let has_valid_keys = match (record.kind(), &record.keys[..]) {
            (Kind::Instance | Kind::Member, [key]) => !key.is_empty(),
            (Kind::Instance | Kind::Member, _) => false,
            (Kind::Lock | Kind::Election, keys) => {
                (1..=MULTI_LOCK_MAX).contains(&keys.len())
                    && keys.iter().all(|key| Position::parse(key, lease).is_some())
            }
        };
        (has_valid_keys && pair.key == record_key(lease, id)).then_some(Self {
            lease,
            id,
            token: pair.create_revision,
            record,
        })
    }

    /// Returns the key of a service instance or a group member, or `None` if the hold is in a wait queue.
    pub fn registered_key(&self) -> Option<&Bytes> {
        let is_registration = matches!(self.record.kind(), Kind::Instance | Kind::Member);
        self.record.keys.first().filter(|_| is_registration)
    }

    /// Returns the transaction that frees the resource but keeps the record, which makes the hold a lost one. Unlike [`end`], it
    /// has no put, so a full store accepts it.
    pub fn abandon(&self) -> TxnRequest {
        let record = record_key(self.lease, self.id);
        when(vec![if_created(&record, self.token)], self.delete_keys())
    }

    /// Whether a successful [`end`] or [`abandon`](Self::abandon) found that a key of the hold was already gone.
    pub fn was_lost(&self, txn: &TxnResponse) -> bool {
        let mut deletions = (0..self.record.keys.len()).filter_map(|at| response::nested(txn, at));
        deletions.any(|deletion| !deletion.succeeded)
    }

    /// Returns one nested transaction for each key, which deletes the key if it still belongs to this hold.
    fn delete_keys(&self) -> Vec<RequestOp> {
        let Some(key) = self.registered_key() else {
            let delete = |key| nested(when(vec![if_created(key, self.token)], vec![delete(key)]));
            return self.record.keys.iter().map(delete).collect();
        };
        let registration = registration_key(self.lease, key);
        let is_latest = if_modified(&registration, self.token);
        let is_attached = if_attached(key, self.lease);
        let forget = || delete(&registration);
        vec![nested(TxnRequest {
            compare: vec![is_latest.clone(), is_attached],
            success: vec![delete(key), forget()],
            failure: vec![nested(when(vec![is_latest], vec![forget()]))],
        })]
    }
}

/// One attempt to create a hold.
#[derive(Clone, Debug, Default)]
pub struct Attempt {
    /// The record to store.
    pub record: HoldRecord,
    /// The conditions and writes of the hold's keys.
    pub plan: Plan,
    /// Whether the hold ends if the plan's conditions fail. Otherwise the attempt has no effect, and another can follow.
    pub is_last: bool,
}

/// The outcome of an [`Attempt`].
#[derive(Clone, Debug, PartialEq)]
pub enum Entered {
    /// This attempt created the hold.
    Created(StoredHold),
    /// An earlier attempt created the hold.
    Found(StoredHold),
    /// The plan's conditions failed.
    Refused,
    /// A hold with this or a higher ID has ended.
    Stale,
    /// The lease has ended or is not a session.
    NoSession,
}

impl Attempt {
    /// Returns an attempt that creates nothing, and ends the hold unless an earlier attempt has created it.
    pub fn refusal(lease: i64) -> Self {
        Self {
            plan: Plan {
                conditions: vec![if_created(&ended_key(lease), 0)],
                ..Plan::default()
            },
            is_last: true,
            ..Self::default()
        }
    }

    /// Returns the transaction that creates the hold unless its ID has been used.
    pub fn txn(&self, lease: i64, id: u64) -> TxnRequest {
        let key = record_key(lease, id);
        let store = |is_immediate| {
            let record = HoldRecord {
                is_immediate,
                ..self.record.clone()
            };
            put(&key, record.encode_to_vec().into(), lease)
        };
        let store = match &self.plan.if_free {
            Some(if_free) => nested(TxnRequest {
                compare: if_free.clone(),
                success: vec![store(true)],
                failure: vec![store(false)],
            }),
            None => store(false),
        };
        let link = link_key(lease, id, &self.record).map(|key| put(&key, Bytes::new(), lease));
        let writes = [store]
            .into_iter()
            .chain(link)
            .chain(self.plan.writes.clone());
        let create = TxnRequest {
            compare: self.plan.conditions.clone(),
            success: writes.collect(),
            failure: Vec::from_iter(self.is_last.then(|| set_ended(lease, id))),
        };
        TxnRequest {
            compare: vec![if_created(&key, 0), if_unused(lease, id)],
            success: vec![nested(create)],
            failure: vec![get(&key), get(&ended_key(lease))],
        }
    }

    /// Interprets the response to [`txn`](Self::txn), which was committed at `revision`.
    pub fn outcome(self, lease: i64, id: u64, txn: &TxnResponse, revision: i64) -> Entered {
        if !txn.succeeded {
            return match response::pairs(txn, 0).first().and_then(StoredHold::parse) {
                Some(hold) => Entered::Found(hold),
                None if response::pairs(txn, 1).is_empty() => Entered::NoSession,
                None => Entered::Stale,
            };
        }
        let Some(create) = response::nested(txn, 0).filter(|create| create.succeeded) else {
            return Entered::Refused;
        };
        let is_immediate = response::nested(create, 0).is_some_and(|store| store.succeeded);
        Entered::Created(StoredHold {
            lease,
            id,
            token: revision,
            record: HoldRecord {
                is_immediate,
                ..self.record
            },
        })
    }
}

/// Returns the transaction that ends a hold. `record` is the hold's record as the caller has read it, and the transaction fails
/// if that is outdated.
pub fn end(lease: i64, id: u64, record: Option<&KeyValue>) -> TxnRequest {
    let key = record_key(lease, id);
    let hold = record.and_then(StoredHold::parse);
    let mut ops = Vec::from_iter(hold.iter().flat_map(StoredHold::delete_keys));
    let link = hold.and_then(|hold| link_key(lease, id, &hold.record));
    ops.extend(link.iter().map(delete));
    ops.extend(record.map(|_| delete(&key)));
    let retire = when(vec![if_unused(lease, id)], vec![set_ended(lease, id)]);
    ops.push(nested(retire));
    let created = record.map_or(0, |record| record.create_revision);
    when(vec![if_created(&key, created)], ops)
}
