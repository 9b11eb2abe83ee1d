//! A configuration, or any other few keys with text, as one answer: now, and again whenever one of them changes.

use std::collections::BTreeMap;

use baton_proto::etcdserverpb::RangeRequest;
use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_state_machine::KeyRange;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::Status;

use super::Coordinator;
use super::SILENCE_MAX;
use super::wait_queue::News;
use crate::core::scan;
use crate::rpc::error::RpcError;

/// Each answer has all of them.
const KEYS_MAX: i64 = 1000;
const BYTES_MAX: usize = 1 << 20;

/// Answers until the client is gone.
pub(crate) async fn follow(
    coordinator: &Coordinator,
    caller: &Caller,
    prefix: &str,
    answers: &mpsc::Sender<Result<pb::FollowResponse, Status>>,
) -> Result<(), RpcError> {
    let core = &coordinator.core;
    let mut end = prefix.as_bytes().to_vec();
    // No text has a byte that could not be greater.
    *end.last_mut().ok_or(RpcError::KeyNotProvided)? += 1;
    let all = RangeRequest {
        key: prefix.to_owned().into(),
        range_end: end.into(),
        limit: KEYS_MAX,
        ..RangeRequest::default()
    };
    // What changes after this is announced, however long the first answer takes.
    let news = News::of_range(core, &KeyRange::new(all.key.clone(), all.range_end.clone()));
    core.read_barrier().await?;
    let caller = &coordinator.established(caller)?;
    loop {
        let (found, revision) = scan::range(core, caller, &all).await?;
        let bytes: usize = found
            .kvs
            .iter()
            .map(|kv| kv.key.len() + kv.value.len())
            .sum();
        if found.more || bytes > BYTES_MAX {
            return Err(RpcError::TooMuchToFollow);
        }
        let text = |bytes: &[u8]| std::str::from_utf8(bytes).ok().map(str::to_owned);
        let values: BTreeMap<_, _> = found
            .kvs
            .iter()
            .filter_map(|kv| Some((text(&kv.key[prefix.len()..])?, text(&kv.value)?)))
            .collect();
        let answer = pb::FollowResponse { values, revision };
        if answers.send(Ok(answer)).await.is_err() {
            return Ok(());
        }
        // After so long, the same again will do.
        let _ = timeout(SILENCE_MAX, news.next()).await;
    }
}
