//! One client's logins, hedges, failover and failback: see docs/internals/session-protocol.md.

use std::cell::{Cell, RefCell};
use std::net::{Ipv4Addr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;

use anyhow::Result;
use bytes::BytesMut;
use rand::seq::SliceRandom;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::call::{CLOSE, Call, LOGIN, PROBE, Reaction, Refusal, WATCH, backoff, is_result};
use super::http::Connection;
use super::process::Process;

/// Number of hedge delays after which a hedge is dropped.
const HEDGE_LIFETIME: u32 = 7;
const CLEANUP_DELAY_MAX: Duration = Duration::from_secs(3);
const FAILBACK_DELAY: Duration = Duration::from_secs(15);
const PROBE_TIMEOUT: Duration = Duration::from_millis(1500);

/// A period during which the client uses one endpoint.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Route {
    generation: u64,
    /// Position of the endpoint in the client's order.
    position: usize,
}

/// A connection that is reused for as long as its route lasts.
#[derive(Default)]
pub struct Lane {
    pub connection: Option<Connection>,
    pub route: Route,
}

/// The body of a response, and the start of the attempt that got it.
type Response = (BytesMut, Instant);

pub struct Transport {
    pub process: Rc<Process>,
    route: watch::Sender<Route>,
    /// Number of responses that came from the client's endpoint at the time.
    responses: Cell<u64>,
    /// Each client has its own loopback address, and with it its own ephemeral ports.
    source: Ipv4Addr,
    endpoints: Vec<SocketAddr>,
    /// The Authorization header. A rejected token is kept until a login succeeds, because renewals can still use it.
    authorization: RefCell<String>,
}

impl Transport {
    pub fn new(process: Rc<Process>, number: u32) -> Rc<Self> {
        let mut endpoints = process.plan.endpoints.clone();
        endpoints.shuffle(&mut rand::rng());
        Rc::new(Self {
            process,
            route: watch::Sender::default(),
            responses: Cell::default(),
            source: Ipv4Addr::from_bits(Ipv4Addr::new(127, 1, 0, 1).to_bits() + number % (1 << 16)),
            endpoints,
            authorization: RefCell::default(),
        })
    }

    pub fn endpoint(&self, route: Route) -> SocketAddr {
        self.endpoints[route.position]
    }

    pub async fn log_in(self: &Rc<Self>, lane: &mut Lane) -> Result<()> {
        if let Some((name, password)) = &self.process.plan.credentials {
            let login = Call::new(LOGIN, &json!({"name": name, "password": password}));
            let (response, _) = self.call(lane, &login).await?;
            let response: Value = serde_json::from_slice(&response)?;
            let token = response["token"].as_str().unwrap_or_default();
            *self.authorization.borrow_mut() = format!("Authorization: {token}\r\n");
        }
        Ok(())
    }

    /// Retries until a response is final.
    pub async fn call(self: &Rc<Self>, lane: &mut Lane, call: &Call) -> Result<Response> {
        let (mut failures, mut rounds) = (0_usize, 0);
        loop {
            self.follow(lane);
            let is_reused = lane.connection.is_some();
            let error = match self.send(lane, call).await {
                Ok(response) => return Ok(response),
                // The member may have closed the connection while it was idle.
                Err(error) if is_reused && !error.is::<Refusal>() => continue,
                Err(error) => error,
            };
            let moves = Reaction::of(&error) == Reaction::Move;
            self.react(lane, error).await?;
            failures += usize::from(moves);
            if !moves || failures.is_multiple_of(self.endpoints.len()) {
                sleep(backoff(rounds)).await;
                rounds += 1;
            }
        }
    }

