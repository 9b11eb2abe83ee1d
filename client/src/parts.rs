//! Server-streamed responses.

use std::time::Duration;

use tonic::Streaming;

use crate::lane::Owner;
use crate::retry::{self, Failure};
use crate::{Client, Error, Refusal};

/// A response that the server streams in chunks. Dropping it cancels the stream.
#[derive(Debug)]
pub struct Parts<T> {
    stream: Streaming<T>,
    _owner: Owner,
}

impl<T> Parts<T> {
    pub(crate) fn new(stream: Streaming<T>, client: &Client) -> Self {
        Self {
            stream,
            _owner: client.shared.owner.clone(),
        }
    }

    /// Returns the next chunk, or `None` at the end. Cancel safe.
    ///
    /// # Errors
    /// See [`Error`]. After an error the response is incomplete and cannot be resumed, so send the request again.
    pub async fn next(&mut self) -> Result<Option<T>, Error> {
        self.stream
            .message()
            .await
            .map_err(|status| match retry::classify(&status) {
                Failure::Refused | Failure::Unauthenticated | Failure::Failed => {
                    Refusal::from(&status).into()
                }
                Failure::NotDone | Failure::Unknown => Error::Unavailable {
                    waited: Duration::ZERO,
                    last: format!("the response stream was interrupted: {}", status.message()),
                },
            })
    }
}
