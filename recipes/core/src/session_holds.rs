//! The holds of a client-renewed session: their records, and the transactions that begin and end them.
//!
//! ```text
//! baton.recipes/lanes/<lease>/holds/<id>             a `HoldRecord`, created together with the hold's keys
//! baton.recipes/lanes/<lease>/links/<parent>-<id>    created together with a hold that has a parent
//! baton.recipes/lanes/<lease>/registrations/<key>    rewritten by each hold that registers <key>
//! baton.recipes/lanes/<lease>/terms/<id>             created together with the leader key of a candidate with a priority
//! baton.recipes/lanes/<lease>/terms/<id>-<token>     the same for a leader key that a handover has created at <token>
//! ```
//!
//! These keys are among the session's lanes, so permissions on session keys cover them.
//!
//! A record stays until the client ends its hold, even if another client deletes the hold's keys. A retry therefore finds the
//! record, and cannot acquire again. After that, the ID is [retired](crate::hold_ids).
//! An acquisition that was delayed in the network would otherwise hold the resource for as long as
//! the session lives.
//!
//! Links let deadlock detection find a hold's children by key prefix, and its parent by create revision, without reading all
//! records of the session.
//!
//! The record of a candidate with a priority names only the candidate's key. Other holds of the session may use the same leader
//! key at other times, so the hold's [`Stage`] identifies its leader key by create revision.

use baton_proto::etcdserverpb::{Compare, RequestOp, TxnRequest, TxnResponse};
use baton_proto::log::HoldRecord;
use baton_proto::log::hold_record::Kind;
use baton_proto::mvccpb::KeyValue;
use bytes::Bytes;
use prost::Message;

use crate::hold_ids::{if_usable, set_watermark};
use crate::txn::{delete, get, if_attached, if_created, if_modified, nested, put, response, when};
use crate::wait_queue::lock::MULTI_LOCK_MAX;
use crate::wait_queue::{Plan, Position, election, keys};

/// Maximum size of a session's label.
pub const LABEL_BYTES_MAX: usize = 1024;

/// Returns the key of the [watermark](crate::hold_ids). A lease is a client-renewed session if this
/// key is attached to it.
pub fn ended_key(lease: i64) -> Bytes {
    (keys::lanes(lease) + "/ended").into()
}

/// Returns the directory of a session's records.
pub fn records(lease: i64) -> String {
    keys::lanes(lease) + "/holds"
}

/// Returns the key of a hold's record.
pub fn record_key(lease: i64, id: u64) -> Bytes {
    (records(lease) + "/" + &sortable(id)).into()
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
pub(crate) fn link_key(lease: i64, id: u64, parent: u64) -> Option<Bytes> {
    let key = || [&links_from(lease, parent), sortable(id).as_bytes()].concat();
    (parent != 0).then(|| key().into())
}

/// Returns the hold's ID in the key of a record or a term, or the parent's ID in the key of a link.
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

/// Returns the directory of a session's terms.
pub fn terms(lease: i64) -> String {
    format!("{}/terms", keys::lanes(lease))
}

/// Returns the key that a promotion creates, which is also the prefix of the hold's term after a handover.
pub fn term_key(lease: i64, id: u64) -> Bytes {
    format!("{}/{}", terms(lease), sortable(id)).into()
}

/// Returns the leader's fencing token, given the key of its term and the create revision of that key.
pub fn term_token(key: &[u8], created: i64) -> Option<i64> {
    let (_, name) = keys::split_last(key)?;
    match str::from_utf8(name).ok()?.split_once('-') {
        Some((_, token)) => token.parse().ok(),
        None => Some(created),
    }
}

/// Formats an ID so that byte order is numeric order.
pub(crate) fn sortable(id: u64) -> String {
    // Each call of a session builds several keys, and `format!` pads slowly.
    let digit = |at: u32| char::from(b"0123456789abcdef"[(id >> (4 * at)) as usize % 16]);
    (0..16).rev().map(digit).collect()
}

/// Turns a new lease into a session.
pub fn open(lease: i64, label: Bytes) -> TxnRequest {
    let label = put(&keys::session(lease).into(), label, lease);
    when(Vec::new(), vec![label, set_watermark(lease, 0)])
}

/// The progress of a hold that began as a candidate with a priority. It only moves forward.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The candidate's key is unchanged.
    Waiting,
    /// The hold has become the leader, and leads for as long as `key` has the create revision `token`.
    Elected {
        /// The leader key.
        key: Bytes,
        /// The leader's fencing token.
        token: i64,
        /// The key of the term, or `None` after a handover that has yet to be [settled](StoredHold::settle).
        term: Option<Bytes>,
    },
    /// The candidate's key was deleted without an election.
    Removed,
}

