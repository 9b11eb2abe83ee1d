//! [`Grant`]: a shareable view of a hold, with fenced writes and release requests.

use std::any::Any;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use baton_client::{Client, Get, Op, Put, Txn, Watch, pb};
use baton_recipes_core::wait_queue::keys::release_request;
use futures_util::future::select_all;
use futures_util::stream::{BoxStream, StreamExt, unfold};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::kind::public_name;
use super::limit::Limit;
use super::usage::Usage;
use crate::response::revision;
use crate::retry::Backoff;
use crate::session::{Enclosing, Expiry, Holder, Period, Running, Work};
use crate::{Error, Fence, LossReason, Lost, Name, Session, SessionId, Token};

/// The signals that a hold's task sends to the holder.
pub(crate) struct Signals {
    /// Fires when the hold ends.
    pub(crate) lost: watch::Receiver<Option<LossReason>>,
    /// Also fires when a shutdown tells the holder to stop.
    pub(crate) stop: watch::Receiver<Option<LossReason>>,
    /// The period in which the grant is valid.
    pub(crate) period: Arc<Period>,
}

/// A handle to a hold, for fenced writes and for detecting its loss.
///
/// # Work delays the release
/// A hold ends when its block returns or is cancelled, its guard is dropped or released, or the
/// handle shuts down. The [loss signal](Self::lost) then fires, and fenced writes fail. But the
/// hold stays renewed, and **passes to the next waiter only when the last clone of its grant is
/// dropped**. Work that owns a clone, such as that of [`spawn_blocking`](Self::spawn_blocking),
/// therefore never overlaps with the next holder's unless the session is lost.
///
/// So do not store a clone beyond the work. The [fence](Self::fence), the [token](Self::token) and
/// the loss signal delay nothing. A delay of 5 s is logged, and one of the close timeout fails
/// [`Baton::health`](crate::Baton::health). A [maximum hold time](crate::Acquire::max_hold) and the
/// end of a [grace period](crate::BatonBuilder::grace) release the hold regardless.
#[derive(Clone)]
pub struct Grant {
    inner: Arc<GrantInner>,
    /// `None` for the library's own references, which do not delay the release.
    pub(super) usage: Option<Usage>,
}

struct GrantInner {
    session: Session,
    names: Vec<Name>,
    /// One per name; never empty.
    fences: Vec<Fence>,
    signals: Signals,
    deadlines: Arc<Deadlines>,
    /// Release requests up to this revision were meant for an earlier hold of the session.
    blocked_at: i64,
    usage: OnceLock<Weak<dyn Any + Send + Sync>>,
}

/// Everything that ends a hold by the clock. Unlike a grant, it does not keep the session alive.
struct Deadlines {
    period: Arc<Period>,
    limit: Limit,
    /// The work in which the hold was acquired.
    enclosing: Enclosing,
}

impl Expiry for Deadlines {
    fn remaining(&self) -> Duration {
        let own = self.period.remaining().min(self.limit.remaining());
        own.min(self.enclosing.remaining())
    }

    fn expire(&self) -> Option<LossReason> {
        let own = self.limit.loss().or_else(|| self.period.expire());
        own.or_else(|| self.enclosing.is_lost().then_some(LossReason::Enclosing))
    }
}

impl Holder for GrantInner {
    fn session_id(&self) -> SessionId {
        self.session.id()
    }

    fn fences(&self) -> &[Fence] {
        &self.fences
    }

    fn loss(&self) -> Option<LossReason> {
        let own = *self.signals.lost.borrow();
        own.or_else(|| self.deadlines.limit.loss())
            // Final, so that work that has stopped for this loss does not appear to have finished.
            .or_else(|| self.signals.period.expire())
    }

    fn lost(&self) -> Lost {
        Lost::new(self.signals.lost.clone()).or_at(self.deadlines.clone())
    }

    fn remaining(&self) -> Duration {
        self.signals
            .period
            .remaining()
            .min(self.deadlines.limit.remaining())
    }

