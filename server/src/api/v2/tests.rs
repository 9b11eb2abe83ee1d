//! Tests of the v2 API against the responses recorded in `rows.txt`.

use std::sync::Arc;

use baton_proto::log::command::Op;
use baton_proto::log::{Command, V2Expire};
use baton_state_machine::{Effect, Response, State};
use bytes::Bytes;
use futures_util::{FutureExt, StreamExt};
use http::StatusCode;

use super::error::{self, Refusal};
use super::form::Form;
use super::keys::Found;
use super::request::Request;
use super::rows::{Sent, rows};
use super::watchers::{WatchSpec, Watchers};
use super::{json, key_of, paths, under};

const SECOND: u64 = 1_000_000_000;

/// The v2 API without a server, on a manual clock.
#[derive(Default)]
struct FakeApi {
    state: State,
    watchers: Arc<Watchers>,
    /// Nanoseconds since the Unix epoch.
    time: u64,
}

impl FakeApi {
    fn apply(&mut self, op: Op) -> Response {
        let command = Command {
            op: Some(op),
            ..Command::default()
        };
        let applied = self.state.apply(1, &command, None);
        self.watchers.effects(&applied.effects);
        applied.outcome.expect("the entry is not rejected")
    }

    fn handle(&mut self, sent: &Sent, then: &[Sent]) -> Found {
        let result = self.try_handle(sent, then);
        result.unwrap_or_else(|refusal| Found::refused(&refusal))
    }

    fn try_handle(&mut self, sent: &Sent, then: &[Sent]) -> Result<Found, Refusal> {
        let request = http::Request::builder().uri(&sent.target);
        let request = request.method(sent.method).body(()).expect("a request");
        let (request, ()) = request.into_parts();
        let path = paths::read(&request).expect("a canonical path");
        let key = key_of(under("/v2/keys", &path).expect("a key"));
        let body = if sent.is_form { sent.body } else { "" };
        let query = request.uri.query().unwrap_or_default();
        let form = Form::read(body.as_bytes(), query.as_bytes())?;
        match Request::read(&request.method, key.clone(), &form, self.time)? {
            Request::Get { is_recursive, .. } => Ok(Found {
                status: StatusCode::OK,
                index: self.state.v2().index(),
                text: json::listing(&self.state.v2().list(&key, is_recursive)?, self.time),
            }),
            Request::Watch {
                is_recursive,
                is_stream,
                from,
            } => {
                let spec = WatchSpec {
                    key,
                    is_recursive,
                    is_stream,
                    from,
                };
                let index = self.state.v2().index();
                let events = self.watchers.watch(self.state.v2(), &spec)?;
                for sent in then {
                    self.handle(sent, &[]);
                }
                let mut events = Box::pin(events);
                let mut text = Vec::new();
                while let Some(Some(event)) = events.next().now_or_never() {
                    text.extend(json::event(&event, false));
                }
                Ok(Found {
                    status: StatusCode::OK,
                    index,
                    text,
                })
            }
            Request::Change { change, is_quiet } => match self.apply(Op::V2Change(change)) {
                Response::V2Change(event) => {
                    let event = event?;
                    Ok(Found::changed(&event, is_quiet))
                }
                other => panic!("{other:?}"),
            },
        }
    }
}

/// Expands the shorthand of `rows.txt` into the expected JSON.
struct Shorthand<'a> {
    rest: &'a str,
    index: &'a str,
    time: u64,
}

impl<'a> Shorthand<'a> {
    fn take(&mut self, text: &str) -> bool {
        let rest = self.rest.strip_prefix(text);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn until(&mut self, is_end: impl Fn(&str) -> bool) -> &'a str {
        let ends = self.rest.char_indices().map(|(at, _)| at);
        let end = ends
            .chain([self.rest.len()])
            .find(|at| is_end(&self.rest[*at..]));
        let (taken, rest) = self.rest.split_at(end.expect("an end"));
        self.rest = rest;
        taken
    }

    fn line(&mut self) -> String {
        if self.take("E") {
            let code = self.until(|rest| rest.starts_with(' '));
            let cause = match self.rest.trim_start() {
                "(no cause)" => String::new(),
                cause => format!(",\"cause\":\"{}\"", cause.replace('"', "\\\"")),
            };
            let message = error::message(code.parse().expect("a code"));
            let index = self.index;
            return format!(
                "{{\"errorCode\":{code},\"message\":\"{message}\"{cause},\"index\":{index}}}\n"
            );
        }
        let action = self.until(|rest| rest.is_empty() || rest.starts_with(' '));
        let mut line = format!("{{\"action\":\"{action}\"");
        if self.take(" ") {
            line += &format!(",\"node\":{}", self.node());
        }
        if self.take(" ← ") {
            line += &format!(",\"prevNode\":{}", self.node());
        }
        line + "}\n"
    }

