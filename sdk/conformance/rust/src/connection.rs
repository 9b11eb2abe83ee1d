//! The client and its session. The Rust library reads no environment variables.

use std::time::Duration;

use baton_client::{Client, Credentials, Identity, Options, Tls};
use baton_recipes::{Error, Session, SessionBuilder, SessionManager};
use parking_lot::Mutex;

use crate::protocol::Failure;

pub struct Connection {
    ttl: Duration,
    pub close_timeout: Option<Duration>,
    /// `None` once closed.
    state: Mutex<Option<(Client, SessionManager)>>,
}

impl Connection {
    pub fn from_environment() -> Result<Self, Error> {
        let identity = file("CERT")?.zip(file("KEY")?);
        let credentials = variable("USER").zip(variable("PASSWORD"));
        let defaults = Options::default();
        let options = Options {
            request_timeout: duration("COMMAND_TIMEOUT")?.unwrap_or(defaults.request_timeout),
            tls: Tls {
                ca: file("CACERT")?.unwrap_or_default(),
                identity: identity.map(|(certificates, key)| Identity { certificates, key }),
                ..Tls::default()
            },
            credentials: credentials.map(|(user, password)| Credentials { user, password }),
            ..defaults
        };
        let client = Client::with_options(
            variable("ENDPOINTS").unwrap_or_default().split(','),
            options,
        )?;
        let ttl = duration("TTL")?.unwrap_or(Duration::from_secs(10));
        let close_timeout = duration("CLOSE_TIMEOUT")?;
        let sessions = SessionManager::new(session_builder(&client, ttl, close_timeout));
        Ok(Self {
            ttl,
            close_timeout,
            state: Mutex::new(Some((client, sessions))),
        })
    }

    fn parts(&self) -> Result<(Client, SessionManager), Failure> {
        self.state.lock().clone().ok_or_else(closed)
    }

    pub fn client(&self) -> Result<Client, Failure> {
        Ok(self.parts()?.0)
    }

    pub fn sessions(&self) -> Result<SessionManager, Failure> {
        Ok(self.parts()?.1)
    }

    pub async fn session(&self) -> Result<Session, Failure> {
        Ok(self.sessions()?.session().await?)
    }

    pub fn session_builder(&self, client: &Client) -> SessionBuilder {
        session_builder(client, self.ttl, self.close_timeout)
    }

    /// Returns whether the shutdown has finished, which it has not inside running work.
    pub async fn close(&self) -> Result<bool, Error> {
        let Some((_, sessions)) = self.state.lock().take() else {
            return Ok(true);
        };
        sessions.close().await?;
        Ok(!sessions.current().is_some_and(|it| it.is_alive()))
    }
}

fn session_builder(
    client: &Client,
    ttl: Duration,
    close_timeout: Option<Duration>,
) -> SessionBuilder {
    let mut builder = Session::builder(client).ttl(ttl);
    if let Some(timeout) = close_timeout {
        builder = builder.close_timeout(timeout);
    }
    builder.label(Session::process_label())
}

pub fn closed() -> Failure {
    Failure::new("Closed", "the client is closed")
}

fn variable(name: &str) -> Option<String> {
    std::env::var(format!("BATON_{name}")).ok()
}

fn parsed<T, E: ToString>(
    name: &str,
    parse: impl Fn(&str) -> Result<T, E>,
) -> Result<Option<T>, Error> {
    let invalid = |text: &str, error: E| {
        Error::Invalid(format!(
            "invalid BATON_{name} {text:?}: {}",
            error.to_string()
        ))
    };
    variable(name)
        .map(|text| parse(&text).map_err(|error| invalid(&text, error)))
        .transpose()
}

fn file(name: &str) -> Result<Option<Vec<u8>>, Error> {
    parsed(name, |path| std::fs::read(path))
}

fn duration(name: &str) -> Result<Option<Duration>, Error> {
    parsed(name, humantime::parse_duration)
}
