//! Leader election: campaigning, the leadership guard, and the leader latch.

mod observe;
mod priority;

use std::ops::{ControlFlow, Deref};
use std::sync::Arc;
use std::time::Duration;

use baton_client::Get;
use bytes::Bytes;
use futures_util::future::select;
use futures_util::stream::BoxStream;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tracing::Instrument;

use crate::hold::{Hold, Kind, resume_method};
use crate::mutex::{LockInfo, Waiter};
use crate::response::revision;
use crate::retry::Backoff;
use crate::session::Enclosing;
use crate::{Acquire, Error, Grant, LossReason, Name, Session, Token};

pub use observe::{Leader, LeaderEvent, LeaderObserver};
pub use priority::Candidate;

/// An election, shared with every client that uses etcd's key layout. Cheap to clone.
///
/// Candidates lead in FIFO order. A leader stays until it resigns or its session ends.
#[derive(Clone, Debug)]
pub struct Election {
    session: Session,
    name: Name,
    max_hold: Option<Duration>,
}

impl Session {
    /// Returns the election with this name. An invalid name is reported by the first request.
    pub fn election(&self, name: impl Into<Name>) -> Election {
        Election {
            session: self.clone(),
            name: name.into(),
            max_hold: None,
        }
    }
}

impl Election {
    /// Sets the [maximum hold time](Acquire::max_hold) of every term that is won through this handle. [`lead`](Self::lead) and
    /// [`latch`](Self::latch) then campaign again.
    #[must_use]
    pub fn max_hold(mut self, time: Duration) -> Self {
        self.max_hold = Some(time);
        self
    }

    /// Returns the name.
    pub fn name(&self) -> &Name {
        &self.name
    }

    /// Joins the election and waits until this candidate leads. Observers see `value`. A [resumed](crate::SessionBuilder::resume)
    /// session that is already a candidate keeps its position and gets this value. If the server is unreachable, the wait
    /// continues for as long as the session lives.
    ///
    /// Cancel safe: dropping the future, for example on a timeout, leaves no key behind.
    ///
    /// # Errors
    /// [`Error::Lost`] if the session ends or the key is removed during the wait; [`Error::TimedOut`]; [`Error::NameCollision`];
    /// [`Error::Invalid`] for an invalid name; [`Error::Client`] if the server rejects the request. No key is left behind in any of
    /// these cases.
    pub fn campaign(&self, value: impl AsRef<[u8]>) -> Acquire<Leadership> {
        Acquire::new(&self.session, &self.name, Kind::Election)
            .value(value)
            .max_hold(self.max_hold)
    }

    /// Like [`campaign`](Self::campaign), but returns `None` instead of waiting if the election has a leader.
    ///
    /// # Errors
    /// As [`campaign`](Self::campaign).
    pub async fn try_campaign(&self, value: impl AsRef<[u8]>) -> Result<Option<Leadership>, Error> {
        let hold = self.campaign(value).hold_if_free().await?;
        Ok(hold.map(Leadership::from))
    }

    /// Returns the leader; `None` if there is none.
    ///
    /// Cancel safe: this only reads.
    ///
    /// # Errors
    /// [`Error::Invalid`] for an invalid name, [`Error::Client`] if there is no response.
    pub async fn leader(&self) -> Result<Option<Leader>, Error> {
        self.name.check()?;
        let first = Get::prefix(self.name.prefix()).first_created();
        let mut response = self.session.client().get(first).await?;
        let revision = revision(response.header.as_ref());
        let first = response.kvs.pop();
        let Some(found) = first.filter(|first| self.name.session_of(first).is_some()) else {
            return Ok(None);
        };
        Ok(Some(Leader {
            candidate: Waiter::of(&self.name, found)?,
            revision,
        }))
    }

    /// Returns the leader and the waiting candidates, in order.
    ///
    /// Cancel safe: this only reads.
    ///
    /// # Errors
    /// As [`leader`](Self::leader).
    pub async fn candidates(&self) -> Result<Vec<Waiter>, Error> {
        self.name.check()?;
        let queue = LockInfo::read(self.session.client(), &self.name).await?;
        Ok(queue.holder.into_iter().chain(queue.waiters).collect())
    }

