//! The check for the capability `job-options`. A server without it would silently ignore the fields that need it.

use baton_client::{Client, Code, Refusal};

use crate::Error;

/// Returns the error for a `feature` that needs the capability.
pub(super) fn unsupported(feature: &str) -> Error {
    let message = format!(
        "cannot use {feature} without the capability \"job-options\": upgrade all members, and connect to Baton directly, not \
         through etcd's proxy or a namespace"
    );
    let code = Code::Unimplemented;
    baton_client::Error::Refused(Refusal { code, message }).into()
}

/// Fails unless the cluster has the capability.
pub(super) async fn require(client: &Client, feature: &str) -> Result<(), Error> {
    match client.has_job_options().await? {
        true => Ok(()),
        false => Err(unsupported(feature)),
    }
}
