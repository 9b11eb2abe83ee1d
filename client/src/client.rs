//! The `Client` type and its KV API.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use baton_proto::etcdserverpb as pb;
use parking_lot::Mutex;
use pb::kv_client::KvClient;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{mpsc, oneshot};

use crate::connection::{Connector, Dialer, Raw, connector};
use crate::core::{Core, Sending, ask};
use crate::endpoints::Endpoints;
use crate::mailbox::Mailbox;
use crate::namespace::Namespace;
use crate::parts::Parts;
use crate::rules::{self, Rpc};
use crate::tls::Source;
use crate::token::Token;
use crate::watch_hub::{self, Begin, Command};
use crate::{Delete, Error, Get, Options, Put, Tls, Txn, Watch, WatchError, Watcher, renewals};

/// What clones of a client share.
pub(crate) struct Shared {
    pub(crate) core: Arc<Core>,
    /// The task that serves watches, once there was one.
    watches: Mutex<Option<mpsc::UnboundedSender<Command>>>,
    next_watch: AtomicU64,
    /// The task that serves renewals, once there was one.
    renewals: Mutex<Option<mpsc::UnboundedSender<renewals::Ask>>>,
}

/// A client of a cluster. Cheap to clone; clones share their connections, streams and token.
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
/// You can drop the future of any request. Whatever was sent by then may still take effect: as if no answer had come, the
/// outcome is [unknown](crate::Outcome::Unknown).
#[derive(Clone)]
pub struct Client {
    pub(crate) shared: Arc<Shared>,
    pub(crate) namespace: Namespace,
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Client")
            .field("endpoints", &self.endpoints())
            .finish_non_exhaustive()
    }
}

impl Client {
    /// A client of the cluster at these endpoints (`host:port`, `http://…`, `https://…`, `unix:…`, `unixs:…`), with
    /// default options. It connects when it is first used.
    ///
    /// # Errors
    /// [`Error::Invalid`] if there is no endpoint, or one is not an address.
    pub fn new<E: AsRef<str>>(endpoints: impl IntoIterator<Item = E>) -> Result<Self, Error> {
        Self::with_options(endpoints, Options::default())
    }

    /// The same with your own options.
    ///
    /// # Errors
    /// [`Error::Invalid`] if there is no endpoint, one is not an address, or the options contradict each other.
    pub fn with_options<E: AsRef<str>>(
        endpoints: impl IntoIterator<Item = E>,
        options: Options,
    ) -> Result<Self, Error> {
        Self::build(endpoints, options, None, None)
    }

    /// The same, over streams that you open yourself: through a proxy, say, or in memory. `connect` gets an endpoint as it
    /// was given. TLS is its business, too, and the certificates of the options aren't used.
    ///
    /// ```no_run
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
    /// The same as [`with_options`](Self::with_options).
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

