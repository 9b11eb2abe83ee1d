//! The handle and its sessions. A session is a lease that the handle's thread renews, with a local
//! deadline that passes before the lease can expire.

mod baton;
mod builder;
mod call_order;
mod health;
mod id;
mod inheritance;
mod keeper;
mod key_numbers;
mod nesting;
mod period;
mod releases;
mod shared;
mod shared_reads;
mod shutdown;
mod state;
mod thread;

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use baton_cli_common::session_id;
use baton_client::Client;
use tokio::sync::{oneshot, watch};

use crate::Error;
use crate::task::mirror;

pub use baton::Baton;
pub(crate) use baton::{ShutdownDelay, ok_if_closed};
pub use builder::BatonBuilder;
pub(crate) use health::HealthReporter;
pub use id::SessionId;
pub(crate) use keeper::revoke;
pub(crate) use key_numbers::KeyNumber;
pub(crate) use nesting::{Enclosing, Holder};
pub(crate) use period::Period;
pub(crate) use releases::Interest;
pub(crate) use shared::{Cleanup, Shared};
pub(crate) use shutdown::{Running, Work};
pub(crate) use state::{Expiry, label_of};
pub use state::{LossReason, Lost, SessionState};

/// Also accepts a decimal ID that is too large to be hexadecimal, as the HTTP API returns it.
impl FromStr for SessionId {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        session_id::parse(text).map(Self).ok_or_else(|| {
            Error::Invalid(format!(
                "invalid session ID {text:?}: expected a hexadecimal number"
            ))
        })
    }
}

/// A view of one session of a [handle](Baton): the lease to which its holds are attached.
///
/// The lease is renewed while the handle, a recipe, a guard or this view exists, and revoked in the
/// background afterwards. A lost session never recovers. The handle replaces it.
///
/// A release that a hung member has received is retried after the request timeout or one TTL,
/// whichever is shorter. After five failures, renewals pause until the release succeeds, so that
/// its key cannot block the waiters forever.
///
/// A session that has missed its deadline releases each hold once its guard is dropped and the
/// margin has passed, and revokes its lease once no guard, job or handler is left. It retries both
/// in the background until the cluster responds.
#[derive(Clone)]
pub struct Session {
    handle: Arc<Handle>,
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session")
            .field("id", &format_args!("{}", self.id()))
            .field("state", &*self.own_state().borrow())
            .finish_non_exhaustive()
    }
}

impl Session {
    /// Returns the ID, with which another process can [resume](BatonBuilder::resume) the session.
    pub fn id(&self) -> SessionId {
        self.shared().id
    }

    pub(crate) fn client(&self) -> &Client {
        &self.shared().client
    }

    /// Returns the label; empty if there is none.
    pub fn label(&self) -> &str {
        &self.shared().label
    }

    /// Returns the granted TTL, which can exceed the requested one.
    pub fn ttl(&self) -> Duration {
        self.shared().ttl
    }

    /// Returns a receiver of the session's state. To check whether the session is alive *now*, call [`is_alive`](Self::is_alive),
    /// which checks the deadline. After a [suspension](BatonBuilder::grace), existing
    /// receivers report `Lost` permanently. If it resumes, call this again for a new receiver.
    pub fn state(&self) -> watch::Receiver<SessionState> {
        mirror(self.shared().context.runtime(), self.own_state()).0
    }

    /// Like [`state`](Self::state), for the library, which borrows the value only briefly.
    pub(crate) fn own_state(&self) -> watch::Receiver<SessionState> {
        self.shared().period().state.subscribe()
    }

    /// Resolves when the session has ended, at the latest at its deadline. The deadline passes before the server can grant the
    /// session's locks to another client. Also resolves at a [suspension](BatonBuilder::grace).
    pub fn lost(&self) -> Lost {
        self.shared().period().lost_by_deadline()
    }

    /// Whether the lease is certain to exist, judging by the local clock and the renewals so far. Sends no request.
    pub fn is_alive(&self) -> bool {
        self.shared().period().loss().is_none()
    }

    /// Returns the time until the deadline; zero once the session has ended.
    pub fn remaining(&self) -> Duration {
        self.shared().period().remaining()
    }

    /// Stops renewing the session in this process but leaves its lease and keys as they are, so that another process
    /// can [resume](BatonBuilder::resume) it before it expires. Everything held through it is lost in *this* process.
    pub fn detach(&self) -> SessionId {
        self.shared().lose(LossReason::Detached);
        self.id()
    }

    pub(crate) fn shared(&self) -> &Arc<Shared> {
        &self.handle.shared
    }
}

struct Handle {
    shared: Arc<Shared>,
    /// Dropped with the last clone of the session, which ends its keep-alive task.
    _alive: oneshot::Sender<()>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_written_and_read_as_etcd_writes_leases_into_keys() {
        for (lease, text) in [
            (55, "37"),
            (-5, "-5"),
            (0x694d_77aa_9e38_2604, "694d77aa9e382604"),
        ] {
            let id = SessionId::from_lease(lease);
            assert_eq!(id.to_string(), text);
            assert_eq!(text.parse::<SessionId>().unwrap(), id);
        }
        let error = "0x37".parse::<SessionId>().unwrap_err();
        assert!(error.to_string().contains("hexadecimal"), "{error}");
    }
}
