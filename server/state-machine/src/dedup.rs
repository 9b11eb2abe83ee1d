//! Request deduplication: stores the responses to retryable requests, so that a retry on any member takes effect only once.
//!
//! A request is identified by its user and an ID that its client chose. All members store the same responses in apply order, and
//! evict the oldest when the table is full. A retry after that [fails](crate::evicted_requests).
//!
//! Some calls compute their write from a read, so a retry would propose a different entry. The entry of such a call therefore
//! carries the original request and a note, from which, with the entry's response, any member can rebuild the call's first response.

use std::collections::{BTreeMap, VecDeque};

use baton_proto::log::stored_answer::Answer;
use baton_proto::log::{Caller, Command, EvictedRequests, QueueStepResult, StoredAnswer};
use bytes::Bytes;
use prost::Message;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::evicted_requests::Evicted;
use crate::{Applied, ApplyError, Remembered, Response, RowChange, rows};

/// First feature level at which each user has its own request IDs, and evicted requests are remembered.
pub const SCOPED_REQUEST_IDS_LEVEL: u32 = 14;

/// Number of stored responses.
const RESPONSES_MAX: usize = 100_000;
/// Maximum size of a stored response, including its request ID. For a larger one, only the fact that it was applied is
/// stored.
const RESPONSE_BYTES_MAX: usize = 512;
/// The size limit for calls, which may write many keys at once.
const CALL_BYTES_MAX: usize = 4096;
/// The size limit for queue steps, which list each duplicate of a push and each job that they finish.
const STEP_BYTES_MAX: usize = 256 << 10;
/// Maximum total size. Only the responses of calls can reach it.
const BYTES_MAX: usize = RESPONSES_MAX * RESPONSE_BYTES_MAX;
/// Number of small responses by which the table may exceed its limits. They are evicted together, into one row.
const EVICTION_BATCH: usize = 256;
/// Separates a request ID from the hash of its user. No header value can contain it.
const SCOPE_SEPARATOR: &[u8] = b"\n";

/// The rules that a command's feature level selects.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) enum DedupRules {
    /// All users share the IDs, and an evicted request is forgotten.
    #[default]
    Shared,
    /// See [`SCOPED_REQUEST_IDS_LEVEL`]. `time` is that of the command.
    Scoped { time: u64 },
}

impl DedupRules {
    pub fn of(command: &Command) -> Self {
        match command.level >= SCOPED_REQUEST_IDS_LEVEL {
            true => Self::Scoped { time: command.time },
            false => Self::Shared,
        }
    }
}

/// The stored responses.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct DedupTable {
    /// Encoded responses, numbered consecutively.
    kept: VecDeque<Bytes>,
    /// Total size of `kept`.
    bytes: usize,
    /// Sequence number of the first response.
    first: u64,
    /// Sequence numbers by request ID.
    numbers: BTreeMap<IndexKey, u64>,
    pub evicted: Evicted,
}

/// A request ID with a copy of its first bytes, which spares most comparisons a cache miss. It sorts as the ID does.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct IndexKey(u64, Bytes);

impl From<Bytes> for IndexKey {
    fn from(id: Bytes) -> Self {
        let head = std::array::from_fn(|at| id.get(at).copied().unwrap_or(0));
        Self(u64::from_be_bytes(head), id)
    }
}

/// The fields of a [`StoredAnswer`] that identify its request. Decoding them skips the response.
#[derive(Message)]
struct StoredRequest {
    #[prost(bytes = "bytes", tag = "1")]
    retry_id: Bytes,
    #[prost(fixed32, tag = "2")]
    asked: u32,
}

/// A request that carries a retry ID.
pub(crate) struct RetryableRequest {
    retry_id: Bytes,
    /// The ID with the hash of its user, or `None` for an anonymous request.
    scoped_id: Option<Bytes>,
    /// Hash of the request and its user.
    checksum: u32,
    /// Hash of the request alone.
    anonymous_checksum: u32,
    rules: DedupRules,
    /// The note, if the request is part of a call.
    note: Option<Bytes>,
}

impl RetryableRequest {
    pub fn of(command: &Command) -> Option<Self> {
        let caller = command.caller.as_ref()?;
        Self::by(caller, DedupRules::of(command), || {
            // The encoding of a command that has only this operation.
            let mut encoded = Vec::new();
            if let Some(op) = &command.op {
                encoded.reserve_exact(op.encoded_len());
                op.encode(&mut encoded);
            }
            crc32c::crc32c(&encoded)
        })
    }

    /// `checksum` hashes the request. It is not used for calls, which carry their own hash.
    pub fn by(caller: &Caller, rules: DedupRules, checksum: impl FnOnce() -> u32) -> Option<Self> {
        if caller.retry_id.is_empty() {
            return None;
        }
        let call = caller.call.as_ref();
        let checksum = call.map_or_else(checksum, |call| call.asked);
        let scoped_id = (!caller.user.is_empty()).then(|| {
            let user = xxh3_64(caller.user.as_bytes()).to_be_bytes();
            [&caller.retry_id, SCOPE_SEPARATOR, &user].concat().into()
        });
        Some(Self {
            retry_id: caller.retry_id.clone(),
            scoped_id,
            anonymous_checksum: checksum,
            rules,
            checksum: crc32c::crc32c_append(checksum, caller.user.as_bytes()),
            note: call.map(|call| call.note.clone()),
        })
    }
}

