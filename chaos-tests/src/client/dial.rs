//! Connects to members and authenticates as a workload's user.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll};

use baton_proto::etcdserverpb as pb;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryFutureExt};
use http::{HeaderMap, HeaderValue, Request, Response};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use pb::auth_client::AuthClient;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, ToSocketAddrs};
use tonic::body::Body;
use tonic::transport::{Channel, Endpoint, Error};
use tonic::{Code, Status};
use tower::{Service, service_fn};

use crate::history::Member;

/// Error message of a request that an overloaded member refused.
pub const SHED: &str = "etcdserver: too many requests";

/// The root user and role.
pub const ROOT: &str = "root";

/// Returns a user's password.
pub fn password_of(user: &str) -> String {
    format!("{user}'s secret")
}

/// Opens connections to members, over a network or in memory.
#[derive(Clone)]
pub struct Dial {
    open: Arc<Open>,
    users: Users,
}

/// Opens a connection to a member for a user.
type Open = dyn Fn(Member, &str) -> BoxFuture<'static, io::Result<Stream>> + Send + Sync;

/// A connection, over a network or in memory.
pub type Stream = Box<dyn Io>;

/// A bidirectional byte stream.
pub trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Io for S {}

/// Opens a plain TCP connection.
pub async fn tcp(address: impl ToSocketAddrs) -> io::Result<Stream> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    Ok(Box::new(stream))
}

/// The authentication method of a cluster.
#[derive(Debug, Clone, Default)]
pub enum Users {
    /// Authentication is disabled.
    #[default]
    Anonymous,
    /// Client certificates.
    Certificates,
    /// Tokens obtained with passwords.
    Tokens(Tokens),
}

/// The login tokens, each shared by all connections of its user.
#[derive(Debug, Clone, Default)]
pub struct Tokens(Arc<Mutex<BTreeMap<String, HeaderValue>>>);

impl Users {
    /// Returns the token with which `user` last logged in.
    pub fn token(&self, user: &str) -> Option<String> {
        let Self::Tokens(Tokens(tokens)) = self else {
            return None;
        };
        Some(tokens.lock().get(user)?.to_str().ok()?.to_owned())
    }

    /// Makes the next call of `user` log in again.
    pub fn log_out(&self, user: &str) {
        if let Self::Tokens(Tokens(tokens)) = self {
            tokens.lock().remove(user);
        }
    }
}

impl Dial {
    /// Creates a dialer from `open`, which receives the member and the user. The user is empty while authentication is
    /// disabled.
    pub fn new<F>(open: impl Fn(Member, &str) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = io::Result<Stream>> + Send + 'static,
    {
        Self {
            open: Arc::new(move |member, user| open(member, user).boxed()),
            users: Users::Anonymous,
        }
    }

    /// Sets the authentication method.
    #[must_use]
    pub fn with_users(self, users: Users) -> Self {
        Self { users, ..self }
    }

    /// Returns the authentication method.
    pub fn users(&self) -> &Users {
        &self.users
    }

    /// Returns `name`, or the empty user while authentication is disabled.
    pub fn user(&self, name: &'static str) -> &'static str {
        match self.users {
            Users::Anonymous => "",
            Users::Certificates | Users::Tokens(_) => name,
        }
    }

    /// Opens a raw connection to `member`, for other client libraries.
    pub fn connect(&self, member: Member, user: &str) -> BoxFuture<'static, io::Result<Stream>> {
        (self.open)(member, user)
    }

    /// Returns a new lazy connection of `user` to `member`.
    pub fn channel(&self, member: Member, user: &str) -> Connection {
        let login = match &self.users {
            Users::Tokens(tokens) => Some(Login {
                user: user.to_owned(),
                tokens: tokens.clone(),
            }),
            Users::Anonymous | Users::Certificates => None,
        };
        Connection {
            channel: self.opened_later(member, user),
            login,
        }
    }
}

impl Dial {
    fn opened_later(&self, member: Member, user: &str) -> Channel {
        let (dial, user) = (self.clone(), user.to_owned());
        let open = service_fn(move |_| dial.connect(member, &user).map_ok(TokioIo::new));
        Endpoint::from_static("http://member").connect_with_connector_lazy(open)
    }
}

impl fmt::Debug for Dial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Dial")
    }
}

/// A user's connection, which logs in when necessary.
#[derive(Debug, Clone)]
pub struct Connection {
    channel: Channel,
    login: Option<Login>,
}

#[derive(Debug, Clone)]
struct Login {
    user: String,
    tokens: Tokens,
}

impl Service<Request<Body>> for Connection {
    type Response = Response<Body>;
    type Error = Error;
    type Future = BoxFuture<'static, Result<Response<Body>, Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Error>> {
        self.channel.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let Some(login) = self.login.clone() else {
            return self.channel.call(request).boxed();
        };
        let other = self.channel.clone();
        // Use the channel that was polled ready.
        let mut channel = std::mem::replace(&mut self.channel, other.clone());
        async move {
            let token = match login.token(other).await {
                Ok(token) => token,
                Err(status) => return Ok(status.into_http()),
            };
            if let Some(token) = &token {
                request.headers_mut().insert("token", token.clone());
            }
            let response = channel.call(request).await?;
            if is_unknown(response.headers()) {
                login.forget(token);
            }
            Ok(response)
        }
        .boxed()
    }
}

impl Login {
    /// Returns the user's token, or `None` while authentication is disabled.
    async fn token(&self, channel: Channel) -> Result<Option<HeaderValue>, Status> {
        let Tokens(tokens) = &self.tokens;
        let known = tokens.lock().get(&self.user).cloned();
        if known.is_some() {
            return Ok(known);
        }
        let request = pb::AuthenticateRequest {
            name: self.user.clone(),
            password: password_of(&self.user),
        };
        match AuthClient::new(channel).authenticate(request).await {
            Ok(response) => {
                let token = HeaderValue::try_from(response.into_inner().token);
                let token =
                    token.map_err(|_| Status::internal("the auth token is not valid ASCII"))?;
                tokens.lock().insert(self.user.clone(), token.clone());
                Ok(Some(token))
            }
            Err(status) if status.message().contains("authentication is not enabled") => Ok(None),
            // Otherwise the history would show that the call itself was shed.
            Err(status) if status.message() == SHED => {
                Err(Status::unauthenticated("the login was shed"))
            }
            Err(status) => Err(status),
        }
    }

    /// Discards a token that a member rejected, because it expired or the member restarted.
    fn forget(&self, token: Option<HeaderValue>) {
        let Tokens(tokens) = &self.tokens;
        let mut tokens = tokens.lock();
        if tokens.get(&self.user) == token.as_ref() {
            tokens.remove(&self.user);
        }
    }
}

/// Returns whether a response rejects the caller's token.
fn is_unknown(headers: &HeaderMap) -> bool {
    let status = Status::from_header_map(headers);
    status.is_some_and(|status| status.code() == Code::Unauthenticated)
}
