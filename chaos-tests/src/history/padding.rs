//! The padding of large values, which histories omit to stay small.

use std::sync::LazyLock;

use baton_proto::etcdserverpb::request_op::Request as Op;
use baton_proto::etcdserverpb::response_op::Response as OpResponse;
use baton_proto::mvccpb::KeyValue;
use bytes::Bytes;
use rand::Rng;

use super::{Outcome, Record, Request, Response, WatchEvent};
use crate::seed;

/// Suffix of every large value. Random, so that the store cannot compress it.
pub static PADDING: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let mut padding = vec![0; 32 << 10];
    seed::stream(0, "bulk").fill_bytes(&mut padding);
    padding
});

/// Removes the padding from all values in `record`, which would otherwise make a history gigabytes long.
pub fn strip_padding(record: &mut Record) {
    match record {
        Record::Operation(operation) => {
            if let Request::Txn(txn) = &mut operation.request {
                for op in txn.success.iter_mut().chain(&mut txn.failure) {
                    if let Some(Op::RequestPut(put)) = &mut op.request {
                        strip(&mut put.value);
                    }
                }
            }
            match &mut operation.outcome {
                Outcome::Ok(Response::Range(range)) => range.kvs.iter_mut().for_each(strip_pair),
                Outcome::Ok(Response::Txn(txn)) => {
                    for op in &mut txn.responses {
                        if let Some(OpResponse::ResponseDeleteRange(deleted)) = &mut op.response {
                            deleted.prev_kvs.iter_mut().for_each(strip_pair);
                        }
                    }
                }
                _ => {}
            }
        }
        Record::Watch(watch) => {
            if let WatchEvent::Received(response) = &mut watch.step {
                for event in &mut response.events {
                    let pairs = event.kv.iter_mut().chain(&mut event.prev_kv);
                    pairs.for_each(strip_pair);
                }
            }
        }
        _ => {}
    }
}

fn strip_pair(pair: &mut KeyValue) {
    strip(&mut pair.value);
    // A decoded key is a slice of the receive buffer, and would keep the padding in memory.
    pair.key = Bytes::copy_from_slice(&pair.key);
}

fn strip(value: &mut Bytes) {
    *value = match value.strip_suffix(&PADDING[..]) {
        Some(label) => [label, b"..."].concat().into(),
        None => Bytes::copy_from_slice(value),
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_intact_padding_is_stripped() {
        let intact = [b"label", &PADDING[..]].concat();
        let mut damaged = intact.clone();
        damaged[1000] ^= 1;
        let mut values = [intact, damaged.clone()].map(Bytes::from);
        values.iter_mut().for_each(strip);
        assert_eq!(values, [&b"label..."[..], &damaged[..]]);
    }
}