    /// Prepares the retry of an attempt that failed on `lane`. Returns `error` if it is final.
    pub async fn react(self: &Rc<Self>, lane: &mut Lane, error: anyhow::Error) -> Result<()> {
        match Reaction::of(&error) {
            Reaction::Move => self.replace(lane.route, self.after(lane.route, 1)),
            Reaction::Stay => {}
            Reaction::LogIn => Box::pin(self.log_in(lane)).await?,
            Reaction::GiveUp => return Err(error),
        }
        Ok(())
    }

    /// Closes a lost session through any endpoint, without moving the client.
    pub async fn close(self: &Rc<Self>, session: &str) {
        let close = Call::new(CLOSE, &json!({"session": session}));
        let (delay, _) = close.hedge_delays(self.process.plan.ttl);
        let route = *self.route.borrow();
        drop(self.hedge(route, 0, &close, delay).await);
    }

    /// Makes an attempt on `lane`, and hedges it while it has no response.
    async fn send(self: &Rc<Self>, lane: &mut Lane, call: &Call) -> Result<Response> {
        let (from, responses) = (lane.route, self.responses.get());
        let (first_delay, delay) = call.hedge_delays(self.process.plan.ttl);
        let hedges = async {
            sleep(first_delay).await;
            Box::pin(self.hedge(from, 1, call, delay)).await
        };
        let (winner, result) = tokio::select! {
            biased;
            result = self.attempt(lane, call, first_delay) => return result,
            won = hedges => won,
        };
        if self.responses.get() == responses {
            self.replace(from, winner.route);
            *lane = winner;
        }
        result
    }

    /// Sends hedges, starting `step` endpoints after `from`, until one gets a final response.
    async fn hedge(
        self: &Rc<Self>,
        from: Route,
        mut step: usize,
        call: &Call,
        mut delay: Duration,
    ) -> (Lane, Result<Response>) {
        let (mut open, mut due, count) = (JoinSet::new(), Instant::now(), self.endpoints.len());
        loop {
            tokio::select! {
                () = sleep_until(due) => {
                    let (this, hedge, route) = (self.clone(), call.clone(), self.after(from, step));
                    open.spawn_local(timeout(delay * HEDGE_LIFETIME, async move {
                        let mut lane = Lane { connection: None, route };
                        let result = this.attempt(&mut lane, &hedge, delay).await;
                        (step, lane, result)
                    }));
                    (step, due) = (step + 1, Instant::now() + delay);
                    if call.path == CLOSE {
                        delay = CLEANUP_DELAY_MAX.min(2 * delay);
                    }
                }
                Some(ended) = open.join_next() => {
                    let Ok(Ok((number, lane, result))) = ended else { continue };
                    let reaction = result.as_ref().err().map(Reaction::of);
                    if matches!(reaction, None | Some(Reaction::GiveUp | Reaction::LogIn)) {
                        return (lane, result);
                    }
                    // If the latest hedge has failed, the next one need not wait for the delay.
                    if number + 1 == step {
                        due = Instant::now();
                        if number.is_multiple_of(count) {
                            due += backoff(number / count);
                        }
                    }
                }
            }
        }
    }

    /// Sends one request, without a timeout. A renewal announces that it is hedged after `delay`.
    pub async fn attempt(&self, lane: &mut Lane, call: &Call, delay: Duration) -> Result<Response> {
        let (endpoint, sent) = (self.endpoint(lane.route), Instant::now());
        let mut connection = if let Some(connection) = lane.connection.take() {
            connection
        } else {
            self.process.report.borrow_mut().dials += 1;
            let opening = Connection::open(self.source.into(), endpoint, self.process.tls.clone());
            // Boxed, because a TLS handshake would add kilobytes to the future of every call.
            Box::pin(opening).await?
        };
        let request = call.request(endpoint, &self.authorization.borrow(), delay);
        let (is_ok, response) = connection.send(&request, call.path == WATCH).await?;
        if lane.route == *self.route.borrow() {
            self.responses.update(|count| count + 1);
        }
        if call.path == WATCH && !is_result(&response) {
            return Err(Refusal::parse(&response).into());
        }
        lane.connection = Some(connection);
        match is_ok {
            true => Ok((response, sent)),
            false => Err(Refusal::parse(&response).into()),
        }
    }

