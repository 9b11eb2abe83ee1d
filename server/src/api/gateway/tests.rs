//! Tests of the gateway's JSON mapping and request parsing.

use baton_test_cluster::inputs::inputs;
use http::Uri;
use prost::Message;
use prost_reflect::{DynamicMessage, Kind, MapKey, MessageDescriptor, Value};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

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

#[test]
fn a_transcoded_response_is_what_reflection_writes() {
    let mut random = SmallRng::seed_from_u64(12);
    for rpc in methods().into_values().map(Rpc::new) {
        for _ in 0..50 {
            let message = any(&rpc.descriptor.output(), 4, &mut random);
            let expected = json::write(&message).unwrap();
            assert_eq!(rpc.format(&message.encode_to_vec()).unwrap(), expected);
        }
    }
}

#[test]
fn a_transcoded_request_is_what_strict_reflection_parses() {
    let mut random = SmallRng::seed_from_u64(13);
    let values = r#"null true 0 -0 -1 1.0 4294967296 9223372036854775808 "" "+1" "-0" "QQ" "QR==" "skip" "REPLACE" [] [[]] ["a"]
        [null] [{}] {} {"":""} {"a":1} {"a":"1","a":"2"}"#;
    for kind in methods().values().map(MethodDescriptor::input) {
        let schema = transcode::Schema::of(&kind);
        let is_transcoded = |text: &str| {
            let Some(encoded) = schema.to_protobuf(text.as_bytes()) else {
                return false;
            };
            let expected =
                Validation::Strict.parse(text.as_bytes(), kind.clone(), &mut Warnings::default());
            let expected = expected.expect(text).encode_to_vec();
            let decode = |bytes: &[u8]| (DynamicMessage::decode(kind.clone(), bytes), bytes.len());
            assert_eq!(decode(&encoded), decode(&expected), "{text}");
            true
        };
        let mut fields = Vec::new();
        for field in kind.fields() {
            for name in [field.name(), field.json_name()] {
                fields.extend(
                    values
                        .split_whitespace()
                        .map(|value| format!("\"{name}\":{value}")),
                );
            }
        }
        fields.retain(|field| is_transcoded(&format!("{{{field}}}")));
        let mut regular = 0;
        for _ in 0..50 {
            let text = json::write(&any(&kind, 4, &mut random)).unwrap();
            let text = str::from_utf8(&text).unwrap();
            regular += usize::from(is_transcoded(text));
            // The extra field may repeat another, or its oneof.
            is_transcoded(&format!(
                "{{{},{}",
                fields.choose(&mut random).map_or("", String::as_str),
                &text[1..]
            ));
        }
        assert!(regular > 5, "{regular} of {}", kind.name());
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
    let samples: [&[u8]; 7] = [
        br#"{"compare":[{"target":"CREATE","key":"Zm9v","createRevision":"0"}],"success":[{"request_put":{"key":"Zm9v"}}]}"#,
        br#"{"success":[{"request_range":{"key":"/w==","limit":5,"sort_order":1}}]} {"failure":[]}"#,
        br#"{"unknown":["}\"",{"a":null}],"success":null}"#,
        br#"{"queue":"q","jobs":[{"payload":"a\r\n"},{"data":"QQ\n==","data":null,"delay":1}]}"#,
        br#"{"schedule":{"queue":"q","missed":"last","overlap":"never","\u00e9\"":[]}} {}"#,
        br#"{"service":"s","instance":{"status":"up","metadata":{"a":"1","a":"2"}}}"#,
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

/// Returns the parsed request as JSON or its error, and the warnings.
fn validated(path: &str, text: &str) -> (Result<String, String>, Vec<String>) {
    let uri: Uri = path.parse().unwrap();
    let (kind, mut warnings) = (methods()[uri.path()].input(), Warnings::default());
    let parsed = Validation::of(&uri).and_then(|it| it.parse(text.as_bytes(), kind, &mut warnings));
    let parsed = parsed.map(|it| String::from_utf8(json::write(&it).unwrap().into()).unwrap());
    (parsed.map_err(|it| it.message().to_owned()), warnings.0)
}

#[test]
fn field_validation_supports_every_v1_request() {
    fn check(kind: &MessageDescriptor) {
        for field in kind.fields() {
            assert!(field.number() < u128::BITS, "{}", field.full_name());
            if let Kind::Message(nested) = field.kind() {
                check(&nested);
            }
        }
    }
    let mut random = SmallRng::seed_from_u64(12);
    for (path, method) in methods()
        .iter()
        .filter(|(path, _)| path.starts_with("/v1/"))
    {
        assert!(!method.is_client_streaming(), "{path}");
        check(&method.input());
        let text = json::write(&any(&method.input(), 4, &mut random)).unwrap();
        let parsed = Validation::Strict.parse(&text, method.input(), &mut Warnings::default());
        assert!(parsed.is_ok(), "{path}: {parsed:?}");
    }
}

#[test]
fn whatever_has_no_effect_gets_a_warning() {
    #[rustfmt::skip]
    let cases = [
        ("/v1/queue/push", r#"{"text":"a","delay":1}"#, r#"unknown field "delay" (did you mean "delay_ms"?)"#),
        ("/v1/queue/push", r#"{"text":"","unique":1}"#, r#"unknown field "unique" (did you mean "key"?)"#),
        ("/v1/queue/push", r#"{"text":"a","trace":{"a":1}}"#, r#"unknown field "trace""#),
        ("/v1/queue/push", r#"{"text":"a","\r\né\"":1}"#, r#"unknown field "\r\n\u{e9}\"""#),
        ("/v1/queue/push", r#"{"delay_ms":1,"delayMs":2}"#, r#"duplicate field "delayMs""#),
        ("/v1/queue/push", r#"{"text":"a"} {"text":"b"}"#, "unexpected data after the first JSON object"),
        ("/v1/queue/push-all", r#"{"jobs":[{},{"text":"a","Group":"g"}]}"#, r#"unknown field "jobs[1].Group" (did you mean "group"?)"#),
        ("/v1/hold", r#"{"instance":{"metadata":{"a":"1","a":"2"}}}"#, r#"duplicate field "instance.metadata.a""#),
        ("/v1/hold", r#"{"name":"a"}"#, r#"unknown field "name""#),
        ("/v1/hold", r#"{"instance":{"status":"up"}}"#, r#"instance.status: invalid value "up": expected one of READY, DRAINING, FAILING"#),
    ];
    for (path, text, warning) in cases {
        let (parsed, warnings) = validated(path, text);
        assert_eq!((parsed.is_ok(), warnings), (true, vec![warning.into()]));
        let strict = validated(&format!("{path}?fieldValidation=Strict"), text);
        let refusal = format!("strict field validation failed: {warning}");
        assert_eq!(strict, (Err(refusal), Vec::new()));
        let ignored = validated(&format!("{path}?a&field_validation=ignore"), text);
        assert_eq!(ignored, (parsed, Vec::new()));
    }
}

#[test]
fn a_request_with_unknown_fields_and_no_content_is_refused() {
    let refusal = |path, text| validated(path, text).0.unwrap_err();
    assert_eq!(
        refusal("/v1/queue/push", r#"{"payload":"a","text":null}"#),
        r#"unknown field "payload" (did you mean "text"?): a request with unknown fields must set "text" or "data""#
    );
    #[rustfmt::skip]
    let cases = [
        ("/v1/queue/push-all", r#"{"jobs":[{"text":"a"},{"body":"b"}]}"#, r#"must set "jobs[1].text""#),
        ("/v1/queue/push-all", r#"{"items":[{"text":"a"}]}"#, r#"must set "jobs""#),
        ("/v1/schedule/set", r#"{"schedule":{"payload":"a"}}"#, r#"must set "schedule.text""#),
        ("/v1/once/complete", r#"{"result":"a"}"#, r#"must set "text""#),
        ("/v1/queue/purge", r#"{"state":"DEAD","states":[]}"#, r#"must set "states""#),
    ];
    for (path, text, rule) in cases {
        assert!(refusal(path, text).contains(rule), "{text}");
    }
    assert!(validated("/v1/queue/push", r#"{"queue":"q"}"#).0.is_ok());
}

#[test]
fn an_unknown_job_state_is_refused_in_every_mode() {
    let text = r#"{"states":["failed"]}"#;
    let (parsed, _) = validated("/v1/queue/purge?fieldValidation=Ignore", text);
    let refusal = parsed.unwrap_err();
    assert!(refusal.starts_with(r#"states[0]: invalid value "failed""#));
}

#[test]
fn ordinary_variations_of_a_request_are_accepted() {
    #[rustfmt::skip]
    let cases = [
        ("/v1/queue/push", "\u{feff}{\"text\":\"a\"}\r\n", r#"{"text":"a"}"#),
        ("/v1/queue/push", r#"{"text":"a","text":"b"}"#, r#"{"text":"b"}"#),
        ("/v1/queue/push", r#"{"data":"+/+/\r\nQQ==\n"}"#, r#"{"data":"+/+/QQ=="}"#),
        ("/v1/queue/push-all", r#"{"jobs":[{"data":"-_-_\nQQ"}]}"#, r#"{"jobs":[{"data":"+/+/QQ=="}]}"#),
        ("/v1/queue/purge", r#"{"states":["dead"]}"#, r#"{"states":["DEAD"]}"#),
        ("/v3/kv/put", r#"{"key":"QQ==\n"}"#, r#"{"key":"QQ=="}"#),
    ];
    for (path, text, expected) in cases {
        assert_eq!(validated(path, text).0.as_deref(), Ok(expected));
    }
}

#[test]
fn a_syntax_error_with_a_common_cause_names_the_remedy() {
    let (parsed, _) = validated("/v1/queue/push", "{\"data\":\"QUFB\nQQ==\"}");
    assert!(parsed.unwrap_err().contains("base64 -w0"));
    let kind = methods()["/v1/queue/push"].input();
    let refusal = json::parse(b"\xff\xfe{\0}\0", kind).unwrap_err();
    assert!(refusal.message().contains("UTF-16"));
}

#[test]
fn etcd_requests_are_not_validated() {
    let validated = validated(
        "/v3/kv/put?fieldValidation=Strict",
        r#"{"lease":1,"ttl":5}"#,
    );
    assert_eq!(validated, (Ok(r#"{"lease":"1"}"#.into()), Vec::new()));
}

#[test]
fn warnings_are_bounded_however_many_fields_are_unknown() {
    for name in ["", "\\\\", "é", "x"] {
        let fields = (0..1000).map(|n| format!("\"{}{n}\":0", name.repeat(100)));
        let text = format!("{{{}}}", fields.collect::<Vec<_>>().join(","));
        fuzz::requests(text.as_bytes());
    }
    let jobs = [r#"{"text":"a","trace":1}"#; 1000].join(",");
    let text = format!(r#"{{"jobs":[{jobs}],"color":1}}"#);
    let (_, warnings) = validated("/v1/queue/push-all", &text);
    let expected = [
        r#"unknown field "jobs[0].trace""#,
        r#"unknown field "color""#,
        "and 999 more",
    ];
    assert_eq!(warnings, expected);
}