impl DedupTable {
    fn stored(&self, retry_id: &Bytes) -> Option<StoredAnswer> {
        let number = self.numbers.get(&IndexKey::from(retry_id.clone()))?;
        let place = usize::try_from(number - self.first).ok()?;
        StoredAnswer::decode(self.kept.get(place)?.clone()).ok()
    }

    /// Returns the first stored request ID that starts with `prefix`.
    fn first_with_prefix(&self, prefix: Bytes) -> Option<&Bytes> {
        let prefix = IndexKey::from(prefix);
        let (IndexKey(_, next), _) = self.numbers.range(&prefix..).next()?;
        next.starts_with(&prefix.1).then_some(next)
    }

    /// Returns the record of the earlier request that used this request's ID.
    ///
    /// The feature level may rise between two attempts, and authentication may be enabled or disabled, so the first attempt may be
    /// stored under either form of the ID.
    fn earlier(&self, request: &RetryableRequest) -> Result<Option<StoredAnswer>, ApplyError> {
        let id = &request.retry_id;
        let stored = match &request.scoped_id {
            // Most IDs are new, and one search rules out both forms.
            _ if self.first_with_prefix(id.clone()).is_none() => None,
            Some(scoped) => self.stored(scoped).or_else(|| {
                let own = [request.checksum, request.anonymous_checksum];
                self.stored(id)
                    .filter(|it| request.rules == DedupRules::Shared || own.contains(&it.asked))
            }),
            None => self.stored(id).or_else(|| {
                let prefix = Bytes::from([id, SCOPE_SEPARATOR].concat());
                self.stored(self.first_with_prefix(prefix)?)
            }),
        };
        let is_evicted = |id: &Bytes| self.evicted.contains(fingerprint(id, request.checksum));
        if stored.is_none() && request.scoped_id.iter().chain([id]).any(is_evicted) {
            return Err(ApplyError::ResponseEvicted);
        }
        Ok(stored)
    }

    pub fn contains(&self, request: &RetryableRequest) -> bool {
        !matches!(self.earlier(request), Ok(None))
    }

    /// Returns the stored result of a call, if the call took effect.
    pub fn recall(&self, caller: &Caller) -> Result<Option<Remembered>, ApplyError> {
        let Some(call) = RetryableRequest::by(caller, DedupRules::Scoped { time: 0 }, || 0) else {
            return Ok(None);
        };
        let Some(stored) = self.earlier(&call)? else {
            return Ok(None);
        };
        if stored.asked != call.checksum || call.note.is_none() {
            return Err(ApplyError::RetryDiffers);
        }
        Ok(Some(Remembered {
            note: stored.note.ok_or(ApplyError::ResponseTooLong)?,
            response: stored.answer.map(response),
            revision: stored.revision,
        }))
    }

    /// Returns the stored result of a request, if the request took effect. A retry that is part of a call counts as a
    /// different request: its proposer must [recall](Self::recall) the first result.
    pub fn find(&self, request: &RetryableRequest) -> Option<Applied> {
        let stored = self.earlier(request).transpose()?;
        let revision = stored.as_ref().map_or(0, |stored| stored.revision);
        let outcome = stored.and_then(|stored| match stored.answer {
            _ if stored.asked != request.checksum || request.note.is_some() => {
                Err(ApplyError::RetryDiffers)
            }
            None => Err(ApplyError::ResponseTooLong),
            Some(stored_response) => Ok(response(stored_response)),
        });
        Some(Applied {
            revision,
            outcome,
            events: Vec::new(),
            effects: Vec::new(),
            rows: Vec::new(),
        })
    }

