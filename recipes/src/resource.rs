//! Adds a recipe's resource to the errors of etcd's API, which knows only keys.

use baton_client::{Client, Error as ClientError};
pub(crate) use baton_recipes_core::resource::{Kind as Recipe, Resource};

use crate::Error;

/// Returns a client whose errors name `resource`.
pub(crate) fn client_for(client: &Client, resource: Resource) -> Client {
    client.with_error_context(move |error, user| add_context(error, user, &resource))
}

/// Names `resource` in the error of a call that has used the session's client.
pub(crate) fn explain(mut error: Error, client: &Client, resource: &Resource) -> Error {
    if let Error::Client(error) = &mut error {
        add_context(error, client.user().unwrap_or_default(), resource);
    }
    error
}

fn add_context(error: &mut ClientError, user: &str, resource: &Resource) {
    match error {
        // The server's own explanation also knows the user of a token or a certificate.
        ClientError::Refused(refusal)
            if refusal.is_permission_denied()
                && !refusal.message.contains(&resource.to_string()) =>
        {
            refusal.message = resource.denial(user);
        }
        ClientError::Unavailable { last: text, .. } | ClientError::Unknown { reason: text } => {
            resource.add_to(text);
        }
        // Programs compare etcd's other texts verbatim.
        _ => {}
    }
}
