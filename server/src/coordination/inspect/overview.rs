//! The GetOverview RPC.

use std::collections::BTreeMap;
use std::time::Duration;

use baton_proto::etcdserverpb::AlarmType;
use baton_proto::log::Caller;
use baton_proto::peer::HealthReport;
use baton_proto::v1::problem::{Kind, Severity};
use baton_proto::v1::{self as pb, resource::Kind as ResourceKind};
use futures_util::future::join_all;
use tokio::time::timeout;

use super::problems::{self, schedule_resource};
use super::resource;
use super::survey::Survey;
use super::viewer::Viewer;
use crate::base::cluster_clock::SKEW_MAX_MS;
use crate::base::incarnation::Incarnation;
use crate::config::{BATON_VERSION, ETCD_VERSION};
use crate::coordination::Coordinator;
use crate::core::Core;
use crate::peer::CallError;
use crate::rpc::error::RpcError;

/// How long the call waits for a quorum and for each member. With the default timeouts, this outlasts an election.
const PROBE_TIMEOUT: Duration = Duration::from_millis(2500);

/// Maximum number of problems of one kind in a response.
const PER_KIND_MAX: usize = 100;

const NEARLY_FULL_PERCENT: u64 = 80;

pub(crate) async fn get(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::GetOverviewRequest,
) -> Result<pb::Overview, RpcError> {
    let core = coordinator.core();
    let (barrier, (members, reports)) =
        tokio::join!(timeout(PROBE_TIMEOUT, core.read_barrier()), members(core));
    let viewer = Viewer::local(coordinator, caller).await?;
    let survey = coordinator.survey().await?;
    let store_bytes = core.state().read().size_bytes();
    let mut overview = pb::Overview {
        version: BATON_VERSION.to_owned(),
        etcd_version: ETCD_VERSION.to_owned(),
        // A member is out of service only while its peers have quorum.
        has_quorum: matches!(barrier, Ok(Ok(()))) || core.is_out_of_service(),
        members,
        store_bytes,
        quota_bytes: core.identity().quota_bytes.unwrap_or(0),
        totals: Some(totals(&viewer, &survey).await),
        ..pb::Overview::default()
    };
    let mut found = survey.problems_by(request.into(), |it| viewer.authorize(it).is_ok());
    found.extend(cluster_problems(core, &overview, &reports));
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

/// Returns the members, and the reports of those that are reachable.
async fn members(core: &Core) -> (Vec<pb::ClusterMember>, Vec<(u64, HealthReport)>) {
    let mut members: Vec<_> = {
        let state = core.state().read();
        let members = state.members().iter();
        let members = members.map(|(id, member)| pb::ClusterMember {
            id: *id,
            name: member.name.clone(),
            client_urls: member.client_ur_ls.clone(),
            learner: member.is_learner && !member.is_observer,
            observer: member.is_observer,
            responding: *id == core.member_id(),
            version: Incarnation::strip(state.member_version(*id).unwrap_or_default()),
            ..pb::ClusterMember::default()
        });
        members.collect()
    };
    let probes: Vec<_> = members.iter().map(|it| health_of(core, it.id)).collect();
    let replies = join_all(probes).await;
    let leader = core
        .reported_leader()
        .borrow()
        .unwrap_or(core.raft_status().leader);
    let mut reports = Vec::new();
    for (member, report) in members.iter_mut().zip(replies) {
        let reachable = report.is_some();
        reports.extend(report.map(|report| (member.id, report)));
        (member.reachable, member.leader) = (reachable, reachable && member.id == leader);
    }
    members.sort_by(|a, b| a.name.cmp(&b.name));
    (members, reports)
}

/// Returns a member's health, or `None` if the member is unreachable.
async fn health_of(core: &Core, member: u64) -> Option<HealthReport> {
    match timeout(PROBE_TIMEOUT, core.health_of(member)).await.ok()? {
        Ok(report) => Some(report),
        // An earlier release reports nothing, but a refusal is a response too.
        Err(CallError::Refused(_)) => Some(HealthReport::default()),
        Err(_) => None,
    }
}

/// Returns the problems in a member's report. Each text continues the member's name.
fn health_problems(report: &HealthReport) -> Vec<(Kind, Severity, String)> {
    let mut found = Vec::new();
    let (problem, offset) = (&report.problem, report.clock_offset_ms);
    if report.is_out_of_service {
        let rest = format!("is out of service, because it {problem}");
        found.push((Kind::MemberUnhealthy, Severity::Warning, rest));
    } else if !problem.is_empty() {
        found.push((Kind::MemberUnhealthy, Severity::Critical, problem.clone()));
    }
    if offset.unsigned_abs() > SKEW_MAX_MS {
        let seconds = Duration::from_millis(offset.unsigned_abs()).as_secs_f64();
        let side = if offset > 0 { "ahead of" } else { "behind" };
        let rest = match report.has_majority_time {
            true => format!(
                "has a clock that is {seconds:.1} s {side} the cluster time: check its time synchronization"
            ),
            false => format!(
                "has a clock that is {seconds:.1} s {side} a peer's, and no majority agrees on the time: check all clocks"
            ),
        };
        found.push((Kind::ClockSkew, Severity::Warning, rest));
    }
    if !report.shortage.is_empty() {
        let rest = format!("refuses new sessions, because {}", report.shortage);
        found.push((Kind::MemberFull, Severity::Warning, rest));
    }
    if report.saved_states > 0 {
        let rest = "has saved a diverged state, which may hold writes that the cluster lacks: review diverged/ in its data \
                    directory, then move the files elsewhere";
        found.push((
            Kind::DivergedStateSaved,
            Severity::Critical,
            rest.to_owned(),
        ));
    }
    found
}

fn cluster_problems(
    core: &Core,
    overview: &pb::Overview,
    reports: &[(u64, HealthReport)],
) -> Vec<pb::Problem> {
    let cluster = |kind, severity, message| {
        problems::new(
            kind,
            severity,
            resource::new(ResourceKind::Cluster, ""),
            message,
        )
    };
    let name_of = |id: u64| {
        let member = overview.members.iter().find(|it| it.id == id);
        let name = member.map(|it| it.name.clone()).filter(|it| !it.is_empty());
        name.unwrap_or_else(|| format!("{id:x}"))
    };
    let mut found = Vec::new();
    if !overview.has_quorum {
        let voters = || {
            overview
                .members
                .iter()
                .filter(|it| !it.learner && !it.observer)
        };
        let (reachable, all) = (voters().filter(|it| it.reachable).count(), voters().count());
        let message = format!(
            "no quorum: member {:?} reaches {reachable} of {all} voting members, so its writes and linearizable reads fail",
            name_of(core.member_id())
        );
        found.push(cluster(Kind::NoQuorum, Severity::Critical, message));
    }
    let of_member = |kind, severity, id, rest: &str| {
        let member = resource::new(ResourceKind::Member, name_of(id));
        let message = format!("{} {rest}", resource::describe(&member));
        problems::new(kind, severity, member, message)
    };
    for member in overview.members.iter().filter(|it| !it.reachable) {
        let rest = "is down or unreachable";
        found.push(of_member(
            Kind::MemberUnreachable,
            Severity::Warning,
            member.id,
            rest,
        ));
    }
    for (member, report) in reports {
        for (kind, severity, rest) in health_problems(report) {
            found.push(of_member(kind, severity, *member, &rest));
        }
    }
    for (member, alarm) in core.state().read().alarms() {
        let rest = match alarm {
            AlarmType::Nospace => {
                "has raised the NOSPACE alarm, so writes that add data are refused: delete keys and compact, or raise the quota"
            }
            _ => {
                "has raised the CORRUPT alarm, because its data differs from that of the other members"
            }
        };
        found.push(of_member(Kind::Alarm, Severity::Critical, *member, rest));
    }
    let percent = overview
        .store_bytes
        .saturating_mul(100)
        .checked_div(overview.quota_bytes);
    if let Some(percent) = percent.filter(|percent| *percent >= NEARLY_FULL_PERCENT) {
        let message = format!(
            "the store uses {percent}% of its quota: delete keys and compact, or raise --quota-backend-bytes"
        );
        found.push(cluster(Kind::StoreNearlyFull, Severity::Warning, message));
    }
    found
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
