//! openraft's type configuration, and conversions between its types, the WAL's and the protobuf messages.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use baton_proto::{log, peer};
use batond_storage::wal;
use bytes::Bytes;
use openraft::EntryPayload;
use openraft::impls::leader_id_std;
use openraft::raft::responder::Responder;
use openraft::raft::{AppendError, ConflictHint};
use openraft::vote::RaftTerm;
use prost::Message;

/// An encoded `log::Command`: the same bytes go to the log, to the followers and to the state machine.
#[derive(Clone, PartialEq, Eq)]
pub struct EncodedCommand(pub Bytes);

impl fmt::Debug for EncodedCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "command of {} bytes", self.0.len())
    }
}

impl fmt::Display for EncodedCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// A member's entry in the Raft membership.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerNode {
    /// Advertised peer URLs. The first one that responds is used.
    pub peer_urls: Vec<String>,
    /// See `log::Node`.
    pub joins: bool,
    /// See `log::Node`.
    pub is_observer: bool,
    /// See `log::Node`.
    pub is_auto_promoted: bool,
    /// See `log::Node`.
    pub expected_size: u32,
}

/// Completes a write by calling a function once. The apply loop delivers results, so only rejections matter here.
pub struct FnResponder<T> {
    pub complete: Box<dyn FnOnce(T) + Send>,
    /// Signalled when the entry is committed, which may be long before it is applied.
    pub committed: Option<tokio::sync::oneshot::Sender<()>>,
}

impl<T: Send + 'static> Responder<TypeConfig, T> for FnResponder<T> {
    fn on_commit(&mut self, _: LogId) {
        if let Some(committed) = self.committed.take() {
            let _ = committed.send(());
        }
    }

    fn on_complete(self, result: T) {
        (self.complete)(result);
    }
}

/// A Raft term. The first leader is elected in term 2, as in etcd, where bootstrapping uses term 1. Programs that print terms
/// expect this.
#[derive(Debug, Clone, Copy, Default, Eq, PartialEq, Ord, PartialOrd)]
pub struct Term(pub u64);

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl RaftTerm for Term {
    fn next(&self) -> Self {
        Self((self.0 + 1).max(2))
    }

    fn as_u64(&self) -> Option<u64> {
        Some(self.0)
    }
}

/// openraft's type configuration: one leader per term, as in the Raft paper, and randomness from the running task's seed.
#[derive(Debug, Clone, Copy, Default, Eq, PartialEq, Ord, PartialOrd)]
pub struct TypeConfig;

impl openraft::RaftTypeConfig for TypeConfig {
    type D = EncodedCommand;
    type R = ();
    type NodeId = u64;
    type Node = PeerNode;
    type Term = Term;
    type LeaderId = leader_id_std::LeaderId<Term, u64>;
    type Vote = openraft::impls::Vote<Self::LeaderId>;
    type Membership = Membership;
    type MembershipEdit = openraft::impls::ChangeMembers<u64, PeerNode>;
    type Payload = EntryPayload<EncodedCommand, Membership>;
    type Entry = openraft::impls::Entry<
        <Self::LeaderId as openraft::vote::RaftLeaderId>::Committed,
        Self::Payload,
    >;
    type AsyncRuntime =
        openraft_rt::deterministic_rng::DeterministicRng<openraft_rt_tokio::TokioRuntime>;
    type Responder<T>
        = FnResponder<T>
    where
        T: Send + 'static;
    type Batch<T>
        = openraft::impls::InlineBatch<T>
    where
        T: Send + 'static;
    type ErrorSource = openraft::impls::BoxedErrorSource;
}

pub type LogId = openraft::alias::LogIdOf<TypeConfig>;
pub type Vote = openraft::alias::VoteOf<TypeConfig>;
pub type Entry = openraft::alias::EntryOf<TypeConfig>;
pub type Membership = openraft::Membership<u64, PeerNode>;
pub type StoredMembership = openraft::alias::StoredMembershipOf<TypeConfig>;
pub type SnapshotMeta = openraft::alias::SnapshotMetaOf<TypeConfig>;

pub type ClientWriteResult = openraft::raft::ClientWriteResult<TypeConfig>;

/// The term under which an entry was proposed.
pub fn term_of(id: &LogId) -> u64 {
    id.leader_id.term.0
}

pub fn log_id(id: log::LogId) -> LogId {
    LogId::new_term_index(Term(id.term), id.index)
}

pub fn log_id_to_proto(id: LogId) -> log::LogId {
    log::LogId {
        term: term_of(&id),
        index: id.index,
    }
}

pub fn log_id_from_wal(id: wal::LogId) -> LogId {
    LogId::new_term_index(Term(id.term), id.index)
}