    fn usage(&self) -> Option<Usage> {
        self.usage.get()?.upgrade()
    }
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
    pub(crate) fn new(
        limit: Limit,
        session: Session,
        names: Vec<Name>,
        fences: Vec<Fence>,
        signals: Signals,
        blocked_at: i64,
        enclosing: Enclosing,
    ) -> Self {
        for fence in &fences {
            session.shared().seen.raise(fence.token.revision());
        }
        let inner = Arc::new(GrantInner {
            session,
            names,
            fences,
            deadlines: Arc::new(Deadlines {
                period: signals.period.clone(),
                limit,
                enclosing,
            }),
            signals,
            blocked_at,
            usage: OnceLock::new(),
        });
        Self { inner, usage: None }
    }

    /// Makes this grant and its clones keep `usage`.
    pub(super) fn with_usage(mut self, usage: Usage) -> Self {
        let _ = self.inner.usage.set(Arc::downgrade(&usage));
        self.usage = Some(usage);
        self
    }

    /// Returns a clone for work, which also delays the release of the holds that this one is nested in.
    pub(crate) fn for_block(&self) -> Self {
        let usage = Arc::new((self.usage.clone(), self.enclosing().usages()));
        self.clone().with_usage(usage)
    }

    /// Returns an [`Error::Lost`] that names the resource.
    pub(super) fn error(&self, reason: LossReason) -> Error {
        Error::lost(reason).naming(public_name(self.names()))
    }

    pub(super) fn names(&self) -> &[Name] {
        &self.inner.names
    }

    pub(super) fn period(&self) -> &Period {
        &self.inner.signals.period
    }

    pub(super) fn enclosing(&self) -> &Enclosing {
        &self.inner.deadlines.enclosing
    }

    /// Returns the hold in a serializable form. For a multi-lock, this is the fence of the first name.
    pub fn fence(&self) -> &Fence {
        &self.inner.fences[0]
    }

    /// Returns the fence of each lock of a multi-lock, ordered by name.
    pub fn fences(&self) -> &[Fence] {
        &self.inner.fences
    }

    /// Returns the fencing token. All locks of a multi-lock have the same token.
    pub fn token(&self) -> Token {
        self.fence().token
    }

    /// Returns the holder's session.
    pub fn session(&self) -> &Session {
        &self.inner.session
    }

    /// Resolves when the hold ends: it was released, its key was deleted, its session ended, its maximum hold time passed, or an
    /// enclosing hold was lost. A session's deadline passes before the server can grant the lock to another client.
    ///
    /// A [suspension](crate::BatonBuilder::grace) and a [shutdown](crate::Baton::shutdown) fire it
    /// too. Cancel safe.
    pub fn lost(&self) -> Lost {
        Lost::new(self.inner.signals.stop.clone()).or_at(self.inner.deadlines.clone())
    }

    /// Whether this is still held, judging by the local clock and the renewals so far. Sends no request.
    ///
    /// The process can be suspended right after this check. Use [`put`](Self::put) and [`txn`](Self::txn) for writes that must
    /// not happen after the hold has ended.
    pub fn is_held(&self) -> bool {
        self.check_held().is_ok() && self.inner.signals.stop.borrow().is_none()
    }

    /// Returns how long the hold is certain to last without another renewal, capped by its
    /// [maximum hold time](crate::Acquire::max_hold) and by the enclosing holds; zero once it has ended.
    #[doc(alias = "time_left")]
    pub fn remaining(&self) -> Duration {
        if self.is_held() {
            self.inner.deadlines.remaining()
        } else {
            Duration::ZERO
        }
    }

