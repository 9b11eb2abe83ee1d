//! Compares a response with the model's prediction.
//!
//! Ignores nested response headers, the lease field in a keys-only range (servers differ), and the order of keys that tie on
//! the sort target.

use baton_proto::etcdserverpb as pb;
use baton_proto::mvccpb::KeyValue;
use pb::range_request::SortTarget;
use pb::request_op::Request as Op;
use pb::response_op::Response as OpResponse;

use crate::history::{Request, Response, executed_ops};
use crate::model::sort_keys;

/// Formats a key-value pair.
pub fn format_kv(kv: &KeyValue) -> String {
    format!(
        "{} = {} (created {}, modified {}, version {}, lease {:x})",
        String::from_utf8_lossy(&kv.key),
        String::from_utf8_lossy(&kv.value),
        kv.create_revision,
        kv.mod_revision,
        kv.version,
        kv.lease,
    )
}

fn format_kvs(kvs: &[KeyValue]) -> String {
    let formatted: Vec<String> = kvs.iter().map(format_kv).collect();
    format!("[{}]", formatted.join(", "))
}

fn format_optional_kv(kv: Option<&KeyValue>) -> String {
    kv.map_or_else(|| "nothing".into(), format_kv)
}

/// Compares a range response with the model's.
pub fn range(
    request: &pb::RangeRequest,
    model: &pb::RangeResponse,
    actual: &pb::RangeResponse,
) -> Result<(), String> {
    if model.count != actual.count {
        return Err(format!(
            "has count {}, expected {}",
            actual.count, model.count
        ));
    }
    if model.more != actual.more {
        return Err(format!(
            "has more = {}, expected {}",
            actual.more, model.more
        ));
    }
    if !kvs_agree(request, &model.kvs, &actual.kvs, model.more) {
        return Err(format!(
            "has {}, expected {}",
            format_kvs(&actual.kvs),
            format_kvs(&model.kvs)
        ));
    }
    Ok(())
}

fn kvs_agree(
    request: &pb::RangeRequest,
    model: &[KeyValue],
    actual: &[KeyValue],
    cut: bool,
) -> bool {
    let plain = |kvs: &[KeyValue]| -> Vec<KeyValue> {
        let mut kvs = kvs.to_vec();
        if request.keys_only {
            for kv in &mut kvs {
                kv.lease = 0;
            }
        }
        kvs
    };
    let (model, actual) = (plain(model), plain(actual));
    if model == actual {
        return true;
    }
    // Values that the response omits cannot be compared.
    let ties =
        request.sort_target() != SortTarget::Key && !(request.keys_only && by_value(request));
    if !ties || model.len() != actual.len() {
        return false;
    }
    let keys = sort_keys(request, &model);
    if keys != sort_keys(request, &actual) {
        return false;
    }
    // Which of several tied keys the limit cuts off is unspecified.
    let last = keys.last();
    let within = |kvs: &[KeyValue]| -> Vec<KeyValue> {
        let mut kept: Vec<KeyValue> = std::iter::zip(kvs, &keys)
            .filter(|(_, key)| !cut || Some(*key) != last)
            .map(|(kv, _)| kv.clone())
            .collect();
        kept.sort_by(|a, b| a.key.cmp(&b.key));
        kept
    };
    within(&model) == within(&actual)
}

fn by_value(request: &pb::RangeRequest) -> bool {
    request.sort_target() == SortTarget::Value
}

/// Compares a put response with the model's.
pub fn put(model: &pb::PutResponse, actual: &pb::PutResponse) -> Result<(), String> {
    if model.prev_kv == actual.prev_kv {
        return Ok(());
    }
    Err(format!(
        "has the previous value {}, expected {}",
        format_optional_kv(actual.prev_kv.as_ref()),
        format_optional_kv(model.prev_kv.as_ref())
    ))
}

/// Compares a delete response with the model's.
pub fn delete_range(
    model: &pb::DeleteRangeResponse,
    actual: &pb::DeleteRangeResponse,
) -> Result<(), String> {
    if model.deleted != actual.deleted {
        return Err(format!(
            "reports {} deleted keys, expected {}",
            actual.deleted, model.deleted
        ));
    }
    if model.prev_kvs != actual.prev_kvs {
        return Err(format!(
            "has the previous values {}, expected {}",
            format_kvs(&actual.prev_kvs),
            format_kvs(&model.prev_kvs)
        ));
    }
    Ok(())
}

/// Compares a transaction response with the model's.
pub fn txn(
    request: &pb::TxnRequest,
    model: &pb::TxnResponse,
    actual: &pb::TxnResponse,
) -> Result<(), String> {
    if model.succeeded != actual.succeeded {
        return Err(format!(
            "took the {} branch, expected the {} branch",
            word(actual.succeeded),
            word(model.succeeded)
        ));
    }
    if model.responses.len() != actual.responses.len() {
        return Err(format!(
            "has {} responses, expected {}",
            actual.responses.len(),
            model.responses.len()
        ));
    }
    let ops = executed_ops(request, actual).zip(&model.responses);
    for (number, ((op, actual), model)) in ops.enumerate() {
        let agreed = match (&op.request, &model.response, &actual.response) {
            (
                Some(Op::RequestRange(request)),
                Some(OpResponse::ResponseRange(model)),
                Some(OpResponse::ResponseRange(actual)),
            ) => range(request, model, actual),
            (
                Some(Op::RequestPut(_)),
                Some(OpResponse::ResponsePut(model)),
                Some(OpResponse::ResponsePut(actual)),
            ) => put(model, actual),
            (
                Some(Op::RequestDeleteRange(_)),
                Some(OpResponse::ResponseDeleteRange(model)),
                Some(OpResponse::ResponseDeleteRange(actual)),
            ) => delete_range(model, actual),
            (
                Some(Op::RequestTxn(request)),
                Some(OpResponse::ResponseTxn(model)),
                Some(OpResponse::ResponseTxn(actual)),
            ) => txn(request, model, actual),
            _ => Err("has a response type that does not match the request".into()),
        };
        agreed.map_err(|how| format!("has a result for its operation {number} that {how}"))?;
    }
    Ok(())
}

fn word(succeeded: bool) -> &'static str {
    if succeeded { "success" } else { "failure" }
}

/// Compares any key-value response with the model's.
pub fn compare_response(
    request: &Request,
    model: &Response,
    actual: &Response,
) -> Result<(), String> {
    match (request, model, actual) {
        (Request::Range(request), Response::Range(model), Response::Range(actual)) => {
            range(request, model, actual)
        }
        (Request::Put(_), Response::Put(model), Response::Put(actual)) => put(model, actual),
        (Request::DeleteRange(_), Response::DeleteRange(model), Response::DeleteRange(actual)) => {
            delete_range(model, actual)
        }
        (Request::Txn(request), Response::Txn(model), Response::Txn(actual)) => {
            txn(request, model, actual)
        }
        _ => Err("has a response type that does not match the request".into()),
    }
}
