//! Field validation on `/v1`, modelled on that of Kubernetes: unknown and duplicate fields are reported in `Warning` headers,
//! rejected or ignored, as the `fieldValidation` query parameter says.
//!
//! `/v3` ignores such fields, as etcd does.

use bytes::Bytes;
use http::HeaderMap;
use http::Uri;
use http::header::{ACCESS_CONTROL_EXPOSE_HEADERS, HeaderValue, WARNING};
use prost_reflect::{DynamicMessage, MessageDescriptor};
use tonic::Status;

use super::{field_scan, json};

/// The treatment of unknown and duplicate fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Validation {
    /// The request is for etcd's API.
    Etcd,
    Ignore,
    Warn,
    Strict,
}

impl Validation {
    /// Returns the mode that a request's path and query select.
    pub(super) fn of(uri: &Uri) -> Result<Self, Status> {
        if !uri.path().starts_with("/v1/") {
            return Ok(Self::Etcd);
        }
        let mut parameters = uri.query().unwrap_or_default().split('&');
        let mode = parameters.find_map(|parameter| {
            let (name, value) = parameter.split_once('=')?;
            matches!(name, "fieldValidation" | "field_validation").then_some(value)
        });
        match mode {
            None | Some("") => Ok(Self::Warn),
            Some(mode) if mode.eq_ignore_ascii_case("warn") => Ok(Self::Warn),
            Some(mode) if mode.eq_ignore_ascii_case("strict") => Ok(Self::Strict),
            Some(mode) if mode.eq_ignore_ascii_case("ignore") => Ok(Self::Ignore),
            Some(mode) => Err(Status::invalid_argument(format!(
                "fieldValidation: invalid value {mode:?}: expected one of Warn, Strict, Ignore"
            ))),
        }
    }

    /// Parses a request. Sets `warnings` even if parsing fails.
    pub(super) fn parse(
        self,
        text: &[u8],
        kind: MessageDescriptor,
        warnings: &mut Warnings,
    ) -> Result<DynamicMessage, Status> {
        if self == Self::Etcd {
            return json::parse(text, kind);
        }
        let text = text.strip_prefix(json::UTF8_BOM).unwrap_or(text);
        let report = field_scan::scan(text, &kind);
        let message = match report.needs_normalizing {
            true => json::parse_normalized(text, kind, json::Leniency::V1),
            false => json::parse(text, kind),
        };
        if self == Self::Warn {
            warnings.0.clone_from(&report.findings);
        }
        let message = message?;
        let refusal = match self {
            _ if report.invalid_enum.is_some() => report.invalid_enum,
            Self::Strict if !report.findings.is_empty() => Some(format!(
                "strict field validation failed: {}",
                report.findings.join("; ")
            )),
            Self::Warn => report.missing_content,
            _ => None,
        };
        refusal.map_or(Ok(message), |text| Err(Status::invalid_argument(text)))
    }
}

/// The warnings about one request. Each is printable ASCII.
#[derive(Debug, Default)]
pub(super) struct Warnings(pub(super) Vec<String>);

impl Warnings {
    /// Adds one header per warning, with the code 299 ("miscellaneous persistent warning") of RFC 7234.
    pub(super) fn add_to(&self, headers: &mut HeaderMap) {
        for warning in &self.0 {
            let quoted = warning.replace('\\', "\\\\").replace('"', "\\\"");
            if let Ok(value) = HeaderValue::try_from(format!("299 - \"{quoted}\"")) {
                headers.append(WARNING, value);
            }
        }
        if !self.0.is_empty() {
            let warning = HeaderValue::from_name(WARNING);
            headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, warning);
        }
    }

    /// Adds any warnings as a field of the JSON object `response`, for a call without headers of its own: in a WebSocket or a batch.
    pub(super) fn add_to_object(&self, response: Bytes) -> Bytes {
        if self.0.is_empty() {
            return response;
        }
        let warnings = serde_json::Value::from(self.0.clone());
        let fields = response.strip_prefix(b"{").unwrap_or(&response);
        let comma = if fields == b"}" { "" } else { "," };
        [
            format!("{{\"warnings\":{warnings}{comma}").as_bytes(),
            fields,
        ]
        .concat()
        .into()
    }
}
