//! Batches: several calls of one RPC in one HTTP request, at the RPC's path followed by `/batch`.
//!
//! The calls share their authentication and their Raft entries. Each call is still authorized, admitted, deduplicated and applied as
//! if it had arrived alone, so a client may retry it alone or in another batch. An error for the whole request means that no call has
//! started.

use std::borrow::Cow;

use batond_base::core_thread::{self, pausable};
use batond_coordination::rpc::metadata::REQUEST_ID;
use futures_util::future::join_all;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, request};
use serde::Deserialize;
use serde_json::value::RawValue;
use tonic::Status;

use super::rpc::Rpc;
use super::validation::{Validation, Warnings};
use super::{Gateway, json};
use crate::api::http::{CallError, HttpResponse, RequestBody, build_response};

/// Follows the path of the RPC.
pub(super) const SUFFIX: &str = "/batch";
/// Maximum number of calls. Starting them occupies the serving thread for a few milliseconds.
const CALLS_MAX: usize = 256;
/// Maximum number of calls on the core thread. A larger batch has enough calls to share the cost of
/// a handoff.
const BRIEF_CALLS_MAX: usize = 16;
/// Typical size of a call's result.
const RESULT_BYTES: usize = 64;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Batch<'a> {
    #[serde(borrow)]
    calls: Vec<Call<'a>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Call<'a> {
    #[serde(borrow, default, alias = "requestId")]
    request_id: Cow<'a, str>,
    #[serde(borrow)]
    request: &'a RawValue,
}

/// Runs the calls concurrently, and responds with their results in the order of the request.
pub(super) async fn serve(
    gateway: &Gateway,
    rpc: &Rpc,
    request: &request::Parts,
    body: RequestBody,
) -> Result<HttpResponse, CallError> {
    let mut metadata = super::metadata(&request.headers)?;
    if metadata.contains_key(REQUEST_ID) {
        let why = "a batch must not have a request ID header: set `request_id` in each call";
        return Err(Status::invalid_argument(why).into());
    }
    let validation = Validation::of(&request.uri)?;
    let sender = gateway.direct.authenticator.sender(&metadata);
    let text = body.read_from(sender, gateway.json_bytes_max).await?;
    let mut calls = parse(&text)?;
    if calls.len() > BRIEF_CALLS_MAX {
        core_thread::leave().await;
    }
    // Holds mostly end in the order of their IDs. In reverse, only the first release has to raise its session's watermark.
    let is_reversed = rpc.descriptor.name() == "ReleaseHold";
    if is_reversed {
        calls.reverse();
    }
    let direct = rpc.direct.expect("every batchable RPC is direct");
    let context = pausable(gateway.direct.authenticate(direct, &mut metadata)).await;
    let (context, metadata) = (Some(&context), &metadata);
    let calls = calls.iter().map(|call| async move {
        let mut warnings = Warnings::default();
        let response = async {
            let message = rpc.parse(call.request.get().as_bytes(), validation, &mut warnings)?;
            let metadata = with_request_id(metadata.clone(), &call.request_id)?;
            let _permit = gateway.permits.acquire().await;
            let message = message.into();
            let (response, _) = gateway
                .direct
                .call(direct, context, metadata, message)
                .await?;
            Ok::<_, Status>(response)
        };
        let response = response.await;
        (response, warnings)
    });
    let mut results = pausable(gateway.direct.core.sharing_entries(join_all(calls))).await;
    if is_reversed {
        results.reverse();
    }
    let mut text = Vec::with_capacity((results.len() + 1) * RESULT_BYTES);
    text.extend_from_slice(b"{\"results\":[");
    for (index, (response, warnings)) in results.into_iter().enumerate() {
        text.extend((index > 0).then_some(b','));
        write_result(rpc, response, &warnings, &mut text);
    }
    text.extend_from_slice(b"]}");
    Ok(build_response(StatusCode::OK, "application/json", text))
}

/// Appends the result of one call. A regular response without warnings needs no buffer of its own.
fn write_result(
    rpc: &Rpc,
    response: Result<Vec<u8>, Status>,
    warnings: &Warnings,
    out: &mut Vec<u8>,
) {
    if let Ok(message) = &response
        && warnings.0.is_empty()
    {
        let start = out.len();
        out.extend_from_slice(b"{\"result\":");
        if rpc.response_schema().write_json(message, out).is_some() {
            out.push(b'}');
            return;
        }
        out.truncate(start);
    }
    let text = super::text(response.and_then(|message| rpc.format(&message)), true);
    out.extend_from_slice(&warnings.add_to_object(text));
}

fn parse(text: &[u8]) -> Result<Vec<Call<'_>>, Status> {
    let text = text.strip_prefix(json::UTF8_BOM).unwrap_or(text);
    let Batch { calls } = serde_json::from_slice(text)
        .map_err(|error| Status::invalid_argument(format!("invalid batch: {error}")))?;
    if calls.len() > CALLS_MAX {
        return Err(Status::invalid_argument(format!(
            "the batch has {} calls, but may have at most {CALLS_MAX}",
            calls.len()
        )));
    }
    Ok(calls)
}

fn with_request_id(mut metadata: HeaderMap, id: &str) -> Result<HeaderMap, Status> {
    if !id.is_empty() {
        let why = "`request_id` must not contain control characters";
        let id = HeaderValue::from_str(id).map_err(|_| Status::invalid_argument(why))?;
        metadata.insert(const { HeaderName::from_static(REQUEST_ID) }, id);
    }
    Ok(metadata)
}
