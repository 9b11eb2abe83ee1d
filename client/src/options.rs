//! Connection options.

use std::time::Duration;

use crate::{Error, Tls};

/// A user name and its password.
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

/// How a client connects and how long it waits. Every field has a default.
#[derive(Clone, Debug)]
pub struct Options {
    /// Time limit for connecting to one endpoint, including its first message. Default: 2 s.
    pub connect_timeout: Duration,
    /// Time limit for a request, including all attempts. Default: 7 s, which is more than a server needs to elect a
    /// leader or to report that it couldn't. Requests that wait by nature (lock, campaign), or that take longer the
    /// larger the store is, have no limit while an endpoint is working on them; they fail only if no endpoint can be
    /// reached for this long. A watch has to start within this time, and after that waits for endpoints for ever.
    pub request_timeout: Duration,
    /// How long an endpoint may take to answer a request that can safely be repeated. After that, a read is also sent
    /// to another endpoint, if there is one (each further one gets twice as long), and the streams for renewals and
    /// watches are opened again, elsewhere or on a new connection. Default: 2 s.
    pub attempt_timeout: Duration,
    /// Silence after which the client pings the server. Default: 10 s. Servers refuse less than 5 s.
    pub keep_alive: Duration,
    /// Time the server has to answer a ping. Default: 3 s.
    pub keep_alive_timeout: Duration,
    /// Size in bytes of the notifications that a watcher stores for its reader before it pauses. Default: 1 MiB.
    pub watch_buffer: usize,
    /// Prefix that is added to every key, and removed from every answer. Default: empty.
    pub namespace: Vec<u8>,
    /// Certificates for encrypted connections. Default: the authorities that the operating system trusts.
    pub tls: Tls,
    /// The user to log in as. Default: none.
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
    /// Refuses what can never work.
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
                return Err(Error::Invalid(format!("{name} is zero; give it some time")));
            }
        }
        if let Some(credentials) = &self.credentials
            && credentials.user.is_empty()
        {
            return Err(Error::Invalid(
                "the user name of the credentials is empty".to_owned(),
            ));
        }
        Ok(())
    }
}
