//! A minimal gRPC client over plaintext HTTP/2, so that the load generator leaves the CPU to the servers under test.
//!
//! Each connection has a reader task and a writer task, which coalesces concurrent requests into one system call.
//! Response headers and trailers are never decoded: a call that ends without a message has failed.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, Waker};

use anyhow::{Context, Result, anyhow, bail};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use parking_lot::Mutex;
use prost::Message;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::Notify;
use tokio::task::JoinSet;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RESET: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GO_AWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;
const PADDED: u8 = 8;
const ACK: u8 = 1;

const FRAME_HEADER: usize = 9;
/// HTTP/2's default frame size limit and initial flow control window.
const MAX_FRAME: usize = 16_384;
const FIRST_WINDOW: u32 = 65_535;
const MAX_WINDOW: u32 = (1 << 31) - 1;

/// A multiplexed connection. Clones share it.
#[derive(Clone)]
pub struct Connection {
    shared: Arc<Shared>,
    /// Aborted when the last clone is dropped.
    _tasks: Arc<JoinSet<()>>,
}

struct Shared {
    authority: String,
    state: Mutex<State>,
    /// Wakes the writer task.
    output: Notify,
    /// Signals that the send window has grown, or that the server's settings have arrived.
    window: Notify,
}

#[derive(Default)]
struct State {
    output: Vec<u8>,
    next_id: u32,
    /// HPACK dynamic table, oldest first. Values suffice, because no two header names share one.
    sent_fields: Vec<String>,
    window: i64,
    calls: BTreeMap<u32, Incoming>,
    has_settings: bool,
    closed: Option<String>,
}

/// Received messages that the caller has not consumed yet.
#[derive(Default)]
struct Incoming {
    partial: BytesMut,
    messages: VecDeque<Bytes>,
    /// Drops the response as it arrives, and delivers an empty message in its place.
    discards: bool,
    has_discarded: bool,
    ended: bool,
    waker: Option<Waker>,
}

impl Connection {
    /// Connects to a client URL that begins with `http://`.
    pub async fn open(url: &str) -> Result<Self> {
        let authority = url
            .strip_prefix("http://")
            .with_context(|| format!("not an http:// URL: {url}"))?;
        let socket = TcpStream::connect(authority)
            .await
            .with_context(|| format!("cannot connect to {url}"))?;
        socket.set_nodelay(true)?;
        let mut output = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
        frame(&mut output, SETTINGS, 0, 0, 12);
        // Disable server push and maximize the stream window.
        output.put_u16(2);
        output.put_u32(0);
        output.put_u16(4);
        output.put_u32(MAX_WINDOW);
        frame(&mut output, WINDOW_UPDATE, 0, 0, 4);
        output.put_u32(MAX_WINDOW - FIRST_WINDOW);
        let shared = Arc::new(Shared {
            authority: authority.to_owned(),
            state: Mutex::new(State {
                output,
                next_id: 1,
                window: FIRST_WINDOW.into(),
                ..State::default()
            }),
            output: Notify::new(),
            window: Notify::new(),
        });
        shared.output.notify_one();
        let (reading, writing) = socket.into_split();
        let mut tasks = JoinSet::new();
        tasks.spawn(read(shared.clone(), reading));
        tasks.spawn(write(shared.clone(), writing));
        Ok(Self {
            shared,
            _tasks: Arc::new(tasks),
        })
    }

    /// Opens `count` connections, spread over `urls`.
    pub async fn open_many(urls: &[String], count: usize) -> Result<Vec<Self>> {
        let mut connections = Vec::new();
        for url in urls.iter().cycle().take(count) {
            connections.push(Self::open(url).await?);
        }
        Ok(connections)
    }

    /// Waits for the server's HTTP/2 settings. A server that is starting may accept connections long before it serves them.
    pub async fn handshake(&self) -> Result<()> {
        loop {
            let changed = self.shared.window.notified();
            if self.is_closed() {
                bail!("{}: closed by the server", self.shared.authority);
            }
            if self.shared.state.lock().has_settings {
                return Ok(());
            }
            changed.await;
        }
    }

    pub fn is_closed(&self) -> bool {
        self.shared.state.lock().closed.is_some()
    }

