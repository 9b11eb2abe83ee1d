//! The `Client` type and its KV API.

use std::io;
use std::panic::{AssertUnwindSafe, RefUnwindSafe};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use baton_proto::etcdserverpb as pb;
use futures_util::FutureExt;
use parking_lot::Mutex;
use pb::kv_client::KvClient;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{mpsc, oneshot};

use crate::connection::{Connector, Dialer, Raw, connector};
use crate::core::{Core, RequestPolicy, call};
use crate::endpoints::Endpoints;
use crate::floor::Floor;
use crate::lane::{Lane, Owner};
use crate::mailbox::Mailbox;
use crate::namespace::Namespace;
use crate::parts::Parts;
use crate::retry::{self, Rpc};
use crate::tls::Source;
use crate::token::Token;
use crate::watch_hub::{self, Begin, Command};
use crate::{Delete, Error, Get, Options, Put, Tls, Txn, Watch, WatchError, Watcher, renewals};

/// State shared by all clones of a client.
pub(crate) struct Shared {
    pub(crate) core: Arc<Core>,
    pub(crate) owner: Owner,
    /// Channel to the watch task, which is spawned on first use.
    watches: Mutex<Option<mpsc::UnboundedSender<Command>>>,
    next_watch: AtomicU64,
    /// Channel to the lease renewal task, which is spawned on first use.
    renewals: Mutex<Option<mpsc::UnboundedSender<renewals::RenewalRequest>>>,
}

/// A client for a Baton or etcd cluster. Cloning is cheap, and clones share their connections, streams and auth token.
///
/// ```no_run
/// # async fn example() -> Result<(), baton_client::Error> {
/// use baton_client::{Client, Get};
///
/// let client = Client::new(["10.0.0.1:2379", "10.0.0.2:2379", "10.0.0.3:2379"])?;
/// client.put(("greeting", "hello")).await?;
/// let found = client.get(Get::key("greeting")).await?;
/// assert_eq!(found.kvs[0].value, "hello");
/// # Ok(())
/// # }
/// ```
///
/// You can cancel any request by dropping its future. A request that was already sent may still take effect, so its outcome is
/// [unknown](crate::Outcome::Unknown).
#[derive(Clone)]
pub struct Client {
    pub(crate) shared: Arc<Shared>,
    pub(crate) namespace: Namespace,
    error_context: Option<Arc<ErrorContext>>,
}

type ErrorContext = dyn Fn(&mut Error, &str) + Send + Sync + RefUnwindSafe;

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Client")
            .field("endpoints", &self.endpoints())
            .finish_non_exhaustive()
    }
}

impl Client {
    /// Creates a client with default options. It connects on first use.
    ///
    /// Each endpoint has the form `host:port`, `http://…`, `https://…`, `unix:…` or `unixs:…`.
    ///
    /// # Errors
    /// [`Error::Invalid`] if `endpoints` is empty or contains an invalid address.
    pub fn new<E: AsRef<str>>(endpoints: impl IntoIterator<Item = E>) -> Result<Self, Error> {
        Self::with_options(endpoints, Options::default())
    }

    /// Like [`new`](Self::new), with custom options.
    ///
    /// # Errors
    /// [`Error::Invalid`] if `endpoints` is empty or contains an invalid address, or if the options are invalid.
    pub fn with_options<E: AsRef<str>>(
        endpoints: impl IntoIterator<Item = E>,
        options: Options,
    ) -> Result<Self, Error> {
        Self::build(endpoints, options, None, None)
    }

    /// Like [`with_options`](Self::with_options), with a custom transport such as a proxy tunnel or an in-memory stream.
    ///
    /// `connect` receives an endpoint as you specified it and opens a stream to it. It is also responsible for TLS: the
    /// certificates in `options` are not used.
    ///
    /// ```no_run
    /// # #[cfg(unix)]
    /// # fn example() -> Result<(), baton_client::Error> {
    /// use baton_client::{Client, Options};
    /// use tokio::net::UnixStream;
    ///
    /// let through = |endpoint: &str| UnixStream::connect(format!("/run/tunnels/{endpoint}"));
    /// let client = Client::with_connector(["10.0.0.1:2379"], Options::default(), through)?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`with_options`](Self::with_options).
    pub fn with_connector<E: AsRef<str>, S, F>(
        endpoints: impl IntoIterator<Item = E>,
        options: Options,
        connect: impl Fn(&str) -> F + Send + Sync + 'static,
    ) -> Result<Self, Error>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
        F: Future<Output = io::Result<S>> + Send + 'static,
    {
        let connector = connector(&options, connect);
        Self::build(endpoints, options, None, Some(connector))
    }

