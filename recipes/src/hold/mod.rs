//! From the wish to hold to the end of a hold.
//!
//! Every attempt is a task of its own, which owns all requests whose effect has to be undone. The caller
//! owns the end of a channel, and may drop it at any moment:
//!
//! | When the caller drops it | what happens |
//! | --- | --- |
//! | before it is polled, or while others of this process are in front | nothing was sent |
//! | while the create is under way | the task waits for its outcome, then removes the key |
//! | while waiting in line | the task removes the key |
//! | when it was granted, and not yet told | the guard is dropped with the channel: released |
//! | later: the guard is dropped, by a panic too | the task releases |
//!
//! The next of the same session and name begins when that is done, so that the order is kept.

use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use baton_client::{BootInstant, Client, Op, Put, Txn, Watch, pb};
use bytes::Bytes;
use futures_util::future::{join_all, select_all};
use futures_util::stream::{BoxStream, StreamExt, unfold};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;

use crate::answers::{reads, revision};
use crate::line::{Entry, Line, NoPlace, Place};
use crate::seats::{Seats, Turn};
use crate::session::{Retry, Shared, label_of};
use crate::spot::Step;
use crate::succession::candidates;
use crate::{Error, Fence, LossReason, Lost, MultiLock, Name, Session, Token, strays};

/// What a hold is of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Mutex,
    Election,
    /// A worker's turn at a queue. Its name is made here, and lies where callers' names may not.
    Queue,
    /// A turn at work that is done once. Its name is made here as well.
    Once,
    /// A place among those who wait to lead with a priority.
    Candidate {
        /// 0 goes first.
        priority: u16,
    },
    /// Several locks at once.
    Several,
    /// A lock that others may read with it.
    Read,
    /// The same lock alone.
    Write,
    /// Permits of a semaphore, whose name is made here as well.
    Permits {
        /// How many.
        wanted: u32,
        /// How many there are, if nobody has set it.
        limit: u32,
    },
}

impl Kind {
    fn label(self) -> &'static str {
        match self {
            Self::Mutex => "mutex",
            Self::Election => "election",
            Self::Queue => "queue",
            Self::Once => "once",
            Self::Candidate { .. } => "candidate",
            Self::Several => "multi_lock",
            Self::Read => "read_lock",
            Self::Write => "write_lock",
            Self::Permits { .. } => "semaphore",
        }
    }

    /// What callers of one session take turns at.
    pub(crate) fn turn(self, name: &Name) -> Name {
        match self {
            Self::Candidate { .. } => candidates(name),
            _ => name.clone(),
        }
    }

    /// Whether a session can have it once at a time.
    pub(crate) fn is_alone(self) -> bool {
        !matches!(self, Self::Read | Self::Permits { .. })
    }

    /// # Errors
    /// [`Error::Invalid`] with what to do about it.
    fn check(self, names: &[Name]) -> Result<(), Error> {
        match self {
            Self::Queue | Self::Once => Ok(()),
            Self::Permits { wanted: 0, .. } => Err(Error::Invalid(
                "no permits were asked for: ask for one or more".to_owned(),
            )),
            Self::Permits { .. } => Ok(()),
            Self::Several if names.is_empty() => Err(Error::Invalid(
                "no lock was named: name one or more".to_owned(),
            )),
            Self::Several if names.len() > MultiLock::MAX => Err(Error::Invalid(format!(
                "{} locks are more than can be held together: name {} at most",
                names.len(),
                MultiLock::MAX
            ))),
            _ => names.iter().try_for_each(Name::check),
        }
    }
}

/// A place in line, as the number of those ahead when it was taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position(pub u64);

type OnEnqueued = Box<dyn FnOnce(Position) + Send>;

/// A request for a lock or a leadership. Await it to get the guard.
///
/// Callers that share a session and a name first wait for each other within the process, in order, and only one of them
/// at a time joins the line at the server. So sessions take turns, however many callers each of them has. A hold is
/// never passed on within a process: each has a token of its own.
///
/// You can drop it at any time, or wrap it in a timeout: no key is left behind. Whatever was sent is undone in the
/// background.
#[must_use = "it does nothing until it is awaited"]
pub struct Acquire<G> {
    session: Session,
    /// In order, and each of them once.
    names: Vec<Name>,
    kind: Kind,
    value: Bytes,
    timeout: Option<Duration>,
    on_enqueued: Option<OnEnqueued>,
    over: Option<oneshot::Sender<()>>,
    guard: PhantomData<fn() -> G>,
}