    /// The same, with certificates that can be renewed: `tls` is called before each new connection. If it fails, or returns
    /// something that can't be used, the previous certificates stay in use.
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
    /// The same as [`with_options`](Self::with_options), and the error of the first call of `tls`.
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
            endpoints,
            options,
            dialer,
            token,
        };
        Ok(Self::of(core, namespace))
    }

    fn of(core: Core, namespace: Namespace) -> Self {
        Self {
            shared: Arc::new(Shared {
                core: Arc::new(core),
                watches: Mutex::new(None),
                next_watch: AtomicU64::new(0),
                renewals: Mutex::new(None),
            }),
            namespace,
        }
    }

    /// A client for this endpoint alone, with the same options, for requests to one member. It has a connection of its
    /// own.
    ///
    /// # Errors
    /// [`Error::Invalid`] if this isn't an address.
    pub fn at(&self, endpoint: impl AsRef<str>) -> Result<Self, Error> {
        let core = &self.shared.core;
        let core = Core {
            endpoints: Endpoints::new([endpoint], &core.dialer)?,
            options: core.options.clone(),
            dialer: core.dialer.clone(),
            token: core.token.another(),
        };
        Ok(Self::of(core, self.namespace.clone()))
    }

    /// A client for the same endpoints, with the same options, that sends this token instead of logging in with a
    /// password: a JSON Web Token, or one that the server issued. It has connections of its own.
    ///
    /// The token isn't renewed: once it has expired, requests are refused.
    ///
    /// # Errors
    /// [`Error::Invalid`] if it contains characters that a token can't have.
    pub fn with_token(&self, token: impl AsRef<str>) -> Result<Self, Error> {
        let core = &self.shared.core;
        let core = Core {
            endpoints: Endpoints::new(core.endpoints.texts(), &core.dialer)?,
            options: core.options.clone(),
            dialer: core.dialer.clone(),
            token: Token::given(token.as_ref())?,
        };
        Ok(Self::of(core, self.namespace.clone()))
    }

    /// The same client with `prefix` put before every key, after the namespace that it already has.
    #[must_use]
    pub fn namespaced(&self, prefix: impl AsRef<[u8]>) -> Self {
        Self {
            shared: self.shared.clone(),
            namespace: self.namespace.within(prefix.as_ref()),
        }
    }

    /// The endpoints as they were given.
    pub fn endpoints(&self) -> Vec<String> {
        self.shared.core.endpoints.texts()
    }

    /// The endpoint that gets the next request: the one that answered last, or the first to be tried.
    pub fn endpoint_in_use(&self) -> String {
        let endpoint = self.shared.core.endpoints.preferred();
        endpoint.address.text.clone()
    }

    /// Replaces the endpoints of this client and its clones. Endpoints that stay keep their connection. Streams to
    /// those that are removed go on until their connection ends.
    ///
    /// # Errors
    /// [`Error::Invalid`] if there is no endpoint, or one is not an address. The old ones then stay.
    pub fn set_endpoints<E: AsRef<str>>(
        &self,
        endpoints: impl IntoIterator<Item = E>,
    ) -> Result<(), Error> {
        let core = &self.shared.core;
        core.endpoints.replace(endpoints, &core.dialer)
    }

    /// How a request is sent that waits no longer than the options say.
    pub(crate) fn sending(&self, rpc: Rpc<'_>) -> Sending {
        Sending {
            effect: rules::effect(rpc),
            require_leader: true,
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
        let sending = Sending {
            // What a member has can be read from it without a leader.
            require_leader: !request.serializable,
            ..self.sending(Rpc::Range)
        };
        let mut response = ask!(self, sending, KvClient.range(request))?;
        self.namespace.strip_pairs(&mut response.kvs);
        Ok(response)
    }

    /// The same in parts, for a range that is too large for one answer. All parts are of the same revision. Refused by
    /// etcd before 3.7, and if the request has a sort order or a filter by revision.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn range_stream(&self, get: impl Into<Get>) -> Result<RangeParts, Error> {
        let mut request = get.into().request;
        self.namespace.range(&mut request)?;
        let sending = Sending {
            require_leader: !request.serializable,
            ..self.sending(Rpc::RangeStream)
        };
        let stream = ask!(self, sending, KvClient.range_stream(request))?;
        Ok(RangeParts {
            parts: Parts::new(stream),
            namespace: self.namespace.clone(),
        })
    }

    /// Writes a key and its value.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn put(&self, put: impl Into<Put>) -> Result<pb::PutResponse, Error> {
        let mut request = put.into().request;
        self.namespace.put(&mut request)?;
        let sending = self.sending(Rpc::Put);
        let mut response = ask!(self, sending, KvClient.put(request))?;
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
        let sending = self.sending(Rpc::DeleteRange);
        let mut response = ask!(self, sending, KvClient.delete_range(request))?;
        self.namespace.strip_pairs(&mut response.prev_kvs);
        Ok(response)
    }

    /// Runs a transaction: one of two lists of operations, at a single revision.
    ///
    /// # Errors
    /// See [`Error`]. A transaction that only reads counts as a read.
    pub async fn txn(&self, txn: Txn) -> Result<pb::TxnResponse, Error> {
        let mut request = txn.request;
        self.namespace.txn(&mut request)?;
        let sending = self.sending(Rpc::Txn(&request));
        let mut response = ask!(self, sending, KvClient.txn(request))?;
        self.namespace.strip_txn(&mut response);
        Ok(response)
    }

    /// Removes the history before `revision`: reads and watches can't go back further. With `physical`, this returns
    /// once the space has been given back, and has no time limit.
    ///
    /// # Errors
    /// See [`Error`]. Refused if `revision` is already compacted, or in the future.
    pub async fn compact(
        &self,
        revision: i64,
        physical: bool,
    ) -> Result<pb::CompactionResponse, Error> {
        let mut sending = self.sending(Rpc::Compact);
        if physical {
            sending.limit = None;
        }
        let request = pb::CompactionRequest { revision, physical };
        ask!(self, sending, KvClient.compact(request))
    }

    /// Starts a watch, and returns once the server has confirmed it: every change after that is reported. To start
    /// several watches in one round trip, join the futures. All watches of a client share one stream.
    ///
    /// Dropping the future cancels the watch.
    ///
    /// # Errors
    /// See [`WatchError`].
    pub async fn watch(&self, watch: Watch) -> Result<Watcher, WatchError> {
        let options = &self.shared.core.options;
        let mut request = watch.request;
        self.namespace.watch(&mut request);
        let id = self.shared.next_watch.fetch_add(1, Ordering::Relaxed);
        let mailbox = Arc::new(Mailbox::new(options.watch_buffer));
        let (created, confirmation) = oneshot::channel();
        let hub = served(&self.shared.watches, |commands| {
            tokio::spawn(watch_hub::serve(self.shared.core.clone(), commands));
        });
        let mut watcher = Watcher::new(id, mailbox.clone(), hub.clone(), confirmation);
        let _ = hub.send(Command::Begin(Box::new(Begin {
            id,
            request,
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

    /// A connection to an endpoint for the generated clients in [`pb`]. It sends the client's token, but knows nothing
    /// of its namespace. Requests are sent once, and fail if the connection does.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if no endpoint can be reached, or the server's refusal of the user and password.
    pub async fn raw(&self) -> Result<Raw, Error> {
        let core = &self.shared.core;
        let limit = core.options.request_timeout;
        match tokio::time::timeout(limit, core.connected(false)).await {
            Ok(connected) => connected.map(|(_, via)| via),
            Err(_) => Err(core.unavailable(limit)),
        }
    }

    /// The task that serves renewals.
    pub(crate) fn renewals(&self) -> mpsc::UnboundedSender<renewals::Ask> {
        served(&self.shared.renewals, |asks| {
            tokio::spawn(renewals::serve(self.shared.core.clone(), asks));
        })
    }
}

/// The way to a task, which is spawned if there is none (any more: its runtime may be gone).
fn served<T>(
    sender: &Mutex<Option<mpsc::UnboundedSender<T>>>,
    spawn: impl FnOnce(mpsc::UnboundedReceiver<T>),
) -> mpsc::UnboundedSender<T> {
    let mut sender = sender.lock();
    if let Some(sender) = sender.as_ref().filter(|sender| !sender.is_closed()) {
        return sender.clone();
    }
    let (new, receiver) = mpsc::unbounded_channel();
    spawn(receiver);
    *sender = Some(new.clone());
    new
}

/// The stream of [`Client::range_stream`]. Dropping it ends it.
#[derive(Debug)]
pub struct RangeParts {
    parts: Parts<pb::RangeStreamResponse>,
    namespace: Namespace,
}

impl RangeParts {
    /// The next keys, or `None` at the end. Only the last part has a header and a count. Cancel safe.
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