    /// Makes a unary call without buffering or decoding the response.
    pub async fn call_and_discard(&self, path: &str, request: &impl Message) -> Result<()> {
        let call = self.start(path, request, END_STREAM).await?;
        if let Some(incoming) = self.shared.state.lock().calls.get_mut(&call.id) {
            incoming.discards = true;
        }
        poll_fn(|context| call.poll(context.waker(), true)).await?;
        Ok(())
    }

    /// Makes a unary call.
    pub async fn call<A: Message + Default>(
        &self,
        path: &str,
        request: &impl Message,
    ) -> Result<A> {
        self.start(path, request, END_STREAM).await?.finish().await
    }

    /// Starts a bidirectional streaming call.
    pub async fn stream(&self, path: &str, first: &impl Message) -> Result<Stream> {
        self.start(path, first, 0).await
    }

    /// Starts a server streaming call, or a unary call whose response is read later.
    pub async fn server_stream(&self, path: &str, request: &impl Message) -> Result<Stream> {
        self.start(path, request, END_STREAM).await
    }

    async fn start(&self, path: &str, request: &impl Message, end: u8) -> Result<Stream> {
        let send = |state: &mut State| {
            let id = state.next_id;
            state.next_id += 2;
            state.calls.insert(id, Incoming::default());
            state.headers(id, path, &self.shared.authority);
            state.message(id, request, end);
            id
        };
        let id = self.shared.send(request.encoded_len(), send).await?;
        Ok(Stream {
            connection: self.clone(),
            path: path.to_owned(),
            id,
        })
    }
}

impl Shared {
    /// Waits until the connection window admits `length` bytes. Stream windows are ignored: they are never smaller,
    /// and callers limit their unanswered messages.
    async fn send<T>(&self, length: usize, send: impl FnOnce(&mut State) -> T) -> Result<T> {
        let length = length + 5;
        if length > FIRST_WINDOW as usize {
            bail!("a request of {length} bytes is too large for this client");
        }
        loop {
            let opened = self.window.notified();
            {
                let mut state = self.state.lock();
                if let Some(reason) = &state.closed {
                    bail!("{}: {reason}", self.authority);
                }
                if state.window >= length as i64 {
                    state.window -= length as i64;
                    let sent = send(&mut state);
                    self.output.notify_one();
                    return Ok(sent);
                }
            }
            opened.await;
        }
    }

    fn close(&self, reason: &str) {
        let mut state = self.state.lock();
        state.closed.get_or_insert_with(|| reason.to_owned());
        for call in state.calls.values_mut() {
            call.ended = true;
            call.wake();
        }
        self.window.notify_waiters();
    }
}

/// A call in progress. Dropping it cancels the call.
pub struct Stream {
    connection: Connection,
    path: String,
    id: u32,
}

impl Stream {
    pub async fn send(&self, message: &impl Message) -> Result<()> {
        let send = |state: &mut State| state.message(self.id, message, 0);
        let shared = &self.connection.shared;
        shared.send(message.encoded_len(), send).await
    }

    pub async fn next<A: Message + Default>(&self) -> Result<A> {
        let message = poll_fn(|context| self.poll(context.waker(), false)).await?;
        Ok(A::decode(message)?)
    }

    /// Waits for the end of a call that has one response, and returns it.
    pub async fn finish<A: Message + Default>(self) -> Result<A> {
        let message = poll_fn(|context| self.poll(context.waker(), true)).await?;
        Ok(A::decode(message)?)
    }

    fn poll(&self, waker: &Waker, only_whole: bool) -> Poll<Result<Bytes>> {
        let mut state = self.connection.shared.state.lock();
        let state = &mut *state;
        let call = state
            .calls
            .get_mut(&self.id)
            .expect("the stream has not been dropped");
        if (call.ended || !only_whole)
            && let Some(message) = call.messages.pop_front()
        {
            return Poll::Ready(Ok(message));
        }
        if call.ended {
            let reason = state.closed.as_deref().unwrap_or("refused by the server");
            let authority = &self.connection.shared.authority;
            return Poll::Ready(Err(anyhow!("{} on {authority}: {reason}", self.path)));
        }
        if !matches!(&call.waker, Some(old) if old.will_wake(waker)) {
            call.waker = Some(waker.clone());
        }
        Poll::Pending
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        let mut state = self.connection.shared.state.lock();
        if state.calls.remove(&self.id).is_some_and(|call| !call.ended) {
            const CANCEL: u32 = 8;
            frame(&mut state.output, RESET, 0, self.id, 4);
            state.output.put_u32(CANCEL);
            self.connection.shared.output.notify_one();
        }
    }
}

