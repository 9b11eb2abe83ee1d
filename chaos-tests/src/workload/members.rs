//! Membership workload: removes members under load, adds replacements with empty disks as learners or voters, and changes peer
//! URLs.
//!
//! Every machine hosts a member at the start and at the end. After an indeterminate change, the operator polls until it knows
//! the outcome.

use std::sync::Arc;
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use parking_lot::Mutex;
use rand::Rng;
use rand::rngs::SmallRng;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::Context;
use super::machines::MachineAction;
use crate::client::Client;
use crate::history::{Answer, Member, MemberEvent, MemberStep, Outcome, Record, Request};

/// Workload name in histories.
pub const MEMBERS: &str = "members";

/// The ports at which a member can be reached by others. It begins with the first.
pub const PORTS: [u16; 2] = [2380, 2381];

/// With this flag members come and go faster: servers wait otherwise until those who came last have been connected for long.
pub const NO_STRICT_RECONFIG: &str = "--strict-reconfig-check=false";

/// The longest pause of an operator between two changes.
const PAUSE: Duration = Duration::from_secs(1);

/// How long the process of a member that was removed is given to end by itself.
pub const EXIT_TIMEOUT: Duration = Duration::from_secs(12);

/// The pause between two tries.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// How long an operator goes on with what it has begun once it is to end.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(45);

/// Runs `clients` operators, each of whom works on one machine at a time.
pub async fn run(context: Context, clients: u32) {
    let mut first = Operator::new(&context, 0, Arc::default());
    // Whoever judges has to know with whom all began.
    let Some(members) = first.list().await else {
        return;
    };
    let places = members.iter().filter_map(Host::of).collect();
    let free = Arc::new(Mutex::new(places));
    let operators = (0..clients).map(|number| Operator::new(&context, number, Arc::clone(&free)));
    let operators: JoinSet<()> = operators.map(Operator::run).collect();
    operators.join_all().await;
}

/// A machine, and who lives there.
#[derive(Debug)]
struct Host {
    machine: Member,
    /// The member on it.
    id: u64,
    is_learner: bool,
    /// Where a new member is reached there.
    urls: Vec<String>,
}

impl Host {
    fn of(member: &pb::Member) -> Option<Self> {
        Some(Self {
            machine: member.name.strip_prefix('m')?.parse().ok()?,
            id: member.id,
            is_learner: member.is_learner,
            urls: member.peer_ur_ls.clone(),
        })
    }
}

struct Operator {
    context: Context,
    rng: SmallRng,
    client: Client,
    /// The places on which nobody works.
    free: Arc<Mutex<Vec<Host>>>,
    /// When it stops trying, once it is to end.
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

    /// Has the others reach a member at another port from now on. One that never served has to find itself first.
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
        self.ask(request).await;
    }

    /// Removes a member, and puts a new one in its place, until there is one with a vote.
    async fn replace(&mut self, place: &mut Host) {
        loop {
            self.note(place.machine, MemberEvent::Leaves);
            self.act(place, MachineAction::Excuse).await;
            if !self.remove(place.id).await {
                self.act(place, MachineAction::Blame).await;
                self.note(place.machine, MemberEvent::Stays);
                break;
            }
            // Some are in a hurry.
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
            // Some learners never get a vote.
            if self.context.stopped() || self.rng.random_bool(0.7) {
                break;
            }
        }
        if place.is_learner {
            self.promote(place).await;
        }
    }

    /// False if the member certainly stays.
    async fn remove(&mut self, id: u64) -> bool {
        let mut may_be_under_way = false;
        while self.goes_on() {
            match self.ask(pb::MemberRemoveRequest { id }).await {
                Outcome::Ok(_) => return true,
                Outcome::Failed(error) if error.message.contains("member not found") => {
                    return true;
                }
                // The others are not as well as they have to be for it.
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

    /// Adds a member in the place of one that was removed. `None` if it had to be given up.
    async fn add(&mut self, place: &Host) -> Option<pb::MemberAddResponse> {
        let mut is_learner = self.rng.random_bool(0.4);
        // An answer was lost: it may be there already, or may come to be at any time.
        let mut may_be_there = false;
        while self.goes_on() {
            let request = pb::MemberAddRequest {
                peer_ur_ls: place.urls.clone(),
                is_learner,
            };
            match self.ask(request).await {
                Outcome::Ok(Answer::MemberAdd(added)) => return Some(added),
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

    /// Gives a learner its vote as soon as it has what the others have.
    async fn promote(&mut self, place: &mut Host) {
        while self.goes_on() {
            let request = pb::MemberPromoteRequest { id: place.id };
            place.is_learner = match self.ask(request).await {
                Outcome::Ok(_) => false,
                // A try whose answer was lost did it.
                Outcome::Failed(error) => !error.message.ends_with("promote a learner member"),
                Outcome::Unknown(_) => true,
            };
            if !place.is_learner {
                return;
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Who the members are now. `None` if nobody said so in time.
    async fn list(&mut self) -> Option<Vec<pb::Member>> {
        while self.goes_on() {
            let request = pb::MemberListRequest { linearizable: true };
            if let Outcome::Ok(Answer::MemberList(list)) = self.ask(request).await {
                return Some(list.members);
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
        None
    }

    /// Whether there is time left for what was begun.
    fn goes_on(&mut self) -> bool {
        let now = Instant::now();
        !self.context.stopped() || now < *self.limit.get_or_insert(now + DRAIN_TIMEOUT)
    }

    /// Asks, and goes to another member if that fails.
    async fn ask(&mut self, request: impl Into<Request>) -> Outcome {
        let outcome = self.client.call(request).await;
        if !matches!(outcome, Outcome::Ok(_)) || self.rng.random_bool(0.3) {
            let member = self.context.any_member(&mut self.rng);
            self.client.move_to(member);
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
