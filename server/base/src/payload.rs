//! Charges large requests and responses to the [client budget](client_capacity) before they are
//! allocated.
//!
//! Payloads share the part of the budget that connections, calls and watchers leave free. They are
//! short-lived, so they never make the member refuse a session or a connection. A small payload is
//! covered by [`CALL_BYTES`](client_capacity::CALL_BYTES), so renewals and releases keep working.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, LazyLock};

use metrics::counter;

use super::client_capacity::{self, SHARE_BYTES_MIN};
use super::core_thread::BRIEF_BYTES;
use super::log_throttle::LogThrottle;
use super::memory;

/// A request up to this size is not charged.
pub const SMALL_REQUEST_BYTES: usize = 8 << 10;
/// Copies of a request: as received, and decoded.
const REQUEST_COPIES: u64 = 2;
/// Copies of a gRPC response: its values, and their encoding.
const GRPC_COPIES: u64 = 2;
/// Copies of a JSON response, which is converted from a gRPC response in a growing buffer.
const JSON_COPIES: u64 = 5;
/// Maximum length of a stream message that may exceed the share of streams.
const MODERATE_MESSAGE_BYTES: usize = 256 << 10;

static REQUEST_BYTES: AtomicU64 = AtomicU64::new(0);
static RESPONSE_BYTES: AtomicU64 = AtomicU64::new(0);
static STREAM_BYTES: AtomicU64 = AtomicU64::new(0);
static REFUSED_RESPONSES: AtomicU64 = AtomicU64::new(0);
static LOGGED: LazyLock<LogThrottle<&str>> = LazyLock::new(LogThrottle::default);

tokio::task_local! {
    static IS_JSON: ();
    static IS_LISTING: ();
}

/// Why a payload was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoMemory {
    /// The response would not fit even if it were the only payload.
    #[error("the response is too large for the memory limit")]
    TooLarge,
    /// Other payloads use the memory.
    #[error("requests and responses in flight fill their share of the memory limit")]
    Busy,
}

/// RAII guard for the memory of a request. The default is empty.
#[derive(Debug, Default)]
pub struct RequestCharge(u64);

impl RequestCharge {
    /// Covers a request of `length`. Requests may use a quarter of the free budget, those without
    /// a login only a sixteenth. `is_logged_in` is called only if the result depends on it.
    ///
    /// # Errors
    /// There is no room.
    pub fn grow_to(
        &mut self,
        length: usize,
        is_logged_in: impl FnOnce() -> bool,
    ) -> Result<(), NoMemory> {
        if length <= SMALL_REQUEST_BYTES {
            return Ok(());
        }
        let share = (client_capacity::free_bytes() / 4).max(SHARE_BYTES_MIN);
        // The reserve is for batches of releases and of job outcomes.
        let reserve = match length as u64 <= BRIEF_BYTES {
            true => share / 4,
            false => 0,
        };
        let bytes = length as u64 * REQUEST_COPIES;
        let mut grow = |max| try_grow(&REQUEST_BYTES, &mut self.0, bytes, max);
        match grow(share / 4) || (is_logged_in() && grow(share + reserve)) {
            true => Ok(()),
            false => Err(refuse("request", length, NoMemory::Busy)),
        }
    }

    /// Whether nothing is charged.
    pub fn is_empty(&self) -> bool {
        self.0 == 0
    }
}

impl Drop for RequestCharge {
    fn drop(&mut self) {
        release(&REQUEST_BYTES, self.0);
    }
}

/// RAII guard for the memory of a response. The default is empty.
#[derive(Debug, Default)]
pub struct ResponseCharge(u64);

impl ResponseCharge {
    /// Charges a response even if there is no room. The response to a write must not be refused.
    pub fn overdraw(length: usize) -> Self {
        let bytes = response_bytes(length);
        RESPONSE_BYTES.fetch_add(bytes, Relaxed);
        Self(bytes)
    }

    /// Whether a response of `length` would have room now.
    pub fn has_room_for(length: usize) -> bool {
        RESPONSE_BYTES.load(Relaxed) + response_bytes(length) <= response_share_now()
    }

    /// Covers a response of `length`. Responses may use two thirds of the free budget, minus the
    /// requests and stream messages in flight.
    ///
    /// # Errors
    /// There is no room.
    pub fn grow_to(&mut self, length: usize) -> Result<(), NoMemory> {
        if length as u64 <= BRIEF_BYTES {
            return Ok(());
        }
        check_response(length)?;
        let max = response_share_now();
        if try_grow(&RESPONSE_BYTES, &mut self.0, response_bytes(length), max) {
            return Ok(());
        }
        REFUSED_RESPONSES.fetch_add(1, Relaxed);
        Err(refuse("response", length, NoMemory::Busy))
    }
}

impl Drop for ResponseCharge {
    fn drop(&mut self) {
        release(&RESPONSE_BYTES, self.0);
    }
}

/// RAII guard for the memory of the message that a stream is sending.
///
/// A client that stops reading keeps its message for some seconds, so streams have their own share
/// and leave room for responses. The last message may exceed that share, because a revision of any
/// size must be sent.
#[derive(Debug)]
pub struct StreamCharge {
    held: StreamMemory,
    copies: u64,
}

impl StreamCharge {
    /// Creates an empty charge for the call that is being polled.
    pub fn of_call() -> Self {
        Self {
            held: StreamMemory(Arc::default()),
            copies: response_bytes(1),
        }
    }

    /// Whether the share has room for another large message.
    pub fn has_room() -> bool {
        STREAM_BYTES.load(Relaxed) < stream_share()
    }

    /// Whether a message of `length` has room.
    pub fn has_room_for(length: usize) -> bool {
        STREAM_BYTES.load(Relaxed) < stream_share_for(length)
    }

