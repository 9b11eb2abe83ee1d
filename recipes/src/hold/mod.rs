//! Acquiring, holding and releasing: the client side of every recipe that is built on a wait queue.
//!
//! Each attempt runs in a task on the handle's thread, which owns every request that may have to be undone. The caller owns one end of a channel
//! and may drop it at any time:
//!
//! | When the caller drops it | Effect |
//! | --- | --- |
//! | Before the first poll | Nothing was sent |
//! | While the create is in flight | The task waits for the outcome, then deletes the key |
//! | While waiting in the queue | The task deletes the key |
//! | After the grant, before receiving it | The guard is dropped with the channel, and the task releases |
//! | Later, by dropping the guard or by a panic | The task fires the loss signal, and releases once no clone of the grant is left |
//!
//! Another attempt of the session can use the same key only after that.

mod acquire;
mod attempt;
mod deadlock;
pub(crate) mod foreign_keys;
mod grant;
mod guard;
mod kind;
mod limit;
mod owner;
mod recovery;
mod reservation;
mod serve;
mod step;
mod tenure;
mod usage;
mod waiter;

pub use acquire::Acquire;
pub(crate) use acquire::Request;
pub use attempt::Position;
pub use grant::Grant;
pub(crate) use grant::Signals;
pub(crate) use guard::impl_guard;
pub(crate) use kind::Kind;
pub(crate) use limit::Limit;
pub use owner::Hold;
pub(crate) use step::limit_of;
pub(crate) use usage::Usage;
pub(crate) use waiter::Entry;