    /// Like [`with_options`](Self::with_options), with support for certificate rotation.
    ///
    /// The client calls `tls` before each new TLS connection. If the call fails or returns an unusable configuration, the
    /// previous certificates stay in use.
    ///
    /// ```no_run
    /// # fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// use baton_client::{Client, Options, Tls};
    ///
    /// let tls = || {
    ///     Ok(Tls {
    ///         ca: std::fs::read("ca.pem")?,
    ///         ..Tls::default()
    ///     })
    /// };
    /// let client = Client::with_renewed_tls(["https://10.0.0.1:2379"], Options::default(), tls)?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`with_options`](Self::with_options). Also returns [`Error::Invalid`] if the first call to `tls` fails.
    pub fn with_renewed_tls<E: AsRef<str>>(
        endpoints: impl IntoIterator<Item = E>,
        options: Options,
        tls: impl Fn() -> std::io::Result<Tls> + Send + Sync + 'static,
    ) -> Result<Self, Error> {
        let first = tls().map_err(|error| Error::Invalid(error.to_string()))?;
        let options = Options {
            tls: first,
            ..options
        };
        Self::build(endpoints, options, Some(Box::new(tls)), None)
    }

    fn build<E: AsRef<str>>(
        endpoints: impl IntoIterator<Item = E>,
        options: Options,
        tls: Option<Source>,
        connector: Option<Connector>,
    ) -> Result<Self, Error> {
        options.check()?;
        let namespace = Namespace::new(&options.namespace);
        let token = Token::new(options.credentials.clone());
        let options = Arc::new(options);
        let dialer = Arc::new(Dialer::new(options.clone(), tls, connector)?);
        let endpoints = Endpoints::new(endpoints, &dialer)?;
        let core = Core {
            endpoints: Arc::new(endpoints),
            lane: Lane::default(),
            options,
            dialer,
            token,
            incarnation: Default::default(),
            floor: Floor::default(),
        };
        Ok(Self::of(core, namespace, Owner::default()))
    }

    fn of(core: Core, namespace: Namespace, owner: Owner) -> Self {
        Self {
            shared: Arc::new(Shared {
                core: Arc::new(core),
                owner,
                watches: Mutex::new(None),
                next_watch: AtomicU64::new(0),
                renewals: Mutex::new(None),
            }),
            namespace,
            error_context: None,
        }
    }

    /// Returns a client pinned to one endpoint, for requests to a specific member. It has the same options and its own
    /// connection.
    ///
    /// # Errors
    /// [`Error::Invalid`] if `endpoint` is not a valid address.
    pub fn at(&self, endpoint: impl AsRef<str>) -> Result<Self, Error> {
        let core = &self.shared.core;
        let endpoints = Endpoints::new([endpoint], &core.dialer)?;
        let core = core.separate(endpoints, core.token.another());
        Ok(Self::of(
            core,
            self.namespace.clone(),
            self.shared.owner.clone(),
        ))
    }

    /// Returns a client that authenticates with `token` instead of a password. The token is a JSON Web Token or a token issued
    /// by the server. The new client has the same endpoints and options, and its own connections.
    ///
    /// The token is not refreshed. Once it expires, the server rejects requests.
    ///
    /// # Errors
    /// [`Error::Invalid`] if `token` contains characters that are not valid in an HTTP header.
    pub fn with_token(&self, token: impl AsRef<str>) -> Result<Self, Error> {
        let core = &self.shared.core;
        let endpoints = Endpoints::new(core.endpoints.texts(), &core.dialer)?;
        let core = core.separate(endpoints, Token::given(token.as_ref())?);
        Ok(Self::of(
            core,
            self.namespace.clone(),
            self.shared.owner.clone(),
        ))
    }

