//! Compares a response with the model's prediction.
//!
//! Ignores nested response headers, the lease field in a keys-only range (servers differ), and the order of keys that tie on
//! the sort target.

use baton_proto::etcdserverpb as pb;
use baton_proto::mvccpb::KeyValue;
use pb::range_request::SortTarget;
use pb::request_op::Request as Op;
use pb::response_op::Response as OpAnswer;

use crate::history::{Answer, Request, executed_ops};
use crate::model::sort_keys;

/// Formats a key-value pair.
pub fn told(kv: &KeyValue) -> String {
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

fn all_told(kvs: &[KeyValue]) -> String {
    let told: Vec<String> = kvs.iter().map(told).collect();
    format!("[{}]", told.join(", "))
}

fn one_told(kv: Option<&KeyValue>) -> String {
    kv.map_or_else(|| "nothing".into(), told)
}

/// Compares a range response with the model's.
pub fn range(
    request: &pb::RangeRequest,
    model: &pb::RangeResponse,
    answer: &pb::RangeResponse,
) -> Result<(), String> {
    if model.count != answer.count {
        return Err(format!(
            "has count {}, expected {}",
            answer.count, model.count
        ));
    }
    if model.more != answer.more {
        return Err(format!(
            "has more = {}, expected {}",
            answer.more, model.more
        ));
    }
    if !kvs_agree(request, &model.kvs, &answer.kvs, model.more) {
        return Err(format!(
            "has {}, expected {}",
            all_told(&answer.kvs),
            all_told(&model.kvs)
        ));
    }
    Ok(())
}

fn kvs_agree(
    request: &pb::RangeRequest,
    model: &[KeyValue],
    answer: &[KeyValue],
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
    let (model, answer) = (plain(model), plain(answer));
    if model == answer {
        return true;
    }
    // Values that the response omits cannot be compared.
    let ties =
        request.sort_target() != SortTarget::Key && !(request.keys_only && by_value(request));
    if !ties || model.len() != answer.len() {
        return false;
    }
    let keys = sort_keys(request, &model);
    if keys != sort_keys(request, &answer) {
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
    within(&model) == within(&answer)
}

fn by_value(request: &pb::RangeRequest) -> bool {
    request.sort_target() == SortTarget::Value
}

/// Compares a put response with the model's.
pub fn put(model: &pb::PutResponse, answer: &pb::PutResponse) -> Result<(), String> {
    if model.prev_kv == answer.prev_kv {
        return Ok(());
    }
    Err(format!(
        "has the previous value {}, expected {}",
        one_told(answer.prev_kv.as_ref()),
        one_told(model.prev_kv.as_ref())
    ))
}

/// Compares a delete response with the model's.
pub fn delete_range(
    model: &pb::DeleteRangeResponse,
    answer: &pb::DeleteRangeResponse,
) -> Result<(), String> {
    if model.deleted != answer.deleted {
        return Err(format!(
            "reports {} deleted keys, expected {}",
            answer.deleted, model.deleted
        ));
    }
    if model.prev_kvs != answer.prev_kvs {
        return Err(format!(
            "has the previous values {}, expected {}",
            all_told(&answer.prev_kvs),
            all_told(&model.prev_kvs)
        ));
    }
    Ok(())
}

/// Compares a transaction response with the model's.
pub fn txn(
    request: &pb::TxnRequest,
    model: &pb::TxnResponse,
    answer: &pb::TxnResponse,
) -> Result<(), String> {
    if model.succeeded != answer.succeeded {
        return Err(format!(
            "took the {} branch, expected the {} branch",
            word(answer.succeeded),
            word(model.succeeded)
        ));
    }
    if model.responses.len() != answer.responses.len() {
        return Err(format!(
            "has {} responses, expected {}",
            answer.responses.len(),
            model.responses.len()
        ));
    }
    let ops = executed_ops(request, answer).zip(&model.responses);
    for (number, ((op, answer), model)) in ops.enumerate() {
        let agreed = match (&op.request, &model.response, &answer.response) {
            (
                Some(Op::RequestRange(request)),
                Some(OpAnswer::ResponseRange(model)),
                Some(OpAnswer::ResponseRange(answer)),
            ) => range(request, model, answer),
            (
                Some(Op::RequestPut(_)),
                Some(OpAnswer::ResponsePut(model)),
                Some(OpAnswer::ResponsePut(answer)),
            ) => put(model, answer),
            (
                Some(Op::RequestDeleteRange(_)),
                Some(OpAnswer::ResponseDeleteRange(model)),
                Some(OpAnswer::ResponseDeleteRange(answer)),
            ) => delete_range(model, answer),
            (
                Some(Op::RequestTxn(request)),
                Some(OpAnswer::ResponseTxn(model)),
                Some(OpAnswer::ResponseTxn(answer)),
            ) => txn(request, model, answer),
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
pub fn answer(request: &Request, model: &Answer, answer: &Answer) -> Result<(), String> {
    match (request, model, answer) {
        (Request::Range(request), Answer::Range(model), Answer::Range(answer)) => {
            range(request, model, answer)
        }
        (Request::Put(_), Answer::Put(model), Answer::Put(answer)) => put(model, answer),
        (Request::DeleteRange(_), Answer::DeleteRange(model), Answer::DeleteRange(answer)) => {
            delete_range(model, answer)
        }
        (Request::Txn(request), Answer::Txn(model), Answer::Txn(answer)) => {
            txn(request, model, answer)
        }
        _ => Err("has a response type that does not match the request".into()),
    }
}