pub fn log_id_to_wal(id: &LogId) -> wal::LogId {
    wal::LogId {
        term: term_of(id),
        index: id.index,
    }
}

fn make_vote(term: u64, member_id: u64, committed: bool) -> Vote {
    if committed {
        Vote::new_committed(Term(term), member_id)
    } else {
        Vote::new(Term(term), member_id)
    }
}

pub fn vote(v: &log::Vote) -> Vote {
    make_vote(v.term, v.member_id, v.committed)
}

pub fn vote_to_proto(v: &Vote) -> log::Vote {
    log::Vote {
        term: v.leader_id.term.0,
        member_id: v.leader_id.voted_for,
        committed: v.committed,
    }
}

pub fn vote_from_wal(v: wal::Vote) -> Vote {
    make_vote(v.term, v.member_id, v.committed)
}

pub fn vote_to_wal(v: &Vote) -> wal::Vote {
    wal::Vote {
        term: v.leader_id.term.0,
        member_id: v.leader_id.voted_for,
        committed: v.committed,
    }
}

pub fn membership_to_proto(m: &Membership) -> log::Membership {
    log::Membership {
        configs: m
            .get_joint_config()
            .iter()
            .map(|ids| log::membership::Voters {
                ids: ids.iter().copied().collect(),
            })
            .collect(),
        nodes: m
            .nodes()
            .map(|(id, node)| {
                let node = log::Node {
                    peer_urls: node.peer_urls.clone(),
                    joins: node.joins,
                    is_observer: node.is_observer,
                    is_auto_promoted: node.is_auto_promoted,
                    expected_size: node.expected_size,
                };
                (*id, node)
            })
            .collect(),
    }
}

/// Returns an empty membership if a voter has no node entry. Such a membership is never written.
pub fn membership(m: &log::Membership) -> Membership {
    let configs: Vec<BTreeSet<u64>> = m
        .configs
        .iter()
        .map(|voters| voters.ids.iter().copied().collect())
        .collect();
    let nodes: BTreeMap<u64, PeerNode> = m
        .nodes
        .iter()
        .map(|(id, node)| {
            let node = PeerNode {
                peer_urls: node.peer_urls.clone(),
                joins: node.joins,
                is_observer: node.is_observer,
                is_auto_promoted: node.is_auto_promoted,
                expected_size: node.expected_size,
            };
            (*id, node)
        })
        .collect();
    Membership::new(configs, nodes).unwrap_or_default()
}

pub fn stored_membership(m: &log::StoredMembership) -> StoredMembership {
    let inner = m.membership.as_ref().map(membership).unwrap_or_default();
    StoredMembership::new(m.log_id.map(log_id), inner)
}

pub fn stored_membership_to_proto(m: &StoredMembership) -> log::StoredMembership {
    log::StoredMembership {
        log_id: m.log_id().map(log_id_to_proto),
        membership: Some(membership_to_proto(m.membership())),
        // Raft does not track removed members.
        removed: Vec::new(),
    }
}

pub fn entry_to_wal(entry: Entry) -> wal::LogEntry {
    let payload = match entry.payload {
        EntryPayload::Blank => wal::Payload::Blank,
        EntryPayload::Normal(EncodedCommand(bytes)) => wal::Payload::Command(bytes),
        EntryPayload::Membership(m) => {
            wal::Payload::Membership(membership_to_proto(&m).encode_to_vec().into())
        }
    };
    wal::LogEntry {
        id: log_id_to_wal(&entry.log_id),
        payload,
    }
}

/// # Errors
/// A membership entry cannot be decoded: the WAL has corruption that its checksums missed.
pub fn entry_from_wal(entry: wal::LogEntry) -> Result<Entry, prost::DecodeError> {
    let payload = match entry.payload {
        wal::Payload::Blank => EntryPayload::Blank,
        wal::Payload::Command(bytes) => EntryPayload::Normal(EncodedCommand(bytes)),
        wal::Payload::Membership(bytes) => {
            EntryPayload::Membership(membership(&log::Membership::decode(bytes)?))
        }
    };
    Ok(Entry {
        log_id: log_id_from_wal(entry.id),
        payload,
    })
}

fn entry_to_proto(entry: Entry) -> log::Entry {
    let payload = match entry.payload {
        EntryPayload::Blank => None,
        EntryPayload::Normal(EncodedCommand(bytes)) => Some(log::entry::Payload::Command(bytes)),
        EntryPayload::Membership(m) => {
            Some(log::entry::Payload::Membership(membership_to_proto(&m)))
        }
    };
    log::Entry {
        id: Some(log_id_to_proto(entry.log_id)),
        payload,
    }
}