    /// Returns a client whose connections, logins, lease renewals and watches run on `runtime`, so
    /// that they continue while the caller's runtime is blocked. Its calls fail once `runtime` has
    /// shut down. To prevent that, pass an `owner` that keeps the runtime running: it is dropped with
    /// the last clone, watcher or stream of the new client, not counting [`raw`](Self::raw).
    ///
    /// Both clients share their endpoints and auth token, and fail over together.
    #[must_use]
    pub fn on_runtime(
        &self,
        runtime: tokio::runtime::Handle,
        owner: impl Send + Sync + 'static,
    ) -> Self {
        if self.is_simulated() {
            return self.clone();
        }
        let core = self.shared.core.in_lane(Lane::on(runtime));
        Self {
            error_context: self.error_context.clone(),
            ..Self::of(core, self.namespace.clone(), Owner::new(owner))
        }
    }

    /// Whether this thread runs a deterministic simulation, which allows no other thread.
    #[doc(hidden)]
    pub fn is_simulated(&self) -> bool {
        crate::simulation::time().is_some()
    }

    /// Returns a clone that prepends `prefix` to every key. Namespaces nest: `prefix` follows this client's own namespace.
    #[must_use]
    pub fn namespaced(&self, prefix: impl AsRef<[u8]>) -> Self {
        Self {
            namespace: self.namespace.within(prefix.as_ref()),
            ..self.clone()
        }
    }

    /// Returns a clone that passes the error of each request, and the [user](Self::user) or an empty
    /// string, to `add`. `baton-recipes` names its resources with it.
    #[doc(hidden)]
    #[must_use]
    pub fn with_error_context(
        &self,
        add: impl Fn(&mut Error, &str) + Send + Sync + RefUnwindSafe + 'static,
    ) -> Self {
        Self {
            error_context: Some(Arc::new(add)),
            ..self.clone()
        }
    }

    pub(crate) fn add_context(&self, mut error: Error) -> Error {
        if let Some(add) = &self.error_context {
            add(&mut error, self.user().unwrap_or_default());
        }
        error
    }

    /// Returns the name of the user, if the client logs in with a password.
    pub fn user(&self) -> Option<&str> {
        self.shared.core.token.user()
    }

    /// Returns the endpoints as they were specified.
    pub fn endpoints(&self) -> Vec<String> {
        self.shared.core.endpoints.texts()
    }

    /// Returns the preferred endpoint for the next request: the last one that responded or, if none has, the first one to try.
    pub fn endpoint_in_use(&self) -> String {
        let endpoint = self.shared.core.endpoints.preferred();
        endpoint.address.text.clone()
    }

    /// Describes why endpoints are failing, or returns `None` if the [endpoint in use](Self::endpoint_in_use) has not failed
    /// since its last response. Sends no request. Use it to explain why a watch or a blocking call makes no progress.
    pub fn endpoint_failures(&self) -> Option<String> {
        let endpoints = &self.shared.core.endpoints;
        let is_failing = endpoints.preferred().is_failing();
        is_failing.then(|| endpoints.failures())
    }

    /// Returns the client's [`Options::request_timeout`].
    pub fn request_timeout(&self) -> std::time::Duration {
        self.shared.core.options.request_timeout
    }

    /// Replaces the endpoints of this client and its clones. Retained endpoints keep their connections. Open streams to removed
    /// endpoints continue until their connection closes.
    ///
    /// # Errors
    /// [`Error::Invalid`] if `endpoints` is empty or contains an invalid address. The current endpoints are then kept.
    pub fn set_endpoints<E: AsRef<str>>(
        &self,
        endpoints: impl IntoIterator<Item = E>,
    ) -> Result<(), Error> {
        let core = &self.shared.core;
        core.endpoints.replace(endpoints, &core.dialer)
    }

    /// Returns the default send policy for `rpc`: require a leader, and time out after `request_timeout`.
    pub(crate) fn policy(&self, rpc: Rpc<'_>) -> RequestPolicy {
        RequestPolicy {
            effect: retry::effect(rpc),
            require_leader: true,
            needs_floor: matches!(rpc, Rpc::BatonRead | Rpc::BatonChange),
            limit: Some(self.shared.core.options.request_timeout),
        }
    }

