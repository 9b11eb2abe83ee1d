//! Live configuration: the keys under a prefix, deserialized into one value that is replaced atomically.

mod last_good;
mod values;

use std::collections::BTreeMap;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::Arc;

use baton_client::Client;
use baton_recipes_core::config::setting;
use serde::de::DeserializeOwned;
use tokio::sync::watch;

use crate::freshness::Freshness;
use crate::resource::{Resource, client_for};
use crate::retry::Backoff;
use crate::task::{Task, panic_message};
use crate::{Cache, Error, Snapshot};
use last_good::LastGood;

/// A live configuration: the keys under a prefix, deserialized into `T` and kept current by a watch.
///
/// Each key maps to a field. With the prefix `config/mail/`, the key `config/mail/workers` is the field `workers`, and
/// `config/mail/smtp/host` is the nested field `smtp.host`. Numbers, booleans and strings are stored as plain text; lists and
/// structs are stored as JSON.
///
/// Keys that change in one transaction take effect atomically. A configuration that fails deserialization or
/// [validation](ConfigBuilder::check) is never applied: the last good one stays in use, and [`fault`](Self::fault) returns the
/// error.
///
/// Created by [`Baton::config`](crate::Baton::config). Cheap to clone.
pub struct Config<T> {
    state: watch::Receiver<State<T>>,
    /// Generation of the last value that [`changed`](Self::changed) returned, or of the initial value.
    seen: u64,
    _task: Arc<Task>,
}

struct State<T> {
    value: Arc<T>,
    /// The raw form of `value`.
    texts: Texts,
    revision: i64,
    /// Number of values applied after the initial one. Revisions cannot serve, because they repeat after a cluster reset.
    generation: u64,
    fault: Option<Error>,
    /// The flag of the cache, once the cache is open.
    freshness: Option<Freshness>,
}

/// Raw values by key, with the prefix stripped.
type Texts = BTreeMap<String, String>;

type Check<T> = Box<dyn Fn(&T) -> Result<(), String> + Send + Sync>;

/// Options for opening a configuration.
#[must_use]
pub struct ConfigBuilder<T> {
    client: Client,
    source: Source<T>,
}

struct Source<T> {
    prefix: String,
    check: Option<Check<T>>,
    last_good: Option<LastGood>,
}

impl<T> fmt::Debug for ConfigBuilder<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConfigBuilder")
            .field("prefix", &self.source.prefix)
            .finish_non_exhaustive()
    }
}

impl<T: fmt::Debug> fmt::Debug for Config<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = self.state.borrow();
        f.debug_struct("Config")
            .field("value", &state.value)
            .field("revision", &state.revision)
            .field("fault", &state.fault)
            .finish_non_exhaustive()
    }
}

impl<T> Clone for Config<T> {
    fn clone(&self) -> Self {
        Self {
            state: self.state.clone(),
            seen: self.seen,
            _task: self._task.clone(),
        }
    }
}

impl<T> ConfigBuilder<T> {
    pub(crate) fn new(client: &Client, prefix: impl Into<String>) -> Self {
        let prefix = prefix.into();
        let resource = Resource::config(&prefix);
        Self {
            client: resource.map_or_else(|| client.clone(), |it| client_for(client, it)),
            source: Source {
                prefix,
                check: None,
                last_good: None,
            },
        }
    }

    /// Sets a validator. A configuration for which it returns an error is rejected, and the error is logged and reported by
    /// [`Config::fault`]. Once the configuration is open, a panic counts as an error.
    pub fn check<E: fmt::Display>(
        mut self,
        check: impl Fn(&T) -> Result<(), E> + Send + Sync + 'static,
    ) -> Self {
        self.source.check = Some(Box::new(move |value| {
            check(value).map_err(|error| error.to_string())
        }));
        self
    }

    /// Saves the last good configuration in this file, which only its owner can read. A process falls back to the file if, at
    /// startup, no server is reachable or the stored configuration is invalid. Each process needs its own file.
    pub fn last_good(mut self, path: impl Into<PathBuf>) -> Self {
        self.source.last_good = Some(LastGood::new(path.into()));
        self
    }
}

impl<T: DeserializeOwned + Send + Sync + 'static> ConfigBuilder<T> {
    /// Loads the configuration and watches for changes. If loading fails, falls back to the [last good copy](Self::last_good),
    /// provided that it exists and is valid. [`Config::fault`] then returns the error until a valid configuration is loaded.
    ///
    /// # Errors
    /// [`Error::Config`] if the configuration is invalid, with the offending key or the validator's message. [`Error::Client`] if
    /// the read fails. Once open, a configuration never fails.
    pub async fn open(self) -> Result<Config<T>, Error> {
        let Self { client, source } = self;
        let cache = Cache::open(&client, &source.prefix).await;
        let mut state = match source.first(cache.as_ref()).await {
            Ok(good) => good,
            Err(fault) => {
                let good = match &source.last_good {
                    Some(copy) => copy.read().await,
                    None => None,
                };
                let good = good.and_then(|(revision, texts)| {
                    let value = source.value(&texts).ok()?;
                    Some((texts, value, revision))
                });
                let Some((texts, value, revision)) = good else {
                    return Err(fault);
                };
                tracing::warn!(
                    prefix = source.prefix,
                    "starting with the last good configuration: {fault}"
                );
                let fault = Some(fault);
                let value = Arc::new(value);
                State {
                    value,
                    texts,
                    revision,
                    generation: 0,
                    fault,
                    freshness: None,
                }
            }
        };
        let seen = state.generation;
        let cache = cache.ok();
        state.freshness = cache.as_ref().map(|cache| cache.freshness().clone());
        let (sender, state) = watch::channel(state);
        let source = Arc::new(source);
        let follow = move || {
            source
                .clone()
                .follow(client.clone(), cache.clone(), sender.clone())
        };
        let task = Task::supervise("configuration", follow(), follow);
        Ok(Config {
            state,
            seen,
            _task: Arc::new(task),
        })
    }
}

