//! A client as the store of the management operations.

use baton_client::pb::{TxnRequest, TxnResponse};
use baton_client::{Client, Txn};
use baton_recipes_core::job_queue::manage::{ManageError, Reader};

use crate::Error;
use crate::queue::QueueView;
use crate::response::revision;

pub(super) struct Remote<'a>(pub &'a Client);

impl Reader for Remote<'_> {
    type Error = Error;

    async fn read(&self, request: TxnRequest) -> Result<(TxnResponse, i64), Error> {
        let response = self.0.txn(Txn { request }).await?;
        let revision = revision(response.header.as_ref());
        Ok((response, revision))
    }

    fn error(error: ManageError) -> Error {
        match error {
            ManageError::NoEntry { .. } => baton_client::Error::Malformed(error.to_string()).into(),
            _ => Error::Invalid(error.to_string()),
        }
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
