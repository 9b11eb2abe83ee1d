//! Atomic counters, and sequences of unique IDs.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use baton_client::{Code, Error as ClientError, Get, Outcome, RequestId, Txn, v1};
use baton_recipes_core::counter::{self, CounterError};
use baton_recipes_core::txn::or_get;
use baton_recipes_core::txn::response::pairs;
use bytes::Bytes;
use parking_lot::Mutex as Lock;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until};

use crate::contention::Contention;
use crate::dedup::{Lanes, TxnOutcome};
use crate::name::check_segment;
use crate::resource::{Recipe, Resource, client_for, explain};
use crate::session::Shared;
use crate::task::run_detached;
use crate::{Baton, Error};

/// How long an addition with an unknown outcome is retried. A busy cluster may forget its request ID after a minute, and would then
/// apply a retry again.
const RETRY_WINDOW: Duration = Duration::from_secs(50);

/// A distributed atomic counter. Each addition is applied exactly once, even if requests or responses are lost.
///
/// Cheap to clone; clones share their state.
#[derive(Clone, Debug)]
pub struct Counter {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    baton: Baton,
    name: String,
    key: Bytes,
    /// Serializes this process's compare-and-swaps, so that only other processes can cause a conflict.
    turn: Mutex<()>,
    lanes: Lanes,
}

impl Baton {
    /// Returns the counter with this name. A new counter starts at 0.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the name is empty or contains a `/`.
    pub fn counter(&self, name: impl AsRef<str>) -> Result<Counter, Error> {
        check_segment("counter name", name.as_ref())?;
        Ok(Counter {
            inner: Arc::new(Inner {
                baton: self.clone(),
                name: name.as_ref().to_owned(),
                key: counter::key(name.as_ref()),
                turn: Mutex::new(()),
                lanes: Lanes::default(),
            }),
        })
    }

    /// Returns the sequence with this name, which reserves `block` IDs from the server at a time. With a block size of 1, IDs
    /// increase monotonically across all processes. Larger blocks save requests, but IDs are then ordered only within a process,
    /// and the unused rest of a block is lost when the process exits.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the name is empty or contains a `/`, or `block` is 0.
    pub fn sequence(&self, name: impl AsRef<str>, block: u32) -> Result<Sequence, Error> {
        if block == 0 {
            return Err(Error::Invalid(
                "sequence batch size must be at least 1, got 0".to_owned(),
            ));
        }
        Ok(Sequence {
            counter: self.counter(name)?,
            block,
            rest: Arc::default(),
        })
    }
}

impl Counter {
    /// Returns the current value.
    ///
    /// # Errors
    /// [`Error::Client`] if there is no response, [`Error::Invalid`] if the counter's key holds a non-integer value.
    pub async fn get(&self) -> Result<i64, Error> {
        let client = client_for(self.inner.baton.client(), self.resource());
        let response = client.get(Get::key(&self.inner.key)).await?;
        counter::value(response.kvs.first()).map_err(|error| self.inner.invalid(error))
    }

    /// Adds `much` to the counter and returns the new value, `sum`. For ID allocation, the call reserves the half-open range
    /// `sum - much..sum`. A [`Sequence`], `batonctl counter add` and `/v1/counter` reserve by the same rule.
    ///
    /// Once polled, the addition runs in a task: if you drop the future, it may or may not be applied.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the counter would overflow or holds a non-integer value; [`Error::Lost`] if the session had ended;
    /// [`Error::Client`] if the server rejects the request or, with an unknown outcome, if the session ended before a response
    /// arrived. On Baton, the outcome also stays unknown if a lost response cannot be recovered within 50 seconds.
    pub async fn add(&self, much: i64) -> Result<i64, Error> {
        let inner = self.inner.clone();
        let sum = run_detached(async move { inner.add(much).await }).await;
        sum.map_err(|error| error.naming(&self.inner.name))
            .map_err(|error| explain(error, self.inner.baton.client(), &self.resource()))
    }

    fn resource(&self) -> Resource {
        Resource::new(Recipe::Counter, &self.inner.name)
    }
}

