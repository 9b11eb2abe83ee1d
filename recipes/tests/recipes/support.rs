//! Test fixtures: servers, handles, store queries and the `on_both!` macro.

use std::io::Write;
use std::sync::LazyLock;
use std::time::Duration;

use baton_client::pb::request_op::Request;
use baton_client::{Client, Get, Options, Watch, pb};
use baton_recipes::{
    Acquire, Baton, BatonBuilder, Error, Hold, LossReason, Lost, Position, Session, Token,
};
use baton_test_cluster::grpc_proxy::{Action, Proxy};
use baton_test_cluster::process::Program;
pub use baton_test_cluster::programs::{baton, etcd};
use prost::Message;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;

use crate::server_pool::PooledCluster;

/// Returns the test timeout, which turns a hang into a failure.
pub fn test_timeout() -> Duration {
    Duration::from_secs(60 + crate::mutex_stress::attempt_count() as u64 / 10)
}

/// A cluster, usually of one member, and a client.
pub struct Server {
    pub client: Client,
    pub cluster: PooledCluster,
}

impl Server {
    pub async fn of(program: &Program, members: usize) -> Self {
        Self::on(PooledCluster::alone(program, members).await)
    }

    pub fn on(cluster: PooledCluster) -> Self {
        // Warnings that are logged before the subscriber is installed would be lost.
        LazyLock::force(&WARNINGS);
        let options = Options {
            request_timeout: test_timeout(),
            ..Options::default()
        };
        let client = Client::with_options(cluster.urls(), options).unwrap();
        Self { client, cluster }
    }

    /// Returns a handle with the default options and an open session.
    pub async fn handle(&self) -> Baton {
        open(Baton::builder(&self.client)).await
    }

    /// Returns a handle whose first renewal is after the test ends, so that renewals cannot reveal a revocation.
    pub async fn long_handle(&self) -> Baton {
        open(Baton::builder(&self.client).ttl(Duration::from_secs(3600))).await
    }

    /// Starts a proxy, and returns it with a client that has no other endpoint.
    pub async fn proxy(&self) -> (Proxy, Client) {
        let proxy = Proxy::start(&self.cluster.members[0].url()).await;
        let client = Client::new([proxy.address()]).unwrap();
        (proxy, client)
    }

    /// Starts a proxy, and opens a handle's session through it.
    pub async fn proxied_handle(&self, ttl: Duration) -> (Proxy, Baton) {
        let (proxy, client) = self.proxy().await;
        (proxy, open(Baton::builder(&client).ttl(ttl)).await)
    }

    /// Opens a long session through a proxy, with a client whose requests time out.
    pub async fn handle_with_request_timeout(&self, request_timeout: Duration) -> (Proxy, Baton) {
        let proxy = self.proxy().await.0;
        let options = Options {
            request_timeout,
            ..Options::default()
        };
        let client = Client::with_options([proxy.address()], options).unwrap();
        let baton = Baton::builder(&client)
            .ttl(Duration::from_secs(600))
            .build();
        // The timeout also applies to the lease grant.
        while let Err(error) = baton.session().await {
            assert!(matches!(error, Error::Client(_)), "{error}");
        }
        (proxy, baton)
    }

    /// Opens a session through a proxy. Cutting the proxy makes it miss its deadline within 2 s,
    /// while its lease stays, as it does in an outage of the cluster.
    pub async fn handle_for_outage(&self, grace: Duration) -> (Proxy, Baton, Session) {
        const TTL: Duration = Duration::from_secs(4);
        let (proxy, client) = self.proxy().await;
        let builder = Baton::builder(&client).ttl(TTL).margin(TTL / 2);
        let baton = builder.grace(grace).build();
        let session = session_of(&baton).await;
        let (client, lease) = (self.client.clone(), session.id().lease());
        tokio::spawn(async move {
            while let Ok(Some(_)) = client.renew(lease).await {
                tokio::time::sleep(TTL / 10).await;
            }
        });
        (proxy, baton, session)
    }

