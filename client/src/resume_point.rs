//! Checks that a watch resumes in the same history that it left.
//!
//! A cluster that comes back empty or from a backup can keep its ID and reuse revisions for other changes. A watch that resumed
//! by revision alone would hang, or append the new history to the old one. So a watch remembers evidence of the last revision
//! that it delivered, and reads that revision again before it resumes.

use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use baton_proto::mvccpb::event::EventType;
use baton_proto::mvccpb::{Event, KeyValue};
use bytes::Bytes;
use pb::kv_client::KvClient;

use crate::retry::{self, Failure};
use crate::{Error, Raw, WatchError};

/// Number of keys in a sample of the watched range.
const SAMPLE_KEYS: i64 = 8;
/// Pause before a read is sent again to an overloaded member.
const OVERLOAD_PAUSE: Duration = Duration::from_millis(100);

/// The position of a watch in a cluster's history. A [`Watcher`](crate::Watcher) maintains its own; use this type for a watch
/// stream on a [`Raw`] connection.
#[derive(Clone, Debug)]
pub struct ResumePoint {
    key: Bytes,
    range_end: Bytes,
    /// 0 until a response has named the cluster.
    cluster_id: u64,
    /// Highest revision that the store is known to have reached. 0 until the first response.
    reached: i64,
    /// Revision up to which all events have been delivered, once it is known.
    delivered: Option<i64>,
    evidence: Option<Evidence>,
}

/// A fact about one revision, which holds for as long as the history stays the same.
#[derive(Clone, Debug)]
enum Evidence {
    /// The last event wrote this pair.
    Put(KeyValue),
    /// The last event deleted this key.
    Delete { key: Bytes, revision: i64 },
    /// The revision had no event.
    Sample(RangeSample),
}

/// The first keys and the size of a watched range at one revision. See [`ResumePoint::sample`].
#[derive(Clone, Debug, PartialEq)]
pub struct RangeSample {
    revision: i64,
    count: i64,
    pairs: Vec<KeyValue>,
}

impl Evidence {
    fn of(event: &Event) -> Option<Self> {
        let pair = event.kv.clone()?;
        Some(match event.r#type() {
            EventType::Put => Self::Put(pair),
            EventType::Delete => Self::Delete {
                key: pair.key,
                revision: pair.mod_revision,
            },
        })
    }

    fn revision(&self) -> i64 {
        match self {
            Self::Put(pair) => pair.mod_revision,
            Self::Delete { revision, .. } => *revision,
            Self::Sample(sample) => sample.revision,
        }
    }
}

impl ResumePoint {
    /// Returns the position of a watch that has not received a response yet.
    pub fn new(request: &pb::WatchCreateRequest) -> Self {
        Self {
            // A watch accepts an empty key as the lowest one, but a read does not.
            key: match request.key.is_empty() {
                true => Bytes::from_static(b"\0"),
                false => request.key.clone(),
            },
            range_end: request.range_end.clone(),
            cluster_id: 0,
            reached: 0,
            delivered: (request.start_revision > 0).then(|| request.start_revision - 1),
            evidence: None,
        }
    }

    /// Advances past a response that did not cancel the watch.
    pub fn record(&mut self, response: &pb::WatchResponse) {
        let header = response.header.unwrap_or_default();
        if self.cluster_id == 0 {
            self.cluster_id = header.cluster_id;
        }
        self.reached = self.reached.max(header.revision);
        if let Some(evidence) = response.events.last().and_then(Evidence::of) {
            self.delivered = Some(evidence.revision());
            self.evidence = Some(evidence);
        } else if !response.created || self.delivered.is_none() {
            self.delivered = self.delivered.max(Some(header.revision));
        }
    }

    /// Returns a read of the watched range if the watch has advanced without an event. Call this after each response, and pass
    /// the result to [`keep`](Self::keep). The read yields `None` if it fails.
    pub fn sample(&self, via: &Raw) -> Option<impl Future<Output = Option<RangeSample>> + use<>> {
        let revision = self.delivered?.min(self.reached);
        if revision <= self.evidence_revision() {
            return None;
        }
        let (via, key, range_end) = (via.clone(), self.key.clone(), self.range_end.clone());
        Some(async move { read_at(&via, key, range_end, revision).await.ok()? })
    }

