//! A careless operator, who runs a cluster whose members start through the server's own start-up
//! code.
//!
//! The operator causes the plan's incidents one after another, and one of them is an
//! [overlap](overlap) of two. After each, it heals the network and starts all members, and the
//! cluster must converge with no more help than the server logs advise.

mod advice;
mod clients;
mod fleet;
mod incidents;
mod overlap;
mod replacement;
mod sites;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use anyhow::{Context as _, Result};
use chaos_tests::history::{FaultStep, Member, Phase, Record};
use chaos_tests::plan::{Fault, Plan};
use chaos_tests::verdict::{Judgement, Violation};
use chaos_tests::workload::Context;
use rand::rngs::SmallRng;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::cluster::{Cluster, POLL_INTERVAL};
use clients::Clients;
use fleet::{FOUNDERS, Fleet};

/// Exceeds the 30 s for which a member backs a silent peer's recovery. Longer election
/// timeouts than 1 s stretch it.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(45);

/// Returns the driver of a plan with an operator.
pub(crate) fn drive(
    cluster: &mut Cluster,
    plan: &Plan,
    context: Context,
) -> Result<impl Future<Output = Judgement> + use<>> {
    let operator = Operator {
        fleet: Fleet::provision(cluster, plan)?,
        clients: Clients::default(),
        members: (1..=FOUNDERS).collect(),
        size: FOUNDERS as usize,
        retired: BTreeSet::new(),
        is_recovering: false,
        replacements: BTreeMap::new(),
        moved: BTreeMap::new(),
        rng: context.rng("operator"),
        context,
        judgement: Judgement::new(
            "operator",
            "After each incident, the advice in the server logs brings all members back, and the expected size is unchanged. \
             A recovered cluster grants holds once its wait is over. A staging copy never affects its original.",
        ),
    };
    Ok(operator.run(plan.clone()))
}

struct Operator {
    fleet: Fleet,
    clients: Clients,
    /// The hosts that should serve.
    members: BTreeSet<Member>,
    /// The expected size that the operator last asked for.
    size: usize,
    /// Stopped hosts that still have their data.
    retired: BTreeSet<Member>,
    /// Whether a disaster recovery is in progress.
    is_recovering: bool,
    /// Without autopilot, the emptied hosts that have yet to be added, with their new IDs.
    replacements: BTreeMap<Member, u64>,
    /// The hosts with an up-to-date copy of their files, and since when each has been waiting.
    moved: BTreeMap<Member, Option<Instant>>,
    rng: SmallRng,
    context: Context,
    judgement: Judgement,
}

/// The cluster did not reach the described state. Any other error is the harness's.
#[derive(Debug)]
struct Stuck(String);

impl std::fmt::Display for Stuck {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "timed out waiting until {}", self.0)
    }
}

impl Operator {
    async fn run(mut self, plan: Plan) -> Judgement {
        let client = |host| {
            let (context, control) = (self.context.clone(), self.fleet.control.clone());
            self.clients.clone().run(host, context, control)
        };
        let mut tasks: JoinSet<()> = self.fleet.all().map(client).collect();
        let (context, control) = (self.context.clone(), self.fleet.control.clone());
        tasks.spawn(self.clients.clone().contend(context, control));
        match self.play(&plan).await {
            Ok(()) => {}
            Err(error) if error.is::<Stuck>() => self.violated(error.to_string()),
            Err(error) => self.judgement.harness_errors.push(format!("{error:#}")),
        }
        self.judgement
    }

    async fn play(&mut self, plan: &Plan) -> Result<()> {
        if self.fleet.autopilot {
            self.fleet.init(1);
        }
        self.converge().await?;
        for (number, planned) in plan.faults.iter().enumerate() {
            let Fault::Operator { incident } = planned.fault else {
                continue;
            };
            self.record(number, &planned.fault, Phase::Installing);
            let result = self.cause(incident).await;
            self.judgement.count(&format!("{incident:?} incidents"), 1);
            self.record(
                number,
                &planned.fault,
                Phase::Proved(format!("{incident:?}")),
            );
            let result = match result {
                Ok(()) => self.converge().await,
                failed => failed,
            };
            self.record(
                number,
                &planned.fault,
                Phase::Healed("the incident is over".into()),
            );
            result?;
        }
        self.clients.read_all();
        self.converge().await
    }

    fn record(&self, number: usize, fault: &Fault, phase: Phase) {
        self.context.recorder.add(Record::Fault(FaultStep {
            fault: number,
            kind: fault.kind(),
            members: self.members.iter().copied().collect(),
            at: self.context.recorder.now(),
            phase,
        }));
    }

    /// Heals the network, starts all members, and waits until each of them serves.
    async fn converge(&mut self) -> Result<()> {
        self.fleet.partition(&[]);
        for host in self
            .members
            .iter()
            .filter(|it| !self.replacements.contains_key(it))
        {
            self.fleet.start(*host).await;
        }
        let since = self.context.recorder.now();
        let what = format!(
            "the hosts {:?} serve, and supply exactly the {} expected voters",
            self.members, self.size
        );
        self.require(&what, |it| {
            let has_served = |host: &Member| it.clients.served_at(*host) > since;
            it.members.iter().all(has_served)
                && it.leader().is_some()
                && it.has_converged(&it.members)
        })
        .await
    }

    fn has_converged(&self, hosts: &BTreeSet<Member>) -> bool {
        let cores = || hosts.iter().filter_map(|it| self.fleet.core(*it));
        let ids: BTreeSet<u64> = cores().map(|core| core.member_id()).collect();
        ids.len() == hosts.len()
            && cores().all(|core| {
                core.is_ready()
                    && core.membership().voters().len() == self.size
                    && core.membership().voters().iter().all(|id| ids.contains(id))
                    && core.membership().expected_size()
                        == self.fleet.autopilot.then_some(self.size)
            })
    }

    /// Returns the hosts of the members' site.
    fn site(&self) -> RangeInclusive<Member> {
        self.fleet
            .site_of(self.members.first().copied().unwrap_or(1))
    }

    fn violated(&mut self, what: String) {
        let violation = Violation::new(what).at(self.context.recorder.now());
        self.judgement.violated(violation);
    }

    fn leader(&self) -> Option<Member> {
        let leads = |host: &Member| {
            self.fleet
                .core(*host)
                .is_some_and(|it| it.membership().is_leader())
        };
        self.members.iter().copied().find(leads)
    }

    /// Waits until `host` has acknowledged another write.
    async fn await_write(&mut self, host: Member) -> Result<()> {
        let since = self.context.recorder.now();
        let has_served = |it: &Self| it.clients.served_at(host) > since;
        self.require(&format!("m{host} serves"), has_served).await
    }

    async fn require(&mut self, what: &str, holds: impl Fn(&Self) -> bool) -> Result<()> {
        let held = self
            .attend(self.fleet.stretch(CONVERGENCE_TIMEOUT), holds)
            .await?;
        held.then_some(()).with_context(|| Stuck(what.to_owned()))
    }

    /// Follows the logs' advice and restarts members that exit, until `is_done` or `limit`. Returns whether `is_done`.
    async fn attend(&mut self, limit: Duration, is_done: impl Fn(&Self) -> bool) -> Result<bool> {
        let deadline = Instant::now() + limit;
        while Instant::now() < deadline {
            for (host, line) in self.fleet.read_logs() {
                self.follow_advice(host, &line).await?;
            }
            if is_done(self) {
                return Ok(true);
            }
            self.continue_replacement().await;
            self.override_moved_members()?;
            self.fleet.supervise().await;
            sleep(POLL_INTERVAL).await;
        }
        Ok(false)
    }
}