    /// Points `lane` at the client's endpoint.
    pub fn follow(&self, lane: &mut Lane) {
        let route = *self.route.borrow();
        if lane.route != route {
            (lane.connection, lane.route) = (None, route);
        }
    }

    /// Returns the route that a move by `steps` endpoints would start.
    fn after(&self, from: Route, steps: usize) -> Route {
        Route {
            generation: from.generation + 1,
            position: (from.position + steps) % self.endpoints.len(),
        }
    }

    /// Has no effect if another call has already left `old`.
    fn replace(&self, old: Route, new: Route) {
        if *self.route.borrow() == old {
            self.route.send_replace(new);
        }
    }

    /// Waits until the current route meets `condition`.
    async fn route_where(&self, condition: impl Fn(&Route) -> bool) -> Route {
        let mut routes = self.route.subscribe();
        *routes
            .wait_for(condition)
            .await
            .expect("the sender is borrowed")
    }

    pub async fn left(&self, route: Route) {
        self.route_where(|it| *it != route).await;
    }

    /// Returns to the preferred endpoint some time after each failover, once that endpoint passes a probe.
    pub async fn fail_back(&self) -> Result<()> {
        loop {
            let route = self.route_where(|it| it.position != 0).await;
            let delay = FAILBACK_DELAY.mul_f64(rand::random_range(1.0..3.0));
            if timeout(delay, self.left(route)).await.is_ok() {
                continue;
            }
            let probe = Call::new(PROBE, &json!({"key": "aGVhbHRo", "count_only": true}));
            let mut lane = Lane::default();
            let probing = self.attempt(&mut lane, &probe, PROBE_TIMEOUT);
            if let Ok(result) = timeout(PROBE_TIMEOUT, probing).await
                && !result.is_err_and(|error| Reaction::of(&error) == Reaction::Move)
            {
                let steps = self.endpoints.len() - route.position;
                self.replace(route, self.after(route, steps));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;
    use tokio::task::{LocalSet, spawn_local};

    use super::super::Plan;
    use super::*;

    /// Returns whether `work` moves a client whose first endpoint never responds.
    async fn moves(work: impl AsyncFnOnce(&Rc<Transport>)) -> bool {
        let bind = async || TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut listeners = vec![bind().await, bind().await];
        let address = |listener: &TcpListener| listener.local_addr().unwrap();
        let process = Process::new(Plan {
            clients: 0..1,
            endpoints: listeners.iter().map(address).collect(),
            ca: None,
            credentials: None,
            ttl: Duration::from_secs(10),
            watch_every: 1,
            setup_limit: Duration::ZERO,
        });
        let transport = Transport::new(process.unwrap(), 0);
        listeners.sort_by_key(|it| address(it) == transport.endpoints[1]);
        let serving = listeners.pop().unwrap();
        let test = async {
            spawn_local(async move {
                loop {
                    let (mut socket, _) = serving.accept().await.unwrap();
                    let response = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}";
                    socket.write_all(response).await.ok();
                    socket.read_to_end(&mut Vec::new()).await.ok();
                }
            });
            work(&transport).await;
        };
        LocalSet::new().run_until(test).await;
        *transport.route.borrow() != Route::default()
    }

    #[tokio::test]
    async fn a_hedge_that_wins_moves_the_client() {
        let call = Call::new("/v1/session/open", &json!({}));
        let open = async |transport: &Rc<Transport>| {
            transport.call(&mut Lane::default(), &call).await.unwrap();
        };
        assert!(moves(open).await);
    }

    #[tokio::test]
    async fn cleanup_reaches_another_endpoint_without_moving_the_client() {
        assert!(!moves(async |transport| transport.close("1").await).await);
    }
}