    /// Reads a key or a range of keys.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn get(&self, get: impl Into<Get>) -> Result<pb::RangeResponse, Error> {
        let mut request = get.into().request;
        self.namespace.range(&mut request)?;
        let policy = RequestPolicy {
            // A serializable read is served from local state and needs no leader.
            require_leader: !request.serializable,
            ..self.policy(Rpc::Range)
        };
        let mut response = call!(self, policy, KvClient.range(request))?;
        self.namespace.strip_pairs(&mut response.kvs);
        Ok(response)
    }

    /// Like [`get`](Self::get), but streams the result in chunks, for ranges that are too large for one response. All chunks
    /// are read at the same revision.
    ///
    /// # Errors
    /// See [`Error`]. The server rejects requests with a sort order or a revision filter. etcd before 3.7 rejects this call.
    pub async fn range_stream(&self, get: impl Into<Get>) -> Result<RangeParts, Error> {
        let mut request = get.into().request;
        self.namespace.range(&mut request)?;
        let policy = RequestPolicy {
            require_leader: !request.serializable,
            ..self.policy(Rpc::RangeStream)
        };
        let stream = call!(self, policy, KvClient.range_stream(request))?;
        Ok(RangeParts {
            parts: Parts::new(stream, self),
            namespace: self.namespace.clone(),
        })
    }

    /// Sets the value of a key.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn put(&self, put: impl Into<Put>) -> Result<pb::PutResponse, Error> {
        let mut request = put.into().request;
        self.namespace.put(&mut request)?;
        let policy = self.policy(Rpc::Put);
        let mut response = call!(self, policy, KvClient.put(request))?;
        self.namespace.strip_put(&mut response);
        Ok(response)
    }

    /// Deletes a key or a range of keys.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn delete(
        &self,
        delete: impl Into<Delete>,
    ) -> Result<pb::DeleteRangeResponse, Error> {
        let mut request = delete.into().request;
        self.namespace.delete(&mut request)?;
        let policy = self.policy(Rpc::DeleteRange);
        let mut response = call!(self, policy, KvClient.delete_range(request))?;
        self.namespace.strip_pairs(&mut response.prev_kvs);
        Ok(response)
    }

    /// Executes a transaction atomically, at a single revision.
    ///
    /// # Errors
    /// See [`Error`]. A read-only transaction is retried like a read, unless it contains a nested transaction.
    pub async fn txn(&self, txn: Txn) -> Result<pb::TxnResponse, Error> {
        let mut request = txn.request;
        self.namespace.txn(&mut request)?;
        let policy = self.policy(Rpc::Txn(&request));
        let mut response = call!(self, policy, KvClient.txn(request))?;
        self.namespace.strip_txn(&mut response);
        Ok(response)
    }

    /// Discards the history before `revision`, so that reads and watches can no longer access earlier revisions. With
    /// `physical`, the call waits until the space has been reclaimed and has no timeout.
    ///
    /// # Errors
    /// See [`Error`]. The server rejects a `revision` that is already compacted or is in the future.
    pub async fn compact(
        &self,
        revision: i64,
        physical: bool,
    ) -> Result<pb::CompactionResponse, Error> {
        let mut policy = self.policy(Rpc::Compact);
        if physical {
            policy.limit = None;
        }
        let request = pb::CompactionRequest { revision, physical };
        call!(self, policy, KvClient.compact(request))
    }

    /// Starts a watch and returns once the server has confirmed it. Every later change is delivered. All watches of a client
    /// share one stream, so you can start several in one round trip by joining their futures.
    ///
    /// Dropping the future cancels the watch.
    ///
    /// # Errors
    /// See [`WatchError`].
    pub async fn watch(&self, watch: Watch) -> Result<Watcher, WatchError> {
        self.start_watch(watch, true).await
    }

    /// Like [`watch`](Self::watch), but the watch ends with [`Error::Unavailable`] instead of resuming after a disconnect.
    ///
    /// Use it to follow a state, and read the state again whenever the watch ends. All events of such a watch come from one
    /// server process, so they never span a [reset](WatchError::Reset) of the cluster.
    ///
    /// # Errors
    /// See [`WatchError`].
    pub async fn watch_until_disconnect(&self, watch: Watch) -> Result<Watcher, WatchError> {
        self.start_watch(watch, false).await
    }

    async fn start_watch(&self, watch: Watch, resumes: bool) -> Result<Watcher, WatchError> {
        let options = &self.shared.core.options;
        let mut request = watch.request;
        self.namespace.watch(&mut request);
        let id = self.shared.next_watch.fetch_add(1, Ordering::Relaxed);
        let mailbox = Arc::new(Mailbox::new(options.watch_buffer));
        let (created, confirmation) = oneshot::channel();
        let hub = served(
            "watch",
            &self.shared.core.lane,
            &self.shared.watches,
            |commands| watch_hub::serve(self.shared.core.clone(), commands),
        );
        let mut watcher = Watcher::new(
            id,
            mailbox.clone(),
            hub.clone(),
            confirmation,
            self.shared.owner.clone(),
        );
        let _ = hub.send(Command::Begin(Box::new(Begin {
            id,
            request,
            resumes,
            namespace: self.namespace.clone(),
            mailbox,
            created,
        })));
        match tokio::time::timeout(options.request_timeout, watcher.created()).await {
            Ok(created) => created.map(|()| watcher),
            Err(_) => {
                let waited = options.request_timeout;
                Err(WatchError::Failed(self.shared.core.unavailable(waited)))
            }
        }
    }

    /// Returns a connection for use with the generated gRPC clients in [`pb`]. It sends the client's auth token but does not
    /// apply the namespace. Requests are not retried, and fail if the connection fails. Call
    /// [`has_baton_api`](Self::has_baton_api) before a `baton.v1` request.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if no endpoint is reachable, or [`Error::Refused`] if the server rejects the credentials.
    pub async fn raw(&self) -> Result<Raw, Error> {
        let core = &self.shared.core;
        let limit = core.options.request_timeout;
        match tokio::time::timeout(limit, core.connected(false)).await {
            Ok(connected) => connected.map(|(_, via)| via),
            Err(_) => Err(core.unavailable(limit)),
        }
    }

    /// Returns the channel to the lease renewal task.
    pub(crate) fn renewals(&self) -> mpsc::UnboundedSender<renewals::RenewalRequest> {
        served(
            "lease renewal",
            &self.shared.core.lane,
            &self.shared.renewals,
            |requests| renewals::serve(self.shared.core.clone(), requests),
        )
    }
}

