//! One client's logins, retries, failover and failback, by the rules of docs/session-protocol.md.

use std::cell::RefCell;
use std::net::{Ipv4Addr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;

use anyhow::Result;
use bytes::BytesMut;
use rand::seq::SliceRandom;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, sleep, timeout};

use super::http::Connection;
use super::process::Process;

pub const RENEW: &str = "/v1/session/renew";
pub const WATCH: &str = "/v1/session/watch";
const LOGIN: &str = "/v3/auth/authenticate";
const PROBE: &str = "/v3/kv/range";
const STRICT: &str = "?fieldValidation=Strict";
const REQUIRE_LEADER: &str = "Grpc-Metadata-Hasleader: true\r\n";

const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(1500);
const BACKOFF_MIN: Duration = Duration::from_millis(25);
const CONGESTION_FACTOR: u32 = 20;
const CONGESTION_DELAY_MAX: Duration = Duration::from_secs(5);
const FAILBACK_DELAY: Duration = Duration::from_secs(15);

/// A period during which the client uses one endpoint.
#[derive(Clone, Copy, Default)]
pub struct Route {
    generation: u64,
    /// Position of the endpoint in the client's order.
    position: usize,
    /// When the stream may open, once the endpoint has served a call.
    pub settled: Option<Instant>,
}

/// A connection that is reused for as long as its route lasts.
#[derive(Default)]
pub struct Lane {
    pub connection: Option<Connection>,
    pub route: Route,
}

/// An error response.
#[derive(Debug, thiserror::Error)]
#[error("{reason}: {message}")]
pub struct Refusal {
    reason: String,
    message: String,
}

impl Refusal {
    pub fn parse(body: &[u8]) -> Self {
        let body: Value = serde_json::from_slice(body).unwrap_or_default();
        let error = body.get("error").filter(|it| it.is_object());
        let field = |name| error.unwrap_or(&body)[name].as_str().unwrap_or_default();
        Self {
            reason: field("reason").to_owned(),
            message: field("message").to_owned(),
        }
    }

    pub fn causes_failover(&self) -> bool {
        matches!(
            &*self.reason,
            "" | "UNAVAILABLE" | "OUTCOME_UNKNOWN" | "UNSUPPORTED"
        )
    }
}

