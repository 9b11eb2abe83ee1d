//! HTTP request bodies, read with a size limit, a timeout and a charge for their memory.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use batond_base::telemetry::audit::Origin;
use batond_coordination::rpc::error::RpcError;
use bytes::{Bytes, BytesMut};
use futures_util::{Stream, stream};
use http::{Request, StatusCode};
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use tokio::runtime::Handle;

use crate::api::upload::{Sender, Upload};

/// Timeout for reading a whole body.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum time spent draining an unread body.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(5);

/// A request body. The default is empty.
///
/// On drop, any unread remainder is drained for a limited time. Otherwise the connection would be reset, and a client that is
/// still sending might never see the response.
#[derive(Default)]
pub struct RequestBody {
    /// `None` once the body has been fully read.
    incoming: Option<Incoming>,
    read: Option<BodyRead>,
    /// The client's address. As a request extension, it would cost every request an allocation.
    address: Option<SocketAddr>,
}

/// Request extension through which the connection learns that [`RequestBody::read`] has succeeded.
#[derive(Clone, Debug, Default)]
pub struct BodyRead(Arc<AtomicBool>);

impl BodyRead {
    /// Whether the whole body has been read.
    pub fn is_complete(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// A failure to read a request body.
#[derive(Clone, Debug)]
pub struct BodyError {
    /// HTTP status to respond with.
    pub status: StatusCode,
    /// Error message for the client.
    pub reason: String,
}

impl RequestBody {
    /// Wraps the body of a request from a connection.
    pub fn wrap(mut request: Request<Incoming>) -> Request<Self> {
        let read = request.extensions_mut().remove();
        request.map(|incoming| Self {
            incoming: (!incoming.is_end_stream()).then_some(incoming),
            read,
            address: None,
        })
    }

    /// Sets the client's address.
    pub(crate) fn sent_from(mut self, address: Option<SocketAddr>) -> Self {
        self.address = address;
        self
    }

    pub(crate) fn origin(&self) -> Origin {
        Origin {
            address: self.address,
            is_http: true,
        }
    }

    /// Reads the whole body of a client that may not be logged in. The body may be at most
    /// `bytes_max` long.
    ///
    /// # Errors
    /// The body is too long, does not fit into memory, times out or cannot be read.
    pub async fn read(self, bytes_max: usize) -> Result<Bytes, BodyError> {
        self.read_from(Sender::Anonymous, bytes_max).await
    }

    /// Like [`read`](Self::read), within the share of memory that `sender` may use.
    pub(crate) async fn read_from(
        mut self,
        sender: Sender,
        bytes_max: usize,
    ) -> Result<Bytes, BodyError> {
        let Some(incoming) = &mut self.incoming else {
            return Ok(Bytes::new());
        };
        // Check before the first read, which would send `100 Continue` to a client that is waiting for it.
        if incoming.size_hint().lower() > bytes_max as u64 {
            return Err(too_long(bytes_max));
        }
        let reading = read(incoming, Upload::new(sender), bytes_max);
        let Ok(body) = tokio::time::timeout(READ_TIMEOUT, reading).await else {
            let seconds = READ_TIMEOUT.as_secs();
            return Err(BodyError {
                status: StatusCode::REQUEST_TIMEOUT,
                reason: format!("the request body did not arrive within {seconds} seconds"),
            });
        };
        let body = body?;
        self.finish();
        Ok(body)
    }

    fn finish(&mut self) {
        self.incoming = None;
        if let Some(read) = &self.read {
            read.0.store(true, Ordering::Relaxed);
        }
    }

    /// Returns the body as a stream of chunks, without a size limit or timeout.
    pub fn into_chunks(self) -> impl Stream<Item = Result<Bytes, BodyError>> {
        stream::unfold(self, |mut body| async {
            let incoming = body.incoming.as_mut()?;
            let chunk = next(incoming).await;
            // A watch can then leave hyper, whose write buffer never shrinks.
            if chunk.is_none() || incoming.is_end_stream() {
                body.finish();
            }
            Some((chunk?, body))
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
            reason: format!("cannot read the request body: {error}"),
        });
        // Frames other than data are trailers, which are ignored.
        if let Some(chunk) = frame.map(|frame| frame.into_data().ok()).transpose() {
            return Some(chunk);
        }
    }
}

/// A large body, which stays charged for as long as it is in use.
struct Charged {
    body: BytesMut,
    _upload: Upload,
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        &self.body
    }
}

async fn read(
    incoming: &mut Incoming,
    mut upload: Upload,
    bytes_max: usize,
) -> Result<Bytes, BodyError> {
    let declared = incoming.size_hint().lower() as usize;
    upload.grow_to(declared).map_err(no_memory)?;
    let mut body = BytesMut::with_capacity(declared);
    while let Some(chunk) = next(incoming).await.transpose()? {
        if chunk.len() > bytes_max - body.len() {
            return Err(too_long(bytes_max));
        }
        upload
            .grow_to(body.len() + chunk.len())
            .map_err(no_memory)?;
        body.extend_from_slice(&chunk);
    }
    Ok(match upload.is_charged() {
        true => Bytes::from_owner(Charged {
            body,
            _upload: upload,
        }),
        false => body.freeze(),
    })
}

fn no_memory(refusal: RpcError) -> BodyError {
    BodyError {
        status: StatusCode::TOO_MANY_REQUESTS,
        reason: refusal.wire().1.to_owned(),
    }
}

fn too_long(bytes_max: usize) -> BodyError {
    BodyError {
        status: StatusCode::PAYLOAD_TOO_LARGE,
        reason: format!("request body exceeds the limit of {bytes_max} bytes"),
    }
}
