//! Open-loop availability probes: small requests of each kind at a fixed rate through every member. Their completion times show
//! when a member was unavailable.

use std::collections::VecDeque;
use std::pin::pin;
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use baton_proto::v3lockpb as lock;
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;

use super::Context;
use super::kv_ops::{get, put};
use crate::client::Client;
use crate::history::{Member, Operation, Outcome, Record, Recorder, Response};

/// Workload name of the set-up calls.
const PULSE: &str = "pulse";

/// Timeout for a call. It is long because some faults slow down all calls; new calls start meanwhile.
const TIMEOUT: Duration = Duration::from_secs(5);

/// A lease TTL, in seconds, that outlasts a run.
const TTL: i64 = 3600;

/// The kinds of request whose availability is measured.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Service {
    /// Writes.
    Writes,
    /// Linearizable reads.
    Reads,
    /// Lease renewals.
    Renewals,
    /// Lock handoffs.
    Handovers,
}

impl Service {
    /// All services.
    pub const ALL: [Self; 4] = [Self::Writes, Self::Reads, Self::Renewals, Self::Handovers];

    /// Returns the display name, which is also the workload name in histories.
    pub fn name(self) -> &'static str {
        match self {
            Self::Writes => "writes",
            Self::Reads => "reads",
            Self::Renewals => "renewals",
            Self::Handovers => "handovers",
        }
    }

    /// Returns whether a call shows the service as available.
    pub fn was_had(self, op: &Operation) -> bool {
        op.workload == self.name() && is_success(&op.outcome)
    }
}

fn is_success(outcome: &Outcome) -> bool {
    match outcome {
        // A TTL of 0 means that the lease does not exist.
        Outcome::Ok(Response::LeaseKeepAlive(response)) => response.ttl > 0,
        Outcome::Ok(_) => true,
        Outcome::Failed(_) | Outcome::Unknown(_) => false,
    }
}

/// Returns whether every member has provided every service more than once.
pub fn is_steady(recorder: &Recorder, members: Member) -> bool {
    recorder.look(0, |records| {
        (1..=members).all(|member| {
            Service::ALL.into_iter().all(|service| {
                let had = records.iter().filter(|record| match record {
                    Record::Operation(op) => op.member == member && service.was_had(op),
                    _ => false,
                });
                had.count() > 1
            })
        })
    })
}

/// Starts `clients` calls of each kind at every member after each pause.
pub async fn run(context: Context, clients: u32) {
    let mut pulses = JoinSet::new();
    for member in 1..=context.members {
        for number in 0..clients {
            pulses.spawn(at_member(context.clone(), member, number));
        }
    }
    pulses.join_all().await;
}

async fn at_member(context: Context, member: Member, number: u32) {
    let (Some(holder), Some(heir)) = (lease(&context, member).await, lease(&context, member).await)
    else {
        return;
    };
    let mut pulses = JoinSet::new();
    for service in Service::ALL {
        let caller = Caller {
            service,
            client: context.client(service.name(), member),
            before: context.client(PULSE, member),
            name: format!("{PULSE}/m{member}/{number}"),
            leases: [holder, heir],
        };
        pulses.spawn(beat(context.clone(), caller));
    }
    pulses.join_all().await;
}

/// Grants a lease. Returns `None` if the workload must stop first.
async fn lease(context: &Context, member: Member) -> Option<i64> {
    let mut client = context.client(PULSE, member);
    while !context.stopped() {
        let wish = pb::LeaseGrantRequest { ttl: TTL, id: 0 };
        if let Outcome::Ok(Response::LeaseGrant(granted)) = client.call(wish).await {
            return Some(granted.id);
        }
    }
    None
}

/// Starts a call on an idle caller after each pause. When the workload must stop, continues until one call succeeds, to record
/// when service resumed, and cancels the others.
async fn beat(context: Context, first: Caller) {
    let mut over = pin!(async {
        context.until_stopped().await;
        tokio::time::sleep(TIMEOUT).await;
    });
    let mut beats = tokio::time::interval(context.pause.max(Duration::from_millis(1)));
    beats.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut calls = JoinSet::new();
    // Round robin, so that a caller whose connection is refused does not starve the others.
    let mut free = VecDeque::new();
    for number in 0_u64.. {
        tokio::select! {
            () = &mut over => return,
            _ = beats.tick() => {}
        }
        while let Some(Ok((caller, succeeded))) = calls.try_join_next() {
            if succeeded && context.stopped() {
                return;
            }
            free.push_back(caller);
        }
        let caller = free.pop_front().unwrap_or_else(|| first.another(&context));
        calls.spawn(caller.call(number));
    }
}

/// Makes calls of one kind at one member, one at a time.
struct Caller {
    service: Service,
    client: Client,
    /// The client that holds the lock before each handoff.
    before: Client,
    /// The key that is written and read. Lock names add a number to it.
    name: String,
    /// The leases of the previous holder and of this caller.
    leases: [i64; 2],
}

impl Caller {
    fn another(&self, context: &Context) -> Self {
        let member = self.client.member();
        Self {
            client: context.client(self.service.name(), member),
            before: context.client(PULSE, member),
            name: self.name.clone(),
            ..*self
        }
    }

    /// Makes a call and returns whether it succeeded.
    async fn call(mut self, number: u64) -> (Self, bool) {
        let client = &mut self.client;
        let outcome = match self.service {
            Service::Writes => {
                let write = put(&self.name, number.to_string(), 0);
                client.call_within(write, TIMEOUT).await
            }
            Service::Reads => client.call_within(get(&self.name), TIMEOUT).await,
            Service::Renewals => {
                let renewal = pb::LeaseKeepAliveRequest {
                    id: self.leases[1],
                    ..Default::default()
                };
                client.call_within(renewal, TIMEOUT).await
            }
            Service::Handovers => self.hand_over(number).await,
        };
        (self, is_success(&outcome))
    }

    /// Acquires a private lock, queues a second client for it, and releases it.
    async fn hand_over(&mut self, number: u64) -> Outcome {
        let [holder, heir] = self.leases.map(|lease| lock::LockRequest {
            name: format!("{}/{number}", self.name).into(),
            lease,
        });
        let held = match self.before.call_within(holder, TIMEOUT).await {
            Outcome::Ok(Response::Lock(held)) => held,
            other => return other,
        };
        let (inherited, _) = tokio::join!(
            self.client.call_within(heir, TIMEOUT),
            self.before
                .call_within(lock::UnlockRequest { key: held.key }, TIMEOUT),
        );
        if let Outcome::Ok(Response::Lock(held)) = &inherited {
            let unlock = lock::UnlockRequest {
                key: held.key.clone(),
            };
            self.before.call_within(unlock, TIMEOUT).await;
        }
        inherited
    }
}