    /// Stores a response produced at `revision`. Returns the changed rows.
    pub fn keep(
        &mut self,
        mut request: RetryableRequest,
        revision: i64,
        response: &Response,
    ) -> Vec<RowChange> {
        let is_call = request.note.is_some();
        let answer = match response {
            // The call will reread the compared keys and try again.
            Response::Txn(answer) if is_call && !answer.succeeded => return Vec::new(),
            Response::Put(answer) => Some(Answer::Put(answer.clone())),
            Response::DeleteRange(answer) => Some(Answer::DeleteRange(answer.clone())),
            Response::Txn(answer) => Some(Answer::Txn(answer.clone())),
            // A waiting call repeats its claim under one request ID until it gets a job.
            Response::QueueStep(step)
                if is_idle(&step.result) && request.note.as_ref().is_none_or(Bytes::is_empty) =>
            {
                return Vec::new();
            }
            Response::QueueStep(step) => Some(Answer::QueueStep(step.result.clone())),
            // The note is the call's response, as after a compare-and-swap, so a retry is replayed alike at every feature level.
            Response::Count(count) if is_call => {
                request.note = Some(count.encode_to_vec().into());
                None
            }
            _ if is_call => None,
            _ => return Vec::new(),
        };
        let mut stored = StoredAnswer {
            retry_id: request.retry_id,
            asked: request.checksum,
            revision,
            answer,
            note: request.note,
        };
        let bytes_max = match is_call {
            _ if matches!(response, Response::QueueStep(_)) => STEP_BYTES_MAX,
            true => CALL_BYTES_MAX,
            false => RESPONSE_BYTES_MAX,
        };
        if stored.encoded_len() > bytes_max {
            stored.answer = None;
        }
        if stored.encoded_len() > bytes_max {
            stored.note = None;
        }
        if let (DedupRules::Scoped { .. }, Some(id)) = (request.rules, request.scoped_id) {
            stored.retry_id = id;
        }
        let stored = Bytes::from(stored.encode_to_vec());
        let number = self.first + self.kept.len() as u64;
        let mut rows = vec![rows::dedup_entry(number, Some(stored.clone()))];
        self.insert_encoded(number, stored);
        rows.extend(self.forget(RESPONSES_MAX, request.rules));
        rows
    }

    /// Adds an encoded response. Returns false if it is malformed, a duplicate or out of sequence.
    pub fn insert_encoded(&mut self, number: u64, stored: Bytes) -> bool {
        if self.kept.is_empty() {
            self.first = number;
        }
        let Ok(entry) = StoredAnswer::decode(stored.clone()) else {
            return false;
        };
        // The ID is a slice of `stored`, so it does not keep the request's frame alive.
        let is_new = self.numbers.insert(entry.retry_id.into(), number).is_none();
        let is_next = number == self.first + self.kept.len() as u64;
        self.bytes += stored.len();
        self.kept.push_back(stored);
        is_new && is_next
    }

    /// Evicts the oldest responses until at most `limit` remain and they fit the size limit. Returns the changed rows.
    fn forget(&mut self, limit: usize, rules: DedupRules) -> Vec<RowChange> {
        let (mut rows, mut fingerprints) = (Vec::new(), Vec::new());
        let has_batch = self.kept.len() >= limit + EVICTION_BATCH
            || self.bytes >= BYTES_MAX + EVICTION_BATCH * RESPONSE_BYTES_MAX;
        if rules != DedupRules::Shared && !has_batch {
            return rows;
        }
        while (self.kept.len() > limit || self.bytes > BYTES_MAX)
            && let Some(stored) = self.kept.pop_front()
        {
            self.bytes -= stored.len();
            if let Ok(entry) = StoredRequest::decode(stored) {
                fingerprints.push(fingerprint(&entry.retry_id, entry.asked));
                self.numbers.remove(&IndexKey::from(entry.retry_id));
            }
            rows.push(rows::dedup_entry(self.first, None));
            self.first += 1;
        }
        if let DedupRules::Scoped { time } = rules {
            self.evicted
                .add(EvictedRequests { time, fingerprints }, &mut rows);
        }
        rows
    }

    pub fn responses(&self) -> impl Iterator<Item = &Bytes> {
        self.kept.iter()
    }
}

fn fingerprint(id: &[u8], checksum: u32) -> u64 {
    xxh3_64_with_seed(id, checksum.into())
}

fn response(response: Answer) -> Response {
    match response {
        Answer::Put(response) => Response::Put(response),
        Answer::DeleteRange(response) => Response::DeleteRange(response),
        Answer::Txn(response) => Response::Txn(response),
        Answer::QueueStep(result) => result.into(),
    }
}

/// Whether a queue step neither pushed, finished nor claimed jobs.
fn is_idle(result: &QueueStepResult) -> bool {
    (result.now, result.seed) == (0, 0)
        && result.finished.is_empty()
        && result.deliveries.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_responses_are_evicted_first() {
        let named = |name: &'static str| RetryableRequest {
            retry_id: name.into(),
            scoped_id: None,
            checksum: 0,
            anonymous_checksum: 0,
            rules: DedupRules::Shared,
            note: None,
        };
        let mut dedup = DedupTable::default();
        let mut rows = BTreeMap::new();
        for (revision, name) in (1..).zip(["a", "b", "c"]) {
            let response = Response::Put(Default::default());
            let mut changed = dedup.keep(named(name), revision, &response);
            changed.extend(dedup.forget(2, DedupRules::Shared));
            for row in changed {
                match row.value {
                    Some(value) => rows.insert(row.key, value),
                    None => rows.remove(&row.key),
                };
            }
        }
        let known = |name| dedup.find(&named(name)).map(|first| first.revision);
        assert_eq!(["a", "b", "c"].map(known), [None, Some(2), Some(3)]);
        let mut restored = DedupTable::default();
        for (key, value) in rows {
            let number = key.strip_prefix(rows::DEDUP).and_then(rows::number_of);
            assert!(restored.insert_encoded(number.unwrap(), value));
        }
        assert_eq!(restored, dedup);
    }
}