/// A hold as it is stored.
#[derive(Clone, Debug, PartialEq)]
pub struct StoredHold {
    /// The session's lease.
    pub lease: i64,
    /// The ID that the client chose.
    pub id: u64,
    /// The create revision of the record and its keys. See [`held`](Self::held) for the fencing token.
    pub token: i64,
    /// The record, which has at least one key.
    pub record: HoldRecord,
    /// The stage of a [candidate](Self::candidate), once the caller has looked it up.
    pub stage: Option<Stage>,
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
            stage: None,
        })
    }

    /// Returns the hold's current keys and their create revision, which is the fencing token.
    pub fn held(&self) -> (&[Bytes], i64) {
        match &self.stage {
            Some(Stage::Elected { key, token, .. }) => (std::slice::from_ref(key), *token),
            _ => (&self.record.keys, self.token),
        }
    }

    /// Returns the key with which the hold began, if it began as a candidate with a priority.
    pub fn candidate(&self) -> Option<&Bytes> {
        let key = self.record.keys.first()?;
        (self.record.kind() == Kind::Election && key.starts_with(keys::CANDIDATES.as_bytes()))
            .then_some(key)
    }

    /// Returns the transaction that makes a waiting candidate the leader, if it is the best. `candidate` is the hold's key.
    pub fn promote(&self, candidate: &KeyValue) -> Option<TxnRequest> {
        let (election, leader) = election::leader_key_of(&candidate.key)?;
        let mut conditions = election::if_best(&election, &candidate.key, self.token);
        conditions.push(if_modified(&candidate.key, self.token));
        let writes = vec![
            put(&leader, candidate.value.clone(), self.lease),
            delete(&candidate.key),
            put(&term_key(self.lease, self.id), Bytes::new(), self.lease),
        ];
        Some(when(conditions, writes))
    }

    /// Returns the transaction that replaces `candidate`, the hold's key that a handover has rewritten, with the key of its term.
    /// The client that hands over cannot write that key, because it may be another user's or know nothing of sessions.
    pub fn settle(&self, candidate: &KeyValue) -> Option<TxnRequest> {
        let (_, leader) = election::leader_key_of(&candidate.key)?;
        let token = candidate.mod_revision;
        let outcome = if candidate.version == 2 {
            let suffix = format!("-{token}");
            let term = [&term_key(self.lease, self.id), suffix.as_bytes()].concat();
            put(&term.into(), Bytes::new(), self.lease)
        } else {
            // A second handover means that the hold has lost its first term.
            delete_if_own(&leader, token)
        };
        let is_unchanged = vec![
            if_created(&candidate.key, self.token),
            if_modified(&candidate.key, token),
        ];
        Some(when(is_unchanged, vec![outcome, delete(&candidate.key)]))
    }

    /// Condition that a candidate has not advanced beyond its `stage`, or `None` if it cannot advance.
    fn if_same_stage(&self) -> Option<Compare> {
        match self.stage.as_ref()? {
            Stage::Waiting | Stage::Elected { term: None, .. } => {
                Some(if_modified(self.candidate()?, self.held().1))
            }
            Stage::Elected { .. } | Stage::Removed => None,
        }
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
        let mut conditions = vec![if_created(&record, self.token)];
        conditions.extend(self.if_same_stage());
        when(conditions, self.delete_keys())
    }

    /// Like [`end`], but only [abandons](Self::abandon) a lost hold, so that a later release still
    /// reports the loss.
    pub fn end_unless_lost(&self, retire: Vec<RequestOp>) -> TxnRequest {
        let link = link_key(self.lease, self.id, self.record.parent);
        let record = record_key(self.lease, self.id);
        let deletions = link.iter().chain([&record]).map(delete);
        let forget = when(self.if_intact(), deletions.chain(retire).collect());
        let mut txn = self.abandon();
        // Nested conditions see the keys as they were before the transaction.
        txn.success.push(nested(forget));
        txn
    }

    /// Returns the transaction that records that the hold was granted.
    pub fn keep(&self) -> TxnRequest {
        let key = record_key(self.lease, self.id);
        let record = HoldRecord {
            is_immediate: true,
            ..self.record.clone()
        };
        let store = put(&key, record.encode_to_vec().into(), self.lease);
        when(vec![if_created(&key, self.token)], vec![store])
    }

    /// Conditions that every key still belongs to this hold.
    fn if_intact(&self) -> Vec<Compare> {
        let Some(key) = self.registered_key() else {
            let (keys, token) = self.held();
            return keys.iter().map(|key| if_created(key, token)).collect();
        };
        let is_latest = if_modified(&registration_key(self.lease, key), self.token);
        vec![is_latest, if_attached(key, self.lease)]
    }

    /// Returns one nested transaction for each key, which deletes the key if it still belongs to this hold. For an elected
    /// candidate, the deletion of the key that identifies its term follows.
    fn delete_keys(&self) -> Vec<RequestOp> {
        let Some(key) = self.registered_key() else {
            let (keys, token) = self.held();
            let mut ops = Vec::from_iter(keys.iter().map(|key| delete_if_own(key, token)));
            if let Some(Stage::Elected { term, .. }) = &self.stage {
                ops.extend(term.as_ref().or(self.candidate()).map(delete));
            }
            return ops;
        };
        let registration = registration_key(self.lease, key);
        let is_latest = if_modified(&registration, self.token);
        let forget = || delete(&registration);
        vec![nested(TxnRequest {
            compare: self.if_intact(),
            success: vec![delete(key), forget()],
            failure: vec![nested(when(vec![is_latest], vec![forget()]))],
        })]
    }
}