impl<T> Config<T> {
    /// Returns the current configuration. Sends no request. Call this once per unit of work, so that the work sees consistent
    /// values.
    pub fn get(&self) -> Arc<T> {
        self.state.borrow().value.clone()
    }

    /// Returns the revision of the configuration in use.
    pub fn revision(&self) -> i64 {
        self.state.borrow().revision
    }

    /// Returns the reason why the latest stored configuration is not in use, or `None` if it is.
    pub fn fault(&self) -> Option<Error> {
        self.state.borrow().fault.clone()
    }

    /// Returns whether the configuration's watch is up. From a detected disconnect until the reload, [`get`](Self::get) may return
    /// a stale value. [`fault`](Self::fault) reports an invalid configuration.
    pub fn is_current(&self) -> bool {
        let state = self.state.borrow();
        state.freshness.as_ref().is_some_and(Freshness::is_current)
    }

    /// Waits for a new configuration and returns it. Returns immediately if one was applied since the last call, or since
    /// opening. A clone inherits the last configuration that its original has seen.
    ///
    /// Cancel safe.
    pub async fn changed(&mut self) -> Arc<T> {
        let seen = self.seen;
        if let Ok(state) = self.state.wait_for(|state| state.generation != seen).await {
            self.seen = state.generation;
            return state.value.clone();
        }
        // The sender is dropped only if the runtime is shutting down.
        std::future::pending().await
    }
}

impl<T: DeserializeOwned> Source<T> {
    /// Deserializes and validates a configuration.
    ///
    /// # Errors
    /// [`Error::Config`] if either step fails.
    fn value(&self, texts: &Texts) -> Result<T, Error> {
        let bad = |why: String| Error::Config(format!("{}: {why}", self.prefix));
        let value = values::read(texts)
            .map_err(|fault| Error::Config(format!("{}{fault}", self.prefix)))?;
        if let Some(check) = &self.check {
            check(&value).map_err(bad)?;
        }
        Ok(value)
    }

    /// Like [`value`](Self::value), but a panic rejects the configuration, because a restart would only repeat the panic.
    fn value_or_fault(&self, texts: &Texts) -> Result<T, Error> {
        catch_unwind(AssertUnwindSafe(|| self.value(texts))).unwrap_or_else(|panic| {
            let (prefix, why) = (&self.prefix, panic_message(&*panic));
            Err(Error::Config(format!(
                "{prefix}: validation panicked: {why}"
            )))
        })
    }

    fn texts(&self, snapshot: Snapshot) -> Result<Texts, Error> {
        let pairs = snapshot
            .pairs
            .iter()
            .map(|pair| match setting(&self.prefix, pair) {
                Some((name, value)) => Ok((name.to_owned(), value.to_owned())),
                None => Err(Error::Config(format!(
                    "{}: not valid UTF-8",
                    String::from_utf8_lossy(&pair.key)
                ))),
            });
        pairs.collect()
    }

    async fn first(&self, cache: Result<&Cache, &baton_client::Error>) -> Result<State<T>, Error> {
        let snapshot = cache.map_err(Clone::clone)?.snapshot();
        let revision = snapshot.revision;
        let texts = self.texts(snapshot)?;
        let value = Arc::new(self.value(&texts)?);
        self.save_last_good(revision, &texts).await;
        let fault = None;
        Ok(State {
            value,
            texts,
            revision,
            generation: 0,
            fault,
            freshness: None,
        })
    }

    async fn save_last_good(&self, revision: i64, texts: &Texts) {
        if let Some(copy) = &self.last_good {
            copy.write(revision, texts).await;
        }
    }

    async fn follow(
        self: Arc<Self>,
        client: Client,
        cache: Option<Cache>,
        state: watch::Sender<State<T>>,
    ) {
        let mut backoff = Backoff::new();
        let cache = match cache {
            Some(cache) => cache,
            None => loop {
                backoff.pause().await;
                if let Ok(cache) = Cache::open(&client, &self.prefix).await {
                    break cache;
                }
            },
        };
        state.send_modify(|state| state.freshness = Some(cache.freshness().clone()));
        let mut changes = cache.changes();
        loop {
            changes.next().await;
            let snapshot = cache.snapshot();
            let revision = snapshot.revision;
            let texts = match self.texts(snapshot) {
                Ok(texts) if texts == state.borrow().texts => {
                    state.send_modify(|state| state.fault = None);
                    continue;
                }
                texts => texts,
            };
            let new = texts.and_then(|texts| Ok((self.value_or_fault(&texts)?, texts)));
            match new {
                Ok((value, texts)) => {
                    tracing::info!(
                        prefix = self.prefix,
                        revision,
                        "applied a new configuration"
                    );
                    let mut value = Arc::new(value);
                    state.send_modify(|state| {
                        // The previous value is dropped outside the lock, because its destructor is the application's code.
                        std::mem::swap(&mut state.value, &mut value);
                        state.texts.clone_from(&texts);
                        state.revision = revision;
                        state.generation += 1;
                        state.fault = None;
                    });
                    self.save_last_good(revision, &texts).await;
                }
                Err(fault) => {
                    tracing::warn!(revision, "keeping the previous configuration: {fault}");
                    state.send_modify(|state| state.fault = Some(fault));
                }
            }
        }
    }
}
