//! Exchanges a user name and password for an auth token.

use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use http::HeaderValue;
use pb::auth_client::AuthClient;
use tokio::sync::Mutex;
use tonic::Code;

use crate::connection::Raw;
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
pub(crate) struct Token {
    given: Option<HeaderValue>,
    credentials: Option<Credentials>,
    state: Mutex<State>,
}

impl Token {
    pub(crate) fn new(credentials: Option<Credentials>) -> Self {
        Self {
            given: None,
            credentials,
            state: Mutex::new(State::Missing),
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
    ) -> Result<Option<HeaderValue>, TokenError> {
        let Some(credentials) = &self.credentials else {
            return Ok(self.given.clone());
        };
        let mut state = self.state.lock().await;
        match &*state {
            State::Known(token) => return Ok(Some(token.clone())),
            State::NotNeeded => return Ok(None),
            State::Missing => {}
        }
        let request = pb::AuthenticateRequest {
            name: credentials.user.clone(),
            password: credentials.password.clone(),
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
                *state = State::Known(token.clone());
                return Ok(Some(token));
            }
            Ok(Err(status)) => status,
            Err(_) => {
                return Err(TokenError::Unavailable(
                    "authentication timed out".to_owned(),
                ));
            }
        };
        let is_off = status.message() == "etcdserver: authentication is not enabled"
            || status.code() == Code::Unimplemented;
        if is_off {
            *state = State::NotNeeded;
            return Ok(None);
        }
        match retry::classify(&status) {
            Failure::Refused | Failure::Unauthenticated => {
                Err(TokenError::Refused(Refusal::of(&status)))
            }
            Failure::NotDone | Failure::Unknown | Failure::Failed => {
                Err(TokenError::Unavailable(status.message().to_owned()))
            }
        }
    }

    /// Invalidates a rejected token so that the next request fetches a new one. Does nothing if it was already replaced.
    pub(crate) async fn rejected(&self, token: Option<&HeaderValue>) {
        let mut state = self.state.lock().await;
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
