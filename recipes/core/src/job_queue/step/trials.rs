//! Slow start for suspects: after a restart has made many healthy jobs suspects, they regain their
//! concurrency.
//!
//! Each suspect that succeeds earns two *trials*. A trial lets another suspect with the same number
//! of crashes run without isolation. A job that does crash its workers soon has more crashes than
//! any healthy job, and so gets no further trial. A last attempt is never a trial.

use std::collections::BTreeMap;

use baton_proto::etcdserverpb::RequestOp;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::View;
use crate::job_queue::{Dir, Keys};
use crate::txn::put;

/// Time after the last success at which unused trials lapse.
const LAPSE_MS: u64 = 10_000;

/// The trials for one number of crashes. Field names are stored.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
struct Earned {
    left: u32,
    /// Unix time in milliseconds.
    until: u64,
}

/// The trials as one plan leaves them.
pub(super) struct Trials<'a> {
    keys: &'a Keys,
    now: u64,
    changed: BTreeMap<u32, Earned>,
}

impl<'a> Trials<'a> {
    pub fn new(keys: &'a Keys, now: u64) -> Self {
        Self {
            keys,
            now,
            changed: BTreeMap::new(),
        }
    }

    fn key(&self, crashes: u32) -> Bytes {
        self.keys.key(Dir::Delivery, &format!("trials-{crashes}"))
    }

    fn get(&self, view: &impl View, crashes: u32) -> Earned {
        let stored = || serde_json::from_slice(&view.value(&self.key(crashes))?).ok();
        let earned = self.changed.get(&crashes).copied().or_else(stored);
        earned.filter(|it| it.until > self.now).unwrap_or_default()
    }

    pub fn has_one(&self, view: &impl View, crashes: u32) -> bool {
        self.get(view, crashes).left > 0
    }

    pub fn take(&mut self, view: &impl View, crashes: u32) {
        let mut earned = self.get(view, crashes);
        earned.left = earned.left.saturating_sub(1);
        self.changed.insert(crashes, earned);
    }

    pub fn note_success(&mut self, view: &impl View, crashes: u32) {
        let left = self.get(view, crashes).left.saturating_add(2);
        let until = self.now.saturating_add(LAPSE_MS);
        self.changed.insert(crashes, Earned { left, until });
    }

    pub fn ops(&self) -> impl Iterator<Item = RequestOp> {
        self.changed.iter().map(|(crashes, earned)| {
            let value = serde_json::to_vec(earned).unwrap_or_default();
            put(&self.key(*crashes), value.into(), 0)
        })
    }
}
