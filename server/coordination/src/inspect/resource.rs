//! Construction of [`Resource`]s, and the keys behind them.

use baton_proto::etcdserverpb::RangeRequest;
use baton_proto::v1::Resource;
use baton_proto::v1::resource::Kind;
use baton_recipes_core::wait_queue::{keys, semaphore};
use baton_recipes_core::{cron, double_barrier, job_queue, shards, txn};
use batond_replication::core::Core;

pub(super) fn new(kind: Kind, name: impl Into<String>) -> Resource {
    Resource {
        kind: kind.into(),
        name: name.into(),
        queue: String::new(),
    }
}

/// Returns the resource of a member, which is named by its ID until it has started.
pub(super) fn member(core: &Core, id: u64) -> Resource {
    let applied = core
        .stale_state()
        .members()
        .get(&id)
        .map(|it| it.name.clone());
    let unapplied = || core.membership().unapplied_name(id);
    let name = applied.filter(|it| !it.is_empty()).or_else(unapplied);
    new(Kind::Member, name.unwrap_or_else(|| format!("{id:x}")))
}

/// Returns the resource for the name of a wait queue, as positions and the wait-for graph report it.
pub(super) fn of_wait_queue(name: &str) -> Resource {
    match name.strip_prefix(keys::SEMAPHORES) {
        Some(semaphore) => new(Kind::Semaphore, semaphore),
        None if name == keys::NESTED_COMMAND => new(Kind::NestedCommand, ""),
        None => new(Kind::Lock, name),
    }
}

/// Returns the keys that a caller must be able to read in order to see a resource, or `None` if it has no keys.
pub(super) fn keys_of(resource: &Resource) -> Option<RangeRequest> {
    let Resource { name, queue, .. } = resource;
    let directory = match resource.kind() {
        Kind::Cluster | Kind::Member | Kind::NestedCommand | Kind::User => return None,
        Kind::Prefix => return Some(txn::prefix(&name.clone().into())),
        Kind::Lock | Kind::Service | Kind::Group => name.clone(),
        Kind::Semaphore => semaphore::queue(&keys::semaphore(name)),
        Kind::Queue => [job_queue::PREFIX, name].concat(),
        Kind::Schedule if queue.is_empty() => {
            return Some(RangeRequest {
                key: cron::key(name),
                ..RangeRequest::default()
            });
        }
        Kind::Schedule => [job_queue::PREFIX, queue].concat(),
        Kind::ShardGroup => [shards::PREFIX, name].concat(),
        Kind::DoubleBarrier => [double_barrier::PREFIX, name].concat(),
    };
    Some(txn::prefix(&keys::prefix(&directory).into()))
}

/// Names a resource in a message, such as `lock "a"`.
pub(super) fn describe(resource: &Resource) -> String {
    let Resource { name, queue, .. } = resource;
    match resource.kind() {
        Kind::Cluster => "the cluster".to_owned(),
        Kind::Schedule if queue.is_empty() => format!("cron job {name:?}"),
        Kind::Schedule => format!("schedule {name:?} of queue {queue:?}"),
        kind => {
            let kind = kind.as_str_name().to_lowercase().replace('_', " ");
            format!("{kind} {name:?}")
        }
    }
}
