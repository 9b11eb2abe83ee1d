//! Repairs malformed `:authority` pseudo-headers in HTTP/2 requests.
//!
//! Older grpc-go clients send the endpoint as typed: `http://host:2379`, or a socket path. Go servers ignore the field, but
//! `h2` resets such streams before the server sees the request, so the value is rewritten between the socket and `h2`.
//!
//! The replacement has the same length as the original. Both HPACK dynamic tables therefore stay in sync, and all other fields
//! and blocks pass through without being decoded. Userinfo pads the space left by the scheme: `http://host:2379` becomes
//! `------@host:2379`.
//!
//! A connection has one authority, so it becomes a plain pass-through if its first request is valid. The same happens on input
//! that this module does not understand, which `h2` then judges. A value is not found beyond the first 16 KiB of a header
//! block, or if its name refers to the dynamic table.

#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod hpack;
#[cfg(test)]
mod tests;

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use http::uri::Authority;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use hpack::{integer, put_length, string};

pub(super) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const FRAME_HEADER_BYTES: usize = 9;
/// HTTP/2's default maximum frame size, which the server does not raise.
const FRAME_PAYLOAD_BYTES_MAX: usize = 16_384;
const HEADERS: u8 = 0x1;
const CONTINUATION: u8 = 0x9;
const END_HEADERS: u8 = 0x4;
const PADDED: u8 = 0x8;
const PRIORITY: u8 = 0x20;
const PRIORITY_BYTES: usize = 5;
const AUTHORITY_INDEX: usize = 1;

/// A stream that repairs `:authority` in the requests read from it.
pub(super) struct Repaired<S> {
    stream: S,
    repairer: Repairer,
    /// Repairer output that has not been read yet.
    passed: BytesMut,
}

