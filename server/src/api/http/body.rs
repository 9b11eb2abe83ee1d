//! HTTP request bodies, read with a size limit and a timeout.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::{Stream, stream};
use http::StatusCode;
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use tokio::runtime::Handle;

/// How long a client may take to send a body.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a client may go on sending what nobody reads.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(5);

/// The body of a request, by default empty.
///
/// What was not read when it is dropped is discarded for a while. Otherwise the connection would be reset, and a client
/// that is still sending might never see the answer.
#[derive(Default)]
pub struct RequestBody {
    /// `None` once it was read to its end.
    incoming: Option<Incoming>,
}

/// Why a body was not read to its end.
#[derive(Clone, Debug)]
pub struct BodyError {
    /// What to answer with.
    pub status: StatusCode,
    /// What to say.
    pub reason: String,
}

impl From<Incoming> for RequestBody {
    fn from(incoming: Incoming) -> Self {
        Self {
            incoming: (!incoming.is_end_stream()).then_some(incoming),
        }
    }
}

impl RequestBody {
    /// All of it, if it is no longer than `bytes_max`.
    ///
    /// # Errors
    /// The body is too long, comes too slowly or is broken.
    pub async fn read(mut self, bytes_max: usize) -> Result<Bytes, BodyError> {
        let Some(incoming) = &mut self.incoming else {
            return Ok(Bytes::new());
        };
        // A client that asks before it sends is refused here, because the first read tells it to go on.
        if incoming.size_hint().lower() > bytes_max as u64 {
            return Err(too_long(bytes_max));
        }
        let Ok(body) = tokio::time::timeout(READ_TIMEOUT, read(incoming, bytes_max)).await else {
            let seconds = READ_TIMEOUT.as_secs();
            return Err(BodyError {
                status: StatusCode::REQUEST_TIMEOUT,
                reason: format!("the request's body did not arrive within {seconds} seconds"),
            });
        };
        let body = body?;
        self.incoming = None;
        Ok(body)
    }

    /// It in pieces, as they come. They may come for as long as the connection stands.
    pub fn into_chunks(self) -> impl Stream<Item = Result<Bytes, BodyError>> {
        stream::unfold(self, |mut body| async {
            match next(body.incoming.as_mut()?).await {
                Some(chunk) => Some((chunk, body)),
                None => {
                    drop(body.incoming.take());
                    None
                }
            }
        })
    }
}

impl Drop for RequestBody {
    fn drop(&mut self) {
        if let (Some(mut rest), Ok(runtime)) = (self.incoming.take(), Handle::try_current()) {
            runtime.spawn(tokio::time::timeout(DISCARD_TIMEOUT, async move {
                while let Some(Ok(_)) = rest.frame().await {}
            }));
        }
    }
}

async fn next(incoming: &mut Incoming) -> Option<Result<Bytes, BodyError>> {
    loop {
        let frame = incoming.frame().await?.map_err(|error| BodyError {
            status: StatusCode::BAD_REQUEST,
            reason: format!("cannot read the request's body: {error}"),
        });
        // Anything but data is trailers, which nobody needs.
        if let Some(chunk) = frame.map(|frame| frame.into_data().ok()).transpose() {
            return Some(chunk);
        }
    }
}

async fn read(incoming: &mut Incoming, bytes_max: usize) -> Result<Bytes, BodyError> {
    let mut body = BytesMut::new();
    while let Some(chunk) = next(incoming).await.transpose()? {
        if chunk.len() > bytes_max - body.len() {
            return Err(too_long(bytes_max));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body.freeze())
}

fn too_long(bytes_max: usize) -> BodyError {
    BodyError {
        status: StatusCode::PAYLOAD_TOO_LARGE,
        reason: format!("the request's body is longer than the limit of {bytes_max} bytes"),
    }
}
