//! [`Shard`]: one ownership of a shard, with its deadline and its signals.

use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use baton_client::{BootInstant, Txn, pb};
use baton_recipes_core::shards::Keys;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::hold::{Limit, Signals, Usage};
use crate::session::{Enclosing, Expiry, Holder};
use crate::{Error, Fence, Grant, LossReason, Lost, Name, Session, SessionId, SessionState, Token};

/// An owned shard, which a [`ShardWorker`](crate::ShardWorker) passes to its handler. When the handler ends,
/// the [loss signal](Self::lost) fires, and calls return errors.
///
/// The shard is released only once **all clones are dropped**, so move a clone into each task or
/// thread that works on the shard, and store none beyond the handler. A forgotten clone delays a
/// handoff until the group's drain timeout.
#[derive(Clone)]
pub struct Shard {
    inner: Arc<Inner>,
    /// Set in the application's clones, which delay the release.
    _in_use: Option<Usage>,
}

struct Inner {
    id: String,
    /// Name of the group, for errors.
    group: String,
    /// Makes the fenced writes. It knows the session's deadline, but not the ownership's.
    grant: Grant,
    state: watch::Sender<SessionState>,
    lost: watch::Sender<Option<LossReason>>,
    is_stopping: watch::Sender<bool>,
    /// Has a receiver for each of the application's clones.
    users: watch::Sender<()>,
    /// Whether the worker has stopped extending the ownership.
    is_disowned: watch::Sender<bool>,
    /// The stall timeout and its end, while a handler runs under one.
    stall: Mutex<Option<(Duration, BootInstant)>>,
}

impl fmt::Debug for Shard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shard")
            .field("id", &self.id())
            .field("token", &self.token())
            .field("is_held", &self.is_held())
            .finish_non_exhaustive()
    }
}

impl Holder for Shard {
    fn session_id(&self) -> SessionId {
        self.session().id()
    }

    fn fences(&self) -> &[Fence] {
        self.inner.grant.fences()
    }

    fn loss(&self) -> Option<LossReason> {
        Shard::loss(self, *self.inner.state.borrow())
    }

    fn lost(&self) -> Lost {
        Shard::lost(self)
    }

    fn remaining(&self) -> Duration {
        Shard::remaining(self)
    }

    fn usage(&self) -> Option<Usage> {
        Some(Arc::new(self.inner.users.subscribe()))
    }
}

/// The deadline of an ownership. It does not keep the worker's session alive.
struct Deadline(Weak<Inner>);

impl Deadline {
    fn shard(&self) -> Option<Shard> {
        self.0.upgrade().map(|inner| Shard {
            inner,
            _in_use: None,
        })
    }
}

impl Expiry for Deadline {
    fn remaining(&self) -> Duration {
        self.shard().map_or(Duration::MAX, |it| it.remaining())
    }

    fn expire(&self) -> Option<LossReason> {
        let shard = self.shard()?;
        let reason = Holder::loss(&shard)?;
        shard.end(reason);
        Some(reason)
    }
}

impl Shard {
    pub(super) fn new(
        session: &Session,
        keys: &Keys,
        id: String,
        token: Token,
        state: SessionState,
        enclosing: Enclosing,
    ) -> Self {
        let name = Name::from(keys.lock(&id));
        let fence = Fence {
            name: name.to_string(),
            key: name.waiter(session.id()),
            token,
            session: session.id(),
        };
        let created = fence.token.revision();
        let (lost, receiver) = watch::channel(None);
        let inner = Arc::new(Inner {
            id,
            group: keys.name().to_owned(),
            grant: Grant::new(
                Limit::default(),
                session.clone(),
                vec![name],
                vec![fence],
                Signals {
                    lost: receiver.clone(),
                    stop: receiver,
                    period: session.shared().period(),
                },
                created,
                enclosing,
            ),
            state: watch::Sender::new(state),
            lost,
            is_stopping: watch::Sender::new(false),
            users: watch::Sender::new(()),
            is_disowned: watch::Sender::new(false),
            stall: Mutex::new(None),
        });
        Self {
            inner,
            _in_use: None,
        }
    }

    /// Returns a clone for the handler, which also delays the release of the enclosing holds.
    pub(super) fn lend(&self) -> Self {
        Self {
            inner: self.inner.clone(),
            _in_use: Some(Arc::new((self.usage(), Enclosing::current().usages()))),
        }
    }

    /// Resolves when the application has dropped its clones, or they can no longer keep the shard
    /// from its next owner.
    pub(super) async fn returned(&self) {
        let expired = async {
            let _ = self.inner.is_disowned.subscribe().wait_for(|it| *it).await;
            tokio::time::sleep(self.session().ttl()).await;
        };
        tokio::select! {
            biased;
            () = self.inner.users.closed() => {}
            () = expired => {}
        }
    }

    /// Returns the name of the shard. Numbered shards are named `0`, `1` and so on.
    pub fn id(&self) -> &str {
        &self.inner.id
    }

    /// Returns the fencing token, which is greater than that of every earlier owner of this shard.
    pub fn token(&self) -> Token {
        self.inner.grant.token()
    }

    /// Returns the ownership in a serializable form. Its name is the lock to use in a write guard.
    pub fn fence(&self) -> &Fence {
        self.inner.grant.fence()
    }

    /// Returns the worker's session. It is closed when the worker stops or loses it.
    pub fn session(&self) -> &Session {
        self.inner.grant.session()
    }

