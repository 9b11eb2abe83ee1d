//! To hold something takes one call, and no lease, renewal or release: the member that serves the call sees to them. The keys in
//! line are the call's own. They are removed when the call ends: at once, or after a [`Retention`].

use std::collections::BTreeSet;
use std::future::pending;
use std::pin::{Pin, pin};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_proto::v1::hold_request::What;
use baton_proto::v1::hold_response::Event;
use baton_state_machine::State;
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::sleep;
use tonic::Status;

use super::Coordinator;
use super::acquire::{Kind, Waiting};
use super::holders::check_semaphore;
use super::job_queue::{Queue, Taken, Worker};
use super::presence::{Presence, Present};
use super::retention::Retention;
use super::session::{ENDED, Session};
use super::wait_queue::{self, News, NoPlace, Place, Spot, Stay, release_request};
use super::{check_lock, check_name};
use crate::base::chaos::{Mutant, planted};
use crate::base::clock::uptime;
use crate::base::core_thread::patient;
use crate::core::scan;
use crate::rpc::error::RpcError;

/// How often a waiter is told how many stand before it, if that has changed.
const NEWS_INTERVAL: Duration = Duration::from_secs(1);
/// They are counted one by one. So with every further thousand the interval grows.
const COUNTED_OFTEN: usize = 1000;
/// Locks that are held together. As many as in the recipes.
const LOCKS_MAX: usize = 60;
const DENIED: &str = "the user was deleted or no longer has permission for this hold";

pub(crate) type Answers = mpsc::Sender<Result<pb::HoldResponse, Status>>;

/// A call that holds something or waits for it.
pub(crate) struct Hold {
    coordinator: Coordinator,
    caller: Caller,
    wanted: Wanted,
    value: Bytes,
    /// How long to wait for it, `None` for ever.
    patience: Option<Duration>,
    /// Its session is that of other calls: it may hold already.
    is_joined: bool,
    /// The longest that it may be held.
    time_limit: Option<Duration>,
    /// When the call began. Like the next one, by the time since the machine started.
    began: Duration,
    /// When the time limit is over.
    over_at: OnceLock<Duration>,
    /// That of the place that it goes on with, 0 for none.
    resumed: i64,
    /// Of the place in line, 0 before there is one.
    fencing_token: AtomicI64,
    /// Set before the client is told that it holds.
    held_keys: OnceLock<Vec<Bytes>>,
    keeps_on_disconnect: bool,
    /// Keys that outlive the call if it ends now.
    retention: Mutex<Option<Retention>>,
    pub(crate) session: Session,
}

enum Wanted {
    /// In order, and each of them once.
    Locks {
        names: Vec<String>,
        is_read: bool,
    },
    Leadership {
        name: String,
        priority: Option<u16>,
    },
    Permits {
        name: String,
        wanted: u32,
        limit: u32,
    },
    Job {
        queue: Queue,
        /// A job that was tried so often before is dead.
        attempts: Option<u32>,
    },
    Presence(Presence),
}

/// A claim that is held: it lasts as long as this key, which is removed when this is dropped.
pub(crate) struct Held {
    pub(crate) key: Bytes,
    pub(crate) create_revision: i64,
    pub(crate) job: Option<pb::Job>,
    pub(crate) _stay: Stay,
}

/// What is held.
enum Obtained {
    Place(Place),
    Claim(Held),
    Present(Present),
}

impl Obtained {
    fn keys(&self) -> Vec<Bytes> {
        match self {
            Self::Place(place) => place.keys().cloned().collect(),
            Self::Claim(held) => vec![held.key.clone()],
            Self::Present(present) => vec![present.key.clone()],
        }
    }

    fn create_revision(&self) -> i64 {
        match self {
            Self::Place(place) => place.create_revision,
            Self::Claim(held) => held.create_revision,
            Self::Present(present) => present.claim.create_revision,
        }
    }
}

impl From<Taken> for Held {
    fn from(taken: Taken) -> Self {
        Self {
            key: taken.claim,
            create_revision: taken.job.fencing_token,
            job: Some(taken.job),
            _stay: taken.stay,
        }
    }
}

