//! Batches: several calls of one RPC in one HTTP request, at the RPC's path followed by `/batch`.
//!
//! A batch is only a transport. Each call is authorized, admitted, deduplicated and committed as if it had arrived alone, so a client
//! may retry it alone or in another batch. An error for the whole request means that no call has started.

use std::borrow::Cow;

use bytes::Bytes;
use futures_util::future::join_all;
use futures_util::stream;
use http::{HeaderMap, HeaderValue, StatusCode, request};
use prost_reflect::{DynamicMessage, MethodDescriptor};
use serde::Deserialize;
use serde_json::value::RawValue;
use tonic::Status;

use super::validation::{Validation, Warnings};
use super::{Gateway, json};
use crate::api::http::{CallError, HttpResponse, RequestBody, build_response};
use crate::rpc::metadata::REQUEST_ID;
use crate::telemetry::audit::Origin;

/// Follows the path of the RPC.
pub(super) const SUFFIX: &str = "/batch";
/// Maximum number of calls. Starting them occupies the serving thread for a few milliseconds.
const CALLS_MAX: usize = 256;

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
    method: &MethodDescriptor,
    request: &request::Parts,
    body: RequestBody,
) -> Result<HttpResponse, CallError> {
    let metadata = super::metadata(&request.headers)?;
    if metadata.contains_key(REQUEST_ID) {
        let why = "a batch must not have a request ID header: set `request_id` in each call";
        return Err(Status::invalid_argument(why).into());
    }
    let validation = Validation::of(&request.uri)?;
    let origin = body.origin();
    let text = body.read(gateway.json_bytes_max).await?;
    let calls = parse(&text)?.into_iter().map(|call| {
        let metadata = metadata.clone();
        async move {
            let mut warnings = Warnings::default();
            let text = call.request.get().as_bytes();
            let result = match validation.parse(text, method.input(), &mut warnings) {
                Ok(message) => {
                    run(gateway, method, origin, metadata, &call.request_id, message).await
                }
                Err(refusal) => Err(refusal),
            };
            warnings.add_to_object(super::text(result, true))
        }
    });
    let results = join_all(calls).await.join(&b',');
    let text = [&b"{\"results\":["[..], &results, b"]}"].concat();
    Ok(build_response(StatusCode::OK, "application/json", text))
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

async fn run(
    gateway: &Gateway,
    method: &MethodDescriptor,
    origin: Origin,
    mut metadata: HeaderMap,
    request_id: &str,
    message: DynamicMessage,
) -> Result<Bytes, Status> {
    if !request_id.is_empty() {
        let invalid =
            |_| Status::invalid_argument("`request_id` must not contain control characters");
        let id = HeaderValue::from_str(request_id).map_err(invalid)?;
        metadata.insert(REQUEST_ID, id);
    }
    let messages = stream::iter([Ok(message)]);
    let mut responses = gateway.call(method, origin, metadata, messages).await?;
    // Reads the final status, without which the call would count as cancelled.
    responses.rest.message().await?;
    Ok(responses.first.unwrap_or_default())
}
