//! The GetOverview and GetQuorum RPCs.

use std::collections::BTreeMap;

use baton_proto::log::Caller;
use baton_proto::v1::problem::{Kind, Severity};
use baton_proto::v1::{self as pb, resource::Kind as ResourceKind};
use batond_base::clock::millis;
use batond_base::config::{BATON_VERSION, ETCD_VERSION};
use tokio::time::timeout;

use super::backup::Backup;
use super::cluster::{Cluster, PROBE_TIMEOUT};
use super::problems::schedule_resource;
use super::survey::Survey;
use super::viewer::Viewer;
use super::{recovery, resource};
use crate::Coordinator;
use crate::rpc::error::RpcError;

/// Maximum number of problems of one kind in a response.
const PER_KIND_MAX: usize = 100;

/// The GetOverview RPC: returns the members and the problems, most severe first. Needs no quorum.
pub async fn get(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::GetOverviewRequest,
) -> Result<pb::Overview, RpcError> {
    let core = coordinator.core();
    let (barrier, cluster) = tokio::join!(
        timeout(PROBE_TIMEOUT, core.read_barrier()),
        Cluster::probe(core)
    );
    // A member is out of service only while its peers have quorum.
    let has_quorum = matches!(barrier, Ok(Ok(_))) || core.health().is_out_of_service();
    let viewer = Viewer::local(coordinator, caller).await?;
    let survey = coordinator.survey().await?;
    let backup = Backup::last(core).await;
    let store_bytes = core.stale_state().size_bytes();
    let mut overview = pb::Overview {
        version: BATON_VERSION.to_owned(),
        etcd_version: ETCD_VERSION.to_owned(),
        has_quorum,
        members: cluster.members.clone(),
        failure_tolerance: Some(if has_quorum {
            cluster.failure_tolerance() as u32
        } else {
            0
        }),
        expected_size: core.membership().expected_size().unwrap_or(0) as u32,
        backup_age_ms: backup.filter(|it| it.is_complete).map(|it| millis(it.age)),
        store_bytes,
        quota_bytes: core.quota_bytes().unwrap_or(0),
        totals: Some(totals(&viewer, &survey).await),
        ..pb::Overview::default()
    };
    let mut found = survey.problems_by(request.into(), |it| viewer.authorize(it).is_ok());
    // Without quorum, no lock can change hands.
    found.retain(|it| has_quorum || it.kind() != Kind::PossibleDeadlock);
    found.extend(cluster.problems(has_quorum));
    found.extend(backup.and_then(Backup::problem));
    found.extend(recovery::waits(&viewer, &survey.recovery_waits).await);
    let mut found = viewer
        .visible(found, |it| it.resource.clone().unwrap_or_default())
        .await;
    let rank = |severity| match severity {
        Severity::Critical => 0,
        Severity::Warning => 1,
        Severity::Notice => 2,
    };
    found.sort_by_key(|problem| (rank(problem.severity()), problem.kind));
    let (total, mut counts) = (found.len(), BTreeMap::new());
    found.retain(|problem| {
        let count = counts.entry(problem.kind).or_insert(0);
        *count += 1;
        *count <= PER_KIND_MAX
    });
    overview.problems_omitted = (total - found.len()) as u64;
    overview.problems = found;
    Ok(overview)
}

/// Serves GetQuorum, whose caller is not authenticated.
pub async fn quorum(
    coordinator: &Coordinator,
    _: &Caller,
    _: pb::GetQuorumRequest,
) -> Result<pb::Quorum, RpcError> {
    let core = coordinator.core();
    let problems =
        match core.membership().raft_status().leader != 0 || core.health().is_out_of_service() {
            true => Vec::new(),
            false => Cluster::probe(core).await.outage(),
        };
    Ok(pb::Quorum { problems })
}

async fn totals(viewer: &Viewer<'_>, survey: &Survey) -> pb::Totals {
    let locks = survey.locks.iter().collect();
    let locks = viewer.visible(locks, |it| it.resource.clone()).await;
    let queues = survey.queues.iter().collect();
    let queues = viewer.visible(queues, |it| resource::new(ResourceKind::Queue, &it.queue));
    let queues = queues.await;
    let mut jobs = pb::QueueStatsResponse::default();
    for stats in queues.iter().filter_map(|queue| queue.stats) {
        jobs.free += stats.free;
        jobs.taken += stats.taken;
        jobs.delayed += stats.delayed;
        jobs.behind += stats.behind;
        jobs.dead += stats.dead;
        jobs.waiting += stats.waiting;
        jobs.completed += stats.completed;
    }
    let service = |it: &pb::ServiceInfo| resource::new(ResourceKind::Service, &it.service);
    let group = |it: &pb::GroupInfo| resource::new(ResourceKind::Group, &it.group);
    let shards = |it: &pb::ShardGroupSummary| resource::new(ResourceKind::ShardGroup, &it.group);
    pb::Totals {
        locks: locks.len() as u64,
        waiters: locks.iter().map(|lock| u64::from(lock.waiters)).sum(),
        queues: queues.len() as u64,
        jobs: Some(jobs),
        schedules: count(viewer, &survey.schedules, schedule_resource).await,
        services: count(viewer, &survey.services, service).await,
        groups: count(viewer, &survey.groups, group).await,
        shard_groups: count(viewer, &survey.shard_groups, shards).await,
    }
}

async fn count<T: Sync>(viewer: &Viewer<'_>, all: &[T], resource: fn(&T) -> pb::Resource) -> u64 {
    let visible = viewer.visible(all.iter().collect(), |it| resource(it));
    visible.await.len() as u64
}