    /// Returns the number of keys under `prefix`.
    pub async fn count(&self, prefix: &str) -> i64 {
        let keys = self.client.get(Get::prefix(prefix).count_only()).await;
        keys.unwrap().count
    }

    /// Waits until exactly `count` keys are under `prefix`.
    pub async fn wait_for_count(&self, prefix: &str, count: i64) {
        loop {
            let keys = self.client.get(Get::prefix(prefix).count_only()).await;
            let keys = keys.unwrap();
            if keys.count == count {
                return;
            }
            let from = keys.header.unwrap().revision + 1;
            let watch = Watch::prefix(prefix).from(from);
            let mut watcher = self.client.watch(watch).await.unwrap();
            watcher.next().await.unwrap();
        }
    }

    /// The store's revision.
    pub async fn revision(&self) -> i64 {
        let nothing = self.client.get("\0").await;
        nothing.unwrap().header.unwrap().revision
    }

    pub async fn compact(&self, revision: i64) {
        let member = self.cluster.members[0].client();
        member.compact(revision).await.unwrap();
    }

    /// Revokes a session's lease without notifying the session.
    pub async fn revoke(&self, session: &Session) {
        self.client.revoke(session.id().lease()).await.unwrap();
    }
}

/// Returns a handle with the default options, which has not opened a session.
pub fn handle(client: &Client) -> Baton {
    Baton::builder(client).build()
}

/// Builds a handle and opens its session.
pub async fn open(builder: BatonBuilder) -> Baton {
    let baton = builder.build();
    session_of(&baton).await;
    baton
}

/// Returns a handle that ends with its first session, and that session.
pub async fn single_session(builder: BatonBuilder) -> (Baton, Session) {
    let baton = builder.single_session().build();
    let session = session_of(&baton).await;
    (baton, session)
}

/// Returns the handle's session, and opens one if necessary.
pub async fn session_of(baton: &Baton) -> Session {
    baton.session().await.unwrap()
}

/// Asserts that a call has failed with this loss.
#[track_caller]
pub fn assert_lost<T>(result: Result<T, Error>, expected: LossReason) {
    match result {
        Err(Error::Lost { reason, .. }) => assert_eq!(reason, expected),
        Err(error) => panic!("expected {expected:?}, got {error:?}"),
        Ok(_) => panic!("expected {expected:?}, but the call succeeded"),
    }
}

/// Spawns an acquisition, and returns once it is queued behind another key.
pub async fn spawn_waiter<G>(acquire: Acquire<G>) -> JoinHandle<Result<G, Error>>
where
    G: From<Hold> + Send + 'static,
{
    let (enqueued, position) = oneshot::channel();
    let acquire = acquire.on_enqueued(|position| enqueued.send(position).unwrap());
    let acquire = tokio::spawn(acquire.into_future());
    assert!(position.await.unwrap() > Position(0));
    acquire
}

/// One run of a leader's callback. Unlike a grant, it does not delay the release.
pub struct Term {
    pub token: Token,
    pub signal: Lost,
}

/// Spawns a candidate in the election `e`, whose runs fail with `errors`, last first, and then
/// never end. Returns it with a receiver of its runs.
pub fn spawn_candidate(
    baton: &Baton,
    mut errors: Vec<anyhow::Error>,
) -> (JoinHandle<Result<(), Error>>, mpsc::UnboundedReceiver<Term>) {
    let (election, (started, terms)) = (baton.election("e"), mpsc::unbounded_channel());
    let task = tokio::spawn(async move {
        let work = election.run("", async move |leader| {
            let (token, signal) = (leader.token(), leader.lost());
            let _ = started.send(Term { token, signal });
            match errors.pop() {
                Some(error) => Err(error),
                None => std::future::pending().await,
            }
        });
        work.await
    });
    (task, terms)
}