fn delete_if_own(key: &Bytes, token: i64) -> RequestOp {
    nested(when(vec![if_created(key, token)], vec![delete(key)]))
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
    /// The ID is retired.
    Stale,
    /// The lease has ended or is not a session.
    NoSession,
}

impl Entered {
    /// Returns the outcome of an attempt for which [`if_unused`] is false.
    pub(crate) fn used(record: Option<&KeyValue>, is_open: bool) -> Self {
        match record.and_then(StoredHold::parse) {
            Some(hold) => Self::Found(hold),
            None if is_open => Self::Stale,
            None => Self::NoSession,
        }
    }
}

/// Conditions that the session can create the hold `id`, whose record has the key `record`.
pub(crate) fn if_unused(lease: i64, id: u64, record: &Bytes) -> [Compare; 3] {
    let [is_above_watermark, has_no_tombstone] = if_usable(lease, id);
    [if_created(record, 0), is_above_watermark, has_no_tombstone]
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

    /// Returns the transaction that creates the hold unless its ID has been used. `refused` runs if
    /// the plan's conditions fail, and must retire the ID in the [last](Self::is_last) attempt.
    pub fn txn(&self, lease: i64, id: u64, refused: Vec<RequestOp>) -> TxnRequest {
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
        let link =
            link_key(lease, id, self.record.parent).map(|key| put(&key, Bytes::new(), lease));
        let writes = [store]
            .into_iter()
            .chain(link)
            .chain(self.plan.writes.clone());
        let create = TxnRequest {
            compare: self.plan.conditions.clone(),
            success: writes.collect(),
            failure: refused,
        };
        TxnRequest {
            compare: if_unused(lease, id, &key).into(),
            success: vec![nested(create)],
            failure: vec![get(&key), get(&ended_key(lease))],
        }
    }

    /// Interprets the response to [`txn`](Self::txn), which was committed at `revision`.
    pub fn outcome(self, lease: i64, id: u64, txn: &TxnResponse, revision: i64) -> Entered {
        if !txn.succeeded {
            let is_open = !response::pairs(txn, 1).is_empty();
            return Entered::used(response::pairs(txn, 0).first(), is_open);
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
            stage: None,
        })
    }
}

/// The outcome of a release.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    /// The hold has ended, or never began.
    Released,
    /// The hold has ended, but one of its keys was already gone.
    Lost,
    /// Nothing changed, because the release was planned from an outdated state.
    Outdated,
}

impl Ended {
    /// Interprets the response to [`end`] or [`StoredHold::abandon`].
    pub fn of(hold: Option<&StoredHold>, txn: &TxnResponse) -> Self {
        let keys = hold.map_or(0, |hold| hold.record.keys.len());
        let mut deletions = (0..keys).filter_map(|at| response::nested(txn, at));
        if !txn.succeeded {
            Self::Outdated
        } else if deletions.all(|deletion| deletion.succeeded) {
            Self::Released
        } else {
            Self::Lost
        }
    }
}

/// Returns the transaction that ends a hold. `record` is the hold's record as the caller has read it, and `hold` is parsed from
/// it. The transaction fails if either is outdated. `retire` [retires](crate::hold_ids) the ID.
pub fn end(
    lease: i64,
    id: u64,
    record: Option<&KeyValue>,
    hold: Option<&StoredHold>,
    retire: Vec<RequestOp>,
) -> TxnRequest {
    let key = record_key(lease, id);
    let mut ops = hold.map(StoredHold::delete_keys).unwrap_or_default();
    let link = hold.and_then(|hold| link_key(lease, id, hold.record.parent));
    ops.extend(link.iter().map(delete));
    ops.extend(record.map(|_| delete(&key)));
    ops.extend(retire);
    let created = record.map_or(0, |record| record.create_revision);
    let mut conditions = vec![if_created(&key, created)];
    conditions.extend(hold.and_then(StoredHold::if_same_stage));
    when(conditions, ops)
}
