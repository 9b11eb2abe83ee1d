//! The checks for capabilities. A server without one silently ignores the fields that need it.

use baton_client::{Client, Code, Refusal};

use crate::Error;

/// Returns the error for a `feature` that needs the capability `job-options`.
pub(super) fn unsupported(feature: &str) -> Error {
    missing("job-options", feature)
}

pub(super) fn unsupported_relations() -> Error {
    missing("job-relations", "tenants or sets of jobs")
}

pub(super) fn unsupported_batches() -> Error {
    missing("job-pipelines", "batches of jobs")
}

fn missing(capability: &str, feature: &str) -> Error {
    let message = format!(
        "cannot use {feature} without the capability {capability:?}: upgrade all members, and connect to Baton directly, not \
         through etcd's proxy or a namespace"
    );
    let code = Code::Unimplemented;
    baton_client::Error::Refused(Refusal { code, message }).into()
}

/// Fails unless the cluster has the capability `job-options`.
pub(super) async fn require(client: &Client, feature: &str) -> Result<(), Error> {
    match client.has_job_options().await? {
        true => Ok(()),
        false => Err(unsupported(feature)),
    }
}