/// Whether an acquisition has failed because the cluster did not respond in time.
pub fn is_unavailable(error: &Error) -> bool {
    matches!(
        error,
        Error::Client(baton_client::Error::Unavailable { .. })
    )
}

/// Whether an acquisition has reached its timeout, on a machine that may stall for the allowance.
pub fn is_timeout(error: &Error) -> bool {
    matches!(error, Error::TimedOut { .. }) || is_unavailable(error)
}

/// Drops a value on a thread without a runtime.
#[allow(
    clippy::disallowed_methods,
    reason = "a thread without a runtime is the case that is tested"
)]
pub fn drop_without_runtime<T: Send + 'static>(it: T) {
    std::thread::spawn(move || drop(it)).join().unwrap();
}

/// Counts the watch streams that are opened through the proxy.
pub fn count_watch_streams(proxy: &Proxy) -> watch::Receiver<usize> {
    let (streams, receiver) = watch::channel(0);
    proxy.rule(move |path, _| {
        if path.ends_with("/Watch") {
            streams.send_modify(|streams| *streams += 1);
        }
        Action::Pass
    });
    receiver
}

/// Whether a call is a transaction that would put a key that begins with `prefix`.
pub fn puts(path: &str, message: &[u8], prefix: &str) -> bool {
    ops(path, message).any(|op| match op {
        Request::RequestPut(put) => put.key.starts_with(prefix.as_bytes()),
        _ => false,
    })
}

/// Whether a call is a transaction that would delete a key that begins with `prefix`.
pub fn deletes(path: &str, message: &[u8], prefix: &str) -> bool {
    ops(path, message).any(|op| match op {
        Request::RequestDeleteRange(delete) => delete.key.starts_with(prefix.as_bytes()),
        _ => false,
    })
}

/// Returns the operations of a transaction's success branch, including those of nested transactions.
fn ops(path: &str, message: &[u8]) -> impl Iterator<Item = Request> {
    let txn = path
        .ends_with("/Txn")
        .then(|| pb::TxnRequest::decode(message));
    flat(txn.and_then(Result::ok).unwrap_or_default()).into_iter()
}

fn flat(txn: pb::TxnRequest) -> Vec<Request> {
    let ops = txn.success.into_iter().filter_map(|op| op.request);
    let flat = ops.flat_map(|op| match op {
        Request::RequestTxn(nested) => flat(nested),
        op => vec![op],
    });
    flat.collect()
}

/// The warnings that all tests in this process have logged.
static WARNINGS: LazyLock<watch::Sender<String>> = LazyLock::new(|| {
    tracing_subscriber::fmt()
        .with_max_level(tracing::Level::WARN)
        .with_ansi(false)
        .with_writer(|| Warnings)
        .init();
    watch::Sender::default()
});

struct Warnings;

impl Write for Warnings {
    fn write(&mut self, text: &[u8]) -> std::io::Result<usize> {
        WARNINGS.send_modify(|warnings| warnings.push_str(&String::from_utf8_lossy(text)));
        Ok(text.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// Waits until a logged warning contains `text`.
pub async fn wait_for_warning(text: &str) {
    let mut warnings = WARNINGS.subscribe();
    let reported = warnings.wait_for(|warnings| warnings.contains(text));
    reported.await.unwrap();
}

/// Defines each function as a test against Baton and a test against etcd.
macro_rules! on_both {
    ($($(#[$about:meta])* async fn $test:ident($server:ident: Server) $body:block)*) => {
        $(
            $(#[$about])*
            async fn $test($server: Server) $body
        )*
        mod baton {
            $(
                #[test]
                fn $test() {
                    crate::server_pool::run_test(crate::support::baton(), super::$test);
                }
            )*
        }
        mod etcd {
            $(
                #[test]
                #[ignore = "needs etcd"]
                fn $test() {
                    crate::server_pool::run_test(crate::support::etcd(), super::$test);
                }
            )*
        }
    };
}
pub(crate) use on_both;
