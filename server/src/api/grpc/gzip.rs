//! Decompresses gzip requests, so that the audit log and the handlers see only plain messages.
//!
//! Responses are not compressed, which gRPC allows whatever the request's encoding is.

use std::future::poll_fn;
use std::io::Read;

use batond_base::core_thread;
use bytes::{Bytes, BytesMut};
use flate2::bufread::MultiGzDecoder;
use futures_util::stream;
use http::Request;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use tonic::Status;
use tonic::body::Body;

use super::{PREFIX_BYTES, call_limits};

const ENCODING: &str = "grpc-encoding";
/// The first byte of a compressed message's prefix.
const COMPRESSED: u8 = 1;

/// Decompresses the messages of a gzip request as they are read. `bytes_max` limits each message
/// before and after decompression. Returns any other request unchanged.
pub(super) fn decompressed(mut request: Request<Body>, bytes_max: usize) -> Request<Body> {
    let headers = request.headers_mut();
    if headers.get(ENCODING).is_none_or(|name| name != "gzip") {
        return request;
    }
    headers.remove(ENCODING);
    request.map(|body| {
        let next = move |(mut body, mut buffer)| async move {
            let message = next_message(&mut body, &mut buffer, bytes_max).await?;
            Ok::<_, Status>(message.map(|it| (Frame::data(it), (body, buffer))))
        };
        let messages = stream::try_unfold((body, BytesMut::new()), next);
        Body::new(StreamBody::new(messages))
    })
}

/// Returns the next message with its prefix, or `None` at the end of the body.
async fn next_message(
    body: &mut Body,
    buffer: &mut BytesMut,
    bytes_max: usize,
) -> Result<Option<Bytes>, Status> {
    loop {
        if let Some(message) = split_message(buffer, bytes_max)? {
            // Even a small message can take milliseconds to decompress.
            poll_fn(|context| core_thread::poll_leave(context)).await;
            return inflate(message, bytes_max).map(Some);
        }
        let Some(frame) = body.frame().await.transpose()? else {
            return match buffer.is_empty() {
                true => Ok(None),
                false => Err(Status::internal("grpc: the request ends inside a message")),
            };
        };
        buffer.extend_from_slice(&frame.into_data().unwrap_or_default());
    }
}

/// Removes the first message from `buffer`, if it is complete.
fn split_message(buffer: &mut BytesMut, bytes_max: usize) -> Result<Option<Bytes>, Status> {
    let Some(&[_, a, b, c, d]) = buffer.first_chunk::<PREFIX_BYTES>() else {
        return Ok(None);
    };
    let length = u32::from_be_bytes([a, b, c, d]) as usize;
    if length > bytes_max {
        return Err(call_limits::too_large(length as u64, bytes_max as u64));
    }
    let end = PREFIX_BYTES + length;
    Ok((buffer.len() >= end).then(|| buffer.split_to(end).freeze()))
}

/// Returns the plain form of a message and its prefix. The errors have grpc-go's texts.
fn inflate(message: Bytes, bytes_max: usize) -> Result<Bytes, Status> {
    if message[0] != COMPRESSED {
        return Ok(message);
    }
    let mut plain = vec![0; PREFIX_BYTES];
    let mut decoder = MultiGzDecoder::new(&message[PREFIX_BYTES..]).take(bytes_max as u64 + 1);
    let length = decoder.read_to_end(&mut plain).map_err(|error| {
        Status::internal(format!("grpc: failed to decompress the message: {error}"))
    })?;
    let Some(length) = u32::try_from(length).ok().filter(|_| length <= bytes_max) else {
        return Err(Status::resource_exhausted(format!(
            "grpc: received message after decompression larger than max {bytes_max}"
        )));
    };
    plain[1..PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
    Ok(plain.into())
}

/// Checks that any input yields only plain messages within the limit, or an error.
#[cfg(any(test, fuzzing))]
pub fn fuzz(input: &[u8]) {
    const BYTES_MAX: usize = 100;
    let mut buffer = BytesMut::from(input);
    while let Ok(Some(message)) = split_message(&mut buffer, BYTES_MAX) {
        if let Ok(plain) = inflate(message, BYTES_MAX) {
            assert_ne!(plain[0], COMPRESSED);
            let again = split_message(&mut BytesMut::from(&plain[..]), BYTES_MAX);
            assert_eq!(again.ok().flatten(), Some(plain));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use baton_test_cluster::inputs::inputs;
    use flate2::Compression;
    use flate2::write::GzEncoder;
    use tonic::Code;

    use super::*;

    const LIMIT: usize = 1000;

    fn framed(flag: u8, payload: &[u8]) -> Vec<u8> {
        [&[flag][..], &(payload.len() as u32).to_be_bytes(), payload].concat()
    }

    fn compressed(payload: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(payload).unwrap();
        framed(COMPRESSED, &encoder.finish().unwrap())
    }

    async fn read(wire: &[u8], chunk_bytes: usize) -> Result<Bytes, Status> {
        let frame = |chunk| Ok::<_, Status>(Frame::data(Bytes::copy_from_slice(chunk)));
        let frames: Vec<_> = wire.chunks(chunk_bytes).map(frame).collect();
        let body = Body::new(StreamBody::new(stream::iter(frames)));
        let request = Request::builder().header(ENCODING, "gzip").body(body);
        let body = decompressed(request.unwrap(), LIMIT).into_body();
        Ok(body.collect().await?.to_bytes())
    }

    #[tokio::test]
    async fn compressed_and_plain_messages_are_read_wherever_they_are_split() {
        let wire = [compressed(b"one"), framed(0, b"two"), compressed(b"")].concat();
        let plain = [framed(0, b"one"), framed(0, b"two"), framed(0, b"")].concat();
        for size in 1..=wire.len() {
            assert_eq!(read(&wire, size).await.unwrap(), plain, "chunks of {size}");
        }
    }

    #[tokio::test]
    async fn the_size_limit_applies_after_decompression() {
        assert!(read(&compressed(&[0; LIMIT]), LIMIT).await.is_ok());
        let error = read(&compressed(&[0; LIMIT + 1]), LIMIT).await.unwrap_err();
        assert_eq!(error.code(), Code::ResourceExhausted);
    }

    #[tokio::test]
    async fn a_damaged_message_is_rejected() {
        let mut wire = compressed(b"one");
        *wire.last_mut().unwrap() ^= 1;
        assert_eq!(read(&wire, LIMIT).await.unwrap_err().code(), Code::Internal);
    }

    #[tokio::test]
    async fn a_truncated_message_is_rejected() {
        let error = read(&compressed(b"one")[..9], LIMIT).await.unwrap_err();
        assert_eq!(error.code(), Code::Internal);
    }

    #[test]
    fn any_input_yields_plain_messages_or_an_error() {
        let sample = [compressed(&[7; 90]), framed(0, b"two")].concat();
        inputs(&[&sample], 5_000).for_each(|input| fuzz(&input));
    }
}
