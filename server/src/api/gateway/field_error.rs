//! Explains why a field of a JSON request has an invalid value, in terms of the values that the field accepts.

use std::fmt::Display;

use prost_reflect::{Kind, MessageDescriptor};
use serde::Deserialize;
use serde_json::{Deserializer, Value};
use serde_path_to_error::{Path, Segment};

/// Maximum number of characters of the invalid value that an error quotes.
const QUOTED_MAX: usize = 64;

/// Describes the value at `path` in the request `text`, and what was expected instead. Returns `None` where the parser's own
/// error is more precise.
pub(super) fn explain(text: &[u8], request: MessageDescriptor, path: &Path) -> Option<String> {
    let json = Value::deserialize(&mut Deserializer::from_slice(text)).ok()?;
    let (mut value, mut kind, mut is_list) = (&json, Kind::Message(request), false);
    for segment in path {
        match segment {
            Segment::Seq { index } => (value, is_list) = (value.get(index)?, false),
            Segment::Map { key } => {
                let message = kind.as_message()?;
                let field = match message.is_map_entry() {
                    true => message.map_entry_value_field(),
                    false => message
                        .get_field_by_name(key)
                        .or_else(|| message.get_field_by_json_name(key))?,
                };
                (value, kind, is_list) = (value.get(key)?, field.kind(), field.is_list());
            }
            Segment::Enum { .. } | Segment::Unknown => return None,
        }
    }
    let expected = match kind {
        _ if is_list => "an array".to_owned(),
        Kind::Message(_) if value.is_object() => return None,
        Kind::Bytes if value.is_string() => return None,
        kind => accepted(&kind),
    };
    let mut quoted = value.to_string();
    if let Some((end, _)) = quoted.char_indices().nth(QUOTED_MAX) {
        quoted.replace_range(end.., "...");
    }
    Some(format!("invalid value {quoted}: expected {expected}"))
}

/// Describes a parser error, with the remedy if its cause is a common one.
pub(super) fn explain_syntax(text: &[u8], error: &serde_json::Error) -> String {
    let error = error.to_string();
    match text {
        [0xef, 0xbb, 0xbf, ..] => "the body starts with a byte order mark: remove it".to_owned(),
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => "the body is UTF-16: convert it to UTF-8".to_owned(),
        _ if error.starts_with("control character") => format!(
            "{error}: write a line break as \\n and a tab as \\t, and encode bytes with `base64 -w0`"
        ),
        _ => error,
    }
}

/// Describes the values that a field of this kind accepts.
pub(super) fn accepted(kind: &Kind) -> String {
    fn integer(min: impl Display, max: impl Display) -> String {
        format!("an integer from {min} to {max}")
    }
    match kind {
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => integer(i32::MIN, i32::MAX),
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => integer(i64::MIN, i64::MAX),
        Kind::Uint32 | Kind::Fixed32 => integer(0, u32::MAX),
        Kind::Uint64 | Kind::Fixed64 => integer(0, u64::MAX),
        Kind::Double | Kind::Float => "a number".to_owned(),
        Kind::Bool => "true or false".to_owned(),
        Kind::String => "a string".to_owned(),
        Kind::Bytes => "a base64-encoded string".to_owned(),
        Kind::Message(_) => "an object".to_owned(),
        Kind::Enum(values) => {
            let names: Vec<_> = values.values().map(|v| v.name().to_owned()).collect();
            format!("one of {}", names.join(", "))
        }
    }
}