    /// Checks that the handler should continue, judging by the local clock and the responses so far. Sends no request.
    ///
    /// # Errors
    /// [`Error::Lost`] if the ownership has ended. [`Error::Handoff`] if the shard must move; fenced writes then still work.
    pub fn check(&self) -> Result<(), Error> {
        // Read first, because a loss sets it too.
        let is_stopping = *self.inner.is_stopping.borrow();
        self.check_held()?;
        match is_stopping {
            true => Err(Error::Handoff {
                shard: self.id().to_owned(),
            }),
            false => Ok(()),
        }
    }

    /// Reports progress, which restarts the worker's [stall timeout](crate::ShardWorker::stall_timeout). Sends no request.
    pub fn heartbeat(&self) {
        if let Some((timeout, end)) = &mut *self.inner.stall.lock()
            && !end.remaining().is_zero()
        {
            *end = BootInstant::now().plus(*timeout);
        }
    }

    /// Whether the worker still owns the shard, as it does during a handoff. Sends no request.
    pub fn is_held(&self) -> bool {
        self.check_held().is_ok()
    }

    /// Returns how long the ownership is certain to last without another extension or heartbeat; zero once it has ended.
    pub fn remaining(&self) -> Duration {
        let left = match *self.inner.state.borrow() {
            SessionState::Safe { until } | SessionState::Jeopardy { until } => until.remaining(),
            SessionState::Lost(_) => Duration::ZERO,
        };
        self.until_stall().map_or(left, |stall| stall.min(left))
    }

    /// Returns a receiver of the session's state as it applies to this ownership, whose deadline can be earlier.
    pub fn state(&self) -> watch::Receiver<SessionState> {
        self.inner.state.subscribe()
    }

    /// Resolves when the handler should return, because of a handoff or a loss. Cancel safe.
    pub async fn stopping(&self) {
        let mut is_stopping = self.inner.is_stopping.subscribe();
        tokio::select! {
            biased;
            _ = is_stopping.wait_for(|is_stopping| *is_stopping) => {}
            _ = self.lost() => {}
        }
    }

    /// Resolves when the ownership has ended, at the latest at its deadline. The deadline passes before the server can grant the
    /// shard to another worker.
    pub fn lost(&self) -> Lost {
        let deadline = Arc::new(Deadline(Arc::downgrade(&self.inner)));
        Lost::new(self.inner.lost.subscribe()).or_at(deadline)
    }

    /// Writes a key only if the worker still owns the shard, as decided by the server. Returns the revision.
    ///
    /// # Errors
    /// As [`Grant::put`].
    pub async fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<i64, Error> {
        self.check_held()?;
        self.inner.grant.put(key, value).await
    }

    /// Runs a transaction only if the worker still owns the shard, as decided by the server.
    ///
    /// # Errors
    /// As [`Grant::txn`].
    pub async fn txn(&self, txn: Txn) -> Result<pb::TxnResponse, Error> {
        self.check_held()?;
        self.inner.grant.txn(txn).await
    }

    pub(super) fn grant(&self) -> &Grant {
        &self.inner.grant
    }

    pub(super) fn set_stall_timeout(&self, timeout: Option<Duration>) {
        *self.inner.stall.lock() = timeout.map(|it| (it, BootInstant::now().plus(it)));
    }

    /// Returns the rest of the stall timeout.
    pub(super) fn until_stall(&self) -> Option<Duration> {
        let stall = self.inner.stall.lock();
        stall.map(|(_, end)| end.remaining())
    }

    fn check_held(&self) -> Result<(), Error> {
        // The clock is read under the lock, so that a concurrent extension cannot revive an ownership that was reported as lost.
        let loss = self.loss(*self.inner.state.borrow());
        match loss {
            Some(reason) => Err(Error::lost(reason).naming(&self.inner.group)),
            None => self.inner.grant.check_held(),
        }
    }

    fn loss(&self, state: SessionState) -> Option<LossReason> {
        match state {
            SessionState::Lost(reason) => Some(reason),
            _ if self.until_stall() == Some(Duration::ZERO) => Some(LossReason::TimeLimit),
            SessionState::Safe { until } | SessionState::Jeopardy { until } => {
                let reason = || match self.session().is_alive() {
                    true => LossReason::NotExtended,
                    false => LossReason::DeadlinePassed,
                };
                until.remaining().is_zero().then(reason)
            }
        }
    }

    /// Moves to the state `next`, unless the ownership has ended or its deadline has passed.
    pub(super) fn update(&self, next: SessionState) {
        let mut ended = None;
        self.inner.state.send_if_modified(|state| {
            let next = self.loss(*state).map_or(next, SessionState::Lost);
            if let SessionState::Lost(reason) = next {
                ended = Some(reason);
            }
            std::mem::replace(state, next) != next
        });
        if ended.is_some() {
            let lost = &self.inner.lost;
            lost.send_if_modified(|lost| std::mem::replace(lost, ended) != ended);
            self.request_stop();
        }
    }

    pub(super) fn end(&self, reason: LossReason) {
        self.update(SessionState::Lost(reason));
    }

    /// Ends an ownership that the server no longer lists, or whose term is over.
    pub(super) fn disown(&self, reason: LossReason) {
        self.end(reason);
        self.inner.is_disowned.send_replace(true);
    }

    pub(super) fn request_stop(&self) {
        let is_stopping = &self.inner.is_stopping;
        is_stopping.send_if_modified(|is_stopping| !std::mem::replace(is_stopping, true));
    }
}