impl<G> std::fmt::Debug for Acquire<G> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Acquire")
            .field("names", &self.names)
            .field("timeout", &self.timeout)
            .finish_non_exhaustive()
    }
}

impl<G> Acquire<G> {
    pub(crate) fn new(session: &Session, name: &Name, kind: Kind) -> Self {
        Self::all(session, vec![name.clone()], kind)
    }

    /// All of these at once. They have to be in order, and each of them there once.
    pub(crate) fn all(session: &Session, names: Vec<Name>, kind: Kind) -> Self {
        Self {
            session: session.clone(),
            names,
            kind,
            value: Bytes::new(),
            timeout: None,
            on_enqueued: None,
            over: None,
            guard: PhantomData,
        }
    }

    /// Gives up after this time, with [`Error::TimedOut`].
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    /// The value of the key, which is shown to anyone who looks at the line.
    pub fn value(mut self, value: impl AsRef<[u8]>) -> Self {
        self.value = Bytes::copy_from_slice(value.as_ref());
        self
    }

    /// Calls this function once the place in line at the server is taken, before the wait. Costs a read if there is
    /// anyone ahead.
    pub fn on_enqueued(mut self, told: impl FnOnce(Position) + Send + 'static) -> Self {
        self.on_enqueued = Some(Box::new(told));
        self
    }

    /// The other end is closed when nothing is left to undo: of the wish, the wait or the hold.
    pub(crate) fn over(mut self, over: oneshot::Sender<()>) -> Self {
        self.over = Some(over);
        self
    }

    async fn hold(self) -> Result<Hold, Error> {
        self.kind.check(&self.names)?;
        self.session.shared().check_alive()?;
        let timeout = self.timeout;
        let hold = self.wait_for_hold();
        match timeout {
            None => hold.await,
            Some(timeout) => match tokio::time::timeout(timeout, hold).await {
                Ok(result) => result,
                Err(_) => Err(Error::TimedOut(timeout)),
            },
        }
    }

    async fn wait_for_hold(self) -> Result<Hold, Error> {
        let shared = self.session.shared();
        let began = BootInstant::now();
        let mut lost = self.session.lost();
        let seats = tokio::select! {
            biased;
            reason = &mut lost => return Err(Error::Lost(reason)),
            seats = Seats::take(shared, self.kind, &self.names) => seats,
        };
        let attempt = Attempt {
            names: self.names,
            kind: self.kind,
            value: self.value,
            entry: Entry::Wait,
            on_enqueued: self.on_enqueued,
            over: self.over,
            began,
        };
        let hold = attempt.begin(&self.session, seats).await?;
        hold.ok_or(Error::Lost(LossReason::Removed))
    }

    /// Holds if nobody does and nobody waits.
    pub(crate) async fn hold_if_free(self) -> Result<Option<Hold>, Error> {
        self.hold_if(Entry::IfFree).await
    }

    /// Holds if that is possible at once.
    pub(crate) async fn hold_if(self, entry: Entry) -> Result<Option<Hold>, Error> {
        self.kind.check(&self.names)?;
        let shared = self.session.shared();
        shared.check_alive()?;
        let Some(seats) = Seats::take_if_free(shared, self.kind, &self.names) else {
            return Ok(None);
        };
        let attempt = Attempt {
            names: self.names,
            kind: self.kind,
            value: self.value,
            entry,
            on_enqueued: None,
            over: self.over,
            began: BootInstant::now(),
        };
        attempt.begin(&self.session, seats).await
    }
}

impl<G: From<Hold> + 'static> IntoFuture for Acquire<G> {
    type Output = Result<G, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async { self.hold().await.map(G::from) })
    }
}

struct Attempt {
    names: Vec<Name>,
    kind: Kind,
    value: Bytes,
    entry: Entry,
    on_enqueued: Option<OnEnqueued>,
    /// Dropped when the task ends.
    over: Option<oneshot::Sender<()>>,
    began: BootInstant,
}

/// What the task needs to tell the holder.
struct Granted {
    token: Token,
    /// In the order of the names.
    keys: Vec<String>,
    lost: watch::Receiver<Option<LossReason>>,
    wishes: mpsc::UnboundedSender<Wish>,
}

