//! Selects the fields of a request or response that an audit record shows.

use batond_base::telemetry::audit::bounded;
use bytes::Bytes;
use prost_reflect::{
    DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, ReflectMessage, Value,
};
use serde_json::Value as Json;

/// The strings, bytes and nested messages that are shown. Any other may hold a secret or a value. Numbers, booleans and enums
/// are always shown.
#[rustfmt::skip]
const SHOWN: &[&str] = &[
    "config", "cron", "election", "group", "id", "ids", "key", "latch", "lock", "member", "name", "names", "once", "options",
    "peerURLs", "perm", "policy", "prefix", "queue", "range_end", "role", "schedule", "semaphore", "service", "time_zone", "unset",
    "user", "version", "worker",
];
/// IDs of members and leases, which `batonctl` prints in hexadecimal.
const HEXADECIMAL: &[&str] = &["ID", "memberID", "session", "targetID"];
/// Maximum number of items shown of a list.
const ITEMS_MAX: usize = 10;

/// Returns the fields to show of an encoded message, or null if it is malformed.
pub(super) fn of(kind: MessageDescriptor, message: Bytes) -> Json {
    DynamicMessage::decode(kind, message).map_or(Json::Null, |message| object(&message))
}

fn object(message: &DynamicMessage) -> Json {
    let kind = message.descriptor();
    let shown = kind.fields().filter(|field| match field.kind() {
        Kind::String | Kind::Bytes | Kind::Message(_) => {
            message.has_field(field) && SHOWN.contains(&field.name())
        }
        _ => message.has_field(field) || !field.supports_presence(),
    });
    shown
        .map(|field| {
            (
                field.name().to_owned(),
                json(&field, &message.get_field(&field)),
            )
        })
        .collect()
}

fn json(field: &FieldDescriptor, value: &Value) -> Json {
    match value {
        Value::I64(id) if HEXADECIMAL.contains(&field.name()) => format!("{id:016x}").into(),
        Value::U64(id) if HEXADECIMAL.contains(&field.name()) => format!("{id:x}").into(),
        Value::Bool(it) => (*it).into(),
        Value::I32(it) => (*it).into(),
        Value::I64(it) => (*it).into(),
        Value::U32(it) => (*it).into(),
        Value::U64(it) => (*it).into(),
        Value::F32(it) => (*it).into(),
        Value::F64(it) => (*it).into(),
        Value::String(text) => bounded(text).into(),
        Value::Bytes(bytes) => bounded(&String::from_utf8_lossy(bytes)).into(),
        Value::EnumNumber(number) => {
            let known = field.kind().as_enum().and_then(|it| it.get_value(*number));
            known.map_or_else(|| Json::from(*number), |it| it.name().into())
        }
        Value::Message(message) => object(message),
        Value::List(items) => {
            let more = (items.len() > ITEMS_MAX)
                .then(|| Json::from(format!("… {} more", items.len() - ITEMS_MAX)));
            items
                .iter()
                .take(ITEMS_MAX)
                .map(|item| json(field, item))
                .chain(more)
                .collect()
        }
        Value::Map(_) => Json::Null,
    }
}
