//! Encoding and fragmentation of watch responses, whose events are already serialized.

use baton_proto::etcdserverpb::WatchResponse;
use bytes::Bytes;
use prost::Message;

use crate::api::grpc::message_body::Encode;

/// A watch response with pre-encoded events, so that an event is encoded once for all its watchers.
#[derive(Debug, Default)]
pub struct Frame {
    /// All fields except the events.
    pub head: WatchResponse,
    /// Encoded events, each including its field tag and length.
    pub events: Vec<Bytes>,
}

impl Frame {
    /// Creates a response without events.
    pub fn new(head: WatchResponse) -> Self {
        Self {
            head,
            events: Vec::new(),
        }
    }
}

/// Splits a response at event boundaries into fragments below `bytes_max`. An oversized event gets its own fragment.
pub(super) fn fragments(head: &WatchResponse, events: Vec<Bytes>, bytes_max: usize) -> Vec<Frame> {
    // Two bytes for the `fragment` field.
    let head_bytes = head.encoded_len() + 2;
    let mut frames: Vec<Frame> = Vec::new();
    let mut bytes = 0;
    for event in events {
        match frames.last_mut() {
            Some(last) if bytes + event.len() < bytes_max => {
                bytes += event.len();
                last.events.push(event);
            }
            _ => {
                bytes = head_bytes + event.len();
                let mut part = Frame::new(head.clone());
                part.head.fragment = true;
                part.events.push(event);
                frames.push(part);
            }
        }
    }
    if let Some(last) = frames.last_mut() {
        last.head.fragment = false;
    }
    frames
}

impl Encode for Frame {
    fn length(&self) -> usize {
        self.head.encoded_len() + self.events.iter().map(Bytes::len).sum::<usize>()
    }

    fn write(&self, buffer: &mut Vec<u8>) {
        self.head.encode_raw(buffer);
        for event in &self.events {
            buffer.extend_from_slice(event);
        }
    }
}

#[cfg(test)]
mod tests {
    use baton_proto::etcdserverpb::ResponseHeader;
    use baton_proto::mvccpb::{Event, KeyValue};
    use batond_storage::watch::ring::encode_event;

    use super::*;

    #[test]
    fn a_frame_decodes_as_the_equivalent_response() {
        let kv = KeyValue {
            key: "k".into(),
            value: "v".into(),
            mod_revision: 7,
            ..KeyValue::default()
        };
        let head = WatchResponse {
            header: Some(ResponseHeader {
                revision: 7,
                ..ResponseHeader::default()
            }),
            watch_id: 3,
            fragment: true,
            ..WatchResponse::default()
        };
        let event = encode_event(baton_state_machine::EventKind::Put, &kv, None);
        let frame = Frame {
            head: head.clone(),
            events: vec![event.clone(), event],
        };
        let mut bytes = Vec::new();
        frame.write(&mut bytes);
        assert_eq!(frame.length(), bytes.len());
        let event = Event {
            kv: Some(kv),
            ..Event::default()
        };
        assert_eq!(
            WatchResponse::decode(&bytes[..]).unwrap(),
            WatchResponse {
                events: vec![event.clone(), event],
                ..head
            }
        );
    }

    #[test]
    fn fragments_respect_the_limit_and_all_but_the_last_set_the_flag() {
        let events: Vec<Bytes> = (0..100_u8).map(|n| vec![n; 50].into()).collect();
        let frames = fragments(&WatchResponse::default(), events.clone(), 120);
        assert_eq!(frames.len(), 50);
        for (index, frame) in frames.iter().enumerate() {
            let bytes: usize = frame.events.iter().map(Bytes::len).sum();
            assert!(bytes + frame.head.encoded_len() < 120);
            assert_eq!(frame.head.fragment, index + 1 < frames.len());
        }
        let all: Vec<Bytes> = frames.into_iter().flat_map(|frame| frame.events).collect();
        assert_eq!(all, events);
    }

    #[test]
    fn an_oversized_event_gets_its_own_fragment() {
        let events: Vec<Bytes> = vec![vec![0; 500].into(), vec![1; 5].into()];
        assert_eq!(fragments(&WatchResponse::default(), events, 120).len(), 2);
    }
}
