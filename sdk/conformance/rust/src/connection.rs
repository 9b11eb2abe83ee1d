//! The client and its session. The Rust library reads no environment variables and leaves sessions to the application.

use std::time::Duration;

use baton_client::{Client, Credentials, Identity, Options, Tls};
use baton_recipes::{Error, Session, SessionBuilder};
use tokio::sync::Mutex;

use crate::protocol::Failure;

pub struct Connection {
    ttl: Duration,
    pub close_timeout: Option<Duration>,
    /// `None` once closed.
    state: Mutex<Option<(Client, Option<Session>)>>,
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
        Ok(Self {
            ttl: duration("TTL")?.unwrap_or(Duration::from_secs(10)),
            close_timeout: duration("CLOSE_TIMEOUT")?,
            state: Mutex::new(Some((client, None))),
        })
    }

    pub async fn client(&self) -> Result<Client, Failure> {
        let state = self.state.lock().await;
        let (client, _) = state.as_ref().ok_or_else(closed)?;
        Ok(client.clone())
    }

    pub fn session_builder(&self, client: &Client) -> SessionBuilder {
        let mut builder = Session::builder(client).ttl(self.ttl);
        if let Some(timeout) = self.close_timeout {
            builder = builder.close_timeout(timeout);
        }
        builder.label(Session::process_label())
    }

    /// Returns the session, and opens a new one if the previous one has ended.
    pub async fn session(&self) -> Result<Session, Failure> {
        let mut state = self.state.lock().await;
        let (client, session) = state.as_mut().ok_or_else(closed)?;
        if let Some(session) = session.as_ref().filter(|session| session.is_alive()) {
            return Ok(session.clone());
        }
        let opened = self.session_builder(client).open().await?;
        Ok(session.insert(opened).clone())
    }

    /// Like `session`, but retries until the cluster is reachable.
    pub async fn session_after_outage(&self) -> Result<Session, Failure> {
        loop {
            match self.session().await {
                Err(failure) if matches!(failure.name, "Unavailable" | "OutcomeUnknown") => {}
                result => return result,
            }
        }
    }

    /// Returns whether the shutdown has finished, which it has not inside running work.
    pub async fn close(&self) -> Result<bool, Error> {
        let Some((_, Some(session))) = self.state.lock().await.take() else {
            return Ok(true);
        };
        session.clone().close().await?;
        Ok(!session.is_alive())
    }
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
