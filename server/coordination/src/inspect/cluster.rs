//! The state of the members and their problems, from each member's health report.

use std::collections::BTreeMap;
use std::time::Duration;

use baton_proto::etcdserverpb::AlarmType;
use baton_proto::peer::HealthReport;
use baton_proto::v1::problem::{Kind, Severity};
use baton_proto::v1::{self as pb, resource::Kind as ResourceKind};
use batond_base::clock::millis;
use batond_base::cluster_clock::SKEW_MAX_MS;
use batond_base::feature_level::{self, FLOOR};
use batond_base::incarnation::Incarnation;
use batond_base::telemetry::metrics::Text;
use batond_replication::core::Core;
use futures_util::future::join_all;
use tokio::time::timeout;

use super::problems::{self, count};
use super::resource;

/// How long a call waits for a quorum and for each member. With the default timeouts, this outlasts an election.
pub(super) const PROBE_TIMEOUT: Duration = Duration::from_millis(2500);

/// The cluster as the responding member sees it.
pub(super) struct Cluster<'a> {
    core: &'a Core,
    /// Ordered by name.
    pub members: Vec<pb::ClusterMember>,
    /// The reports of the reachable members.
    reports: BTreeMap<u64, HealthReport>,
}

impl<'a> Cluster<'a> {
    /// Requests the report of every member.
    pub(super) async fn probe(core: &'a Core) -> Self {
        let members = listed_members(core);
        let probes: Vec<_> = members.iter().map(|it| health_of(core, it.id)).collect();
        let replies = join_all(probes).await;
        let reports = members.iter().zip(replies);
        let reports = reports.filter_map(|(member, report)| Some((member.id, report?)));
        let reports = reports.collect();
        Self::new(core, members, reports)
    }

    fn new(
        core: &'a Core,
        mut members: Vec<pb::ClusterMember>,
        reports: BTreeMap<u64, HealthReport>,
    ) -> Self {
        let cluster = Self {
            core,
            members: Vec::new(),
            reports,
        };
        members.iter_mut().for_each(|it| cluster.add_status(it));
        members.sort_by(|a, b| a.name.cmp(&b.name));
        Self { members, ..cluster }
    }

    fn add_status(&self, member: &mut pb::ClusterMember) {
        let (core, id) = (self.core, member.id);
        let Some(report) = self.reports.get(&id) else {
            member.last_contact_ms = self
                .contact_ms(id)
                .or(core.health().since_probed(id).map(millis));
            return;
        };
        let leader = *core.health().reported_leader().borrow();
        let is_corrupt = core
            .stale_state()
            .alarms()
            .contains(&(id, AlarmType::Corrupt));
        let newest = self.reports.values().map(|it| it.applied).max();
        member.reachable = true;
        member.leader = id == leader.unwrap_or(core.membership().raft_status().leader);
        member.healthy = report.problem.is_empty() && !is_corrupt && self.has_leader(id, report);
        member.lag = newest.map(|newest| newest - report.applied);
        member.last_contact_ms = self.contact_ms(id).or(Some(0));
        member.resources = report.details.as_ref().and_then(|it| it.resources);
    }

    fn leader(&self) -> Option<&HealthReport> {
        let leaders = self.reports.values().filter(|it| it.leader_term > 0);
        leaders.max_by_key(|it| it.leader_term)
    }

    /// Returns the time since a voter last replied to the leader.
    fn contact_ms(&self, id: u64) -> Option<u64> {
        let mut contacts = self.leader()?.details.as_ref()?.contacts.iter();
        Some(contacts.find(|it| it.member == id)?.elapsed_ms)
    }

    /// Whether a member and the leader hear from each other.
    fn has_leader(&self, id: u64, report: &HealthReport) -> bool {
        let silence_max = millis(self.core.health().stall_threshold());
        report.details.as_ref().is_none_or(|it| it.leader != 0)
            && self.contact_ms(id).is_none_or(|ms| ms < silence_max)
    }

    fn voters(&self) -> impl Iterator<Item = &pb::ClusterMember> {
        self.members.iter().filter(|it| !it.learner && !it.observer)
    }