    /// Returns the extension that the stream's response must carry.
    pub fn memory(&self) -> StreamMemory {
        self.held.clone()
    }

    /// Whether this charge helps to keep other streams from sending large messages.
    pub fn is_contended(&self) -> bool {
        self.held.is_contended()
    }

    /// Covers a message of `length` instead of the previous one. Returns `false` if there is no room.
    pub fn try_resize(&mut self, length: usize) -> bool {
        if length as u64 <= BRIEF_BYTES {
            self.clear();
            return true;
        }
        let bytes = length as u64 * self.copies;
        let (held, max) = (self.held.0.load(Relaxed), stream_share_for(length));
        let replace = |total: u64| (total - held < max).then_some(total - held + bytes);
        let has_room = STREAM_BYTES.try_update(Relaxed, Relaxed, replace).is_ok();
        if has_room {
            self.held.0.store(bytes, Relaxed);
        }
        has_room
    }

    /// Like [`try_resize`](Self::try_resize), for a message that cannot wait.
    ///
    /// # Errors
    /// There is no room.
    pub fn resize(&mut self, length: usize) -> Result<(), NoMemory> {
        match self.try_resize(length) {
            true => Ok(()),
            false => Err(refuse("stream message", length, NoMemory::Busy)),
        }
    }

    /// Releases the memory.
    pub fn clear(&mut self) {
        if self.held.is_charged() {
            release(&STREAM_BYTES, self.held.0.swap(0, Relaxed));
        }
    }
}

impl Drop for StreamCharge {
    fn drop(&mut self) {
        self.clear();
    }
}

/// Response extension: a view of a [`StreamCharge`], with which the transport aborts a stream whose
/// client does not read.
#[derive(Clone, Debug)]
pub struct StreamMemory(Arc<AtomicU64>);

impl StreamMemory {
    /// Whether the stream holds a part of the share.
    pub fn is_charged(&self) -> bool {
        self.0.load(Relaxed) > 0
    }

    /// Whether the stream holds a part of the share, and the share is full.
    pub fn is_contended(&self) -> bool {
        self.is_charged() && !StreamCharge::has_room()
    }
}

/// Returns the number of responses that were refused because other payloads used the memory.
pub fn refused_responses() -> u64 {
    REFUSED_RESPONSES.load(Relaxed)
}

/// Returns the maximum length of a response to the call that is being polled.
pub fn response_length_max() -> u64 {
    response_share(0) / response_bytes(1)
}

/// Checks that a response of `length` would fit if it were the only payload.
///
/// # Errors
/// The response is too large.
pub fn check_response(length: usize) -> Result<(), NoMemory> {
    match length as u64 <= response_length_max() {
        true => Ok(()),
        false => Err(refuse("response", length, NoMemory::TooLarge)),
    }
}

/// Runs a call whose response will be converted to JSON, which takes more memory.
pub fn as_json<F: Future>(call: F) -> impl Future<Output = F::Output> {
    IS_JSON.scope((), call)
}

/// Runs a call that writes nothing, so that any of its reads may be refused for its size.
pub fn as_listing<F: Future>(call: F) -> impl Future<Output = F::Output> {
    IS_LISTING.scope((), call)
}

/// Whether the call that is being polled runs [as a listing](as_listing).
pub fn is_listing() -> bool {
    IS_LISTING.try_with(|_| ()).is_ok()
}

/// Returns the memory that is charged for all payloads.
pub(crate) fn charged_bytes() -> u64 {
    REQUEST_BYTES.load(Relaxed) + RESPONSE_BYTES.load(Relaxed) + STREAM_BYTES.load(Relaxed)
}

fn response_bytes(length: usize) -> u64 {
    length as u64 * IS_JSON.try_with(|_| JSON_COPIES).unwrap_or(GRPC_COPIES)
}

fn stream_share() -> u64 {
    (client_capacity::free_bytes() / 4).max(SHARE_BYTES_MIN)
}

/// Stalled streams of large messages leave room for moderate ones, which would otherwise wait until
/// all of those streams have been aborted.
fn stream_share_for(length: usize) -> u64 {
    let share = stream_share();
    match length <= MODERATE_MESSAGE_BYTES {
        true => share + share / 4,
        false => share,
    }
}

fn response_share_now() -> u64 {
    response_share(REQUEST_BYTES.load(Relaxed) + STREAM_BYTES.load(Relaxed))
}

fn response_share(other_bytes: u64) -> u64 {
    let share = client_capacity::free_bytes() / 3 * 2;
    share.saturating_sub(other_bytes).max(SHARE_BYTES_MIN)
}

/// Raises `held`, a part of `total`, to at least `bytes`, unless `total` would exceed `max`.
fn try_grow(total: &AtomicU64, held: &mut u64, bytes: u64, max: u64) -> bool {
    let more = bytes.saturating_sub(*held);
    let add = |total: u64| Some(total + more).filter(|total| *total <= max);
    let has_room = more == 0 || total.try_update(Relaxed, Relaxed, add).is_ok();
    if has_room {
        *held += more;
    }
    has_room
}

fn release(total: &AtomicU64, held: u64) {
    // Most calls charge nothing, and should not contend for the cache line.
    if held > 0 {
        total.fetch_sub(held, Relaxed);
    }
}

fn refuse(payload: &'static str, length: usize, why: NoMemory) -> NoMemory {
    counter!("baton_payloads_refused_total").increment(1);
    if LOGGED.should_log(payload) {
        tracing::warn!(
            length,
            memory_limit_bytes = memory::limit_bytes(),
            "refusing a large {payload}, because {why}; see baton_payloads_refused_total"
        );
    }
    why
}
