//! Connection options.

use std::time::Duration;

use crate::{Error, Tls};

/// A user name and password.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    /// The user's name.
    pub user: String,
    /// The user's password.
    pub password: String,
}

impl std::fmt::Debug for Credentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Credentials")
            .field("user", &self.user)
            .finish_non_exhaustive()
    }
}

/// Connection settings and timeouts. Every field has a default.
#[derive(Clone, Debug)]
pub struct Options {
    /// Timeout for connecting to one endpoint, up to the server's first HTTP/2 frame. Default: 2 s. If there are other endpoints, a
    /// request tries the next one after 1.5 s, while the connection attempt continues.
    pub connect_timeout: Duration,
    /// Timeout for a request, including all retries. Default: 7 s, which is longer than a server needs to elect a leader or to
    /// report that it has none.
    ///
    /// Blocking requests (lock, campaign) and requests whose duration grows with the store do not time out while an endpoint is
    /// processing them. They fail only if no endpoint is reachable for this long. A watch must start within this timeout, and
    /// from then on reconnects indefinitely.
    pub request_timeout: Duration,
    /// Timeout for one attempt of a request that is safe to retry. When it elapses, a read is retried at another endpoint, if
    /// there is one, and the timeout doubles with each attempt. The lease renewal and watch streams are reopened at another
    /// endpoint or on a new connection. Default: 2 s.
    pub attempt_timeout: Duration,
    /// Idle time after which the client sends an HTTP/2 keep-alive ping. Default: 10 s. Servers reject intervals below 5 s.
    pub keep_alive: Duration,
    /// Timeout for the reply to a keep-alive ping. Default: 3 s.
    pub keep_alive_timeout: Duration,
    /// Bytes of unread notifications that each watcher buffers before its watch is paused. Default: 1 MiB.
    pub watch_buffer: usize,
    /// Prefix that is added to every key in requests and stripped from responses. Default: empty.
    pub namespace: Vec<u8>,
    /// TLS configuration. Default: trust the operating system's CAs.
    pub tls: Tls,
    /// Credentials to authenticate with. Default: none.
    pub credentials: Option<Credentials>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            connect_timeout: Duration::from_secs(2),
            request_timeout: Duration::from_secs(7),
            attempt_timeout: Duration::from_secs(2),
            keep_alive: Duration::from_secs(10),
            keep_alive_timeout: Duration::from_secs(3),
            watch_buffer: 1 << 20,
            namespace: Vec::new(),
            tls: Tls::default(),
            credentials: None,
        }
    }
}

impl Options {
    /// Rejects zero durations and an empty user name.
    pub(crate) fn check(&self) -> Result<(), Error> {
        let times = [
            ("connect_timeout", self.connect_timeout),
            ("request_timeout", self.request_timeout),
            ("attempt_timeout", self.attempt_timeout),
            ("keep_alive", self.keep_alive),
            ("keep_alive_timeout", self.keep_alive_timeout),
        ];
        for (name, time) in times {
            if time.is_zero() {
                return Err(Error::Invalid(format!("{name} must be greater than zero")));
            }
        }
        if let Some(credentials) = &self.credentials
            && credentials.user.is_empty()
        {
            return Err(Error::Invalid(
                "the user name in the credentials must not be empty".to_owned(),
            ));
        }
        Ok(())
    }
}