    /// Returns the number of healthy voters beyond a quorum.
    pub(super) fn failure_tolerance(&self) -> usize {
        let healthy = self.voters().filter(|it| it.healthy).count();
        healthy.saturating_sub(self.voters().count() / 2 + 1)
    }

    /// Returns the problems that explain a lost quorum.
    pub(super) fn outage(&self) -> Vec<pb::Problem> {
        let down = self.voters().filter(|it| !it.reachable);
        let mut found = vec![self.no_quorum()];
        found.extend(down.map(|it| self.unreachable(it.id)));
        found
    }

    pub(super) fn problems(&self, has_quorum: bool) -> Vec<pb::Problem> {
        let mut found = Vec::from_iter((!has_quorum).then(|| self.no_quorum()));
        for &pb::ClusterMember { id, .. } in &self.members {
            let Some(report) = self.reports.get(&id) else {
                found.push(self.unreachable(id));
                continue;
            };
            found.extend(health_problems(&resource::member(self.core, id), report));
            // During an election, no member has a leader.
            let is_led = has_quorum && self.leader().is_some();
            if is_led && report.problem.is_empty() && !self.has_leader(id, report) {
                let rest = "responds, but does not replicate from the leader";
                found.push(self.of_member(id, Kind::NoLeader, Severity::Warning, rest));
            }
        }
        found.extend(self.self_checks());
        found.extend(self.alarms());
        found.extend(self.below_floor());
        let voters = self.voters().count();
        if let Some(expected) = self
            .core
            .membership()
            .expected_size()
            .filter(|it| *it != voters)
        {
            let voters = count(voters as u64, "voter");
            let message = format!("the cluster has {voters}, but autopilot expects {expected}");
            found.push(problems::of_cluster(
                Kind::ClusterSize,
                Severity::Warning,
                message,
            ));
        }
        found
    }

    /// Returns the problems that the members have detected themselves. A problem of a shared resource is listed once.
    fn self_checks(&self) -> Vec<pb::Problem> {
        let details = self.reports.values().flat_map(|it| &it.details);
        let (mut found, mut shared) = (Vec::new(), BTreeMap::new());
        for mut problem in details.flat_map(|it| it.problems.clone()) {
            let resource = problem.resource.clone().unwrap_or_default();
            let key = (problem.kind, resource.kind, resource.name);
            // JSON cannot encode a kind that only a newer member knows.
            problem.set_kind(problem.kind());
            match ResourceKind::try_from(resource.kind) {
                Ok(ResourceKind::Member) => found.push(problem),
                Ok(_) if problem.severity() != Severity::Notice || !shared.contains_key(&key) => {
                    shared.insert(key, problem);
                }
                // A duplicate, or a resource whose permissions only a newer member knows.
                _ => {}
            }
        }
        found.extend(shared.into_values());
        found
    }

    fn alarms(&self) -> impl Iterator<Item = pb::Problem> {
        let alarms = self.core.stale_state().alarms().clone();
        alarms.into_iter().map(|(member, alarm)| {
            let rest = match alarm {
                AlarmType::Nospace => "has raised the NOSPACE alarm, so writes that add data are refused",
                _ => "has raised the CORRUPT alarm, because its data differs from that of the other members",
            };
            self.of_member(member, Kind::Alarm, Severity::Critical, rest)
        })
    }

    /// Names the members that keep the cluster below the floor, whether or not they are up.
    fn below_floor(&self) -> impl Iterator<Item = pb::Problem> {
        let is_old = |member: &&pb::ClusterMember| {
            let level = feature_level::of_member(&self.core.stale_state(), member.id);
            level.is_some_and(|level| level < FLOOR)
        };
        let rest = "last ran a release before 0.1.5, so the upgraded members refuse writes: \
                    upgrade or remove it";
        let old = self.members.iter().filter(is_old);
        old.map(|it| self.of_member(it.id, Kind::MemberUnhealthy, Severity::Critical, rest))
    }

    fn no_quorum(&self) -> pb::Problem {
        let message = format!(
            "no quorum: member {:?} reaches {} of {} voting members, so its writes, logins and linearizable reads fail",
            resource::member(self.core, self.core.member_id()).name,
            self.voters().filter(|it| it.reachable).count(),
            self.voters().count(),
        );
        problems::of_cluster(Kind::NoQuorum, Severity::Critical, message)
    }