/// `None` is: not free.
type Reply = oneshot::Sender<Result<Option<Granted>, Error>>;

/// What a holder wants of its hold's task.
enum Wish {
    /// Its end. Answered with a revision at which the keys were gone.
    Release(oneshot::Sender<Result<i64, Error>>),
    /// To keep it without the first of its keys.
    GiveUpFirst(Reply),
    /// Its end by this transaction, if its conditions hold. Otherwise that reads the key of the hold and the one that
    /// replaces it.
    EndBy(Txn, oneshot::Sender<Result<Option<i64>, Error>>),
}

impl Attempt {
    async fn begin(self, session: &Session, seats: Seats) -> Result<Option<Hold>, Error> {
        let (reply, answer) = oneshot::channel();
        let names = self.names.clone();
        tokio::spawn(self.run(session.shared().clone(), seats, reply));
        Hold::granted(session, names, answer).await
    }

    async fn run(self, shared: Arc<Shared>, seats: Seats, mut reply: Reply) {
        let kind = self.kind.label();
        let _over = self.over;
        let Seats { spots, turns } = seats;
        let mut line = Line::new(shared.clone(), spots);
        let entered = line
            .enter(&self.value, &self.entry, || !reply.is_closed())
            .await;
        let mut place = match entered {
            Ok(place) => place,
            Err(none) => {
                match none {
                    NoPlace::Taken => drop(reply.send(Ok(None))),
                    NoPlace::Abandoned => drop(reply),
                    NoPlace::Failed(error) => drop(reply.send(Err(error))),
                }
                let _ = line.leave(None).await;
                return;
            }
        };
        if self.entry != Entry::Wait && place.step != Step::Hold {
            let _ = reply.send(Ok(None));
            let _ = line.leave(Some(place.token)).await;
            return;
        }
        if let Some(told) = self.on_enqueued
            && let Ok(ahead) = line.ahead(&place).await
        {
            // It is the caller's: if it panics, the key is still seen to here.
            let _ = tokio::spawn(async move { told(Position(ahead)) }).await;
        }
        if place.step != Step::Hold {
            let mut lost = shared.lost();
            let strays = async {
                match self.kind {
                    // Nobody else's keys are there.
                    Kind::Permits { .. } => std::future::pending().await,
                    _ => {
                        let watches = self.names.iter();
                        join_all(watches.map(|name| strays::watch_for(&shared.client, name))).await
                    }
                }
            };
            let waited = tokio::select! {
                biased;
                () = reply.closed() => None,
                reason = &mut lost => Some(Err(Error::Lost(reason))),
                waited = line.wait(&mut place) => Some(waited),
                _ = strays => unreachable!("it never ends"),
            };
            if !matches!(waited, Some(Ok(()))) {
                if let Some(Err(error)) = waited {
                    let _ = reply.send(Err(error));
                }
                let _ = line.leave(Some(place.token)).await;
                return;
            }
        }
        let now = BootInstant::now();
        metrics::histogram!("baton_recipes_wait_seconds", "recipe" => kind)
            .record(now.since(self.began).as_secs_f64());
        held(&shared, line, place, turns, reply, kind).await;
        metrics::histogram!("baton_recipes_hold_seconds", "recipe" => kind)
            .record(BootInstant::now().since(now).as_secs_f64());
    }
}