fn frame(output: &mut Vec<u8>, kind: u8, flags: u8, id: u32, length: usize) {
    output.put_uint(length as u64, 3);
    output.put_u8(kind);
    output.put_u8(flags);
    output.put_u32(id);
}

impl State {
    /// Encodes request headers. Repeated fields take one byte each, as with other clients.
    fn headers(&mut self, id: u32, path: &str, authority: &str) {
        let start = self.output.len();
        frame(&mut self.output, HEADERS, END_HEADERS, id, 0);
        // POST and http, from the static table, which has the names of the next three, too.
        self.output.extend([0x83, 0x86]);
        self.field(4, path);
        self.field(1, authority);
        self.field(31, "application/grpc");
        self.field(0, "trailers");
        let length = (self.output.len() - start - FRAME_HEADER) as u32;
        self.output[start..start + 3].copy_from_slice(&length.to_be_bytes()[1..]);
    }

    /// Encodes a field. `name` is an index into the HPACK static table, or 0 for `te`.
    fn field(&mut self, name: u8, value: &str) {
        const FIRST_DYNAMIC: usize = 62;
        if let Some(index) = self.sent_fields.iter().rev().position(|sent| sent == value) {
            self.output.push(0x80 | (FIRST_DYNAMIC + index) as u8);
            return;
        }
        self.output.push(0x40 | name);
        if name == 0 {
            self.output.extend(b"\x02te");
        }
        self.output.push(value.len() as u8);
        self.output.extend(value.as_bytes());
        self.sent_fields.push(value.to_owned());
    }

    fn message(&mut self, id: u32, message: &impl Message, end: u8) {
        let length = message.encoded_len();
        let mut left = length + 5;
        let first = left.min(MAX_FRAME);
        let flags = |left| if left == 0 { end } else { 0 };
        left -= first;
        frame(&mut self.output, DATA, flags(left), id, first);
        self.output.put_u8(0);
        self.output.put_u32(length as u32);
        if left == 0 {
            message.encode_raw(&mut self.output);
            return;
        }
        let encoded = message.encode_to_vec();
        let (now, mut rest) = encoded.split_at(first - 5);
        self.output.extend(now);
        while !rest.is_empty() {
            let (now, later) = rest.split_at(rest.len().min(MAX_FRAME));
            frame(&mut self.output, DATA, flags(later.len()), id, now.len());
            self.output.extend(now);
            rest = later;
        }
    }

    /// Handles a received frame.
    fn receive(&mut self, kind: u8, flags: u8, id: u32, mut payload: BytesMut) -> Result<()> {
        match kind {
            DATA => {
                if flags & PADDED != 0 {
                    let padding = usize::from(payload.get_u8());
                    payload.truncate(payload.len().saturating_sub(padding));
                }
                if let Some(call) = self.calls.get_mut(&id) {
                    call.receive(payload);
                }
            }
            SETTINGS if flags & ACK == 0 => {
                self.has_settings = true;
                frame(&mut self.output, SETTINGS, ACK, 0, 0);
            }
            PING if flags & ACK == 0 => {
                frame(&mut self.output, PING, ACK, 0, payload.len());
                self.output.extend(&payload);
            }
            WINDOW_UPDATE if id == 0 && payload.len() == 4 => {
                self.window += i64::from(payload.get_u32());
            }
            GO_AWAY => bail!("closed by the server"),
            _ => {}
        }
        let ends = matches!(kind, DATA | HEADERS) && flags & END_STREAM != 0;
        if (ends || kind == RESET)
            && let Some(call) = self.calls.get_mut(&id)
        {
            if ends && call.has_discarded {
                call.messages.push_back(Bytes::new());
            }
            call.ended = true;
            call.wake();
        }
        Ok(())
    }
}