impl Inner {
    fn invalid(&self, error: CounterError) -> Error {
        Error::Invalid(match error {
            CounterError::NotAnInteger(value) => format!(
                "counter key {:?} holds the non-integer value {:?}, written by another client",
                String::from_utf8_lossy(&self.key),
                String::from_utf8_lossy(&value)
            ),
            CounterError::Overflow(delta) => format!("adding {delta} would overflow the counter"),
        })
    }

    async fn add(&self, much: i64) -> Result<i64, Error> {
        let session = self.baton.call_session().await?;
        let session = &**session.shared();
        // The RPC treats adding 0 as a read, which would not create the key.
        if much != 0
            && session.has_baton_api().await?
            && let Some(sum) = self.add_on_server(session, much).await?
        {
            return Ok(sum);
        }
        self.compare_and_swap(session, much).await
    }

    /// Adds in one commit. Returns `None` if the call had no effect and the compare-and-swap must decide, so that the accepted names
    /// and the errors are the same on every server.
    async fn add_on_server(&self, session: &Shared, much: i64) -> Result<Option<i64>, Error> {
        let id = RequestId::random();
        let request = v1::CountRequest {
            counter: self.name.clone(),
            add: much,
        };
        // The start of the first attempt that may have taken effect.
        let in_doubt_since = Lock::new(None);
        let attempt = || async {
            let earlier = *in_doubt_since.lock();
            let since = *in_doubt_since.lock().get_or_insert_with(Instant::now);
            let result = tokio::select! {
                biased;
                () = sleep_until(since + RETRY_WINDOW) => {
                    return Err(ClientError::Invalid(format!("no response within {RETRY_WINDOW:?}")));
                }
                result = session.client.add_to_counter(&request, &id) => result,
            };
            if matches!(&result, Err(error) if error.outcome() == Outcome::NotDone) {
                *in_doubt_since.lock() = earlier;
            }
            result
        };
        match session.retry("add to counter", attempt).await {
            Ok(response) => Ok(Some(response.value)),
            Err(error) if in_doubt_since.lock().is_some() => {
                let reason = format!("the addition was sent, but not confirmed: {error}");
                Err(ClientError::Unknown { reason }.into())
            }
            Err(Error::Client(ClientError::Refused(refusal))) => match refusal.code {
                Code::OutOfRange | Code::FailedPrecondition | Code::InvalidArgument => Ok(None),
                _ => Err(ClientError::Refused(refusal).into()),
            },
            Err(error) => Err(error),
        }
    }

    async fn compare_and_swap(&self, session: &Shared, much: i64) -> Result<i64, Error> {
        let _turn = self.turn.lock().await;
        let read = || session.client.get(Get::key(&self.key));
        let mut contention = Contention::new();
        let mut found = session.retry("read counter", read).await?.kvs.pop();
        loop {
            let added = counter::add(&self.key, found.as_ref(), much);
            let (sum, request) = added.map_err(|error| self.invalid(error))?;
            let txn = Txn {
                request: or_get(request, &self.key),
            };
            match self.lanes.run(session, txn, false).await? {
                TxnOutcome::Done(_) => return Ok(sum),
                TxnOutcome::NotDone(response) => found = pairs(&response, 0).first().cloned(),
            }
            if contention.back_off().await {
                found = session.retry("read counter", read).await?.kvs.pop();
            }
        }
    }
}

/// A generator of cluster-wide unique IDs, starting at 0.
///
/// Cheap to clone; clones share the current block of IDs.
#[derive(Clone, Debug)]
pub struct Sequence {
    counter: Counter,
    block: u32,
    rest: Arc<Mutex<Range<i64>>>,
}

impl Sequence {
    /// Returns the next ID.
    ///
    /// Dropping the future early is safe, but may skip an ID or a whole block.
    ///
    /// # Errors
    /// The same as [`Counter::add`].
    pub async fn next(&self) -> Result<i64, Error> {
        let mut rest = self.rest.lock().await;
        if let Some(id) = rest.next() {
            return Ok(id);
        }
        let end = self.counter.add(self.block.into()).await?;
        let first = end - i64::from(self.block);
        *rest = first + 1..end;
        Ok(first)
    }
}