    fn node(&mut self) -> String {
        let is_directory = |rest: &str| {
            let behind = rest.strip_prefix('/');
            behind.is_some_and(|rest| rest.is_empty() || rest.starts_with([' ', '[']))
        };
        let is_end = |rest: &str| {
            let ends = ["=\"", " @", " ~"];
            rest.is_empty() || is_directory(rest) || ends.iter().any(|end| rest.starts_with(end))
        };
        let mut fields = Vec::new();
        let key = self.until(is_end);
        if !key.is_empty() {
            fields.push(format!("\"key\":\"{key}\""));
        }
        if self.take("=\"") {
            let value = self.until(|rest| rest.starts_with("\" ") || rest == "\"");
            let value = value.replace('<', "\\u003c").replace('>', "\\u003e");
            fields.push(format!("\"value\":\"{}\"", value.replace('&', "\\u0026")));
            self.take("\"");
        }
        let mut nodes = Vec::new();
        if self.take("/") {
            fields.push("\"dir\":true".to_owned());
            if self.take("[") {
                while !self.take("]") {
                    nodes.push(self.node());
                    self.take(", ");
                }
            }
        }
        let number = |rest: &str| !rest.starts_with(|next: char| next.is_ascii_digit());
        if self.take(" ~") {
            let ttl = self.until(number);
            let seconds: u64 = ttl.parse().expect("a TTL");
            let end = json::time_text(self.time + seconds * SECOND);
            fields.push(format!("\"expiration\":\"{end}\",\"ttl\":{ttl}"));
        }
        if !nodes.is_empty() {
            fields.push(format!("\"nodes\":[{}]", nodes.join(",")));
        }
        if self.take(" @") {
            let modified = self.until(number);
            let created = match self.take("/") {
                true => self.until(number),
                false => modified,
            };
            fields.push(format!(
                "\"modifiedIndex\":{modified},\"createdIndex\":{created}"
            ));
        }
        format!("{{{}}}", fields.join(","))
    }
}

#[test]
fn responses_match_etcd() {
    let mut api = FakeApi {
        time: 1_700_000_000 * SECOND + 120_000_000,
        ..FakeApi::default()
    };
    for row in rows() {
        if row.pause > 0 {
            api.time += row.pause * SECOND;
            let time = api.time;
            api.apply(Op::V2Expire(V2Expire { time }));
        }
        for _ in 1..row.times {
            api.handle(&row.sent, &[]);
        }
        let found = api.handle(&row.sent, &row.then);
        let Some([status, index, body]) = row.expected else {
            continue;
        };
        let lines = body.split("; ").map(|rest| {
            let time = api.time;
            Shorthand { rest, index, time }.line()
        });
        let text = String::from_utf8(found.text).expect("UTF-8");
        let what = format!("{} {} {}", row.sent.method, row.sent.target, row.sent.body);
        assert_eq!(text, lines.collect::<String>(), "{what}");
        let found = (found.status.as_str(), found.index.to_string());
        assert_eq!(found, (status, index.to_owned()), "{what}");
    }
    api.state.check_invariants().expect("invariants hold");
}

#[test]
fn string_quoting_matches_go() {
    let mut text = String::new();
    json::quote(b"\x08\x0c\x1f\x7f\xe2\x80\xa8 \xe4\xbd\xff/'", &mut text);
    let expected = "\"\\u0008\\u000c\\u001f\x7f\\u2028 \\ufffd\\ufffd\\ufffd/'\"";
    assert_eq!(text, expected);
}

#[test]
fn timestamps_omit_trailing_zeros() {
    for (nanos, text) in [
        (0, "1970-01-01T00:00:00Z"),
        (1_582_979_696_120_000_000, "2020-02-29T12:34:56.12Z"),
        (u64::MAX, "2554-07-21T23:34:33.709551615Z"),
    ] {
        assert_eq!(json::time_text(nanos), text);
    }
}

#[test]
fn a_non_canonical_path_is_redirected() {
    let location = |uri: &str| {
        let request = http::Request::get(uri).body(()).expect("a request");
        let moved = paths::read(&request.into_parts().0).expect_err("a redirect");
        let location = moved.headers().get("location");
        (
            moved.status().as_u16(),
            location.map(|location| location.to_str().expect("ASCII").to_owned()),
        )
    };
    for (uri, short) in [
        ("/v2/keys//x?a=b", "/v2/keys/x?a=b"),
        ("/v2/keys/a%2F%2Fb%20c/", "/v2/keys/a/b%20c/"),
        ("/v2/keys/../../..", "/"),
        ("/v2/./keys", "/v2/keys"),
    ] {
        assert_eq!(location(uri), (301, Some(short.to_owned())), "{uri}");
    }
    assert_eq!(location("/v2/keys/%zz"), (400, None));
}

/// Covers a stream that is never read, and one whose history was replaced.
#[test]
fn a_stream_that_would_miss_events_ends() {
    let mut api = FakeApi::default();
    let spec = WatchSpec {
        key: Bytes::new(),
        is_recursive: true,
        is_stream: true,
        from: 0,
    };
    let put = Sent {
        method: "PUT",
        target: "/v2/keys/a".to_owned(),
        body: "",
        is_form: false,
    };
    let watch = |api: &FakeApi| {
        let events = api.watchers.watch(api.state.v2(), &spec);
        events.expect("events").count()
    };
    let behind = watch(&api);
    for _ in 0..101 {
        api.handle(&put, &[]);
    }
    assert_eq!(behind.now_or_never(), Some(100));
    let replaced = watch(&api);
    api.handle(&put, &[]);
    api.watchers.effects(&[Effect::V2Replaced]);
    assert_eq!(replaced.now_or_never(), Some(1));
    assert_eq!(api.watchers.count(), 0);
}