impl Incoming {
    fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }

    fn receive(&mut self, payload: BytesMut) {
        if self.discards {
            self.has_discarded |= !payload.is_empty();
            return;
        }
        if self.partial.is_empty() {
            self.partial = payload;
        } else {
            self.partial.extend_from_slice(&payload);
        }
        while let Some(length) = self.partial.get(1..5) {
            let length = 5 + (&*length).get_u32() as usize;
            if self.partial.len() < length {
                self.partial.reserve(length - self.partial.len());
                return;
            }
            let mut message = self.partial.split_to(length);
            message.advance(5);
            self.messages.push_back(message.freeze());
            self.wake();
        }
        if self.partial.is_empty() {
            // An empty slice would still pin the read buffer.
            self.partial = BytesMut::new();
        }
    }
}

async fn read(shared: Arc<Shared>, mut socket: OwnedReadHalf) {
    const BUFFER: usize = 65_536;
    let mut input = BytesMut::with_capacity(BUFFER);
    let mut received = 0;
    loop {
        input.reserve(BUFFER / 4);
        match socket.read_buf(&mut input).await {
            Ok(0) => return shared.close("closed by the server"),
            Ok(length) => received += length as u32,
            Err(error) => return shared.close(&error.to_string()),
        }
        let mut state = shared.state.lock();
        let before = (state.window, state.has_settings);
        while let Some(mut header) = input.get(..FRAME_HEADER) {
            let length = header.get_uint(3) as usize;
            let (kind, flags, id) = (header.get_u8(), header.get_u8(), header.get_u32());
            if input.len() < FRAME_HEADER + length {
                input.reserve(FRAME_HEADER + length - input.len());
                break;
            }
            input.advance(FRAME_HEADER);
            let payload = input.split_to(length);
            if let Err(error) = state.receive(kind, flags, id, payload) {
                drop(state);
                return shared.close(&error.to_string());
            }
        }
        if received > MAX_WINDOW / 2 {
            frame(&mut state.output, WINDOW_UPDATE, 0, 0, 4);
            state.output.put_u32(received);
            received = 0;
        }
        if !state.output.is_empty() {
            shared.output.notify_one();
        }
        if (state.window, state.has_settings) != before {
            shared.window.notify_waiters();
        }
    }
}

async fn write(shared: Arc<Shared>, mut socket: OwnedWriteHalf) {
    let mut output = Vec::new();
    loop {
        shared.output.notified().await;
        std::mem::swap(&mut output, &mut shared.state.lock().output);
        if let Err(error) = socket.write_all(&output).await {
            return shared.close(&error.to_string());
        }
        output.clear();
    }
}

#[cfg(test)]
mod tests {
    use baton_proto::etcdserverpb as pb;
    use baton_test_cluster::process::Cluster;

    use super::*;

    #[tokio::test]
    async fn multi_frame_messages_are_reassembled_and_rejections_are_errors() {
        let server = Cluster::start(&baton_test_cluster::programs::baton(), 1).await;
        let server = server.expect("a server");
        let connection = Connection::open(&server.urls()[0])
            .await
            .expect("a connection");
        let put = |key: &'static str| pb::PutRequest {
            key: key.into(),
            value: (0..60_000).map(|place| (place % 251) as u8).collect(),
            ..pb::PutRequest::default()
        };
        let refused: Result<pb::PutResponse> =
            connection.call("/etcdserverpb.KV/Put", &put("")).await;
        assert!(refused.is_err(), "there are no empty keys");

        let large = put("k");
        // Exceeds the initial flow control window.
        for _ in 0..5 {
            let response: Result<pb::PutResponse> =
                connection.call("/etcdserverpb.KV/Put", &large).await;
            response.expect("a put");
        }
        let get = pb::RangeRequest {
            key: large.key,
            ..pb::RangeRequest::default()
        };
        let response: Result<pb::RangeResponse> =
            connection.call("/etcdserverpb.KV/Range", &get).await;
        let found = response.expect("a get").kvs.pop();
        assert_eq!(found.map(|kv| kv.value), Some(large.value));
    }
}
