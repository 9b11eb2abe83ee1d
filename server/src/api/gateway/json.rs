//! Protobuf JSON mapping as in etcd: `.proto` field names, 64-bit integers as strings, bytes in Base64.
//! Input may also use camelCase names, unquoted integers and either Base64 alphabet, with or without line breaks.

use bytes::Bytes;
use prost_reflect::{
    DeserializeOptions, DynamicMessage, EnumDescriptor, EnumValueDescriptor, FieldDescriptor, Kind,
    MessageDescriptor, SerializeOptions,
};
use serde::Deserialize;
use serde_json::{Deserializer, Serializer, Value};
use serde_path_to_error::{Segment, Track};
use tonic::Status;

use super::field_error;

const READING: DeserializeOptions = DeserializeOptions::new().deny_unknown_fields(false);
const WRITING: SerializeOptions = SerializeOptions::new().use_proto_field_name(true);
pub(super) const UTF8_BOM: &[u8] = b"\xef\xbb\xbf";

/// The variations of the input that [`parse_normalized`] accepts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Leniency {
    /// Line breaks in Base64, which Go's decoder skips.
    Etcd,
    /// Also enum names in any case.
    V1,
}

/// Parses the message at the start of `text`. Empty input yields an empty message, as in etcd.
pub(super) fn parse(text: &[u8], kind: MessageDescriptor) -> Result<DynamicMessage, Status> {
    if text.trim_ascii().is_empty() {
        return Ok(DynamicMessage::new(kind));
    }
    let mut json = Deserializer::from_slice(text);
    match DynamicMessage::deserialize_with_options(kind.clone(), &mut json, &READING) {
        Ok(message) => Ok(message),
        Err(error) if error.to_string().starts_with("invalid base64") => {
            parse_normalized(text, kind, Leniency::Etcd)
        }
        Err(_) => parse_tracked(text, kind),
    }
}

/// Like [`parse`], but slower and more lenient. Of fields with the same name, the last one counts.
pub(super) fn parse_normalized(
    text: &[u8],
    kind: MessageDescriptor,
    leniency: Leniency,
) -> Result<DynamicMessage, Status> {
    let Ok(mut json) = Value::deserialize(&mut Deserializer::from_slice(text)) else {
        return parse_tracked(text, kind);
    };
    normalize(&mut json, &Kind::Message(kind.clone()), leniency);
    parse_tracked(json.to_string().as_bytes(), kind)
}

fn normalize(json: &mut Value, kind: &Kind, leniency: Leniency) {
    match (json, kind) {
        (Value::Array(elements), kind) => {
            for element in elements {
                normalize(element, kind, leniency);
            }
        }
        (Value::Object(fields), Kind::Message(message)) => {
            for (name, value) in fields {
                if let Some(field) = field(message, name) {
                    normalize(value, &field.kind(), leniency);
                }
            }
        }
        (Value::String(base64), Kind::Bytes) => base64.retain(|it| !matches!(it, '\r' | '\n')),
        (Value::String(name), Kind::Enum(kind)) if leniency == Leniency::V1 => {
            if let Some(value) = enum_value(kind, name) {
                value.name().clone_into(name);
            }
        }
        _ => {}
    }
}

/// Parses while tracking the path of the current field, so that an error can name the field.
fn parse_tracked(text: &[u8], kind: MessageDescriptor) -> Result<DynamicMessage, Status> {
    let mut json = Deserializer::from_slice(text);
    let mut track = Track::new();
    let json = serde_path_to_error::Deserializer::new(&mut json, &mut track);
    let message = DynamicMessage::deserialize_with_options(kind.clone(), json, &READING);
    message.map_err(|error| {
        let path = track.path();
        // An error before the first field has no field path.
        let is_in_field = path.iter().any(|part| !matches!(part, Segment::Unknown));
        let reason = field_error::explain_syntax(text, &error);
        Status::invalid_argument(match is_in_field {
            true => {
                let reason = field_error::explain(text, kind, &path).unwrap_or(reason);
                format!("{path}: {reason}")
            }
            false => format!("invalid JSON request: {reason}"),
        })
    })
}

/// Looks up a field by its name in snake case or camel case.
pub(super) fn field(message: &MessageDescriptor, name: &str) -> Option<FieldDescriptor> {
    let field = message.get_field_by_name(name);
    field.or_else(|| message.get_field_by_json_name(name))
}

/// Looks up an enum value by its name in any case.
pub(super) fn enum_value(kind: &EnumDescriptor, name: &str) -> Option<EnumValueDescriptor> {
    kind.values()
        .find(|value| value.name().eq_ignore_ascii_case(name))
}

pub(super) fn write(message: &DynamicMessage) -> serde_json::Result<Bytes> {
    let mut text = Vec::new();
    message.serialize_with_options(&mut Serializer::new(&mut text), &WRITING)?;
    Ok(text.into())
}