    fn unreachable(&self, id: u64) -> pb::Problem {
        let rest = "is down or unreachable";
        self.of_member(id, Kind::MemberUnreachable, Severity::Warning, rest)
    }

    fn of_member(&self, id: u64, kind: Kind, severity: Severity, rest: &str) -> pb::Problem {
        problems::of(&resource::member(self.core, id), kind, severity, rest)
    }
}

/// Writes the failure tolerance. It comes from the periodic probes, so that a scrape never waits for a member that is down.
pub(super) fn write_gauges(text: &mut Text, core: &Core) {
    let cluster = Cluster::new(core, listed_members(core), core.health().recent_reports());
    let mut gauge = |name: &str, help: &str, value: usize| {
        text.family(name, "gauge", help);
        text.sample(name, &[], value);
    };
    let tolerance = cluster.leader().map_or(0, |_| cluster.failure_tolerance());
    let help = "Number of healthy voters beyond a quorum, as this member sees them.";
    gauge("baton_cluster_failure_tolerance", help, tolerance);
    let help = "Autopilot's expected size, or else the number of voters, healthy or not.";
    let expected = core
        .membership()
        .expected_size()
        .unwrap_or_else(|| cluster.voters().count());
    gauge("baton_cluster_expected_voters", help, expected);
}

fn listed_members(core: &Core) -> Vec<pb::ClusterMember> {
    // After a crash without quorum, the applied state can lag behind Raft's membership.
    let voters = core.membership().voters();
    let state = core.stale_state();
    let members = state.members().iter();
    let members = members.map(|(id, member)| pb::ClusterMember {
        id: *id,
        name: member.name.clone(),
        client_urls: member.client_ur_ls.clone(),
        learner: member.is_learner && !member.is_observer && !voters.contains(id),
        observer: member.is_observer,
        responding: *id == core.member_id(),
        version: Incarnation::strip(state.member_version(*id).unwrap_or_default()),
        ..pb::ClusterMember::default()
    });
    let unapplied = voters.iter().filter(|id| !state.members().contains_key(id));
    let unapplied = unapplied.map(|id| pb::ClusterMember {
        id: *id,
        responding: *id == core.member_id(),
        ..pb::ClusterMember::default()
    });
    members.chain(unapplied).collect()
}

/// Returns a member's health, or `None` if the member is unreachable.
async fn health_of(core: &Core, member: u64) -> Option<HealthReport> {
    let reply = timeout(PROBE_TIMEOUT, core.health().detailed_report_of(member)).await;
    reply.ok()?.ok()
}

/// Returns the problems in the periodic part of a member's report.
fn health_problems(member: &pb::Resource, report: &HealthReport) -> Vec<pb::Problem> {
    let mut found = Vec::new();
    let mut add =
        |kind, severity, rest: &str| found.push(problems::of(member, kind, severity, rest));
    let (problem, offset) = (&report.problem, report.clock_offset_ms);
    if report.is_out_of_service {
        let rest = format!("is out of service, because it {problem}");
        add(Kind::MemberUnhealthy, Severity::Warning, &rest);
    } else if !problem.is_empty() {
        add(Kind::MemberUnhealthy, Severity::Critical, problem);
    }
    if offset.unsigned_abs() > SKEW_MAX_MS {
        let seconds = Duration::from_millis(offset.unsigned_abs()).as_secs_f64();
        let side = if offset > 0 { "ahead of" } else { "behind" };
        let reference = match report.has_majority_time {
            true => "the cluster time",
            false => "a peer's, and no majority agrees on the time",
        };
        let rest = format!("has a clock that is {seconds:.1} s {side} {reference}");
        add(Kind::ClockSkew, Severity::Warning, &rest);
    }
    if !report.shortage.is_empty() {
        let rest = format!("refuses new sessions, because {}", report.shortage);
        add(Kind::MemberFull, Severity::Warning, &rest);
    }
    if report.saved_states > 0 {
        let rest = "has saved a diverged state, which may hold writes that the cluster lacks";
        add(Kind::DivergedStateSaved, Severity::Critical, rest);
    }
    found
}