/// The hold, and its end. `turns` has one for each of its keys.
async fn held(
    shared: &Shared,
    mut line: Line,
    mut place: Place,
    mut turns: Vec<Turn>,
    mut reply: Reply,
    kind: &'static str,
) {
    loop {
        let (lost, receiver) = watch::channel(None);
        let (wishes, mut wished) = mpsc::unbounded_channel();
        let granted = Granted {
            token: place.token,
            keys: line.keys().cloned().collect(),
            lost: receiver,
            wishes,
        };
        // Where nobody takes it, it is dropped here, and released below.
        let _ = reply.send(Ok(Some(granted)));
        loop {
            let wish = tokio::select! {
                biased;
                wish = wished.recv() => wish,
                reason = line.hold_ends(&mut place) => {
                    lost.send_replace(Some(reason));
                    metrics::counter!(
                        "baton_recipes_holds_lost_total", "recipe" => kind, "reason" => label_of(reason)
                    )
                    .increment(1);
                    if reason == LossReason::Removed {
                        tracing::warn!(session = %shared.id, token = %place.token, "hold lost: {reason}");
                        // The key is gone; a create that is still under way would bring it back.
                        let _ = line.leave(Some(place.token)).await;
                    }
                    return;
                }
            };
            let leave = async |line: &mut Line| {
                lost.send_replace(Some(LossReason::Released));
                line.leave(Some(place.token)).await
            };
            match wish {
                None => {
                    metrics::counter!("baton_recipes_dropped_releases_total", "recipe" => kind)
                        .increment(1);
                    let _ = leave(&mut line).await;
                    return;
                }
                Some(Wish::Release(released)) => {
                    let left = leave(&mut line).await;
                    // First, so that whoever is told can have it again.
                    drop(turns);
                    let _ = released.send(left);
                    return;
                }
                Some(Wish::EndBy(txn, ended)) => {
                    let end = end_by(shared, txn, place.token).await;
                    if let Ok(None) | Err(Error::Client(_)) = end {
                        let _ = ended.send(end);
                        continue;
                    }
                    let _ = leave(&mut line).await;
                    drop(turns);
                    let _ = ended.send(end);
                    return;
                }
                Some(Wish::GiveUpFirst(next)) => {
                    lost.send_replace(Some(LossReason::Released));
                    if let Err(error) = line.give_up_first(place.token).await {
                        let _ = next.send(Err(error));
                        let _ = line.leave(Some(place.token)).await;
                        return;
                    }
                    drop(turns.remove(0));
                    reply = next;
                    break;
                }
            }
        }
    }
}

/// `None` if the hold goes on.
async fn end_by(shared: &Shared, txn: Txn, token: Token) -> Result<Option<i64>, Error> {
    let answer = shared.txn_until_answered("to hand over", &txn).await?;
    let at = revision(answer.header.as_ref());
    if answer.succeeded {
        return Ok(Some(at));
    }
    let mut found = reads(answer).map(|found| found.first().map_or(0, |key| key.create_revision));
    let (own, next) = (found.next().unwrap_or(0), found.next().unwrap_or(0));
    if own == token.revision() {
        return Ok(None);
    }
    // Another copy of this request may have done it.
    match next {
        0 => Err(Error::Lost(LossReason::Removed)),
        since => Ok(Some(since)),
    }
}

/// The owner of a hold. Dropping it releases the hold in the background.
#[derive(Debug)]
pub struct Hold {
    pub(crate) grant: Grant,
    wishes: mpsc::UnboundedSender<Wish>,
}

impl Hold {
    async fn granted(
        session: &Session,
        names: Vec<Name>,
        answer: oneshot::Receiver<Result<Option<Granted>, Error>>,
    ) -> Result<Option<Self>, Error> {
        let Ok(granted) = answer.await else {
            // The task is gone without a word: the runtime shuts down.
            return Err(Error::Lost(LossReason::Closed));
        };
        let Some(granted) = granted? else {
            return Ok(None);
        };
        let fence = |(name, key): (&Name, String)| Fence {
            name: name.as_str().to_owned(),
            key,
            token: granted.token,
            session: session.id(),
        };
        let inner = GrantInner {
            session: session.clone(),
            fences: names.iter().zip(granted.keys).map(fence).collect(),
            names,
            lost: granted.lost,
        };
        Ok(Some(Self {
            grant: Grant {
                inner: Arc::new(inner),
            },
            wishes: granted.wishes,
        }))
    }

    /// Comes back when the keys are gone.
    pub(crate) async fn release(&self) -> Result<i64, Error> {
        self.ask(Wish::Release).await
    }

    /// Ends it by a transaction. `None` if its conditions do not hold, and it goes on.
    pub(crate) async fn end_by(&self, txn: Txn) -> Result<Option<i64>, Error> {
        self.ask(|reply| Wish::EndBy(txn, reply)).await
    }

    async fn ask<T>(
        &self,
        wish: impl FnOnce(oneshot::Sender<Result<T, Error>>) -> Wish,
    ) -> Result<T, Error> {
        let (reply, answer) = oneshot::channel();
        let reason = || Error::Lost(self.grant.lost().now().unwrap_or(LossReason::Closed));
        if self.wishes.send(wish(reply)).is_err() {
            return Err(reason());
        }
        answer.await.unwrap_or_else(|_| Err(reason()))
    }

