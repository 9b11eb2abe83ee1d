//! Membership workload: removes members under load, adds replacements with empty disks as learners or voters, and changes peer
//! URLs.
//!
//! Every machine hosts a member at the start and at the end. After an indeterminate change, the operator polls until it knows
//! the outcome.

use std::sync::Arc;
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use parking_lot::Mutex;
use rand::RngExt;
use rand::rngs::SmallRng;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::Context;
use super::machines::MachineAction;
use crate::client::Client;
use crate::history::{Member, MemberEvent, MemberStep, Outcome, Record, Request, Response};

/// Workload name in histories.
pub const MEMBERS: &str = "members";

/// The peer ports of a member. It initially advertises the first.
pub const PORTS: [u16; 2] = [2380, 2381];

/// Speeds up membership changes. Without this flag, servers reject a change until the newest members have been connected for a
/// while.
pub const NO_STRICT_RECONFIG: &str = "--strict-reconfig-check=false";

/// Maximum pause between two changes.
const PAUSE: Duration = Duration::from_secs(1);

/// Time that a removed member gets to exit.
pub const EXIT_TIMEOUT: Duration = Duration::from_secs(12);

/// Delay between attempts.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Time that an operator gets to finish its change after the workload must stop.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(45);

/// Time that an observer may take to join and serve.
const OBSERVER_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs `clients` operators, each of which works on one machine at a time.
pub async fn run(context: Context, clients: u32) {
    let mut first = Operator::new(&context, 0, Arc::default());
    // The checker needs the initial membership.
    let Some(members) = first.list().await else {
        return;
    };
    let places = members.iter().filter_map(Host::of).collect();
    let free = Arc::new(Mutex::new(places));
    let operators = (0..clients).map(|number| Operator::new(&context, number, Arc::clone(&free)));
    let operators: JoinSet<()> = operators.map(Operator::run).collect();
    operators.join_all().await;
}

/// Adds the last machine as an observer and starts it. Returns whether it serves in time.
pub async fn add_observer(context: &Context, peer_url: String) -> bool {
    let mut operator = Operator::new(context, 0, Arc::default());
    let host = Host {
        machine: context.members,
        id: 0,
        is_learner: true,
        is_observer: true,
        urls: vec![peer_url],
    };
    let serves = async {
        // The checker needs the initial membership.
        operator.list().await?;
        let added = operator.add(&host).await?;
        operator.act(&host, MachineAction::Join(added)).await;
        let mut client = context.client(MEMBERS, host.machine);
        let list = pb::MemberListRequest { linearizable: true };
        while !matches!(client.call(list).await, Outcome::Ok(_)) {
            tokio::time::sleep(RETRY_DELAY).await;
        }
        Some(())
    };
    tokio::time::timeout(OBSERVER_TIMEOUT, serves).await == Ok(Some(()))
}

/// A machine and its current member.
#[derive(Debug)]
struct Host {
    machine: Member,
    /// The member's ID.
    id: u64,
    is_learner: bool,
    is_observer: bool,
    /// Peer URLs for a new member on this machine.
    urls: Vec<String>,
}

impl Host {
    fn of(member: &pb::Member) -> Option<Self> {
        Some(Self {
            machine: member.name.strip_prefix('m')?.parse().ok()?,
            id: member.id,
            is_learner: member.is_learner,
            is_observer: member.is_observer,
            urls: member.peer_ur_ls.clone(),
        })
    }
}

struct Operator {
    context: Context,
    rng: SmallRng,
    client: Client,
    /// The machines that no operator is working on.
    free: Arc<Mutex<Vec<Host>>>,
    /// The deadline, once the workload must stop.
    limit: Option<Instant>,
}

impl Operator {
    fn new(context: &Context, number: u32, free: Arc<Mutex<Vec<Host>>>) -> Self {
        let mut rng = context.rng(&format!("{MEMBERS}/{number}"));
        Self {
            client: context.client(MEMBERS, context.any_member(&mut rng)),
            context: context.clone(),
            rng,
            free,
            limit: None,
        }
    }

    async fn run(mut self) {
        while !self.context.stopped() {
            let pause = PAUSE.mul_f64(self.rng.random_range(0.0..=1.0));
            self.context.sleep(pause).await;
            let place = {
                let mut free = self.free.lock();
                let many = free.len();
                (many > 0).then(|| free.swap_remove(self.rng.random_range(0..many)))
            };
            let Some(mut place) = place else {
                continue;
            };
            match self.rng.random_range(0..3) {
                0 => self.reach_elsewhere(&place).await,
                _ => self.replace(&mut place).await,
            }
            self.free.lock().push(place);
        }
    }

    /// Moves a member to its other peer port. A member that has never served must first find itself in the membership.
    async fn reach_elsewhere(&mut self, place: &Host) {
        let members = self.list().await.unwrap_or_default();
        let has_served = |m: &pb::Member| m.id == place.id && !m.name.is_empty();
        if !members.iter().any(has_served) {
            return;
        }
        let [first, other] = PORTS.map(|port| port.to_string());
        let elsewhere = |url: &String| url.replace(&first, &other);
        let urls = match self.rng.random() {
            true => place.urls.clone(),
            false => place.urls.iter().map(elsewhere).collect(),
        };
        let request = pb::MemberUpdateRequest {
            id: place.id,
            peer_ur_ls: urls,
        };
        self.send(request).await;
    }

