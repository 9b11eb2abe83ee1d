//! Atomic counters, and sequences of unique IDs.

use std::ops::Range;
use std::sync::Arc;

use baton_client::{Get, Txn};
use baton_recipes_core::counter::{self, CounterError};
use baton_recipes_core::txn::or_get;
use bytes::Bytes;
use tokio::sync::Mutex;

use crate::dedup::{Lanes, Once};
use crate::name::check_segment;
use crate::response::pairs;
use crate::task::run_detached;
use crate::{Error, Session};

/// A number that many can change. Every addition counts exactly once, whatever happens to requests and answers.
///
/// Cheap to clone; clones share everything.
#[derive(Clone, Debug)]
pub struct Counter {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    session: Session,
    key: Bytes,
    /// Serializes this process's additions, so that only other processes can cause a conflict.
    turn: Mutex<()>,
    lanes: Lanes,
}

impl Session {
    /// Returns the counter with this name, which is 0 until somebody adds to it.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the name is empty or contains a `/`.
    pub fn counter(&self, name: impl AsRef<str>) -> Result<Counter, Error> {
        check_segment("counter's name", name.as_ref())?;
        Ok(Counter {
            inner: Arc::new(Inner {
                session: self.clone(),
                key: counter::key(name.as_ref()),
                turn: Mutex::new(()),
                lanes: Lanes::default(),
            }),
        })
    }

    /// Returns the sequence with this name. It takes `block` ids at a time from the server, so that only one in so many
    /// costs a request. With 1, ids grow in the order in which they are given out, by whatever process. With more, each
    /// process has its own blocks, and the rest of a block is lost with it.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the name is empty or contains a `/`, or `block` is 0.
    pub fn sequence(&self, name: impl AsRef<str>, block: u32) -> Result<Sequence, Error> {
        if block == 0 {
            return Err(Error::Invalid(
                "a sequence cannot take 0 ids at a time: let it take one or more".to_owned(),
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
    /// The number now.
    ///
    /// # Errors
    /// [`Error::Client`] if there is no answer.
    pub async fn get(&self) -> Result<i64, Error> {
        let response = self
            .inner
            .session
            .client()
            .get(Get::key(&self.inner.key))
            .await?;
        counter::value(response.kvs.first()).map_err(|error| self.inner.invalid(error, 0))
    }

    /// Adds `much` to the counter and returns the sum. Used for IDs, the call reserves the range `sum - much..sum`, which
    /// excludes the sum. A [`Sequence`], `batonctl counter add` and `/v1/counter` reserve by the same rule.
    ///
    /// Once polled, this is carried out by a task: if you drop the future, it may or may not be added.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the number would become too large; [`Error::Lost`] if the session had ended;
    /// [`Error::Client`] if the server refuses, or with an unknown outcome if the session ended before there was an
    /// answer.
    pub async fn add(&self, much: i64) -> Result<i64, Error> {
        let inner = self.inner.clone();
        run_detached(async move { inner.add(much).await }).await
    }
}

impl Inner {
    fn invalid(&self, error: CounterError, delta: i64) -> Error {
        Error::Invalid(match error {
            CounterError::NotAnInteger(value) => format!(
                "the key {:?} of a counter has no number but {:?}: somebody else wrote it",
                String::from_utf8_lossy(&self.key),
                String::from_utf8_lossy(&value)
            ),
            CounterError::Overflow => format!("adding {delta} makes the counter overflow"),
        })
    }

    async fn add(&self, much: i64) -> Result<i64, Error> {
        let _turn = self.turn.lock().await;
        let session = self.session.shared();
        let read = || session.client.get(Get::key(&self.key));
        let response = session.until_answered("to read a counter", read).await?;
        let mut found = response.kvs.into_iter().next();
        loop {
            let added = counter::add(&self.key, found.as_ref(), much);
            let (sum, request) = added.map_err(|error| self.invalid(error, much))?;
            let txn = Txn {
                request: or_get(request, &self.key),
            };
            match self.lanes.run(session, txn, false).await? {
                Once::Done(_) => return Ok(sum),
                Once::NotDone(response) => found = pairs(&response, 0).first().cloned(),
            }
        }
    }
}

/// Gives out ids that nobody else gets: 0, 1, 2 and so on.
///
/// Cheap to clone; clones share everything.
#[derive(Clone, Debug)]
pub struct Sequence {
    counter: Counter,
    block: u32,
    rest: Arc<Mutex<Range<i64>>>,
}

impl Sequence {
    /// The next id.
    ///
    /// You can drop the future at any time; an id, or a block of them, may be left out then.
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