    /// Spawns a task that runs `work` for as long as this is held. If the hold ends first, `work` is dropped at
    /// whatever point it has reached, and the release [waits](Self#work-delays-the-release) for that.
    ///
    /// # Errors
    /// The task returns [`Error::Lost`] if `work` was dropped.
    pub fn spawn<F>(&self, work: F) -> JoinHandle<Result<F::Output, Error>>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        let grant = self.for_block();
        tokio::spawn(async move {
            tokio::select! {
                biased;
                reason = grant.ended() => Err(grant.error(reason)),
                result = work => Ok(result),
            }
        })
    }

    /// Runs `work` on Tokio's blocking pool. The hold [is not released](Self#work-delays-the-release)
    /// until `work` returns, even if the caller is cancelled. Nothing can interrupt `work`, so give
    /// a long loop a clone of the grant, and check [`is_held`](Self::is_held).
    #[allow(clippy::disallowed_methods, reason = "only applications call this")]
    pub fn spawn_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> JoinHandle<T> {
        let grant = self.for_block();
        tokio::task::spawn_blocking(move || {
            let _in_use = grant;
            work()
        })
    }

    /// Registers work under this hold, which a shutdown waits for.
    ///
    /// # Errors
    /// [`Error::Lost`] if the session is closing, unless the caller is running work already.
    pub(crate) fn begin_work(&self) -> Result<Running, Error> {
        let work = Work {
            name: self.inner.names[0].clone(),
            grace: Duration::ZERO,
            is_guard: false,
        };
        let is_nested = self.session().shared().runs(&Enclosing::current());
        let running = self.session().shared().shutdown.register(work, is_nested);
        running.map_err(|_| self.error(LossReason::Closed))
    }

    /// Runs `body` as work under this hold. Inside, waiting for `locks` is a deadlock.
    ///
    /// # Errors
    /// [`Error::Lost`] if the hold ends first, which drops `body`.
    pub(crate) async fn enclose<F: Future>(
        &self,
        locks: Vec<Name>,
        body: F,
    ) -> Result<F::Output, Error> {
        tokio::select! {
            biased;
            reason = self.ended() => Err(self.error(reason)),
            result = Enclosing::current().enclose(self.inner.clone(), locks, body) => Ok(result),
        }
    }

    /// Like [`lost`](Self::lost), but outlasts a shutdown's request to stop.
    pub(crate) fn ended(&self) -> Lost {
        self.inner.lost()
    }

    /// Whether a suspension is all that keeps this from being held.
    pub(crate) fn is_suspended(&self) -> bool {
        self.inner.loss() == Some(LossReason::Suspended) && !self.enclosing().is_lost()
    }

    /// Resolves when the hold has ended and cannot be resumed. Cancel safe.
    pub(crate) async fn lost_for_good(&self) -> LossReason {
        let mut lost = self.inner.signals.lost.clone();
        let is_final = |it: &Option<_>| it.is_some_and(|it| it != LossReason::Suspended);
        let reason = lost.wait_for(is_final).await.ok().and_then(|it| *it);
        match reason {
            Some(reason) => reason,
            None => self.session().shared().lost().await,
        }
    }

    fn client(&self) -> &Client {
        self.inner.session.client()
    }

    fn check_writes(&self, txn: &Txn) -> Result<(), Error> {
        let session = self.inner.session.id();
        let held = self.inner.names.iter().zip(&self.inner.fences);
        for (name, fence) in held {
            name.check_writes_for_key(&fence.key, session, txn)?;
        }
        Ok(())
    }

    /// Returns a transaction that is conditional on the hold.
    fn fenced(&self) -> Txn {
        let fences = self.inner.fences.iter().map(Fence::compare);
        fences.fold(Txn::new(), Txn::when)
    }

    fn stale(&self) -> Error {
        Error::Stale {
            fence: self.fence().clone(),
        }
    }

    pub(crate) fn check_held(&self) -> Result<(), Error> {
        match self.inner.loss() {
            Some(reason) => Err(self.error(reason)),
            None if self.enclosing().is_lost() => Err(self.error(LossReason::Enclosing)),
            None => Ok(()),
        }
    }

    /// Commits a [fenced](Self::fenced) transaction. It compares the keys of the enclosing holds too, whose forced release this
    /// process may not have heard of yet.
    async fn commit(&self, txn: Txn) -> Result<pb::TxnResponse, Error> {
        self.check_held()?;
        let enclosing = || self.enclosing().fences(self.session().id());
        let response = loop {
            let fences = enclosing()?;
            if fences.is_empty() {
                break self.client().txn(txn).await?;
            }
            let nested = fences
                .iter()
                .map(Fence::compare)
                .fold(txn.clone(), Txn::when);
            let response = self.client().txn(nested).await?;
            // Retry only if an enclosing hold was released meanwhile, which is not a loss.
            if response.succeeded || !enclosing().is_ok_and(|now| now.len() < fences.len()) {
                break response;
            }
        };
        match response.succeeded {
            true => Ok(response),
            false => Err(self.stale()),
        }
    }

    /// Runs a transaction only if this is still held, as decided by the server. The transaction's own conditions choose
    /// between its branches as usual.
    ///
    /// If the future is dropped early, the outcome is unknown.
    ///
    /// # Errors
    /// [`Error::Stale`] if the hold had ended by then, [`Error::Lost`] if that was known before anything was sent: in
    /// both cases the transaction had no effect. [`Error::Invalid`] if the transaction would write under the name of the lock, where
    /// only its holder and waiters may have keys. [`Error::Client`], whose outcome may be unknown.
    pub async fn txn(&self, txn: Txn) -> Result<pb::TxnResponse, Error> {
        use pb::response_op::Response;
        self.check_writes(&txn)?;
        let mut response = self.commit(self.fenced().then(txn)).await?;
        match response
            .responses
            .pop()
            .and_then(|response| response.response)
        {
            Some(Response::ResponseTxn(mut inner)) => {
                inner.header = response.header;
                Ok(inner)
            }
            _ => Err(baton_client::Error::Malformed(
                "the response to a nested transaction is missing".to_owned(),
            )
            .into()),
        }
    }

    /// Writes a key only if this is still held, as decided by the server. Returns the revision.
    ///
    /// If the future is dropped early, the outcome is unknown.
    ///
    /// # Errors
    /// As [`txn`](Self::txn).
    pub async fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<i64, Error> {
        self.do_if_held([Put::new(key, value)]).await
    }

    /// Changes the value of the holder's key, which is visible to anyone who inspects the queue.
    ///
    /// If the future is dropped early, the outcome is unknown.
    ///
    /// # Errors
    /// As [`txn`](Self::txn).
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
        Ok(revision(self.commit(txn).await?.header.as_ref()))
    }

    /// Resolves with the reason when another client requests a release. The request is advisory: you decide whether to release.
    ///
    /// Cancel safe, and can be called again.
    pub async fn on_revocation(&self) -> String {
        self.next_release_request(self.inner.blocked_at).await.0
    }

    /// Returns a stream of the reasons of all release requests for this hold. Requests in quick succession may be coalesced.
    ///
    /// The stream stays open after the hold has ended. It can be dropped at any time.
    pub fn revocations(&self) -> BoxStream<'static, String> {
        let (inner, usage) = (self.inner.clone(), None);
        let requests = unfold(
            (Self { inner, usage }, self.inner.blocked_at),
            |(grant, since)| async move {
                let (reason, at) = grant.next_release_request(since).await;
                Some((reason, (grant, at)))
            },
        );
        requests.boxed()
    }

    /// Waits for a release request after revision `since`, and returns its reason and revision.
    async fn next_release_request(&self, since: i64) -> (String, i64) {
        let names = self.inner.names.iter();
        select_all(names.map(|name| Box::pin(self.next_request_for(name, since))))
            .await
            .0
    }

    async fn next_request_for(&self, name: &Name, since: i64) -> (String, i64) {
        let key = release_request(name.as_str(), self.inner.session.id().lease());
        let mut backoff = Backoff::new();
        loop {
            if let Ok(response) = self.client().get(&key).await {
                if let Some(request) = response.kvs.first()
                    && request.mod_revision > since
                {
                    let reason = String::from_utf8_lossy(&request.value).into_owned();
                    return (reason, request.mod_revision);
                }
                let from = revision(response.header.as_ref()) + 1;
                let watch = Watch::key(&key).from(from).puts();
                if let Ok(mut watcher) = self.client().watch_until_disconnect(watch).await {
                    while let Ok(notification) = watcher.next().await {
                        if !notification.events.is_empty() {
                            break;
                        }
                    }
                }
            }
            backoff.pause().await;
        }
    }
}

// Not in `fence.rs`, which `Error` depends on.
impl Fence {
    /// Checks with the server that this is still held, and returns a revision at which it was. The result can be stale by the
    /// time it arrives, so prefer to [fence](Self::compare) the write itself.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// [`Error::Stale`] if it isn't held any more, [`Error::Client`] if there is no response.
    pub async fn verify(&self, client: &Client) -> Result<i64, Error> {
        let txn = Txn::new()
            .when(self.compare())
            .then(Get::key(&self.key).keys_only())
            .or_else(Get::key(&self.key).keys_only());
        let response = client.txn(txn).await?;
        if response.succeeded {
            Ok(revision(response.header.as_ref()))
        } else {
            Err(Error::Stale {
                fence: self.clone(),
            })
        }
    }
}