    /// The hold without the first of its keys.
    pub(crate) async fn give_up_first(self) -> Result<Self, Error> {
        let (reply, answer) = oneshot::channel();
        let reason = || Error::Lost(self.grant.lost().now().unwrap_or(LossReason::Closed));
        if self.wishes.send(Wish::GiveUpFirst(reply)).is_err() {
            return Err(reason());
        }
        let names = self.grant.inner.names.clone();
        let hold = Self::granted(self.grant.session(), names, answer).await?;
        hold.ok_or_else(reason)
    }
}

/// A hold, and what can be done while it lasts. Clones may outlive the hold: their calls then return errors.
#[derive(Clone)]
pub struct Grant {
    inner: Arc<GrantInner>,
}

struct GrantInner {
    session: Session,
    names: Vec<Name>,
    /// One for each name, which is at least one.
    fences: Vec<Fence>,
    lost: watch::Receiver<Option<LossReason>>,
}

impl std::fmt::Debug for Grant {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Grant")
            .field("fences", &self.inner.fences)
            .field("is_held", &self.is_held())
            .finish_non_exhaustive()
    }
}

impl Grant {
    /// The hold in a form that can be sent to others. Of several locks held together, that of the first name.
    pub fn fence(&self) -> &Fence {
        &self.inner.fences[0]
    }

    /// The same for each of several locks that are held together, in the order of their names.
    pub fn fences(&self) -> &[Fence] {
        &self.inner.fences
    }

    /// The fencing token. Several locks that are held together have the same.
    pub fn token(&self) -> Token {
        self.fence().token
    }

    /// The session that holds it.
    pub fn session(&self) -> &Session {
        &self.inner.session
    }

    /// Resolves when the hold has ended: because it was released, because its session ended (at the session's deadline,
    /// before the server can give the lock to anyone else), or because somebody removed its key.
    pub fn lost(&self) -> Lost {
        Lost::new(self.inner.lost.clone())
    }

    /// Whether this is still held, as far as this machine can tell from its clock and the answers so far. Sends
    /// nothing.
    ///
    /// If the process is suspended between this call and what it does next, it may act too late. Use [`put`](Self::put)
    /// and [`txn`](Self::txn) for whatever must not happen then.
    pub fn is_held(&self) -> bool {
        self.inner.lost.borrow().is_none() && self.inner.session.is_alive()
    }

    /// How much longer this is certainly held if no further renewal is answered; zero once the hold has ended.
    pub fn remaining(&self) -> Duration {
        if self.is_held() {
            self.inner.session.remaining()
        } else {
            Duration::ZERO
        }
    }

