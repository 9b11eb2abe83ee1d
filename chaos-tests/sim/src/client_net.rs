//! The simulated network between clients and members: gRPC over in-memory streams.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use batond::api::grpc::AuthInterceptor;
use batond::api::transport::handle_grpc;
use batond_base::auth::ClientCertificate;
use batond_base::telemetry::metrics::Calls;
use chaos_tests::client::{Dial, Stream};
use chaos_tests::history::Member;
use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use parking_lot::Mutex;
use rand::RngExt;
use rand::rngs::SmallRng;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, WriteHalf};
use tokio::runtime::Handle;
use tokio::sync::watch;

/// Buffer size of each direction of a connection, standing in for the kernel buffers of both ends.
const BUFFER_BYTES: usize = 64 << 10;
/// Minimum and maximum latency, in microseconds.
const DELAY_US: (u64, u64) = (100, 1500);
/// Maximum time until a client learns that a rebooted machine has lost its connection, in milliseconds.
const RESET_DELAY_MAX_MS: u64 = 2000;
/// Connect timeout for an unreachable machine.
const CONNECT_TIME: Duration = Duration::from_secs(3);

/// A member's client listener.
#[derive(Clone)]
pub struct Listener {
    /// The runtime that serves its connections.
    pub runtime: Handle,
    /// The gRPC services.
    pub routes: AuthInterceptor,
}

/// The connections of all clients. Cheap to clone.
#[derive(Clone)]
pub struct ClientNet {
    shared: Arc<Mutex<Shared>>,
    changed: watch::Sender<()>,
}

struct Shared {
    rng: SmallRng,
    doors: BTreeMap<Member, (u64, Listener)>,
    doors_opened: u64,
    /// Members that clients cannot reach.
    cut: BTreeSet<Member>,
    /// Members without power, whose connections are not reset.
    dark: BTreeSet<Member>,
    dark_doors: BTreeSet<u64>,
    stalled: u64,
}

impl fmt::Debug for ClientNet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClientNet")
    }
}

impl ClientNet {
    /// Creates a network whose latencies come from `rng`.
    pub fn new(rng: SmallRng) -> Self {
        Self {
            shared: Arc::new(Mutex::new(Shared {
                rng,
                doors: BTreeMap::new(),
                doors_opened: 0,
                cut: BTreeSet::new(),
                dark: BTreeSet::new(),
                dark_doors: BTreeSet::new(),
                stalled: 0,
            })),
            changed: watch::Sender::new(()),
        }
    }

    /// Starts accepting connections for a member.
    pub fn open(&self, member: Member, listener: Listener) {
        let mut shared = self.shared.lock();
        shared.doors_opened += 1;
        let number = shared.doors_opened;
        shared.doors.insert(member, (number, listener));
        shared.dark.remove(&member);
        self.changed.send_replace(());
    }

    /// Closes a member's listener. After a power failure, clients are not notified.
    pub fn close(&self, member: Member, has_power: bool) {
        let mut shared = self.shared.lock();
        let listener = shared.doors.remove(&member);
        if has_power {
            shared.dark.remove(&member);
        } else {
            shared.dark.insert(member);
            shared.dark_doors.extend(listener.map(|(number, _)| number));
        }
        self.changed.send_replace(());
    }

    /// Sets the members that clients cannot reach.
    pub fn cut(&self, members: BTreeSet<Member>) {
        self.shared.lock().cut = members;
        self.changed.send_replace(());
    }

    /// Returns how often a partition blocked data or a connection attempt.
    pub fn stalled(&self) -> u64 {
        self.shared.lock().stalled
    }

    /// Returns the dialer, which must be used on the clients' runtime.
    pub fn dial(&self) -> Dial {
        let wire = self.clone();
        Dial::new(move |member, user| {
            let wire = wire.clone();
            let certificate = ClientCertificate {
                common_name: user.to_owned(),
            };
            wire.connect(member, certificate)
        })
    }

    async fn delay(&self) {
        let micros = {
            let (shortest, longest) = DELAY_US;
            self.shared.lock().rng.random_range(shortest..=longest)
        };
        tokio::time::sleep(Duration::from_micros(micros)).await;
    }