impl Wanted {
    fn of(request: &mut pb::HoldRequest) -> Result<Self, RpcError> {
        let pb::HoldRequest {
            read,
            permits,
            limit,
            priority,
            ..
        } = *request;
        let also = std::mem::take(&mut request.also);
        let what = request.what.take();
        let is_fit = match what {
            Some(What::Lock(_)) => permits == 0 && limit == 0 && priority.is_none(),
            Some(What::Semaphore(_)) => !read && also.is_empty() && priority.is_none(),
            Some(What::Election(_)) => !read && also.is_empty() && permits == 0 && limit == 0,
            Some(What::Queue(_) | What::Service(_) | What::Group(_)) | None => {
                !read && also.is_empty() && permits == 0 && limit == 0 && priority.is_none()
            }
        };
        let is_queue = matches!(what, Some(What::Queue(_)));
        let is_service = matches!(what, Some(What::Service(_)));
        let is_group = matches!(what, Some(What::Group(_)));
        let is_fit = is_fit
            && (is_queue || request.attempts == 0)
            && (is_service || request.instance.is_none())
            && (is_group || request.member.is_empty())
            && (request.time_limit_ms == 0 || !(is_service || is_group));
        if !is_fit {
            return Err(RpcError::UnfitOption);
        }
        Ok(match what {
            Some(What::Lock(name)) => {
                let names = also.into_iter().chain([name]).map(check_lock);
                let names = names.collect::<Result<BTreeSet<_>, _>>()?;
                if names.len() > LOCKS_MAX {
                    return Err(RpcError::TooManyOps);
                }
                Self::Locks {
                    names: names.into_iter().collect(),
                    is_read: read,
                }
            }
            Some(What::Election(name)) => Self::Leadership {
                name: check_name(name)?,
                priority: match priority {
                    Some(priority) => {
                        let priority = u16::try_from(priority);
                        Some(priority.map_err(|_| RpcError::InvalidPriority)?)
                    }
                    None => None,
                },
            },
            Some(What::Semaphore(name)) => Self::Permits {
                name: check_semaphore(name)?,
                wanted: permits.max(1),
                limit: limit.max(1),
            },
            Some(What::Queue(name)) => Self::Job {
                queue: Queue::new(name)?,
                attempts: Some(request.attempts).filter(|attempts| *attempts > 0),
            },
            Some(What::Service(name)) => {
                Self::Presence(Presence::instance(name, request.instance.take())?)
            }
            Some(What::Group(name)) => {
                let value = request.value.clone().into();
                Self::Presence(Presence::member(name, &request.member, value)?)
            }
            None => return Err(RpcError::NothingToHold),
        })
    }

    /// The places in line that a session takes for it. `number` tells those from each other that hold together.
    fn spots(&self, lease: i64, number: u32) -> Vec<Spot> {
        match self {
            Self::Locks { names, is_read } => {
                let spot = |name: &String| match is_read {
                    true => Spot::shared(name, lease, number),
                    false => Spot::alone(name.as_bytes(), lease),
                };
                names.iter().map(spot).collect()
            }
            Self::Leadership {
                name,
                priority: Some(priority),
            } => vec![Spot::candidate(name, *priority, lease)],
            Self::Leadership { name, .. } => vec![Spot::alone(name.as_bytes(), lease)],
            Self::Permits {
                name,
                wanted,
                limit,
            } => vec![Spot::permits(name, lease, number, *wanted, *limit)],
            Self::Job { queue, .. } => vec![Spot::alone(queue.line().as_bytes(), lease)],
            Self::Presence(_) => Vec::new(),
        }
    }

    /// The keys that the caller must be allowed to write.
    fn keys(&self, lease: i64) -> Vec<Bytes> {
        let other = match self {
            Self::Presence(presence) => Some(presence.key.clone()),
            _ => self.leader_key(lease),
        };
        let spots = self.spots(lease, 0).into_iter();
        spots.map(|spot| spot.key).chain(other).collect()
    }

    /// A candidate with a priority waits under `baton.recipes/`, but leads by this key of the election.
    fn leader_key(&self, lease: i64) -> Option<Bytes> {
        match self {
            Self::Leadership {
                name,
                priority: Some(_),
            } => Some(wait_queue::key(name.as_bytes(), lease)),
            _ => None,
        }
    }

