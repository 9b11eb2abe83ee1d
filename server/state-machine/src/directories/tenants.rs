//! The tenants of one queue: their available jobs, and their numbers of claims.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::successors;
use std::sync::Arc;

use crate::visits::Counted;

/// The keys that a job has.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Job {
    /// Create revision of its key in `item/`.
    pub created: Option<i64>,
    pub is_claimed: bool,
}

impl Job {
    fn available_since(self) -> Option<i64> {
        self.created.filter(|_| !self.is_claimed)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Counts {
    pub available: u64,
    pub claimed: u64,
}

/// Each collection identifies a tenant by its tag.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Tenants {
    jobs: BTreeMap<(u64, Arc<str>), Job>,
    /// Tenant, priority, create revision and ID of each available job.
    available: BTreeSet<(u64, u32, i64, Arc<str>)>,
    counts: BTreeMap<u64, Counts>,
    /// The claims of each tenant that has an available job, under the priority of its first one.
    rings: BTreeMap<(u32, u64), u64>,
}

impl Tenants {
    pub(super) fn update(
        &mut self,
        tenant: u64,
        priority: u32,
        id: &str,
        change: impl FnOnce(&mut Job),
    ) {
        if let Some(priority) = self.first_priority(tenant) {
            self.rings.remove(&(priority, tenant));
        }
        let key = (tenant, Arc::from(id));
        let ((_, id), mut job) = self
            .jobs
            .remove_entry(&key)
            .unwrap_or((key, Job::default()));
        let mut counts = self.counts(tenant);
        counts.claimed -= u64::from(job.is_claimed);
        if let Some(created) = job.available_since() {
            self.available
                .remove(&(tenant, priority, created, Arc::clone(&id)));
            counts.available -= 1;
        }
        change(&mut job);
        counts.claimed += u64::from(job.is_claimed);
        if let Some(created) = job.available_since() {
            self.available
                .insert((tenant, priority, created, Arc::clone(&id)));
            counts.available += 1;
        }
        if job != Job::default() {
            self.jobs.insert((tenant, id), job);
        }
        match counts == Counts::default() {
            true => self.counts.remove(&tenant),
            false => self.counts.insert(tenant, counts),
        };
        if let Some(priority) = self.first_priority(tenant) {
            self.rings.insert((priority, tenant), counts.claimed);
        }
    }

    fn first_priority(&self, tenant: u64) -> Option<u32> {
        Some(self.available(tenant).next()?.0)
    }

    pub fn is_empty(&self) -> bool {
        self.counts.is_empty()
    }

    pub fn counts(&self, tenant: u64) -> Counts {
        self.counts.get(&tenant).copied().unwrap_or_default()
    }

    pub fn all(&self) -> impl Iterator<Item = (u64, Counts)> {
        self.counts
            .iter()
            .counted()
            .map(|(tenant, counts)| (*tenant, *counts))
    }

    /// Returns the IDs of a tenant's available and claimed jobs.
    pub fn ids(&self, tenant: u64) -> impl Iterator<Item = &str> {
        let jobs = self.jobs.range((tenant, Arc::default())..).counted();
        jobs.map_while(move |((owner, id), _)| (*owner == tenant).then_some(&**id))
    }

    /// Returns the priority, create revision and ID of a tenant's available jobs, in that order.
    pub fn available(&self, tenant: u64) -> impl Iterator<Item = (u32, i64, &str)> {
        let jobs = self.available.range((tenant, 0, 0, Arc::default())..);
        jobs.counted()
            .map_while(move |(owner, priority, created, id)| {
                (*owner == tenant).then_some((*priority, *created, &**id))
            })
    }

    /// Returns the priorities at which some tenant has its first available job.
    pub fn priorities(&self) -> impl Iterator<Item = u32> {
        let from = |priority| Some(self.rings.range((priority, 0)..).next()?.0.0);
        successors(from(0), move |priority| from(priority + 1))
    }

    /// Returns those tenants of a priority with their claims, in a cycle from the tag `first`.
    pub fn ring(&self, priority: u32, first: u64) -> impl Iterator<Item = (u64, u64)> {
        let ahead = self.rings.range((priority, first)..=(priority, u64::MAX));
        let tenants = ahead.chain(self.rings.range((priority, 0)..(priority, first)));
        tenants
            .counted()
            .map(|((_, tenant), claimed)| (*tenant, *claimed))
    }
}
