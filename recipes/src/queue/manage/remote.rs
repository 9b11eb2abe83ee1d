//! A client as the store of the management operations.

use baton_client::pb::{TxnRequest, TxnResponse};
use baton_client::{Client, Code, Error as ClientError, Txn, v1};
use baton_recipes_core::job_queue::Keys;
use baton_recipes_core::job_queue::manage::{ManageError, Reader};
use bytes::Bytes;
use futures_util::future::try_join_all;

use crate::Error;
use crate::queue::QueueView;
use crate::response::revision;
use crate::session::Shared;

/// Maximum number of concurrent lookups of jobs.
const CONCURRENT_LOOKUPS: usize = 16;

pub(super) struct Remote<'a>(pub &'a Client);

/// Asks the server for a job, and returns the job's key if it is delayed or blocked.
async fn waiting_key(client: &Client, keys: &Keys, id: &str) -> Result<Option<Bytes>, ClientError> {
    let request = v1::WaitForJobRequest {
        queue: keys.name().to_owned(),
        id: id.to_owned(),
        wait_ms: 0,
    };
    let info = match client.wait_for_job(&request).await {
        Err(ClientError::Refused(refusal)) if refusal.code == Code::NotFound => return Ok(None),
        info => info?,
    };
    Ok(match info.state() {
        v1::JobState::Delayed => Some(keys.later(info.due_ms, id)),
        v1::JobState::Blocked => info.job.map(|job| keys.member(&job.group, id)),
        _ => None,
    })
}

impl Reader for Remote<'_> {
    type Error = Error;

    async fn read(&self, request: TxnRequest) -> Result<(TxnResponse, i64), Error> {
        let response = self.0.txn(Txn { request }).await?;
        let revision = revision(response.header.as_ref());
        Ok((response, revision))
    }

    async fn indexed_keys(&self, keys: &Keys, ids: &[String]) -> Result<Option<Vec<Bytes>>, Error> {
        if !self.0.is_baton().await? {
            return Ok(None);
        }
        let mut found = Vec::new();
        for ids in ids.chunks(CONCURRENT_LOOKUPS) {
            let lookups: Vec<_> = ids.iter().map(|id| waiting_key(self.0, keys, id)).collect();
            match try_join_all(lookups).await {
                // The scan may still be allowed, and otherwise reports its own error.
                Err(ClientError::Refused(_)) => return Ok(None),
                batch => found.extend(batch?.into_iter().flatten()),
            }
        }
        Ok(Some(found))
    }

    fn error(error: ManageError) -> Error {
        match error {
            ManageError::NoEntry { .. } => ClientError::Malformed(error.to_string()).into(),
            _ => Error::Invalid(error.to_string()),
        }
    }
}

/// A session retries its reads for as long as it lives.
impl Reader for Shared {
    type Error = Error;

    async fn read(&self, request: TxnRequest) -> Result<(TxnResponse, i64), Error> {
        let response = self.retry_txn("read jobs", &Txn { request }).await?;
        let revision = revision(response.header.as_ref());
        Ok((response, revision))
    }

    async fn indexed_keys(&self, keys: &Keys, ids: &[String]) -> Result<Option<Vec<Bytes>>, Error> {
        Remote(&self.client).indexed_keys(keys, ids).await
    }

    fn error(error: ManageError) -> Error {
        Remote::error(error)
    }
}

impl QueueView {
    pub(super) fn reader(&self) -> Remote<'_> {
        Remote(&self.client)
    }

    pub(super) async fn write(&self, request: TxnRequest) -> Result<TxnResponse, Error> {
        Ok(self.client.txn(Txn { request }).await?)
    }
}