    /// Where its holder is asked to release it.
    fn release_requests(&self, lease: i64) -> Vec<Bytes> {
        match self {
            Self::Locks { names, .. } => {
                let requests = names.iter().map(|name| release_request(name, lease));
                requests.collect()
            }
            Self::Leadership { name, .. } => vec![release_request(name, lease)],
            Self::Permits { name, .. } => {
                vec![release_request(&wait_queue::semaphore(name), lease)]
            }
            Self::Job { .. } | Self::Presence(_) => Vec::new(),
        }
    }

    fn kind(&self) -> Kind {
        match self {
            Self::Locks { .. } | Self::Permits { .. } | Self::Presence(_) => Kind::Lock,
            Self::Leadership { .. } => Kind::Election,
            Self::Job { .. } => Kind::Queue,
        }
    }
}

/// Returns when so much time has passed: never, if there is no limit.
async fn passed(limit: Option<Duration>) {
    match limit {
        Some(limit) => sleep(limit).await,
        None => pending().await,
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        if !self.is_joined {
            self.coordinator.line.end_session(self.session.lease);
        }
    }
}

impl Hold {
    pub(crate) async fn open(
        coordinator: Coordinator,
        caller: Caller,
        mut request: pb::HoldRequest,
    ) -> Result<Self, RpcError> {
        let began = uptime();
        let wanted = Wanted::of(&mut request)?;
        let is_joined = request.session != 0;
        if is_joined {
            // What the session holds has to be known here.
            coordinator.core.read_barrier().await?;
        }
        // Before there is a lease for it.
        for key in &wanted.keys(request.session) {
            coordinator
                .core
                .state()
                .read()
                .may_write(Some(&caller), key)?;
        }
        let session = Session::open(&coordinator, &caller, request.session, request.ttl_ms).await?;
        let patience = request.wait_ms.map(u64::from).map(Duration::from_millis);
        let mut hold = Self {
            keeps_on_disconnect: request.keep_on_disconnect
                || coordinator.rpc.limits.keep_holds_on_disconnect,
            coordinator,
            caller,
            wanted,
            value: request.value.into(),
            patience,
            is_joined,
            time_limit: Some(request.time_limit_ms)
                .filter(|millis| *millis > 0)
                .map(|millis| Duration::from_millis(millis.into())),
            began,
            over_at: OnceLock::new(),
            resumed: request.fencing_token,
            fencing_token: AtomicI64::new(0),
            held_keys: OnceLock::new(),
            retention: Mutex::default(),
            session,
        };
        hold.caller = hold.coordinator.established(&hold.caller)?;
        if hold.keeps_on_disconnect && is_joined {
            // The client relies on these keys already, so a disconnect while it resumes must not release them.
            hold.retain(&hold.resumed_keys());
        }
        Ok(hold)
    }

    /// The keys of an earlier call that this call takes over.
    fn resumed_keys(&self) -> Vec<Bytes> {
        let lease = self.session.lease;
        let wanted = self.wanted.keys(lease);
        let state = self.coordinator.core.state().read();
        let is_resumed =
            |key: &&Bytes| wanted.contains(key) || state.create_revision(key) == Some(self.resumed);
        let keys = state.lease(lease).into_iter().flat_map(|it| &it.keys);
        keys.filter(is_resumed).cloned().collect()
    }

    /// Makes `keys` outlive the call, in place of any that were retained before.
    fn retain(&self, keys: &[Bytes]) {
        let retention = Retention::new(&self.coordinator, self.session.lease, keys);
        *self.retention.lock() = Some(retention);
    }

    /// Whether it wants what it can have at once, or nothing.
    fn is_tried(&self) -> bool {
        self.patience == Some(Duration::ZERO)
    }

    /// Serves the call until the hold ends, the client disconnects or `end` returns.
    pub(crate) async fn serve(self, answers: Answers, end: impl Future<Output = RpcError>) {
        // Where it does not fit, there is more to read already.
        let renewed = || drop(answers.try_send(Ok(self.answer(None))));
        // Whatever reads the state is `patient`, so that it never blocks the renewals.
        let ended = tokio::select! {
            biased;
            () = answers.closed() => None,
            error = end => Some(Err(error)),
            reason = self.session.keep(&self.coordinator, renewed) => Some(Ok(reason)),
            denied = patient(self.until_denied()) => Some(denied),
            ended = patient(self.hold(&answers)) => Some(ended),
        };
        let last = ended.map(|ended| {
            let reason = ended?.to_owned();
            Ok(self.answer(Some(Event::Lost(pb::Lost { reason }))))
        });
        let finish = async move {
            if let Some(last) = last {
                let _ = answers.send(last).await;
            }
        };
        // Concurrently: a client that does not read must not prolong the retention.
        tokio::join!(finish, self.expire_retention());
    }

