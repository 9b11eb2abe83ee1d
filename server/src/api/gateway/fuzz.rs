//! Fuzz invariants of the gateway's request parsing, checked by unit tests on a few inputs and by the targets in `tools/fuzz/`
//! on many.

use std::sync::LazyLock;

use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, stream};
use prost::Message;
use prost_reflect::MessageDescriptor;
use tonic::Code;

use super::{json, methods, requests};

/// Checks that parsing is independent of how the input is chunked, and that invalid input is rejected with a message.
pub fn requests(text: &[u8]) {
    static TXN: LazyLock<MessageDescriptor> = LazyLock::new(|| methods()["/v3/kv/txn"].input());
    let txn = &*TXN;
    if let Err(refusal) = json::parse(text, txn.clone()) {
        assert_eq!(refusal.code(), Code::InvalidArgument);
        assert!(!refusal.message().is_empty());
    }
    let messages = |size: usize| {
        let chunks = text
            .chunks(size)
            .map(|chunk| Ok(Bytes::copy_from_slice(chunk)));
        let chunks: Vec<_> = chunks.collect();
        let found = requests::parse_stream(stream::iter(chunks), txn.clone(), usize::MAX);
        let found =
            found.map(|message| message.map(|it| it.encode_to_vec()).map_err(|it| it.code()));
        found.collect::<Vec<_>>().now_or_never()
    };
    assert_eq!(messages(1), messages(usize::MAX));
}
