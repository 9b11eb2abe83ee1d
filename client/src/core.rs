//! The request loop: picks an endpoint, sends, classifies a failure and retries.

use std::sync::Arc;
use std::time::Duration;

use http::HeaderValue;
use tokio::time::Instant;
use tonic::{Response, Status};

use crate::connection::{Connection, Dialer, Raw};
use crate::endpoints::{Endpoint, Endpoints, backoff};
use crate::error::reason;
use crate::floor::Floor;
use crate::incarnation::Incarnation;
use crate::lane::Lane;
use crate::retry::{self, Effect, Failure, Next};
use crate::token::{Token, TokenError};
use crate::{Error, Options, Refusal};

/// Maximum number of token refreshes for one request before the auth error is returned.
const MAX_REAUTHENTICATIONS: u32 = 3;

/// How long a request waits for a new connection before it tries the next endpoint.
const FAILOVER_DELAY: Duration = Duration::from_millis(1500);

/// Sends one request through a client: `call!(client, policy, Service.method(request))`.
macro_rules! call {
    ($client:expr, $policy:expr, $service:ident.$method:ident($request:expr)) => {{
        let request = $request;
        let send = |via| {
            let request = request.clone();
            let mut service = $service::new(via).max_decoding_message_size(usize::MAX);
            async move { service.$method(request).await }
        };
        let result = $client.shared.core.call($policy, send).await;
        result.map_err(|error| $client.add_context(error))
    }};
}
pub(crate) use call;

/// The retry and timeout policy of a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RequestPolicy {
    pub(crate) effect: Effect,
    /// Whether a member without a leader should reject the request immediately, so that the client fails over.
    pub(crate) require_leader: bool,
    /// Whether the request may be sent only to a cluster that has met the [`Floor`].
    pub(crate) needs_floor: bool,
    /// Timeout for all attempts together. With `None`, for blocking and long-running requests, the call times out only if no
    /// endpoint accepts it for `request_timeout`.
    pub(crate) limit: Option<Duration>,
}

/// State shared by a client's clones and its watch and renewal tasks.
pub(crate) struct Core {
    pub(crate) endpoints: Arc<Endpoints>,
    pub(crate) lane: Lane,
    pub(crate) options: Arc<Options>,
    pub(crate) dialer: Arc<Dialer>,
    pub(crate) token: Token,
    pub(crate) incarnation: Incarnation,
    pub(crate) floor: Floor,
}

impl Drop for Core {
    fn drop(&mut self) {
        self.endpoints.close(&self.lane);
    }
}

impl Core {
    /// Returns the state of a client that shares only options, dialer and runtime with this one.
    pub(crate) fn separate(&self, endpoints: Endpoints, token: Token) -> Self {
        Self {
            endpoints: Arc::new(endpoints),
            lane: self.lane.clone(),
            options: self.options.clone(),
            dialer: self.dialer.clone(),
            token,
            incarnation: Incarnation::default(),
            floor: Floor::default(),
        }
    }

    /// Returns the state of the same client in another lane.
    pub(crate) fn in_lane(&self, lane: Lane) -> Self {
        Self {
            endpoints: self.endpoints.clone(),
            lane,
            options: self.options.clone(),
            dialer: self.dialer.clone(),
            token: self.token.for_another_lane(),
            incarnation: self.incarnation.clone(),
            floor: self.floor.for_another_lane(),
        }
    }

