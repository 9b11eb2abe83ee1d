//! Exchanges a user name and password for an auth token.

use std::sync::Arc;
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use http::HeaderValue;
use parking_lot::Mutex;
use pb::auth_client::AuthClient;

use crate::connection::Raw;
use crate::lane::{Lane, SHUT_DOWN};
use crate::retry::{self, Failure};
use crate::{Credentials, Error, Refusal};

/// A failure to obtain an auth token.
#[derive(Debug)]
pub(crate) enum TokenError {
    /// The server rejected the credentials.
    Refused(Refusal),
    /// The endpoint failed or timed out. Another endpoint may succeed.
    Unavailable(String),
}

enum State {
    /// No token has been fetched yet, or the server rejected the last one.
    Missing,
    /// Authentication is disabled on the server.
    NotNeeded,
    Known(HeaderValue),
}

/// A client's auth token, shared by all endpoints. It is either supplied by the user or fetched on first use.
#[derive(Clone)]
pub(crate) struct Token {
    given: Option<HeaderValue>,
    credentials: Option<Credentials>,
    state: Arc<Mutex<State>>,
    /// Locked during a login, so that concurrent calls share its token.
    login: Arc<tokio::sync::Mutex<()>>,
}

impl Token {
    pub(crate) fn new(credentials: Option<Credentials>) -> Self {
        Self {
            given: None,
            credentials,
            state: Arc::new(Mutex::new(State::Missing)),
            login: Arc::default(),
        }
    }

    /// Uses a token that was obtained elsewhere.
    ///
    /// # Errors
    /// [`Error::Invalid`] if `token` is not a valid header value.
    pub(crate) fn given(token: &str) -> Result<Self, Error> {
        let token = HeaderValue::from_str(token)
            .map_err(|_| Error::Invalid("the auth token contains invalid characters".to_owned()))?;
        Ok(Self {
            given: Some(token),
            ..Self::new(None)
        })
    }

    /// Returns a separate token cache for another client with the same identity.
    pub(crate) fn another(&self) -> Self {
        Self {
            given: self.given.clone(),
            ..Self::new(self.credentials.clone())
        }
    }

    /// Shares the token with a client that must not wait for this one's logins.
    pub(crate) fn for_another_lane(&self) -> Self {
        Self {
            login: Arc::default(),
            ..self.clone()
        }
    }

    /// Returns the name of the user that logs in with a password.
    pub(crate) fn user(&self) -> Option<&str> {
        self.credentials.as_ref().map(|it| it.user.as_str())
    }

    /// Whether the client has credentials with which to fetch a token.
    pub(crate) fn is_wanted(&self) -> bool {
        self.credentials.is_some()
    }

    /// Returns the token, fetching it through `via` if necessary. Returns `None` if the client has neither a token nor
    /// credentials, or if authentication is disabled.
    pub(crate) async fn get(
        &self,
        via: Raw,
        limit: Duration,
        lane: &Lane,
    ) -> Result<Option<HeaderValue>, TokenError> {
        let Some(credentials) = &self.credentials else {
            return Ok(self.given.clone());
        };
        if let Some(token) = self.cached() {
            return Ok(token);
        }
        // Not polled by the caller, whose blocked runtime would keep the lock from the renewals.
        let login = self.clone().log_in(credentials.clone(), via, limit);
        let result = lane.run(Box::pin(login)).await;
        result.unwrap_or_else(|| Err(TokenError::Unavailable(SHUT_DOWN.to_owned())))
    }

    /// Returns the result of the last login, unless the server has rejected it since.
    fn cached(&self) -> Option<Option<HeaderValue>> {
        match &*self.state.lock() {
            State::Known(token) => Some(Some(token.clone())),
            State::NotNeeded => Some(None),
            State::Missing => None,
        }
    }

    async fn log_in(
        self,
        credentials: Credentials,
        via: Raw,
        limit: Duration,
    ) -> Result<Option<HeaderValue>, TokenError> {
        let _login = self.login.lock().await;
        if let Some(token) = self.cached() {
            return Ok(token);
        }
        let request = pb::AuthenticateRequest {
            name: credentials.user,
            password: credentials.password,
        };
        let mut client = AuthClient::new(via);
        let response = tokio::time::timeout(limit, client.authenticate(request)).await;
        let status = match response {
            Ok(Ok(response)) => {
                let token =
                    HeaderValue::try_from(response.into_inner().token).map_err(|error| {
                        TokenError::Unavailable(format!(
                            "the server returned an invalid auth token: {error}"
                        ))
                    })?;
                *self.state.lock() = State::Known(token.clone());
                return Ok(Some(token));
            }
            Ok(Err(status)) => status,
            Err(_) => {
                return Err(TokenError::Unavailable(
                    "authentication timed out".to_owned(),
                ));
            }
        };
        let refusal = Refusal::from(&status);
        if refusal.is_auth_disabled() || refusal.is_unimplemented() {
            *self.state.lock() = State::NotNeeded;
            return Ok(None);
        }
        match retry::classify(&status) {
            Failure::Refused | Failure::Unauthenticated => Err(TokenError::Refused(refusal)),
            Failure::NotDone | Failure::Unknown | Failure::Failed => {
                Err(TokenError::Unavailable(status.message().to_owned()))
            }
        }
    }

    /// Invalidates a rejected token so that the next request fetches a new one. Does nothing if it was already replaced.
    pub(crate) fn rejected(&self, token: Option<&HeaderValue>) {
        let mut state = self.state.lock();
        let is_current = match &*state {
            State::Missing => false,
            State::NotNeeded => token.is_none(),
            State::Known(known) => token == Some(known),
        };
        if is_current {
            *state = State::Missing;
        }
    }
}