/// Returns the channel to a background task. Spawns the task on first use, and again if it has panicked or ended with its
/// runtime.
fn served<T, F: Future<Output = ()> + Send + 'static>(
    what: &'static str,
    lane: &Lane,
    sender: &Mutex<Option<mpsc::UnboundedSender<T>>>,
    serve: impl FnOnce(mpsc::UnboundedReceiver<T>) -> F,
) -> mpsc::UnboundedSender<T> {
    let mut sender = sender.lock();
    if let Some(sender) = sender.as_ref().filter(|sender| !sender.is_closed()) {
        return sender.clone();
    }
    let (new, receiver) = mpsc::unbounded_channel();
    let task = AssertUnwindSafe(serve(receiver)).catch_unwind();
    lane.spawn(task.map(move |result| {
        if result.is_err() {
            tracing::error!("the {what} task panicked; the next request restarts it");
        }
    }));
    *sender = Some(new.clone());
    new
}

/// The response stream of [`Client::range_stream`]. Dropping it cancels the stream.
#[derive(Debug)]
pub struct RangeParts {
    parts: Parts<pb::RangeStreamResponse>,
    namespace: Namespace,
}

impl RangeParts {
    /// Returns the next chunk of keys, or `None` at the end. Only the last chunk has a header and a count. Cancel safe.
    ///
    /// # Errors
    /// See [`Parts::next`].
    pub async fn next(&mut self) -> Result<Option<pb::RangeResponse>, Error> {
        while let Some(part) = self.parts.next().await? {
            if let Some(mut response) = part.range_response {
                self.namespace.strip_pairs(&mut response.kvs);
                return Ok(Some(response));
            }
        }
        Ok(None)
    }
}