fn entry(e: log::Entry) -> Option<Entry> {
    let payload = match e.payload {
        None => EntryPayload::Blank,
        // A copy, because keys and values that live on are slices of it: a slice of the received frame
        // would keep every other entry of the frame alive with it.
        Some(log::entry::Payload::Command(bytes)) => {
            EntryPayload::Normal(EncodedCommand(Bytes::copy_from_slice(&bytes)))
        }
        Some(log::entry::Payload::Membership(m)) => EntryPayload::Membership(membership(&m)),
    };
    Some(Entry {
        log_id: log_id(e.id?),
        payload,
    })
}

pub type AppendRequest = openraft::raft::AppendEntriesRequest<TypeConfig>;
pub type AppendResult = openraft::raft::AppendResult<TypeConfig>;

pub fn append_to_proto(request: AppendRequest) -> peer::AppendRequest {
    peer::AppendRequest {
        vote: Some(vote_to_proto(&request.vote)),
        prev: request.prev_log_id.map(log_id_to_proto),
        entries: request.entries.into_iter().map(entry_to_proto).collect(),
        committed: request.leader_commit.map(log_id_to_proto),
        unanswered: false,
    }
}

/// Returns `None` if a required field is missing.
pub fn append(request: peer::AppendRequest) -> Option<AppendRequest> {
    Some(AppendRequest {
        vote: vote(request.vote.as_ref()?),
        prev_log_id: request.prev.map(log_id),
        entries: request
            .entries
            .into_iter()
            .map(entry)
            .collect::<Option<Vec<_>>>()?,
        leader_commit: request.committed.map(log_id),
    })
}

pub fn append_result_to_proto(result: &AppendResult) -> peer::AppendResponse {
    use peer::append_response::Result as Wire;
    let mut conflict_hint = None;
    let result = match result {
        Ok(last) => Wire::Matched(peer::Matched {
            last: last.map(log_id_to_proto),
        }),
        Err(AppendError::Conflict { log_id, hint }) => {
            conflict_hint = hint.as_ref().map(|hint| peer::ConflictHint {
                log_ids: hint.log_ids.iter().copied().map(log_id_to_proto).collect(),
            });
            Wire::Conflict(log_id_to_proto(*log_id))
        }
        Err(AppendError::HigherVote(v)) => Wire::HigherVote(vote_to_proto(v)),
    };
    peer::AppendResponse {
        result: Some(result),
        conflict_hint,
        ..peer::AppendResponse::default()
    }
}

/// Returns `None` if the result is missing.
pub fn append_result(response: peer::AppendResponse) -> Option<AppendResult> {
    use peer::append_response::Result as Wire;
    let hint = |hint: peer::ConflictHint| {
        ConflictHint::new(hint.log_ids.into_iter().map(log_id).collect())
    };
    Some(match response.result? {
        Wire::Matched(m) => Ok(m.last.map(log_id)),
        Wire::Conflict(at) => Err(AppendError::Conflict {
            log_id: log_id(at),
            hint: response.conflict_hint.map(hint),
        }),
        Wire::HigherVote(v) => Err(AppendError::HigherVote(vote(&v))),
    })
}

pub type VoteRequest = openraft::raft::VoteRequest<TypeConfig>;
pub type VoteResponse = openraft::raft::VoteResponse<TypeConfig>;

pub fn vote_request_to_proto(r: &VoteRequest) -> peer::VoteRequest {
    peer::VoteRequest {
        vote: Some(vote_to_proto(&r.vote)),
        last_log_id: r.last_log_id.map(log_id_to_proto),
        leadership_transfer: r.leadership_transfer_from.is_some(),
    }
}

/// Returns `None` if the vote is missing. Omits the transfer flag, which the caller evaluates.
pub fn vote_request(r: &peer::VoteRequest) -> Option<VoteRequest> {
    let vote = vote(r.vote.as_ref()?);
    Some(VoteRequest::new(vote, r.last_log_id.map(log_id)))
}

pub fn vote_response_to_proto(r: &VoteResponse) -> peer::VoteResponse {
    peer::VoteResponse {
        vote: Some(vote_to_proto(&r.vote)),
        granted: r.vote_granted,
        last_log_id: r.last_log_id.map(log_id_to_proto),
        is_leader_silent: false,
    }
}

/// Returns `None` if the vote is missing.
pub fn vote_response(r: &peer::VoteResponse) -> Option<VoteResponse> {
    let vote = vote(r.vote.as_ref()?);
    Some(VoteResponse::new(
        vote,
        r.last_log_id.map(log_id),
        r.granted,
    ))
}