    /// Returns a stream of the current leader and every later change. Changes in quick succession may be coalesced. The stream
    /// pauses while the server is unreachable, then reads the leader again.
    ///
    /// The stream ends only with an error. It needs no session, so it continues after this election's session has ended.
    /// You can drop it at any time.
    ///
    /// # Errors
    /// As the last item: [`Error::Invalid`] for an invalid name, [`Error::Client`] if the server rejects the request.
    pub fn observe(&self) -> BoxStream<'static, Result<LeaderEvent, Error>> {
        self.observer().into_stream()
    }

    /// Campaigns in the background for as long as the session lives, and again after each loss. Dropping the latch resigns in the
    /// background. A [shutdown](Session::shutdown) waits until a latch that leads is dropped. After
    /// a [suspension](crate::SessionBuilder::grace), the latch resumes its leadership by itself.
    pub fn latch(&self, value: impl AsRef<[u8]>) -> LeaderLatch {
        let (current, receiver) = watch::channel(None);
        let (stop, stopped) = oneshot::channel();
        let campaigns = run_latch(
            self.clone(),
            Bytes::copy_from_slice(value.as_ref()),
            current,
            stopped,
        );
        LeaderLatch {
            current: receiver,
            stop,
            task: tokio::spawn(campaigns),
        }
    }

    /// Campaigns, and runs `work` whenever this candidate leads. If the leadership is lost or the session is closed, `work` is
    /// dropped at whatever point it has reached. After that, and whenever `work` returns `Continue`, the candidate resigns and
    /// joins the end of the queue again. When `work` returns `Break`, the call returns.
    ///
    /// A [suspension](crate::SessionBuilder::grace) drops `work` too. If the cluster confirms the
    /// leadership, `work` runs again with the same fencing token.
    ///
    /// A [shutdown](Session::shutdown) does not drop `work`. It fires the leadership's
    /// [loss signal](Grant::lost), and the candidate resigns once `work` has returned.
    ///
    /// You can drop the future at any time: that drops `work`, and resigns in the background.
    ///
    /// The candidate ends with its session. To outlive any outage, run it in [`SessionManager::run`](crate::SessionManager::run).
    ///
    /// # Errors
    /// [`Error::Lost`] once the session has ended or an enclosing hold is lost, and the same as [`campaign`](Self::campaign).
    pub async fn lead<F, T>(
        &self,
        value: impl AsRef<[u8]>,
        mut work: impl FnMut(Arc<Leadership>) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = ControlFlow<T>>,
    {
        let value = Bytes::copy_from_slice(value.as_ref());
        let mut resumed = None;
        loop {
            let campaigned = match resumed.take() {
                Some(hold) => Ok(Leadership { hold }),
                None => self.campaign(&value).await,
            };
            let leadership = match campaigned {
                // The candidate's key was deleted, but the session is alive.
                Err(Error::Lost(LossReason::Removed)) => continue,
                campaigned => Arc::new(campaigned?),
            };
            let _running = leadership.begin_work()?;
            // Boxed, because nested recipes would exceed the compiler's recursion limit.
            let work = Box::pin(work(leadership.clone())).instrument(leadership.hold.span.clone());
            let done = tokio::select! {
                biased;
                () = self.session.shared().shutdown.closing_with(false) => ControlFlow::Continue(()),
                done = leadership.enclose(Vec::new(), work) => done.unwrap_or(ControlFlow::Continue(())),
            };
            if done.is_continue()
                && leadership.is_suspended()
                && let Ok(hold) = leadership.hold.resumed().await
            {
                resumed = Some(hold);
                continue;
            }
            // Release explicitly, because `work` may have leaked a clone of the `Arc`.
            let _ = leadership.hold.release().await;
            if let ControlFlow::Break(result) = done {
                return Enclosing::current().check().map(|()| result);
            }
        }
    }
}

/// A background campaign whose leadership can be checked without a request.
#[derive(Debug)]
pub struct LeaderLatch {
    current: watch::Receiver<Option<Grant>>,
    /// Dropping this ends the task.
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

impl LeaderLatch {
    /// Whether this candidate leads, judging by the local clock and the renewals so far. False as soon as the session's deadline
    /// has passed. Sends no request.
    pub fn is_leader(&self) -> bool {
        self.current.borrow().as_ref().is_some_and(Grant::is_held)
    }

