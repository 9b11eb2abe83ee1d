//! The job queue: its keys, limits, state machine and transactions.
//!
//! A job's state is the directory that holds its *entry* ([`Dir`]). A worker claims an available job by creating a second key,
//! attached to its lease. The entry stays in place, so when the claim is released or expires the job is available again at its
//! old position. The claim's create revision is the worker's fencing token. Delivery is at least once.
//!
//! | From | To | Transaction |
//! | --- | --- | --- |
//! | | available, delayed, or blocked behind its group | [`NewJob::push`] |
//! | delayed | available | [`promote`] |
//! | blocked | available | [`finish`] of its predecessor |
//! | available | claimed | [`Candidate::claim`] |
//! | claimed | available | [`HeldJob::release`], or the lease ends |
//! | claimed | deleted, delayed or dead | [`finish`], by [`Disposition`] |
//! | dead | available or blocked | [`revive`] |
//! | dead | deleted | [`discard`] |
//! | any | deleted | a cancellation or purge, in [`manage`] |
//!
//! Time limits, isolation, postponement, follow-ups, completed jobs, deduplication modes, tenants
//! and sets exist only in [`step`].

mod claim;
mod dead_letter;
mod event;
mod finish;
pub mod id;
mod job;
mod keys;
pub mod manage;
mod options;
pub mod policy;
mod push;
mod relations;
mod run;
pub mod stats;
pub mod step;
mod stored_policy;

pub use claim::{Candidate, Claimant, Claimed, promote};
pub use dead_letter::{dead_letters, discard, revive, revive_by_id};
pub use event::JobEvent;
pub use finish::{Disposition, Finish, HeldJob, finish};
pub use job::{InvalidJob, JobMetadata, NewJob, independent_len};
pub(crate) use keys::is_broken_set;
pub use keys::split_key;
pub use keys::{Dir, Keys, PREFIX};
pub use options::{JobOptions, shorten_stack_trace};
pub use push::duplicate_of;
pub use relations::{Outcome, Relations, Tags};
pub use run::Run;
pub use stored_policy::{InvalidPolicy, Policy};

#[cfg(test)]
mod tests;