    /// Waits until the member is reachable.
    async fn whole(&self, member: Member) {
        let is_cut = |shared: &Shared| shared.cut.contains(&member);
        {
            let mut shared = self.shared.lock();
            shared.stalled += u64::from(is_cut(&shared));
        }
        self.over(is_cut).await;
    }

    /// Waits until the member has power.
    async fn lit(&self, member: Member) {
        self.over(|shared| shared.dark.contains(&member)).await;
    }

    /// Waits until `is` turns false.
    async fn over(&self, is: impl Fn(&Shared) -> bool) {
        let mut changed = self.changed.subscribe();
        while is(&self.shared.lock()) {
            // The sender is `self`.
            let _ = changed.changed().await;
        }
    }

    async fn connect(self, member: Member, certificate: ClientCertificate) -> io::Result<Stream> {
        self.delay().await;
        self.whole(member).await;
        let (listener, dark) = {
            let shared = self.shared.lock();
            (
                shared.doors.get(&member).cloned(),
                shared.dark.contains(&member),
            )
        };
        let Some((number, listener)) = listener else {
            if dark {
                tokio::time::sleep(CONNECT_TIME).await;
                return Err(io::ErrorKind::TimedOut.into());
            }
            return Err(io::ErrorKind::ConnectionRefused.into());
        };
        let (client, near) = tokio::io::duplex(BUFFER_BYTES);
        let (far, server) = tokio::io::duplex(BUFFER_BYTES);
        tokio::spawn(self.carry(member, number, near, far));
        let routes = listener.routes;
        listener.runtime.spawn(serve(server, routes, certificate));
        Ok(Box::new(client))
    }

    async fn carry(self, member: Member, listener: u64, near: DuplexStream, far: DuplexStream) {
        let (mut from_client, to_client) = tokio::io::split(near);
        let (from_member, to_member) = tokio::io::split(far);
        tokio::select! {
            biased;
            () = self.pump(member, from_member, to_client) => {}
            () = self.pump(member, &mut from_client, to_member) => {}
        }
        let is_dark = self.shared.lock().dark_doors.contains(&listener);
        if is_dark {
            // The client receives nothing more. Its data and keep-alives are retransmitted until the machine has rebooted and
            // resets the connection.
            let gives_up = async {
                let mut unheard = [0; 1024];
                while from_client.read(&mut unheard).await.is_ok_and(|n| n > 0) {}
            };
            let is_notified = async {
                self.lit(member).await;
                let delay_ms = self.shared.lock().rng.random_range(0..RESET_DELAY_MAX_MS);
                tokio::time::sleep(Duration::from_millis(delay_ms)).await;
                self.whole(member).await;
            };
            tokio::select! {
                biased;
                () = gives_up => {}
                () = is_notified => {}
            }
        }
    }

    async fn pump(
        &self,
        member: Member,
        mut from: impl AsyncReadExt + Unpin,
        mut to: WriteHalf<DuplexStream>,
    ) {
        let mut bytes = vec![0; BUFFER_BYTES];
        while let Ok(count) = from.read(&mut bytes).await
            && count > 0
        {
            self.delay().await;
            self.whole(member).await;
            if to.write_all(&bytes[..count]).await.is_err() {
                return;
            }
        }
    }
}

/// Serves one connection, like the server's listeners. The certificate is ignored while authentication is disabled.
async fn serve(stream: DuplexStream, routes: AuthInterceptor, certificate: ClientCertificate) {
    let calls = Calls::new(false);
    let service = service_fn(move |mut request: Request<Incoming>| {
        let (routes, calls) = (routes.clone(), calls.clone());
        request.extensions_mut().insert(certificate.clone());
        async move { Ok::<_, Infallible>(handle_grpc(routes, &calls, None, request).await) }
    });
    let served = http2::Builder::new(TokioExecutor::new())
        .timer(TokioTimer::new())
        // The wall clock is not simulated.
        .auto_date_header(false)
        .initial_stream_window_size(1 << 20)
        .initial_connection_window_size(16 << 20)
        .max_concurrent_streams(u32::MAX)
        .serve_connection(TokioIo::new(stream), service);
    // A client that disconnects ends its connection with an error.
    let _ = served.await;
}