    /// Spawns a task that runs `work` for as long as this is held. If the hold ends first, `work` is dropped at
    /// whatever point it has reached.
    ///
    /// # Errors
    /// The task returns [`Error::Lost`] if `work` was dropped.
    pub fn spawn<F>(&self, work: F) -> JoinHandle<Result<F::Output, Error>>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        let lost = self.lost();
        tokio::spawn(async move {
            tokio::select! {
                biased;
                reason = lost => Err(Error::Lost(reason)),
                result = work => Ok(result),
            }
        })
    }

    fn client(&self) -> &Client {
        self.inner.session.client()
    }

    fn check_writes(&self, txn: &Txn) -> Result<(), Error> {
        let session = self.inner.session.id();
        let held = self.inner.names.iter().zip(&self.inner.fences);
        for (name, fence) in held {
            name.check_writes_beside(&fence.key, session, txn)?;
        }
        Ok(())
    }

    /// A transaction for as long as this is held.
    fn fenced(&self) -> Txn {
        let fences = self.inner.fences.iter().map(Fence::compare);
        fences.fold(Txn::new(), Txn::when)
    }

    fn stale(&self) -> Error {
        Error::Stale {
            fence: self.fence().clone(),
        }
    }

    fn check_held(&self) -> Result<(), Error> {
        if let Some(reason) = *self.inner.lost.borrow() {
            return Err(Error::Lost(reason));
        }
        self.inner.session.shared().check_alive()
    }

    /// Runs a transaction only if this is still held, as decided by the server. The transaction's own conditions choose
    /// between its branches as usual.
    ///
    /// If you drop the future before it is done, the outcome is unknown.
    ///
    /// # Errors
    /// [`Error::Stale`] if the hold had ended by then, [`Error::Lost`] if that was known before anything was sent: in
    /// both cases nothing was done. [`Error::Invalid`] if the transaction would write under the name of the lock, where
    /// only its holder and waiters may have keys. [`Error::Client`], whose outcome may be unknown.
    pub async fn txn(&self, txn: Txn) -> Result<pb::TxnResponse, Error> {
        use pb::response_op::Response;
        self.check_writes(&txn)?;
        self.check_held()?;
        let mut answer = self.client().txn(self.fenced().then(txn)).await?;
        if !answer.succeeded {
            return Err(self.stale());
        }
        match answer
            .responses
            .pop()
            .and_then(|response| response.response)
        {
            Some(Response::ResponseTxn(mut inner)) => {
                inner.header = answer.header;
                Ok(inner)
            }
            _ => Err(baton_client::Error::Malformed(
                "no answer to a transaction within a transaction".to_owned(),
            )
            .into()),
        }
    }

    /// Writes a key only if this is still held, as decided by the server. Returns the revision.
    ///
    /// If you drop the future before it is done, the outcome is unknown.
    ///
    /// # Errors
    /// The same as [`txn`](Self::txn).
    pub async fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<i64, Error> {
        self.do_if_held([Put::new(key, value)]).await
    }

    /// Changes the value that is shown to anyone who looks at the line.
    ///
    /// If you drop the future before it is done, the outcome is unknown.
    ///
    /// # Errors
    /// The same as [`txn`](Self::txn).
    pub async fn set_value(&self, value: impl AsRef<[u8]>) -> Result<i64, Error> {
        let lease = self.inner.session.id().lease();
        let fences = self.inner.fences.iter();
        self.do_if_held(fences.map(|fence| Put::new(&fence.key, &value).lease(lease)))
            .await
    }

    async fn do_if_held<O: Into<Op>>(
        &self,
        ops: impl IntoIterator<Item = O>,
    ) -> Result<i64, Error> {
        let txn = ops.into_iter().fold(self.fenced(), Txn::then);
        self.check_writes(&txn)?;
        self.check_held()?;
        let answer = self.client().txn(txn).await?;
        if answer.succeeded {
            Ok(revision(answer.header.as_ref()))
        } else {
            Err(self.stale())
        }
    }

    /// Resolves with the reason when somebody asks for this to be released, and never if nobody does. Nothing else
    /// happens: you decide whether to release.
    ///
    /// You can drop the future at any time, and call this again.
    pub async fn on_revocation(&self) -> String {
        self.asked_since(self.token().revision()).await.0
    }

    /// The reasons of all who ask for this to be released, from the first one on. Of several that ask at almost the same time,
    /// some may be left out.
    ///
    /// It goes on after this has ended, and says nothing then. You can drop it at any time.
    pub fn revocations(&self) -> BoxStream<'static, String> {
        let requests = unfold(
            (self.clone(), self.token().revision()),
            |(grant, since)| async move {
                let (reason, at) = grant.asked_since(since).await;
                Some((reason, (grant, at)))
            },
        );
        requests.boxed()
    }

    /// What was asked last behind a revision, and when.
    async fn asked_since(&self, since: i64) -> (String, i64) {
        let names = self.inner.names.iter();
        select_all(names.map(|name| Box::pin(self.asked_to_release(name, since))))
            .await
            .0
    }

    async fn asked_to_release(&self, name: &Name, since: i64) -> (String, i64) {
        let key = name.release_request(self.inner.session.id());
        let mut retry = Retry::new();
        loop {
            if let Ok(answer) = self.client().get(&*key).await {
                // What was asked of an earlier hold of this session is older than this one.
                if let Some(request) = answer.kvs.first()
                    && request.mod_revision > since
                {
                    let reason = String::from_utf8_lossy(&request.value).into_owned();
                    return (reason, request.mod_revision);
                }
                let from = revision(answer.header.as_ref()) + 1;
                let watch = Watch::key(&key).from(from).puts();
                if let Ok(mut watcher) = self.client().watch(watch).await {
                    while let Ok(told) = watcher.next().await {
                        if !told.events.is_empty() {
                            break;
                        }
                    }
                }
            }
            retry.pause().await;
        }
    }
}
