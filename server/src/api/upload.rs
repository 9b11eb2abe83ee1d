//! The memory of a request that is being received, by any protocol.

use batond_base::auth::PresentedToken;
use batond_base::payload::RequestCharge;
use batond_coordination::rpc::error::RpcError;

use super::grpc::Authenticator;

/// The client that sends a request, as far as is known before the request is authorized.
#[derive(Clone, Default)]
pub(crate) enum Sender {
    /// The client has no valid credentials.
    #[default]
    Anonymous,
    /// The client has valid credentials, or authentication is disabled.
    LoggedIn,
    /// The token is checked only if memory is short.
    Unchecked(Box<(Authenticator, PresentedToken)>),
}

impl Sender {
    pub(super) fn is_logged_in(&mut self) -> bool {
        if let Self::Unchecked(unchecked) = self {
            let (authenticator, token) = &mut **unchecked;
            *self = match authenticator.is_known(token) {
                true => Self::LoggedIn,
                false => Self::Anonymous,
            };
        }
        matches!(self, Self::LoggedIn)
    }
}

/// RAII guard for a receive buffer. A buffer keeps its capacity, so the charge never shrinks.
pub(crate) struct Upload {
    sender: Sender,
    charge: RequestCharge,
}

impl Upload {
    pub(crate) fn new(sender: Sender) -> Self {
        let charge = RequestCharge::default();
        Self { sender, charge }
    }

    /// Makes room for a buffer of `length`.
    pub(crate) fn grow_to(&mut self, length: usize) -> Result<(), RpcError> {
        let Self { sender, charge } = self;
        Ok(charge.grow_to(length, || sender.is_logged_in())?)
    }

    /// Whether the buffer is large enough to be charged.
    pub(crate) fn is_charged(&self) -> bool {
        !self.charge.is_empty()
    }
}