    /// Sends a request, and retries until it succeeds, a retry is unsafe or pointless, or the timeout elapses.
    pub(crate) async fn call<T, F, Fut>(&self, policy: RequestPolicy, send: F) -> Result<T, Error>
    where
        F: Fn(Raw) -> Fut,
        Fut: Future<Output = Result<Response<T>, Status>>,
    {
        let policy = match policy.needs_floor && !self.floor.is_met() {
            true => self.check_floor(policy).await?,
            false => policy,
        };
        let started = Instant::now();
        let deadline = policy.limit.map(|limit| started + limit);
        // The last time an endpoint was processing the request.
        let mut taken = started;
        let mut read_timeout = self.options.attempt_timeout;
        let mut reauthentications = 0;
        let mut times_shed = 0;
        // Set if an earlier attempt of an idempotent request may have taken effect.
        let mut unknown_outcome = None;
        loop {
            let reach_until = deadline.unwrap_or(taken + self.options.request_timeout);
            let connected = self.connected(policy.require_leader);
            let connected = within(Some(reach_until), connected).await;
            let Some(connected) = connected else {
                return Err(self.timeout_error(started, unknown_outcome));
            };
            let (endpoint, via) = connected?;
            let (token, peer) = (via.token.clone(), via.connection.peer);
            let has_alternative =
                || self.endpoints.count() > 1 || peer.is_some_and(|peer| peer.has_alternative);
            let attempt_deadline = match policy.effect {
                // Limit this attempt, because another member may respond sooner.
                Effect::Read if has_alternative() && policy.limit.is_some() => {
                    let until = Instant::now() + read_timeout;
                    read_timeout = self.next_attempt_timeout(read_timeout);
                    Some(deadline.map_or(until, |deadline| deadline.min(until)))
                }
                Effect::Read | Effect::Idempotent | Effect::Change => deadline,
            };
            let sent = Instant::now();
            let status = match within(attempt_deadline, send(via)).await {
                Some(Ok(response)) => {
                    endpoint.record_response();
                    self.endpoints.prefer(&endpoint);
                    return Ok(response.into_inner());
                }
                Some(Err(status)) => status,
                None => {
                    let why = format!("{}: request timed out", endpoint.address);
                    endpoint.timed_out(peer, why.clone());
                    match policy.effect {
                        Effect::Read => continue,
                        Effect::Idempotent | Effect::Change => {
                            return Err(Error::Unknown { reason: why });
                        }
                    }
                }
            };
            if sent.elapsed() >= self.options.attempt_timeout {
                taken = Instant::now();
            }
            let failure = retry::classify(&status);
            let text = || format!("{}: {}", endpoint.address, status.message());
            match retry::next(policy.effect, failure) {
                Next::Refuse => {
                    endpoint.record_response();
                    self.endpoints.prefer(&endpoint);
                    return Err(refused(&status, unknown_outcome));
                }
                Next::Reauthenticate => {
                    reauthentications += 1;
                    if reauthentications > MAX_REAUTHENTICATIONS || !self.token.is_wanted() {
                        return Err(refused(&status, unknown_outcome));
                    }
                    self.token.rejected(token.as_ref());
                }
                Next::Retry
                    if failure == Failure::NotDone && self.is_only_endpoint_a_learner(&status) =>
                {
                    return Err(refused(&status, unknown_outcome));
                }
                // Only this request backs off. The client's releases and renewals must not wait with it.
                Next::Retry if retry::is_shed(&status) => {
                    // Baton's clients stay, because their handshakes would add to the load. A member
                    // of etcd sheds requests because it lags behind the others.
                    if reason(&status).is_none() {
                        self.endpoints.overloaded(&endpoint, text());
                    }
                    let pause = tokio::time::sleep(backoff(times_shed));
                    times_shed += 1;
                    let until = deadline.unwrap_or(taken + self.options.request_timeout);
                    if within(Some(until), pause).await.is_none() {
                        return Err(match Refusal::from(&status).is_rate_limited() {
                            true => refused(&status, unknown_outcome),
                            false => self.timeout_error(started, unknown_outcome),
                        });
                    }
                }
                Next::Retry => {
                    if failure == Failure::Unknown && policy.effect == Effect::Idempotent {
                        unknown_outcome = Some(text());
                    }
                    endpoint.failed(peer, text());
                }
                Next::GiveUp => {
                    endpoint.failed(peer, text());
                    return Err(Error::Unknown { reason: text() });
                }
            }
        }
    }