impl<S> Repaired<S> {
    pub(super) fn new(stream: S) -> Self {
        Self {
            stream,
            repairer: Repairer::default(),
            passed: BytesMut::new(),
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Repaired<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        while buffer.remaining() > 0 {
            if !this.passed.is_empty() {
                let count = this.passed.len().min(buffer.remaining());
                buffer.put_slice(&this.passed[..count]);
                this.passed.advance(count);
                return Poll::Ready(Ok(()));
            }
            let before = buffer.filled().len();
            ready!(Pin::new(&mut this.stream).poll_read(context, buffer))?;
            if matches!(this.repairer.stage, Stage::Copy) {
                return Poll::Ready(Ok(()));
            }
            let read = &buffer.filled()[before..];
            if read.is_empty() {
                this.repairer.pass_through(&mut this.passed);
            } else {
                this.repairer.pass(read, &mut this.passed);
            }
            buffer.set_filled(before);
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Repaired<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[derive(Default)]
struct Repairer {
    stage: Stage,
    /// The start of a frame, buffered until it can be examined. Bounded by the maximum frame size.
    held: Vec<u8>,
    has_repaired: bool,
}

enum Stage {
    /// Number of preface bytes matched so far.
    Preface(usize),
    /// Number of bytes left in the current frame, which pass through unchanged.
    Frames(usize),
    Copy,
}

impl Default for Stage {
    fn default() -> Self {
        Self::Preface(0)
    }
}

impl Repairer {
    fn pass(&mut self, mut input: &[u8], output: &mut BytesMut) {
        while !input.is_empty() {
            match &mut self.stage {
                Stage::Copy => {
                    output.extend_from_slice(input);
                    return;
                }
                Stage::Preface(matched) => {
                    if input[0] != PREFACE[*matched] {
                        self.stage = Stage::Copy;
                        continue;
                    }
                    output.extend_from_slice(&input[..1]);
                    input.advance(1);
                    *matched += 1;
                    if *matched == PREFACE.len() {
                        self.stage = Stage::Frames(0);
                    }
                }
                Stage::Frames(0) => {
                    let missing = frame_bytes(&self.held) - self.held.len();
                    let count = missing.min(input.len());
                    self.held.extend_from_slice(&input[..count]);
                    input.advance(count);
                    if count == missing {
                        self.examine(output);
                    }
                }
                Stage::Frames(remaining) => {
                    let count = input.len().min(*remaining);
                    output.extend_from_slice(&input[..count]);
                    input.advance(count);
                    *remaining -= count;
                }
            }
        }
    }

    /// Processes `held`, which is either a frame header or a complete frame.
    fn examine(&mut self, output: &mut BytesMut) {
        let payload_bytes = frame_bytes(&self.held) - FRAME_HEADER_BYTES;
        if self.held[3] != HEADERS {
            output.extend_from_slice(&self.held);
            self.held.clear();
            self.stage = Stage::Frames(payload_bytes);
        } else if payload_bytes == 0 || payload_bytes > FRAME_PAYLOAD_BYTES_MAX {
            self.pass_through(output);
        } else if self.held.len() > FRAME_HEADER_BYTES {
            match repair_frame(&self.held) {
                Some(repaired) => {
                    output.extend_from_slice(&repaired);
                    self.held.clear();
                    self.has_repaired = true;
                }
                None if self.has_repaired => {
                    output.extend_from_slice(&self.held);
                    self.held.clear();
                }
                None => self.pass_through(output),
            }
        }
    }

    fn pass_through(&mut self, output: &mut BytesMut) {
        output.extend_from_slice(&std::mem::take(&mut self.held));
        self.stage = Stage::Copy;
    }
}

/// Returns the length of the frame that starts with `held`, or the header length while the header is incomplete.
fn frame_bytes(held: &[u8]) -> usize {
    if held.len() < FRAME_HEADER_BYTES {
        return FRAME_HEADER_BYTES;
    }
    let length = [0, held[0], held[1], held[2]];
    FRAME_HEADER_BYTES + u32::from_be_bytes(length) as usize
}

/// Returns the frames that replace a HEADERS frame, or `None` to leave it unchanged.
fn repair_frame(frame: &[u8]) -> Option<Vec<u8>> {
    let (header, mut payload) = frame.split_at_checked(FRAME_HEADER_BYTES)?;
    let (flags, stream) = (header[4], &header[5..]);
    if flags & PADDED != 0 {
        let (padding, rest) = payload.split_first()?;
        payload = rest.get(..rest.len().checked_sub(usize::from(*padding))?)?;
    }
    let priority_bytes = if flags & PRIORITY == 0 {
        0
    } else {
        PRIORITY_BYTES
    };
    let (priority, fields) = payload.split_at_checked(priority_bytes)?;
    let payload = [priority, &repair_fields(fields)?].concat();
    let flags = flags & !PADDED;
    let mut repaired = Vec::with_capacity(payload.len() + 2 * FRAME_HEADER_BYTES);
    let mut put = |kind: u8, flags: u8, payload: &[u8]| {
        repaired.extend_from_slice(&(payload.len() as u32).to_be_bytes()[1..]);
        repaired.extend_from_slice(&[kind, flags]);
        repaired.extend_from_slice(stream);
        repaired.extend_from_slice(payload);
    };
    match payload.split_at_checked(FRAME_PAYLOAD_BYTES_MAX) {
        Some((first, rest)) if !rest.is_empty() => {
            put(HEADERS, flags & !END_HEADERS, first);
            put(CONTINUATION, flags & END_HEADERS, rest);
        }
        _ => put(HEADERS, flags, &payload),
    }
    Some(repaired)
}

/// Returns the header block fragment with its authority repaired, or `None` to leave it unchanged.
fn repair_fields(fields: &[u8]) -> Option<Vec<u8>> {
    let mut rest = fields;
    loop {
        let name_bits = match *rest.first()? {
            0x80.. => {
                integer(&mut rest, 7)?;
                continue;
            }
            0x40.. => 6,
            0x20.. => {
                integer(&mut rest, 5)?;
                continue;
            }
            _ => 4,
        };
        let is_authority = match integer(&mut rest, name_bits)? {
            0 => string(&mut rest)?
                .text()
                .is_some_and(|name| name == b":authority"),
            index => index == AUTHORITY_INDEX,
        };
        let value_at = fields.len() - rest.len();
        let value = string(&mut rest)?;
        if is_authority {
            let value = repair_authority(&value.text()?)?;
            let mut repaired = fields[..value_at].to_vec();
            put_length(value.len(), &mut repaired);
            repaired.extend_from_slice(&value);
            repaired.extend_from_slice(rest);
            return Some(repaired);
        }
    }
}

/// Returns a valid authority of the same length as `given`, keeping its host if possible. Returns `None` if `given` needs no
/// repair.
fn repair_authority(given: &[u8]) -> Option<Vec<u8>> {
    let is_good = |text: &[u8]| Authority::try_from(text).is_ok();
    if given.is_empty() || is_good(given) {
        return None;
    }
    let scheme_end = given
        .windows(3)
        .position(|text| text == b"://")
        .map_or(0, |at| at + 3);
    let host = given[scheme_end..].split(|byte| *byte == b'/').next()?;
    let host = host.rsplit(|byte| *byte == b'@').next()?;
    let mut repaired = vec![b'-'; given.len()];
    let host_at = given.len() - host.len();
    if host_at > 1 && is_good(host) {
        repaired[host_at - 1] = b'@';
        repaired[host_at..].copy_from_slice(host);
    }
    Some(repaired)
}
