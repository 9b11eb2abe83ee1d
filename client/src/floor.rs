//! The one question that a client asks its cluster: is it etcd, or a Baton that is new enough?

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use baton_proto::v1;
use futures_util::future::BoxFuture;
use tokio::time::Instant;
use tonic::Code;

use crate::core::{Core, RequestPolicy};
use crate::jobs::service;
use crate::retry::Effect;
use crate::{Client, Error, Refusal};

/// The oldest cluster that this client supports. An older member would ignore unknown fields.
const FLOOR_LEVEL: u32 = 22;
const FLOOR_RELEASE: &str = "0.2.0";

/// How long a cluster is assumed to be etcd, which Baton can replace at the same address.
const ETCD_RECHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Cached result of `GetCapabilities`. Errors are not cached, so a client survives an upgrade.
#[derive(Default)]
pub(crate) struct Floor {
    is_met: Arc<AtomicBool>,
    /// Locked during the request, so that concurrent first calls share its result.
    is_etcd_until: tokio::sync::Mutex<Option<Instant>>,
}

impl Floor {
    pub(crate) fn for_another_lane(&self) -> Self {
        Self {
            is_met: self.is_met.clone(),
            ..Self::default()
        }
    }

    pub(crate) fn is_met(&self) -> bool {
        self.is_met.load(Ordering::Relaxed)
    }
}

impl Client {
    /// Returns whether the server is Baton, and not etcd or etcd's gRPC proxy. The client asks the
    /// server for its capabilities, and caches the result.
    ///
    /// # Errors
    /// A refusal that [is unimplemented](Refusal::is_unimplemented) if the cluster runs a release
    /// of Baton that is too old for this client. Otherwise see [`Error`].
    pub async fn is_baton(&self) -> Result<bool, Error> {
        let core = &self.shared.core;
        Ok(core.floor.is_met() || core.is_baton().await?)
    }

    /// Returns whether this client can use the job queue, counter and shard RPCs of `baton.v1`: the
    /// server [is Baton](Self::is_baton), and the client has no namespace.
    ///
    /// # Errors
    /// See [`is_baton`](Self::is_baton).
    pub async fn has_baton_api(&self) -> Result<bool, Error> {
        Ok(!self.is_namespaced() && self.is_baton().await?)
    }
}

impl Core {
    /// Fails unless the cluster is a Baton at or above the floor. Returns `policy` with the part of
    /// `request_timeout` that is left.
    pub(crate) async fn check_floor(&self, policy: RequestPolicy) -> Result<RequestPolicy, Error> {
        let started = Instant::now();
        if !self.is_baton().await? {
            let why = "this call needs Baton, but the server is etcd or etcd's gRPC proxy";
            return Err(unsupported(why.to_owned()));
        }
        let limit = policy.limit.map(|it| it.min(self.time_left(started)));
        Ok(RequestPolicy { limit, ..policy })
    }

    /// Boxed, because [`Core::call`] recurses through it, and to keep the callers' futures small.
    fn is_baton(&self) -> BoxFuture<'_, Result<bool, Error>> {
        Box::pin(async move {
            let started = Instant::now();
            let mut is_etcd_until = self.floor.is_etcd_until.lock().await;
            if self.floor.is_met() {
                return Ok(true);
            }
            if is_etcd_until.is_some_and(|until| Instant::now() < until) {
                return Ok(false);
            }
            let policy = RequestPolicy {
                effect: Effect::Read,
                require_leader: true,
                needs_floor: false,
                limit: Some(self.time_left(started)),
            };
            let request = v1::GetCapabilitiesRequest {};
            let send = |via| async move { service(via).get_capabilities(request).await };
            match self.call(policy, send).await {
                Ok(found) if found.feature_level < FLOOR_LEVEL => Err(too_old(&found)),
                Ok(_) => {
                    self.floor.is_met.store(true, Ordering::Relaxed);
                    Ok(true)
                }
                Err(Error::Refused(refusal)) if refusal.is_unimplemented() => {
                    *is_etcd_until = Some(Instant::now() + ETCD_RECHECK_INTERVAL);
                    Ok(false)
                }
                // The reported time includes the wait for another call's request.
                Err(Error::Unavailable { .. }) => Err(self.unavailable(started.elapsed())),
                Err(error) => Err(error),
            }
        })
    }

    fn time_left(&self, started: Instant) -> Duration {
        let timeout = self.options.request_timeout;
        timeout.saturating_sub(started.elapsed())
    }
}

fn too_old(capabilities: &v1::Capabilities) -> Error {
    let release = match capabilities.cluster_version.is_empty() {
        true => &capabilities.version,
        false => &capabilities.cluster_version,
    };
    unsupported(format!(
        "this client needs Baton {FLOOR_RELEASE} or later, but the cluster runs {release}: upgrade \
         all members first"
    ))
}

fn unsupported(message: String) -> Error {
    Refusal::new(Code::Unimplemented, message).into()
}