    /// Returns the leadership for fenced writes, or `None` while this candidate does not lead.
    pub fn leadership(&self) -> Option<Grant> {
        self.current.borrow().clone().filter(Grant::is_held)
    }

    /// Returns a receiver of the leadership, which is `None` while this candidate does not lead. It closes when the session ends.
    pub fn changes(&self) -> watch::Receiver<Option<Grant>> {
        self.current.clone()
    }

    /// Resigns or leaves the queue, and waits until that is done or the session has ended.
    ///
    /// Dropping the future doesn't stop this.
    pub async fn close(self) {
        drop(self.stop);
        let _ = self.task.await;
    }
}

async fn run_latch(
    election: Election,
    value: Bytes,
    current: watch::Sender<Option<Grant>>,
    mut stopped: oneshot::Receiver<()>,
) {
    let mut backoff = Backoff::new();
    loop {
        let (over, withdrawn) = oneshot::channel();
        let campaign = tokio::select! {
            biased;
            _ = &mut stopped => {
                select(withdrawn, election.session.lost()).await;
                return;
            }
            campaign = election.campaign(&value).over(over) => campaign,
        };
        let mut leadership = match campaign {
            Ok(leadership) => leadership,
            Err(Error::Lost(LossReason::Removed)) => continue,
            Err(Error::Lost(_) | Error::Invalid(_)) => return,
            Err(error) => {
                tracing::warn!(name = %election.name, "retrying campaign: {error}");
                backoff.pause().await;
                continue;
            }
        };
        backoff = Backoff::new();
        let term = async {
            loop {
                current.send_replace(Some(leadership.grant().clone()));
                leadership.lost().await;
                current.send_replace(None);
                // In a shutdown, work that began after `is_leader` may still be running.
                leadership.ended().await;
                if !leadership.is_suspended() || leadership.resume().await.is_err() {
                    break;
                }
            }
        };
        let is_over = tokio::select! {
            biased;
            _ = &mut stopped => true,
            () = term => false,
        };
        if is_over {
            current.send_replace(None);
            let _ = leadership.resign().await;
            return;
        }
        if leadership.ended().now() == Some(LossReason::MaxHold) {
            // Dropping the guard now would take the margin from work that is still stopping.
            leadership.hold.ended().await;
        }
    }
}

/// The guard of a leadership. Dropping it resigns in the background; [`resign`](Self::resign) also waits for that. It
/// dereferences to [`Grant`].
#[derive(Debug)]
#[must_use = "the leader resigns immediately when this is dropped"]
pub struct Leadership {
    hold: Hold,
}

impl From<Hold> for Leadership {
    fn from(hold: Hold) -> Self {
        Self { hold }
    }
}

impl Deref for Leadership {
    type Target = Grant;

    fn deref(&self) -> &Grant {
        &self.hold.grant
    }
}

impl Leadership {
    resume_method!();

    /// Returns the fencing token of this leadership.
    pub fn term(&self) -> Token {
        self.token()
    }

    /// Returns a handle to the leadership that can be shared but cannot resign.
    pub fn grant(&self) -> &Grant {
        &self.hold.grant
    }

    /// Publishes a new value to observers. Returns the revision.
    ///
    /// If the future is dropped early, the outcome is unknown.
    ///
    /// # Errors
    /// [`Error::Stale`] or [`Error::Lost`] if this candidate no longer leads, in which case nothing was written.
    /// [`Error::Client`], whose outcome may be unknown.
    pub async fn proclaim(&self, value: impl AsRef<[u8]>) -> Result<i64, Error> {
        self.set_value(value).await
    }

    /// Resigns and returns a revision at which the key was gone. Retries until the outcome is known or the session ends.
    ///
    /// Dropping the future doesn't stop this.
    ///
    /// # Errors
    /// [`Error::Lost`] if the leadership had already ended, or if the session is lost or suspended
    /// before the response arrives. The release then continues in the background.
    pub async fn resign(self) -> Result<i64, Error> {
        self.hold.release().await
    }
}
