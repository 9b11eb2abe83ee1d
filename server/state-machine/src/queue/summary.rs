//! A queue's largest tenants and sets, for its status.

use std::cmp::Reverse;

use baton_proto::v1 as pb;
use baton_recipes_core::job_queue::step::{self, View};
use baton_recipes_core::job_queue::{Dir, Keys, Tags};

use crate::{Archive, State};

/// Maximum number of tenants, and of sets.
const LISTED_MAX: usize = 10;

impl State {
    /// Returns the tenants with the most available and claimed jobs. Visits every tenant.
    pub fn largest_tenants(&self, keys: &Keys, archive: &dyn Archive) -> Vec<pb::TenantInfo> {
        let view = self.queue_view(keys, archive);
        let tenants = &view.index.tenants;
        // A client of an earlier release drops the name when it rewrites an entry.
        let name = |id| view.metadata(&keys.key(Dir::Item, id))?.relations.tenant;
        let largest = largest(tenants.all(), |(_, it)| it.available + it.claimed);
        let infos = largest.map(|(tag, counts)| pb::TenantInfo {
            tenant: tenants
                .ids(tag)
                .take(LISTED_MAX)
                .find_map(name)
                .unwrap_or_default(),
            available: counts.available,
            claimed: counts.claimed,
        });
        infos.collect()
    }

    /// Returns the current state of the set with this tag.
    pub fn batch_outcome(&self, keys: &Keys, set: u64, archive: &dyn Archive) -> pb::BatchOutcome {
        step::outcome(&self.queue_view(keys, archive), keys, set).into()
    }

    /// Returns the awaited sets with the most dead parts, and then the largest. Visits every set.
    pub fn awaited_sets(&self, keys: &Keys, archive: &dyn Archive) -> Vec<pb::JobSetInfo> {
        let view = self.queue_view(keys, archive);
        let name = |id| view.metadata(&keys.waiting(id))?.relations.after;
        let awaited = view
            .index
            .sets
            .all()
            .filter_map(|set| Some((set, set.waiting.first()?)));
        let infos = largest(awaited, |(set, _)| set.dead_and_unfinished()).map(|(set, id)| {
            let (dead, parts) = set.dead_and_unfinished();
            let outcome = step::outcome(&view, keys, Tags::of(id).after);
            pb::JobSetInfo {
                name: name(id).unwrap_or_default(),
                parts,
                dead,
                waiting_job: id.clone(),
                total: outcome.total,
                finished: outcome.finished,
            }
        });
        infos.collect()
    }
}

fn largest<T, K: Ord>(
    items: impl Iterator<Item = T>,
    size: impl Fn(&T) -> K,
) -> impl Iterator<Item = T> {
    let mut largest = Vec::new();
    for item in items {
        if largest
            .get(LISTED_MAX - 1)
            .is_none_or(|last| size(last) < size(&item))
        {
            largest.truncate(LISTED_MAX - 1);
            largest.push(item);
            largest.sort_by_key(|it| Reverse(size(it)));
        }
    }
    largest.into_iter()
}