    /// Returns the timeout for the next attempt: twice `timeout`, but growing no further than `request_timeout`.
    fn next_attempt_timeout(&self, timeout: Duration) -> Duration {
        let max = timeout.max(self.options.request_timeout);
        timeout.saturating_mul(2).min(max)
    }

    /// Whether retrying is pointless because the only endpoint is a learner.
    fn is_only_endpoint_a_learner(&self, status: &Status) -> bool {
        self.endpoints.count() == 1 && Refusal::from(status).is_from_learner()
    }

    /// Waits for a connected endpoint and an auth token. Fails only if the server rejects the credentials. Cancel safe.
    pub(crate) async fn connected(
        &self,
        require_leader: bool,
    ) -> Result<(Arc<Endpoint>, Raw), Error> {
        let mut login_timeout = self.options.attempt_timeout;
        loop {
            let endpoint = self.endpoints.chosen().await;
            let connection = match self.connection(&endpoint).await {
                Ok(connection) => connection,
                Err(why) => {
                    endpoint.failed(None, why);
                    continue;
                }
            };
            let sent = Instant::now();
            match self.token_for(&connection, login_timeout).await {
                Ok(token) => {
                    let via = Raw {
                        connection,
                        token,
                        require_leader,
                    };
                    return Ok((endpoint, via));
                }
                Err(TokenError::Refused(refusal)) => return Err(Error::Refused(refusal)),
                Err(TokenError::Unavailable(why)) => {
                    // A busy server may need longer than one attempt to hash the password, every time.
                    if sent.elapsed() >= login_timeout {
                        login_timeout = self.next_attempt_timeout(login_timeout);
                    }
                    endpoint.failed(connection.peer, format!("{}: {why}", endpoint.address));
                }
            }
        }
    }

    /// Waits for a connection, but only briefly if another endpoint might do better. The attempt continues in the background, so a
    /// slow endpoint is ready when its turn comes again.
    async fn connection(&self, endpoint: &Endpoint) -> Result<Connection, String> {
        if self.endpoints.count() == 1 || endpoint.is_failing() {
            return endpoint.connection(&self.lane).await;
        }
        let connected = tokio::time::timeout(FAILOVER_DELAY, endpoint.connection(&self.lane)).await;
        connected
            .unwrap_or_else(|_| Err(self.dialer.timeout_error(&endpoint.address, FAILOVER_DELAY)))
    }

    pub(crate) async fn token_for(
        &self,
        connection: &Connection,
        timeout: Duration,
    ) -> Result<Option<HeaderValue>, TokenError> {
        let via = Raw {
            connection: connection.clone(),
            token: None,
            require_leader: false,
        };
        self.token.get(via, timeout, &self.lane).await
    }

    fn timeout_error(&self, started: Instant, unknown_outcome: Option<String>) -> Error {
        match unknown_outcome {
            Some(reason) => Error::Unknown { reason },
            None => self.unavailable(started.elapsed()),
        }
    }

    /// Builds the error for a request that no endpoint served within `waited`.
    pub(crate) fn unavailable(&self, waited: Duration) -> Error {
        Error::Unavailable {
            waited,
            last: self.endpoints.failures(),
        }
    }
}

/// Converts a rejection into an error. The outcome is unknown if an earlier attempt may have taken effect.
fn refused(status: &Status, unknown_outcome: Option<String>) -> Error {
    let refusal = Refusal::from(status);
    match unknown_outcome {
        // Any key from an earlier attempt was deleted with the lease.
        Some(_) if refusal.is_lease_not_found() || refusal.is_session_expired() => refusal.into(),
        Some(reason) => Error::Unknown {
            reason: format!("{reason}; the retry was rejected: {refusal}"),
        },
        None => refusal.into(),
    }
}

/// Returns the future's output, or `None` if the deadline passes first.
async fn within<T>(deadline: Option<Instant>, future: impl Future<Output = T>) -> Option<T> {
    match deadline {
        Some(deadline) => tokio::time::timeout_at(deadline, future).await.ok(),
        None => Some(future.await),
    }
}
