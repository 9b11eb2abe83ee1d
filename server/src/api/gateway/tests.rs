//! Tests of the gateway's JSON mapping and request parsing.

use baton_test_cluster::inputs::inputs;
use prost::Message;
use prost_reflect::{Kind, MapKey, MessageDescriptor, Value};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};

use super::*;

#[test]
fn messages_round_trip_through_json() {
    let mut random = SmallRng::seed_from_u64(11);
    for method in methods().values() {
        for kind in [method.input(), method.output()] {
            for _ in 0..50 {
                let message = any(&kind, 4, &mut random);
                let text = json::write(&message).unwrap();
                let read = json::parse(&text, kind.clone()).unwrap();
                let text = String::from_utf8_lossy(&text);
                assert_eq!(read.encode_to_vec(), message.encode_to_vec(), "{text}");
            }
        }
    }
}

/// Generates a message with a random subset of its fields, nested at most `depth` levels.
fn any(kind: &MessageDescriptor, depth: usize, random: &mut SmallRng) -> DynamicMessage {
    let mut message = DynamicMessage::new(kind.clone());
    for field in kind.fields() {
        if random.random() {
            let mut value = |kind: &Kind| any_value(kind, depth, random);
            let value = match field.kind() {
                Kind::Message(entry) if field.is_map() => {
                    let value = value(&entry.map_entry_value_field().kind());
                    Value::Map([(MapKey::String("é\"".to_owned()), value)].into())
                }
                kind if field.is_list() => Value::List(vec![value(&kind), value(&kind)]),
                kind => value(&kind),
            };
            message.set_field(&field, value);
        }
    }
    message
}

fn any_value(kind: &Kind, depth: usize, random: &mut SmallRng) -> Value {
    match kind {
        Kind::Bool => Value::Bool(random.random()),
        Kind::Int64 => Value::I64([0, 1, -1, i64::MIN, i64::MAX][random.random_range(0..5)]),
        Kind::Uint64 => Value::U64([0, 1, u64::MAX][random.random_range(0..3)]),
        Kind::Uint32 => Value::U32([0, 1, u32::MAX][random.random_range(0..3)]),
        Kind::String => Value::String(["", "\"\\\n", "\0é€😀"].choose(random).unwrap().to_string()),
        Kind::Bytes => {
            let length = random.random_range(0..5);
            Value::Bytes((0..length).map(|_| random.random::<u8>()).collect())
        }
        Kind::Enum(kind) => Value::EnumNumber(random.random_range(0..=kind.values().len() as i32)),
        Kind::Message(kind) if depth == 0 => Value::Message(DynamicMessage::new(kind.clone())),
        Kind::Message(kind) => Value::Message(any(kind, depth - 1, random)),
        other => panic!("{other:?} is new: give it some values"),
    }
}

#[test]
fn arbitrary_input_is_parsed_or_rejected() {
    let samples: [&[u8]; 4] = [
        br#"{"compare":[{"target":"CREATE","key":"Zm9v","createRevision":"0"}],"success":[{"request_put":{"key":"Zm9v"}}]}"#,
        br#"{"success":[{"request_range":{"key":"/w==","limit":5,"sort_order":1}}]} {"failure":[]}"#,
        br#"{"unknown":["}\"",{"a":null}],"success":null}"#,
        b"",
    ];
    for text in inputs(&samples, 3000) {
        fuzz::requests(&text);
    }
}

#[test]
fn a_parse_error_names_the_value_and_what_the_field_accepts() {
    let refused = |path: &str, text: &str| {
        let error = json::parse(text.as_bytes(), methods()[path].input()).unwrap_err();
        error.message().to_owned()
    };
    for (name, value) in [
        ("ttl_ms", "4294967296"),
        ("ttlMs", "-1"),
        ("ttl_ms", "1.5"),
        ("ttl_ms", r#""10s""#),
    ] {
        assert_eq!(
            refused("/v1/hold", &format!(r#"{{"{name}":{value}}}"#)),
            format!("{name}: invalid value {value}: expected an integer from 0 to 4294967295")
        );
    }
    assert_eq!(
        refused("/v1/hold", r#"{"also":"b"}"#),
        r#"also: invalid value "b": expected an array"#
    );
    assert_eq!(
        refused(
            "/v3/kv/txn",
            r#"{"success":[{"request_range":{"sort_order":true}}]}"#
        ),
        r#"success[0].request_range.sort_order: invalid value true: expected one of NONE, ASCEND, DESCEND"#
    );
}

#[test]
fn a_parse_error_names_the_field() {
    let txn = methods()["/v3/kv/txn"].input();
    let refused = |text: &str| {
        json::parse(text.as_bytes(), txn.clone())
            .unwrap_err()
            .message()
            .to_owned()
    };
    let refusal = refused(r#"{"success":[{},{"request_put":{"key":"no base64"}}]}"#);
    assert!(
        refusal.starts_with("success[1].request_put.key: invalid base64"),
        "{refusal}"
    );
    let refusal = refused(r#"{"success":[{"request_put":{},"request_range":{}}]}"#);
    assert!(
        refusal.starts_with("success[0]: multiple fields provided for oneof"),
        "{refusal}"
    );
}

#[test]
fn a_deadline_without_a_unit_is_refused() {
    let mut headers = HeaderMap::new();
    headers.insert(TIMEOUT, HeaderValue::from_static("5S"));
    assert_eq!(metadata(&headers).unwrap()[TIMEOUT], "5S");
    headers.insert(TIMEOUT, HeaderValue::from_static("5"));
    let refusal = metadata(&headers).unwrap_err();
    assert!(
        refusal.message().starts_with("invalid grpc-timeout: \"5\""),
        "{refusal}"
    );
}
