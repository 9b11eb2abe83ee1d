//! Waits for an event on a key by watching it.

use std::pin::pin;

use baton_proto::etcdserverpb as pb;
use baton_proto::mvccpb::event::EventType;
use bytes::Bytes;
use pb::watch_create_request::FilterType;

use super::Context;
use super::stream::Stream;
use crate::client::Client;

/// The result of waiting for an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WaitResult {
    /// The event occurred at this revision.
    Came(i64),
    /// The watch broke or stayed silent for too long, so the caller must read the key again.
    Unsure,
    /// The caller stopped waiting.
    GivenUp,
}

/// Waits for an event of `kind` on a key or range, at `revision` or later, by one watch at the client's member.
pub async fn event(
    context: &Context,
    client: &Client,
    kind: EventType,
    (key, range_end): (Bytes, Bytes),
    revision: i64,
    give_up: impl Future<Output = ()>,
) -> WaitResult {
    let request = pb::WatchCreateRequest {
        key,
        range_end,
        start_revision: revision,
        filters: vec![match kind {
            EventType::Put => FilterType::Nodelete as i32,
            EventType::Delete => FilterType::Noput as i32,
        }],
        ..Default::default()
    };
    let watcher = context.recorder.next_watcher();
    let mut give_up = pin!(give_up);
    let opening = Stream::open_on(context, client, watcher, request);
    let opened = tokio::select! {
        biased;
        () = &mut give_up => return WaitResult::GivenUp,
        opened = opening => opened,
    };
    let Ok(mut stream) = opened else {
        return WaitResult::Unsure;
    };
    loop {
        let received = tokio::select! {
            biased;
            () = &mut give_up => return WaitResult::GivenUp,
            received = stream.receive_within(context.call_timeout) => received,
        };
        match received {
            Ok(Some((_, response))) if response.canceled => return WaitResult::Unsure,
            Ok(Some((_, response))) => {
                let deleted = response.events.iter().find_map(|event| event.kv.as_ref());
                if let Some(kv) = deleted {
                    return WaitResult::Came(kv.mod_revision);
                }
            }
            Ok(None) | Err(_) => return WaitResult::Unsure,
        }
    }
}
