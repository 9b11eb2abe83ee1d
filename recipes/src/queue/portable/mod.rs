//! The queue on etcd and in a namespace, which uses only etcd's API.
//!
//! A worker scans for available jobs (`scan`) and claims them with guarded transactions (`claim`).
//! Lanes deduplicate the retries. The queue refuses the settings that only a server can enforce.

mod claim;
mod finish;
pub(super) mod manage;
mod push;
mod scan;

use std::sync::atomic::AtomicI64;

use baton_recipes_core::job_queue::policy::Spread;
use baton_recipes_core::job_queue::{Dir, Policy};

use self::scan::ScanHints;
use super::handle::Inner;
use super::id::JobId;
use super::mode::unsupported;
use crate::Error;
use crate::dedup::Lanes;

/// The state of a queue in one session.
#[derive(Default)]
pub(super) struct State {
    lanes: Lanes,
    /// The mod revision of the stored policy when it was last seen without a capacity, or -1 if it
    /// has one.
    unbounded_policy: AtomicI64,
    hints: ScanHints,
    spread: Spread,
    /// Held while promoting delayed jobs.
    promoting: tokio::sync::Mutex<()>,
}

/// Fails if a worker would ignore a setting of `policy`.
fn check_enforceable(queue: &str, policy: &Policy) -> Result<(), Error> {
    let settings = [
        ("rate_limit", policy.rate_limit.is_some()),
        ("tenant_concurrency", policy.tenant_concurrency.is_some()),
        (
            "completed_retention",
            policy.completed_retention_ms.is_some(),
        ),
        ("unique_for", policy.unique_for_ms.is_some()),
    ];
    match settings.into_iter().find(|(_, is_set)| *is_set) {
        Some((name, _)) => Err(unsupported(queue, &format!("the policy setting {name}"))),
        None => Ok(()),
    }
}

impl Inner {
    /// Parses the key of a claim, or of an entry that is not delayed.
    fn job_id(&self, key: &[u8]) -> Result<JobId, Error> {
        let dirs = [Dir::Job, Dir::Item, Dir::Claim];
        let id = dirs.into_iter().find_map(|dir| self.keys.id(dir, key));
        id.and_then(JobId::parse)
            .ok_or_else(|| self.foreign_key(key))
    }

    /// The error for a key that does not follow the layout.
    fn foreign_key(&self, key: &[u8]) -> Error {
        let (key, queue) = (String::from_utf8_lossy(key), self.keys.name());
        let what = format!("key {key} is not a valid job of queue {queue}: delete it");
        baton_client::Error::Malformed(what).into()
    }
}