/// Returns whether a message of a stream is a response rather than an error.
pub fn is_result(message: &[u8]) -> bool {
    message.starts_with(br#"{"result""#)
}

fn renewal_timeout(ttl: Duration) -> Duration {
    ATTEMPT_TIMEOUT.min(ttl / 5)
}

pub struct Transport {
    pub process: Rc<Process>,
    route: watch::Sender<Route>,
    /// Each client has its own loopback address, and with it its own ephemeral ports.
    source: Ipv4Addr,
    endpoints: Vec<SocketAddr>,
    /// The Authorization header. A rejected token is kept until a login succeeds, because renewals can still use it.
    authorization: RefCell<String>,
    renewal_metadata: String,
}

impl Transport {
    pub fn new(process: Rc<Process>, number: u32) -> Self {
        let mut endpoints = process.plan.endpoints.clone();
        endpoints.shuffle(&mut rand::rng());
        let millis = renewal_timeout(process.plan.ttl).as_millis();
        Self {
            process,
            route: watch::Sender::default(),
            source: Ipv4Addr::from_bits(Ipv4Addr::new(127, 1, 0, 1).to_bits() + number % (1 << 16)),
            endpoints,
            authorization: RefCell::default(),
            renewal_metadata: format!("Grpc-Metadata-Baton-Attempt-Timeout: {millis}m\r\n"),
        }
    }

    pub fn endpoint(&self, route: Route) -> SocketAddr {
        self.endpoints[route.position]
    }

    pub async fn log_in(&self, lane: &mut Lane) -> Result<()> {
        if let Some((name, password)) = &self.process.plan.credentials {
            let body = json!({"name": name, "password": password}).to_string();
            let (response, _) = self.call(lane, LOGIN, &body).await?;
            let response: Value = serde_json::from_slice(&response)?;
            let token = response["token"].as_str().unwrap_or_default();
            *self.authorization.borrow_mut() = format!("Authorization: {token}\r\n");
        }
        Ok(())
    }

    /// Retries until a response is final. Returns it with the start of the successful attempt.
    pub async fn call(
        &self,
        lane: &mut Lane,
        path: &str,
        body: &str,
    ) -> Result<(BytesMut, Instant)> {
        let mut retries = Retries::default();
        loop {
            let sent = Instant::now();
            if let Some(response) = self.attempt(lane, path, body, &mut retries).await? {
                return Ok((response, sent));
            }
        }
    }

    /// Returns `None` if the caller should retry, after any failover, login and backoff.
    pub async fn attempt(
        &self,
        lane: &mut Lane,
        path: &str,
        body: &str,
        retries: &mut Retries,
    ) -> Result<Option<BytesMut>> {
        let route = *self.route.borrow();
        if route.generation != lane.route.generation {
            lane.connection = None;
        }
        lane.route = route;
        let is_reused = lane.connection.is_some();
        let base = match path {
            RENEW => renewal_timeout(self.process.plan.ttl),
            _ => ATTEMPT_TIMEOUT,
        };
        let limit = base * (1 << (retries.timeouts / self.endpoints.len()).min(3));
        let error = match self.exchange(lane, path, body, limit).await {
            Ok((response, connecting)) => {
                if route.settled.is_none() {
                    self.settle(route, connecting);
                }
                return Ok(Some(response));
            }
            Err(error) => error,
        };
        let is_timeout = error.is::<Elapsed>();
        match error.downcast_ref::<Refusal>() {
            // The member may have closed the connection while it was idle.
            None if is_reused && !is_timeout => return Ok(None),
            Some(refusal) if !refusal.causes_failover() => match &*refusal.reason {
                "UNAUTHENTICATED" => Box::pin(self.log_in(lane)).await?,
                "OVERLOADED" | "SUPERSEDED" => {}
                _ => return Err(error),
            },
            _ => {
                lane.connection = None;
                self.fail_over(route);
                retries.timeouts += usize::from(is_timeout);
                retries.failovers += 1;
                if !retries.failovers.is_multiple_of(self.endpoints.len()) {
                    return Ok(None);
                }
            }
        }
        let backoff = BACKOFF_MIN * (1 << retries.backoffs.min(5));
        retries.backoffs += 1;
        sleep(backoff.mul_f64(rand::random_range(0.5..1.0)).min(base / 2)).await;
        Ok(None)
    }

    /// Returns the response and the time spent connecting. `limit` applies to each of the two.
    async fn exchange(
        &self,
        lane: &mut Lane,
        path: &str,
        body: &str,
        limit: Duration,
    ) -> Result<(BytesMut, Duration)> {
        let endpoint = self.endpoint(lane.route);
        let (mut connection, connecting) = match lane.connection.take() {
            Some(connection) => (connection, Duration::ZERO),
            None => {
                let started = Instant::now();
                let opening =
                    Connection::open(self.source.into(), endpoint, self.process.tls.clone());
                // Boxed, because a TLS handshake would add kilobytes to the future of every call.
                (timeout(limit, Box::pin(opening)).await??, started.elapsed())
            }
        };
        let (query, metadata) = match path {
            LOGIN => ("", ""),
            PROBE => ("", REQUIRE_LEADER),
            WATCH => (STRICT, REQUIRE_LEADER),
            RENEW => (STRICT, &*self.renewal_metadata),
            _ => (STRICT, ""),
        };
        let request = format!(
            "POST {path}{query} HTTP/1.1\r\nHost: {endpoint}\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\
             {metadata}{}\r\n{body}",
            body.len(),
            if path == LOGIN {
                String::new()
            } else {
                self.authorization.borrow().clone()
            },
        );
        let (is_ok, response) = timeout(limit, connection.send(&request, path == WATCH)).await??;
        if path == WATCH && !is_result(&response) {
            return Err(Refusal::parse(&response).into());
        }
        lane.connection = Some(connection);
        match is_ok {
            true => Ok((response, connecting)),
            false => Err(Refusal::parse(&response).into()),
        }
    }

    fn settle(&self, route: Route, connecting: Duration) {
        let delay = match route.generation {
            0 => Duration::ZERO,
            _ => (connecting * CONGESTION_FACTOR).min(CONGESTION_DELAY_MAX),
        };
        let settled = Some(Instant::now() + delay);
        self.replace(route, Route { settled, ..route });
    }

    pub fn fail_over(&self, from: Route) {
        self.move_to(from, (from.position + 1) % self.endpoints.len());
    }

    fn move_to(&self, from: Route, position: usize) {
        self.replace(
            from,
            Route {
                generation: from.generation + 1,
                position,
                settled: None,
            },
        );
    }

    /// Has no effect if another call has already left `old`.
    fn replace(&self, old: Route, new: Route) {
        if self.route.borrow().generation == old.generation {
            self.route.send_replace(new);
        }
    }

    /// Waits until the current route meets `condition`.
    pub async fn route_where(&self, condition: impl Fn(&Route) -> bool) -> Route {
        let mut routes = self.route.subscribe();
        *routes
            .wait_for(condition)
            .await
            .expect("the sender is borrowed")
    }

    pub async fn left(&self, route: Route) {
        self.route_where(|it| it.generation != route.generation)
            .await;
    }

    /// Returns to the preferred endpoint some time after each failover, once that endpoint passes a probe.
    pub async fn fail_back(&self) -> Result<()> {
        loop {
            let route = self.route_where(|it| it.position != 0).await;
            let delay = FAILBACK_DELAY.mul_f64(rand::random_range(1.0..3.0));
            if timeout(delay, self.left(route)).await.is_ok() {
                continue;
            }
            let body = r#"{"key":"aGVhbHRo","count_only":true}"#;
            let probe = self
                .exchange(&mut Lane::default(), PROBE, body, ATTEMPT_TIMEOUT)
                .await;
            if !probe.is_err_and(|error| error.downcast_ref().is_none_or(Refusal::causes_failover))
            {
                self.move_to(route, 0);
            }
        }
    }
}

/// The failed attempts of one call.
#[derive(Default)]
pub struct Retries {
    failovers: usize,
    timeouts: usize,
    backoffs: usize,
}
