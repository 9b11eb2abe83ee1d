//! Regression tests for HTTP/2 denial-of-service advisories published against other servers.

use std::sync::atomic::{AtomicBool, Ordering};

use http_body_util::Empty;

use super::*;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const GOAWAY: u8 = 7;
const CONTINUATION: u8 = 9;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;
/// The fields of `GET http:/`.
const GET: &[u8] = b"\x82\x86\x84";
const ENHANCE_YOUR_CALM: u8 = 11;

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
    let head = [&length[1..], &[kind, flags], &stream.to_be_bytes()];
    [&head.concat(), payload].concat()
}

/// Sends all `frames` at once. Returns the server's GOAWAY error code, if any, and whether any request reached the handler.
async fn send_frames(frames: &[Vec<u8>]) -> (Option<u8>, bool) {
    let limiter = ConnectionLimiter::within(u64::MAX);
    let (mut handlers, _) = handlers(limiter.clone()).await;
    let is_handled = Arc::new(AtomicBool::new(false));
    let handled = Arc::clone(&is_handled);
    handlers.http = Arc::new(move |_, _| {
        handled.store(true, Ordering::Relaxed);
        Box::pin(async { Response::new(UnsyncBoxBody::new(Empty::new())) })
    });
    let (_stop, closing) = watch::channel(false);
    let context = context(handlers, closing);
    let begin = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
    let input = [&begin[..], &frames.concat()].concat();
    let (mut client, stream) = tokio::io::duplex(input.len());
    client.write_all(&input).await.unwrap();
    let mut response = Vec::new();
    // A connection that survives the frames is eventually closed by the keepalive timeout.
    let (_, read) = tokio::join!(
        serve(
            opened(stream),
            context,
            limiter.take(10, true).unwrap(),
            placement()
        ),
        client.read_to_end(&mut response)
    );
    read.unwrap();
    let mut rest = &response[..];
    let mut error = None;
    while let [a, b, c, kind, _, _, _, _, _, payload @ ..] = rest {
        let length = u32::from_be_bytes([0, *a, *b, *c]) as usize;
        if *kind == GOAWAY {
            error = error.or(Some(payload[7]));
        }
        rest = &payload[length..];
    }
    (error, is_handled.load(Ordering::Relaxed))
}

/// CVE-2023-44487, "rapid reset": requests that are canceled immediately cost the sender nothing.
#[tokio::test(start_paused = true)]
async fn a_rapid_reset_flood_closes_the_connection() {
    let requests = |count: u32| {
        let request = |number| {
            let get = frame(HEADERS, END_STREAM | END_HEADERS, 2 * number + 1, GET);
            [get, frame(RST_STREAM, 0, 2 * number + 1, &[0, 0, 0, 8])].concat()
        };
        (0..count).map(request).collect::<Vec<_>>()
    };
    let (error, _) = send_frames(&requests(5_000)).await;
    assert_eq!(error, Some(ENHANCE_YOUR_CALM));
    // A legitimate client may cancel many calls at once.
    let (error, _) = send_frames(&requests(4_000)).await;
    assert_ne!(error, Some(ENHANCE_YOUR_CALM));
}

/// RUSTSEC-2024-0003: each frame for a closed stream makes the server queue a reset.
#[tokio::test(start_paused = true)]
async fn only_a_flood_of_frames_for_closed_streams_closes_the_connection() {
    let late_frames = |count: u32| {
        // Opening a stream closes all unused streams with lower IDs.
        let last = frame(HEADERS, END_STREAM | END_HEADERS, 2 * count + 1, GET);
        // Empty, so that flow control does not end the connection first.
        let late = (0..count).map(|number| frame(DATA, END_STREAM, 2 * number + 1, b""));
        std::iter::once(last).chain(late).collect::<Vec<_>>()
    };
    let (error, _) = send_frames(&late_frames(5_000)).await;
    assert_ne!(error, Some(ENHANCE_YOUR_CALM));
    let (error, _) = send_frames(&late_frames(STREAM_ERRORS_MAX as u32 + 1)).await;
    assert_eq!(error, Some(ENHANCE_YOUR_CALM));
}

/// CVE-2023-45288: CONTINUATION flood.
#[tokio::test(start_paused = true)]
async fn a_continuation_flood_closes_the_connection() {
    let mut frames = vec![frame(HEADERS, END_STREAM, 1, GET)];
    frames.resize(100, frame(CONTINUATION, 0, 1, b""));
    assert_eq!(send_frames(&frames).await, (Some(ENHANCE_YOUR_CALM), false));
}

/// CVE-2022-41723 and similar: HPACK bombs.
#[tokio::test(start_paused = true)]
async fn an_hpack_bomb_does_not_reach_the_handler() {
    let with_field = |times| {
        // Adds header `a` with a 4000-byte value to the dynamic table at index 62, then references it repeatedly.
        let field = [&b"\x40\x01a\x7f\xa1\x1e"[..], &[b'x'; 4_000]].concat();
        let fields = [GET, &field, &vec![0x80 | 62; times]].concat();
        [frame(HEADERS, END_STREAM | END_HEADERS, 1, &fields)]
    };
    assert!(
        send_frames(&with_field(10)).await.1,
        "the small request is well-formed"
    );
    assert!(!send_frames(&with_field(10_000)).await.1);
}

/// CVE-2026-33186: in another server, a path without a leading slash reached the handler but bypassed its authorization rule.
#[tokio::test(start_paused = true)]
async fn a_path_without_a_leading_slash_does_not_reach_the_handler() {
    for (fields, is_handled) in [
        (b"\x82\x86\x04\x04/a/b", true),
        (b"\x82\x86\x04\x04aa/b", false),
    ] {
        let request = frame(HEADERS, END_STREAM | END_HEADERS, 1, fields);
        assert_eq!(send_frames(&[request]).await.1, is_handled);
    }
}
