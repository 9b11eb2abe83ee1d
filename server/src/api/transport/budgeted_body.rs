//! A response body that holds its share of the response budget until it is written, and gives it up if the client stops reading.
//!
//! hyper does not poll a body while the client reads nothing, so a separate task frees it. Only that response fails: closing the
//! connection would also end the client's renewals. Over HTTP/2, the stream is reset with `INTERNAL_ERROR`, after which etcd's
//! clients resume a watch.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use batond_base::payload::StreamMemory;
use batond_replication::core::overload::Reservation;
use bytes::Bytes;
use hyper::body::{Body, Frame};
use metrics::counter;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::timeout;
use tonic::Status;

use super::grpc::PIECE_BYTES;

/// Interval between the checks for progress.
const STALL: Duration = Duration::from_secs(5);

/// See the module documentation.
pub(super) struct BudgetedBody {
    unsent: Arc<Mutex<Option<Unsent>>>,
    share: Arc<Share>,
}

/// The memory of a response. `None` in its place means that the response was aborted.
struct Unsent {
    body: tonic::body::Body,
    /// The remainder of the current chunk.
    rest: Bytes,
    /// Whether the body was polled since the last check.
    is_polled: bool,
    /// Whether the last poll left the connection waiting for the server.
    is_pending: bool,
}

/// Keeps the watchdog, which owns the reservation, alive as long as the body or any of its pieces.
type Share = oneshot::Sender<Infallible>;

/// A copy of a part of the body. A slice would keep the whole response allocated after an abort.
struct Piece {
    bytes: Vec<u8>,
    _share: Arc<Share>,
}

impl AsRef<[u8]> for Piece {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl BudgetedBody {
    pub(super) fn new(body: tonic::body::Body, reservation: Reservation) -> Self {
        Self::watched(body, Bytes::new(), move || reservation.is_contended())
    }

    /// Sends `rest` and then `body`, and aborts them if they stall while `is_contended`. Drops that
    /// closure once the body is written or aborted.
    fn watched(
        body: tonic::body::Body,
        rest: Bytes,
        is_contended: impl Fn() -> bool + Send + 'static,
    ) -> Self {
        let unsent = Arc::new(Mutex::new(Some(Unsent {
            body,
            rest,
            is_polled: true,
            is_pending: false,
        })));
        let (share, written) = oneshot::channel();
        tokio::spawn(watch(Arc::downgrade(&unsent), written, is_contended));
        Self {
            unsent,
            share: Arc::new(share),
        }
    }

    /// Takes the inner body back, unless it was aborted or a chunk of it is still unsent.
    fn take_body(&self) -> Option<tonic::body::Body> {
        let unsent = self.unsent.lock().take_if(|unsent| unsent.rest.is_empty());
        unsent.map(|unsent| unsent.body)
    }
}

async fn watch(
    unsent: Weak<Mutex<Option<Unsent>>>,
    mut written: oneshot::Receiver<Infallible>,
    is_contended: impl Fn() -> bool,
) {
    while timeout(STALL, &mut written).await.is_err() {
        let Some(unsent) = unsent.upgrade() else {
            // Only the connection's bounded send buffer is left.
            return;
        };
        // The lock is held while another thread encodes the response.
        let Some(mut unsent) = unsent.try_lock() else {
            continue;
        };
        let is_stalled = |unsent: &mut Unsent| {
            !std::mem::take(&mut unsent.is_polled) && !unsent.is_pending && is_contended()
        };
        if unsent.take_if(is_stalled).is_some() {
            counter!("baton_responses_aborted_total").increment(1);
            return;
        }
    }
}

impl Body for BudgetedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let mut unsent = self.unsent.lock();
        let Some(unsent) = &mut *unsent else {
            let reason = "the client stopped reading a large response while others were waiting";
            return Poll::Ready(Some(Err(Status::unavailable(reason))));
        };
        unsent.is_polled = true;
        if unsent.rest.is_empty() {
            let polled = Pin::new(&mut unsent.body).poll_frame(context);
            unsent.is_pending = polled.is_pending();
            match ready!(polled).map(|frame| frame.map(Frame::into_data)) {
                Some(Ok(Ok(chunk))) => unsent.rest = chunk,
                Some(Ok(Err(trailers))) => return Poll::Ready(Some(Ok(trailers))),
                Some(Err(status)) => return Poll::Ready(Some(Err(status))),
                None => return Poll::Ready(None),
            }
        }
        let length = unsent.rest.len().min(PIECE_BYTES);
        let piece = Piece {
            bytes: unsent.rest.split_to(length).to_vec(),
            _share: Arc::clone(&self.share),
        };
        Poll::Ready(Some(Ok(Frame::data(Bytes::from_owner(piece)))))
    }

    fn is_end_stream(&self) -> bool {
        let unsent = self.unsent.lock();
        let is_sent = |unsent: &Unsent| unsent.rest.is_empty() && unsent.body.is_end_stream();
        unsent.as_ref().is_some_and(is_sent)
    }
}