    /// Removes a member and adds replacements until one is a voter.
    async fn replace(&mut self, place: &mut Host) {
        loop {
            self.note(place.machine, MemberEvent::Leaves);
            self.act(place, MachineAction::Excuse).await;
            if !self.remove(place.id).await {
                self.act(place, MachineAction::Blame).await;
                self.note(place.machine, MemberEvent::Stays);
                break;
            }
            // Sometimes proceed without waiting.
            if self.rng.random_bool(0.7) {
                self.act(place, MachineAction::Await(EXIT_TIMEOUT)).await;
            }
            let Some(added) = self.add(place).await else {
                return;
            };
            let member = added.member.clone().unwrap_or_default();
            (place.id, place.is_learner) = (member.id, member.is_learner);
            self.note(place.machine, MemberEvent::Joins { id: member.id });
            self.act(place, MachineAction::Join(added)).await;
            if !place.is_learner {
                return;
            }
            let pause = PAUSE.mul_f64(self.rng.random_range(0.0..=2.0));
            self.context.sleep(pause).await;
            // Some learners are never promoted.
            if self.context.stopped() || self.rng.random_bool(0.7) {
                break;
            }
        }
        if place.is_learner {
            self.promote(place).await;
        }
    }

    /// Removes a member. Returns false if it certainly remains.
    async fn remove(&mut self, id: u64) -> bool {
        let mut may_be_under_way = false;
        while self.goes_on() {
            match self.send(pb::MemberRemoveRequest { id }).await {
                Outcome::Ok(_) => return true,
                Outcome::Failed(error) if error.message.contains("member not found") => {
                    return true;
                }
                // The cluster is not healthy enough for a removal.
                Outcome::Failed(_) if !may_be_under_way => {
                    if self.context.stopped() || self.rng.random_bool(0.1) {
                        return false;
                    }
                }
                Outcome::Failed(_) => {}
                Outcome::Unknown(_) => may_be_under_way = true,
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
        false
    }

    /// Adds a member for a machine that has none. Returns `None` on timeout.
    async fn add(&mut self, place: &Host) -> Option<pb::MemberAddResponse> {
        let mut is_learner = place.is_observer || self.rng.random_bool(0.4);
        // After a lost response, the member may exist already or appear at any time.
        let mut may_be_there = false;
        while self.goes_on() {
            let request = pb::MemberAddRequest {
                peer_ur_ls: place.urls.clone(),
                is_learner,
                is_observer: place.is_observer,
            };
            match self.send(request).await {
                Outcome::Ok(Response::MemberAdd(added)) => return Some(added),
                Outcome::Failed(error) if error.message.contains("too many learner") => {
                    is_learner = false;
                }
                Outcome::Failed(error) => {
                    may_be_there |= error.message.contains("URLs already exist")
                }
                Outcome::Ok(_) | Outcome::Unknown(_) => may_be_there = true,
            }
            if may_be_there {
                let members = self.list().await?;
                let mut there = members.iter().filter(|m| m.peer_ur_ls == place.urls);
                if let Some(member) = there.next().cloned() {
                    return Some(pb::MemberAddResponse {
                        header: None,
                        member: Some(member),
                        members,
                    });
                }
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
        None
    }

    /// Promotes a learner as soon as it has caught up.
    async fn promote(&mut self, place: &mut Host) {
        while self.goes_on() {
            let request = pb::MemberPromoteRequest { id: place.id };
            place.is_learner = match self.send(request).await {
                Outcome::Ok(_) => false,
                // An earlier attempt succeeded, but its response was lost.
                Outcome::Failed(error) => !error.message.ends_with("promote a learner member"),
                Outcome::Unknown(_) => true,
            };
            if !place.is_learner {
                return;
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Lists the members. Returns `None` on timeout.
    async fn list(&mut self) -> Option<Vec<pb::Member>> {
        while self.goes_on() {
            let request = pb::MemberListRequest { linearizable: true };
            if let Outcome::Ok(Response::MemberList(list)) = self.send(request).await {
                return Some(list.members);
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
        None
    }

    /// Returns whether there is time left to finish the current change.
    fn goes_on(&mut self) -> bool {
        let now = Instant::now();
        !self.context.stopped() || now < *self.limit.get_or_insert(now + DRAIN_TIMEOUT)
    }

    /// Sends a request, and switches to another member if it fails.
    async fn send(&mut self, request: impl Into<Request>) -> Outcome {
        let outcome = self.client.call(request).await;
        if !matches!(outcome, Outcome::Ok(_)) || self.rng.random_bool(0.3) {
            self.client.move_to(self.context.any_member(&mut self.rng));
        }
        outcome
    }

    async fn act(&self, place: &Host, action: MachineAction) {
        self.context.machines.act(place.machine, action).await;
    }

    fn note(&self, member: Member, event: MemberEvent) {
        let recorder = &self.context.recorder;
        let at = recorder.now();
        recorder.add(Record::Member(MemberStep { member, at, event }));
    }
}
