//! Fuzz invariants of the gateway's request parsing, checked by unit tests on a few inputs and by the targets in `tools/fuzz/`
//! on many.

use std::sync::LazyLock;

use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, stream};
use prost::Message;
use prost_reflect::MessageDescriptor;
use tonic::Code;

use super::validation::{Validation, Warnings};
use super::{json, methods, requests};
use crate::api::upload::Sender;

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
        let parse = |text: &[u8]| json::parse(text, txn.clone());
        let found =
            requests::parse_stream(stream::iter(chunks), Sender::LoggedIn, usize::MAX, parse);
        let found =
            found.map(|message| message.map(|it| it.encode_to_vec()).map_err(|it| it.code()));
        found.collect::<Vec<_>>().now_or_never()
    };
    assert_eq!(messages(1), messages(usize::MAX));
    field_validation(text);
}

/// Checks that warnings fit into small headers, and that strict mode accepts exactly the requests that have none.
fn field_validation(text: &[u8]) {
    static KINDS: LazyLock<[MessageDescriptor; 3]> = LazyLock::new(|| {
        let methods = methods();
        ["/v1/queue/push-all", "/v1/schedule/set", "/v1/hold"].map(|path| methods[path].input())
    });
    for kind in &*KINDS {
        let mut warnings = Warnings::default();
        let strict = Validation::Strict.parse(text, kind.clone(), &mut warnings);
        let lenient = Validation::Warn.parse(text, kind.clone(), &mut warnings);
        assert_eq!(strict.is_ok(), lenient.is_ok() && warnings.0.is_empty());
        let mut headers = http::HeaderMap::new();
        warnings.add_to(&mut headers);
        let values = headers.get_all(http::header::WARNING);
        assert_eq!(values.iter().count(), warnings.0.len());
        let lines = values
            .iter()
            .map(|value| "warning: \r\n".len() + value.len());
        assert!(lines.sum::<usize>() < 3500);
        assert!(values.iter().all(|value| value.to_str().is_ok()));
    }
}