/// The body of a stream, which is a [`BudgetedBody`] only while the stream holds memory. Small
/// messages thus need no lock and no copy.
pub(super) struct BudgetedStream {
    /// Empty while `watched` has the body.
    body: tonic::body::Body,
    watched: Option<BudgetedBody>,
    memory: StreamMemory,
}

impl BudgetedStream {
    pub(super) fn new(body: tonic::body::Body, memory: StreamMemory) -> Self {
        let mut stream = Self {
            body,
            watched: None,
            memory,
        };
        // The gateway reads the first message before it responds.
        if stream.memory.is_charged() {
            stream.watch(Bytes::new());
        }
        stream
    }

    fn watch(&mut self, rest: Bytes) -> &mut BudgetedBody {
        let (body, memory) = (std::mem::take(&mut self.body), self.memory.clone());
        let watched = BudgetedBody::watched(body, rest, move || memory.is_contended());
        self.watched.insert(watched)
    }
}

impl Body for BudgetedStream {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        if let Some(watched) = &mut this.watched {
            let polled = Pin::new(&mut *watched).poll_frame(context);
            if !this.memory.is_charged()
                && let Some(body) = watched.take_body()
            {
                (this.body, this.watched) = (body, None);
            }
            return polled;
        }
        let polled = Pin::new(&mut this.body).poll_frame(context);
        if !this.memory.is_charged() {
            return polled;
        }
        let rest = match polled {
            Poll::Pending => Bytes::new(),
            Poll::Ready(Some(Ok(frame))) if frame.is_data() => {
                frame.into_data().unwrap_or_default()
            }
            end @ Poll::Ready(_) => return end,
        };
        Pin::new(this.watch(rest)).poll_frame(context)
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::{BodyExt, Full};
    use tokio::time::sleep;

    use super::*;

    const LENGTH: usize = 4 * PIECE_BYTES;

    /// Returns a body, and a pointer that dangles once the body has released its share.
    fn body(is_contended: bool) -> (BudgetedBody, Weak<bool>) {
        let is_contended = Arc::new(is_contended);
        let share = Arc::downgrade(&is_contended);
        let body = tonic::body::Body::new(Full::<Bytes>::from(vec![7; LENGTH]));
        let body = BudgetedBody::watched(body, Bytes::new(), move || *is_contended);
        (body, share)
    }

    #[tokio::test(start_paused = true)]
    async fn the_share_lasts_until_the_last_piece_is_written() {
        let (mut body, share) = body(false);
        let piece = body.frame().await;
        drop(body);
        sleep(STALL / 4).await;
        assert_eq!(share.strong_count(), 1);
        drop(piece);
        sleep(STALL / 4).await;
        assert_eq!(share.strong_count(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_response_is_aborted_only_if_others_wait() {
        for is_contended in [false, true] {
            let (body, share) = body(is_contended);
            sleep(3 * STALL).await;
            assert_eq!(share.strong_count() == 0, is_contended);
            let length = body.collect().await.map(|all| all.to_bytes().len());
            assert_eq!(length.ok(), (!is_contended).then_some(LENGTH));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_reader_keeps_its_response() {
        let (mut body, _) = body(true);
        while let Some(frame) = body.frame().await {
            frame.unwrap();
            sleep(STALL * 3 / 4).await;
        }
    }
}
