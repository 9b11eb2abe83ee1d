//! The session manager, which the driver gives up at `close` so that its connections end.

use baton_client::Client;
use baton_recipes::{Error, Session, SessionManager};
use parking_lot::Mutex;

use crate::protocol::Failure;

pub struct Connection(Mutex<Option<SessionManager>>);

impl Connection {
    pub fn from_environment() -> Result<Self, Error> {
        Ok(Self(Mutex::new(Some(baton_recipes::connect()?))))
    }

    pub fn sessions(&self) -> Result<SessionManager, Failure> {
        self.0.lock().clone().ok_or_else(closed)
    }

    pub fn client(&self) -> Result<Client, Failure> {
        Ok(self.sessions()?.client().clone())
    }

    pub async fn session(&self) -> Result<Session, Failure> {
        Ok(self.sessions()?.session().await?)
    }

    /// Returns whether the shutdown has finished, which it has not inside running work.
    pub async fn close(&self) -> Result<bool, Error> {
        let Some(sessions) = self.0.lock().take() else {
            return Ok(true);
        };
        sessions.shutdown().await?;
        Ok(!sessions.current().is_some_and(|it| it.is_alive()))
    }
}

pub fn closed() -> Failure {
    Failure::new("Closed", "the client is closed")
}
