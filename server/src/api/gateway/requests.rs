//! Incremental parser for client-streaming request bodies: yields each JSON message as soon as it is complete.

use bytes::{Buf, Bytes, BytesMut};
use futures_util::{Stream, StreamExt, stream};
use tonic::Status;

use crate::api::upload::{Sender, Upload};

/// Parses `chunks` as a sequence of concatenated JSON objects, each limited to `bytes_max` and converted by `parse`.
pub(super) fn parse_stream<C, T>(
    chunks: C,
    sender: Sender,
    bytes_max: usize,
    parse: impl Fn(&[u8]) -> Result<T, Status> + Clone,
) -> impl Stream<Item = Result<T, Status>>
where
    C: Stream<Item = Result<Bytes, Status>>,
{
    let reader = Reader {
        chunks: Box::pin(chunks),
        text: BytesMut::new(),
        upload: Upload::new(sender),
        object: Object::default(),
        bytes_max,
    };
    stream::unfold(Some(reader), move |reader| {
        let parse = parse.clone();
        async move {
            let mut reader = reader?;
            let message = match reader.next().await? {
                Ok(text) => parse(&text),
                Err(status) => Err(status),
            };
            // Stop after an error, because the start of the next message is unknown.
            let reader = message.is_ok().then_some(reader);
            Some((message, reader))
        }
    })
}

struct Reader<C> {
    chunks: std::pin::Pin<Box<C>>,
    /// Received bytes that have not been parsed yet.
    text: BytesMut,
    upload: Upload,
    object: Object,
    bytes_max: usize,
}

impl<C: Stream<Item = Result<Bytes, Status>>> Reader<C> {
    /// Returns the JSON text of the next message.
    async fn next(&mut self) -> Option<Result<BytesMut, Status>> {
        loop {
            if let Some(length) = self.object.length(&mut self.text) {
                return Some(Ok(self.text.split_to(length)));
            }
            if self.text.len() > self.bytes_max {
                return Some(Err(Status::resource_exhausted(format!(
                    "request message exceeds the limit of {} bytes",
                    self.bytes_max
                ))));
            }
            // Only an incomplete message is charged: a chunk may hold thousands of renewals.
            if let Err(refusal) = self.upload.grow_to(self.text.len()) {
                return Some(Err(refusal.into()));
            }
            match self.chunks.next().await {
                Some(Ok(chunk)) => self.text.extend_from_slice(&chunk),
                Some(Err(status)) => return Some(Err(status)),
                // Pass a truncated object to the parser, which reports the error.
                None if !self.text.is_empty() => return Some(Ok(self.text.split())),
                None => return None,
            }
        }
    }
}

/// Scanner state for finding the end of the JSON object at the start of the buffer.
#[derive(Default)]
struct Object {
    seen: usize,
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
}

impl Object {
    /// Returns the object's length once it is complete. Input that does not start with `{` counts as complete.
    fn length(&mut self, text: &mut BytesMut) -> Option<usize> {
        if self.seen == 0 {
            let spaces = text.len() - text.trim_ascii_start().len();
            text.advance(spaces);
            if *text.first()? != b'{' {
                return Some(text.len());
            }
        }
        for byte in &text[self.seen..] {
            self.seen += 1;
            match byte {
                _ if self.is_escaped => self.is_escaped = false,
                b'\\' => self.is_escaped = self.is_in_string,
                b'"' => self.is_in_string = !self.is_in_string,
                _ if self.is_in_string => {}
                b'{' | b'[' => self.depth += 1,
                b'}' | b']' => {
                    self.depth -= 1;
                    if self.depth == 0 {
                        return Some(std::mem::take(self).seen);
                    }
                }
                _ => {}
            }
        }
        None
    }
}
