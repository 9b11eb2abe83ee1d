//! Wait queues: the key layout and rules of locks, semaphores and elections.
//!
//! A wait queue is the set of keys in one directory, in FIFO order by create revision. Each waiter has a key that is attached to
//! its session's lease, and the key's create revision is the waiter's fencing token. Whether a waiter holds depends only on older
//! keys, so a waiter that has acquired keeps holding until its key is deleted.
//!
//! A [`Target`] says what to acquire, and gives the [`Position`]s to take. [`Entry`] plans the transaction that takes them.
//!
//! As in etcd, every key in the directory is part of the queue, including keys that no recipe wrote.

pub mod deadlock;
pub mod election;
mod entry;
pub mod foreign;
pub mod keys;
pub mod lock;
mod position;
pub mod semaphore;
pub mod status;
mod target;
pub mod txn;

pub use entry::{Entry, Plan, if_free};
pub use position::{Position, Rule, referenced_hold};
pub use target::{Mode, Target};