    /// Returns when the caller may no longer write the keys of the hold, and so may no longer have them renewed.
    async fn until_denied(&self) -> Result<&'static str, RpcError> {
        let denied = self.coordinator.until_denied(|state| {
            let keys = self.held_keys.get().cloned();
            let keys = keys.unwrap_or_else(|| self.wanted.keys(self.session.lease));
            keys.iter()
                .try_for_each(|key| state.may_write(Some(&self.caller), key))
        });
        let error = denied.await;
        let keys = self.held_keys.get().ok_or(error)?;
        // The holder did not release, and may hear of this late: the time that it was promised stands.
        self.retain(keys);
        Ok(DENIED)
    }

    /// Keeps the retained keys until every `safe_until_ms` that the client was given has passed.
    async fn expire_retention(&self) {
        let Some(retention) = self.retention.lock().take() else {
            return;
        };
        let mut time = self.session.expires_in();
        if let Some(over_at) = self.over_at.get() {
            time = time.min(over_at.saturating_sub(uptime()));
        }
        Box::pin(patient(retention.expire_after(&self.coordinator, time))).await;
    }

    fn answer(&self, event: Option<Event>) -> pb::HoldResponse {
        let now = uptime();
        let mut safe_for = self.session.safe_for();
        if let Some(over_at) = self.over_at.get() {
            // With time for the answer to arrive, as for the session.
            safe_for = safe_for.min(over_at.saturating_sub(now) * 9 / 10);
        }
        if let Some(Event::Lost(_)) = event {
            safe_for = Duration::ZERO;
        }
        let safe_until = now.saturating_sub(self.began) + safe_for;
        pb::HoldResponse {
            event,
            safe_ms: u32::try_from(safe_for.as_millis()).unwrap_or(u32::MAX),
            session: self.session.lease,
            fencing_token: self.fencing_token.load(Ordering::Relaxed),
            safe_until_ms: u64::try_from(safe_until.as_millis()).unwrap_or(u64::MAX),
        }
    }

    async fn tell(&self, answers: &Answers, event: Event) {
        // It fails when the client is gone, and then the call ends anyway.
        let _ = answers.send(Ok(self.answer(Some(event)))).await;
    }

    /// Waits for what is wanted, and holds it for as long as the keys exist. Gives the reason why it does not any more.
    async fn hold(&self, answers: &Answers) -> Result<&'static str, RpcError> {
        let waiting = Waiting::new(self.wanted.kind());
        let mut held = match self.obtain(answers).await {
            Ok(held) => held,
            Err(error) => {
                waiting.failed(&error);
                return match error {
                    RpcError::MutexExpired | RpcError::ElectionExpired => Ok(self.why_gone()),
                    error => Err(error),
                };
            }
        };
        if let Some(time_limit) = self.time_limit {
            let _ = self.over_at.set(uptime() + time_limit);
        }
        let keys = self.held_keys.get_or_init(|| held.keys());
        if self.keeps_on_disconnect {
            self.retain(keys);
        }
        let fencing_token = held.create_revision();
        self.fencing_token.store(fencing_token, Ordering::Relaxed);
        let told = pb::Held {
            fencing_token,
            key: keys.first().cloned().unwrap_or_default(),
            job: match &mut held {
                Obtained::Claim(held) => held.job.take(),
                Obtained::Place(_) | Obtained::Present(_) => None,
            },
        };
        self.tell(answers, Event::Held(told)).await;
        waiting.granted();
        drop(waiting);
        let line = &self.coordinator.line;
        match &mut held {
            Obtained::Place(place) => line.tell_next(place),
            Obtained::Claim(_) => {}
            Obtained::Present(present) => {
                present.ended(&self.coordinator).await;
                return Ok(self.why_gone());
            }
        }
        tokio::select! {
            biased;
            () = line.gone(keys, fencing_token), if !planted(Mutant::HoldUnrenewed) => Ok(self.why_gone()),
            () = passed(self.time_limit) => Ok("its time limit is over"),
            error = self.pass_on_requests(answers, fencing_token) => Err(error),
        }
    }

    /// Tells the client whenever somebody would like to have what it holds.
    async fn pass_on_requests(&self, answers: &Answers, fencing_token: i64) -> RpcError {
        let core = &self.coordinator.core;
        let keys = self.wanted.release_requests(self.session.lease);
        let news = News::of_keys(core, keys.iter().cloned());
        // What was asked of an earlier hold of this session is older.
        let mut told = vec![fencing_token; keys.len()];
        loop {
            for (key, told) in keys.iter().zip(&mut told) {
                let asked = core.state().read().mod_revision(key);
                if asked.is_none_or(|asked| asked <= *told) {
                    continue;
                }
                let request = match scan::pair(core, key).await {
                    Ok(request) => request,
                    Err(error) => return error.into(),
                };
                if let Some(request) = request {
                    *told = request.mod_revision;
                    let reason = String::from_utf8_lossy(&request.value).into_owned();
                    let asked = pb::ReleaseRequested { reason };
                    self.tell(answers, Event::ReleaseRequested(asked)).await;
                }
            }
            news.next().await;
        }
    }

    fn why_gone(&self) -> &'static str {
        let state = self.coordinator.core.state().read();
        match (state.lease(self.session.lease), &self.wanted) {
            (None, _) => ENDED,
            (Some(_), Wanted::Job { .. }) => "the job was acknowledged, or somebody took it away",
            (Some(_), Wanted::Presence(_)) => "somebody else has taken its place, or removed it",
            (Some(_), Wanted::Leadership { .. }) => {
                "it was handed over, or somebody else released it"
            }
            (Some(_), _) => "somebody else released it",
        }
    }

    async fn obtain(&self, answers: &Answers) -> Result<Obtained, RpcError> {
        let (coordinator, caller, lease) = (&self.coordinator, &self.caller, self.session.lease);
        let worker = Worker {
            caller: caller.clone(),
            lease,
            value: self.value.clone(),
            attempts: match &self.wanted {
                Wanted::Job { attempts, .. } => *attempts,
                _ => None,
            },
        };
        // Others of the session's jobs are those of other calls.
        if self.is_joined
            && self.resumed > 0
            && let Wanted::Job { queue, .. } = &self.wanted
            && let Some(taken) = queue.resume_one(coordinator, &worker, self.resumed).await?
        {
            return Ok(Obtained::Claim(taken.into()));
        }
        if let Wanted::Presence(presence) = &self.wanted {
            if self.is_joined {
                let key = std::iter::once(presence.key.clone());
                coordinator.line.take_over(key, lease).await?;
            }
            let present = presence.begin(coordinator, caller, lease).await?;
            return Ok(Obtained::Present(present));
        }
        if self.is_tried()
            && let Wanted::Job { queue, .. } = &self.wanted
        {
            coordinator.core.read_barrier().await?;
            // A place that the session has goes with this call.
            let _place = match coordinator.line.is_in(&self.wanted.spots(lease, 0)) {
                true => Some(self.enter().await?),
                false => None,
            };
            let taken = queue.take(coordinator, &worker, 1).await?.pop();
            let taken = taken.ok_or(RpcError::NoFreeJob)?;
            return Ok(Obtained::Claim(taken.into()));
        }
        let place = self.enter().await?;
        if self.is_joined {
            coordinator.check_circle(caller, &place, lease).await?;
        }
        let mut timeout = pin!(passed(self.patience));
        if let Wanted::Leadership { name, .. } = &self.wanted
            && place.is_candidacy()
        {
            let value = Some(self.value.clone());
            let lead = async {
                let leads = coordinator.line.lead(caller, name, &place, lease, value);
                let leads = leads.await?;
                coordinator.turn(caller, Kind::Election, &leads).await?;
                Ok(leads)
            };
            let leads = self.wait(&place, answers, timeout.as_mut(), lead).await?;
            return Ok(Obtained::Place(leads));
        }
        let Wanted::Job { queue, .. } = &self.wanted else {
            let turn = coordinator.turn(caller, self.wanted.kind(), &place);
            self.wait(&place, answers, timeout.as_mut(), turn).await?;
            return Ok(Obtained::Place(place));
        };
        // With a job in hand it makes way for the next.
        let turn = queue.turn(coordinator, &worker, &place, 1);
        let left = self.wait(&place, answers, timeout.as_mut(), turn).await?;
        if let Some(taken) = left.into_iter().next() {
            return Ok(Obtained::Claim(taken.into()));
        }
        let news = queue.news(coordinator, &self.caller);
        let mut is_told = false;
        loop {
            if let Some(taken) = queue.take(coordinator, &worker, 1).await?.pop() {
                return Ok(Obtained::Claim(taken.into()));
            }
            if !is_told {
                is_told = true;
                let waiting = pb::Waiting { ahead: 0 };
                self.tell(answers, Event::Waiting(waiting)).await;
            }
            tokio::select! {
                biased;
                news = news.next() => news?,
                () = &mut timeout => return Err(RpcError::NoFreeJob),
            }
        }
    }

    /// Returns once the turn of `place` has come. Until then the client is told how many stand before it.
    async fn wait<T>(
        &self,
        place: &Place,
        answers: &Answers,
        mut timeout: Pin<&mut impl Future<Output = ()>>,
        turn: impl Future<Output = Result<T, RpcError>>,
    ) -> Result<T, RpcError> {
        let mut turn = pin!(turn);
        // Those who stand before it may share it.
        tokio::select! {
            biased;
            turn = &mut turn => return turn,
            () = place.has_to_wait() => {}
        }
        // A resumed waiter holds nothing that the client could rely on.
        self.retention.lock().take();
        let mut told = 0;
        loop {
            let ahead = self.coordinator.line.ahead(place);
            // One that does not want to wait is told only that it would have to.
            if ahead != 0 && ahead != told && !self.is_tried() {
                told = ahead;
                let ahead = u32::try_from(ahead).unwrap_or(u32::MAX);
                let waiting = pb::Waiting { ahead };
                self.tell(answers, Event::Waiting(waiting)).await;
            }
            let factor = u32::try_from(1 + ahead / COUNTED_OFTEN).unwrap_or(u32::MAX);
            tokio::select! {
                biased;
                turn = &mut turn => return turn,
                () = &mut timeout => return Err(RpcError::HeldByAnother),
                () = sleep(NEWS_INTERVAL * factor) => {}
            }
        }
    }

    /// The places to take: those that the session has already, if it goes on with them.
    fn spots(&self, state: &State) -> Vec<Spot> {
        let lease = self.session.lease;
        if !self.is_joined {
            return self.wanted.spots(lease, 0);
        }
        // Another number than that of any call with this session.
        let number = self.coordinator.rpc.lease_ids.draw().cast_unsigned() as u32;
        let spots = self.wanted.spots(lease, number.max(1)).into_iter();
        spots
            .map(|spot| spot.of_session(state, lease, self.resumed))
            .collect()
    }

    async fn enter(&self) -> Result<Place, RpcError> {
        let coordinator = &self.coordinator;
        let spots = self.spots(&coordinator.core.state().read());
        let value = (!self.value.is_empty()).then(|| self.value.clone());
        for spot in &spots {
            coordinator.make_room(&spot.key, value.as_ref()).await?;
        }
        let (line, lease) = (&coordinator.line, self.session.lease);
        let entering = async {
            if self.is_joined {
                let keys = spots.iter().map(|spot| spot.key.clone());
                let keys = keys.chain(self.wanted.leader_key(lease));
                line.take_over(keys, lease).await?;
            }
            if self.is_tried() {
                if let Wanted::Permits { .. } = self.wanted {
                    // It looks how many are left. Another member may know of more.
                    coordinator.core.read_barrier().await?;
                }
                let entered = line.try_for_call(&self.caller, spots.clone(), lease, value);
                let entered = entered.await;
                if self.is_joined && matches!(entered, Err(NoPlace::NotNow)) {
                    // It may be in its own way.
                    let tried = Place::tried(spots);
                    coordinator
                        .check_circle(&self.caller, &tried, lease)
                        .await?;
                }
                return Ok(entered?);
            }
            let entered = line.enter_for_call(&self.caller, spots, lease, value);
            Ok::<_, RpcError>(entered.await?)
        };
        let place = match self.patience {
            None => entering.await?,
            Some(patience) => {
                let timeout = coordinator.core.identity().request_timeout;
                let entered = tokio::time::timeout(patience.max(timeout), entering).await;
                entered.map_err(|_| RpcError::Timeout)??
            }
        };
        self.fencing_token
            .store(place.create_revision, Ordering::Relaxed);
        Ok(place)
    }
}