    /// Keeps a sample as evidence, unless a later event has arrived.
    pub fn keep(&mut self, sample: RangeSample) {
        if sample.revision > self.evidence_revision() {
            self.evidence = Some(Evidence::Sample(sample));
        }
    }

    fn evidence_revision(&self) -> i64 {
        self.evidence.as_ref().map_or(0, Evidence::revision)
    }

    /// Checks that the watch can resume on `via`. A member that only lags behind passes the check. If the server rejects a read,
    /// for example after a compaction, the check passes too, and the resumed watch gets the rejection.
    ///
    /// # Errors
    /// [`WatchError::Reset`] if the cluster's history has diverged, or [`WatchError::Failed`] if the member is unavailable.
    pub async fn verify(&self, via: &Raw) -> Result<(), WatchError> {
        if self.reached == 0 {
            return Ok(());
        }
        let linearizable = pb::RangeRequest {
            key: self.key.clone(),
            count_only: true,
            ..Default::default()
        };
        let Some(header) = read(via, linearizable).await?.and_then(|now| now.header) else {
            return Ok(());
        };
        // A proxy may leave out the cluster ID.
        let ids = [self.cluster_id, header.cluster_id];
        let reason = if ids[0] != ids[1] && !ids.contains(&0) {
            format!("its ID changed from {:x} to {:x}", ids[0], ids[1])
        } else if header.revision < self.reached {
            let (before, now) = (self.reached, header.revision);
            format!("its revision went back from {before} to {now}")
        } else if self.is_contradicted(via).await? {
            let revision = self.evidence_revision();
            format!("the data at revision {revision} has changed")
        } else {
            return Ok(());
        };
        Err(WatchError::Reset { reason })
    }

    async fn is_contradicted(&self, via: &Raw) -> Result<bool, Error> {
        let key_at = |key: &Bytes, revision| read_at(via, key.clone(), Bytes::new(), revision);
        Ok(match &self.evidence {
            None => false,
            Some(Evidence::Put(pair)) => {
                let found = key_at(&pair.key, pair.mod_revision).await?;
                found.is_some_and(|found| found.pairs.first() != Some(pair))
            }
            Some(Evidence::Delete { key, revision }) => {
                let before = key_at(key, revision - 1).await?;
                let after = key_at(key, *revision).await?;
                before.is_some_and(|it| it.count == 0) || after.is_some_and(|it| it.count > 0)
            }
            Some(Evidence::Sample(sample)) => {
                let (key, range_end) = (self.key.clone(), self.range_end.clone());
                let found = read_at(via, key, range_end, sample.revision).await?;
                found.is_some_and(|found| found != *sample)
            }
        })
    }
}

/// Samples a range at a revision that the member has applied. Returns `None` if the server rejects the read.
async fn read_at(
    via: &Raw,
    key: Bytes,
    range_end: Bytes,
    revision: i64,
) -> Result<Option<RangeSample>, Error> {
    let request = pb::RangeRequest {
        key,
        range_end,
        revision,
        limit: SAMPLE_KEYS,
        serializable: true,
        ..Default::default()
    };
    Ok(read(via, request).await?.map(|found| RangeSample {
        revision,
        count: found.count,
        pairs: found.kvs,
    }))
}

/// Reads on the watch's own connection, so that no other server can respond. Returns `None` if the server rejects the read.
async fn read(via: &Raw, request: pb::RangeRequest) -> Result<Option<pb::RangeResponse>, Error> {
    let via = Raw {
        require_leader: true,
        ..via.clone()
    };
    let mut client = KvClient::new(via).max_decoding_message_size(usize::MAX);
    loop {
        let status = match client.range(request.clone()).await {
            Ok(response) => return Ok(Some(response.into_inner())),
            Err(status) => status,
        };
        // Failing over would make every other watch of the client repeat its check.
        if retry::is_shed(&status) {
            tokio::time::sleep(OVERLOAD_PAUSE).await;
            continue;
        }
        return match retry::classify(&status) {
            Failure::Refused | Failure::Unauthenticated | Failure::Failed => Ok(None),
            Failure::NotDone | Failure::Unknown => Err(Error::Unavailable {
                waited: Duration::ZERO,
                last: status.message().to_owned(),
            }),
        };
    }
}
