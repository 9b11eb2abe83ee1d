//! Endpoint selection and failover, with backoff for failed endpoints.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use parking_lot::{Mutex, RwLock};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::Error;
use crate::address::{Address, Target};
use crate::connection::{Connection, Dialer};
use crate::lane::{Lane, SHUT_DOWN};
use crate::peers::{FailedPeers, Peer};
use crate::simulation::chance;

/// Initial backoff after a failure. It doubles with each consecutive failure.
const BACKOFF_FIRST: Duration = Duration::from_millis(25);
/// Maximum backoff, before jitter. It bounds how late a client notices the end of an outage.
const BACKOFF_MAX: Duration = Duration::from_millis(500);
/// Lifetime of a leader hint. It bounds how long a busy client overlooks its own member's failure.
const HINT_LIFETIME: Duration = Duration::from_secs(2);
/// Keeps a client that cannot reach the leader from losing a timeout at each hint.
const SHUN_PERIOD: Duration = Duration::from_secs(60);

type Opening = Shared<BoxFuture<'static, Result<Connection, String>>>;

/// An endpoint with its connection and health.
pub(crate) struct Endpoint {
    pub(crate) address: Arc<Address>,
    dialer: Arc<Dialer>,
    failed_peers: Arc<FailedPeers>,
    /// Random position in the failover order. With one order for all clients, a rolling restart would move them all to one member.
    rank: u64,
    state: Mutex<State>,
    /// Signaled whenever a request to this endpoint times out.
    silent: watch::Sender<()>,
}

#[derive(Default)]
struct State {
    /// The connection of each [`Lane`].
    openings: BTreeMap<u64, Opening>,
    /// Consecutive failures since the last response.
    failures: u32,
    /// End of the current backoff.
    backoff_until: Option<Instant>,
    last_failure: Option<String>,
    /// The leader that this endpoint has named, and the expiry of that hint.
    hint: Option<(Arc<Address>, Instant)>,
    /// End of the time in which the client takes no shortcut to this endpoint.
    shunned_until: Option<Instant>,
}

impl Endpoint {
    fn new(address: Address, dialer: Arc<Dialer>) -> Arc<Self> {
        dialer.prepare(&address);
        Arc::new(Self {
            address: Arc::new(address),
            dialer,
            failed_peers: Arc::default(),
            rank: chance(),
            state: Mutex::default(),
            silent: watch::Sender::new(()),
        })
    }

    /// Returns the connection, opening it if necessary. Concurrent callers share one connection attempt.
    ///
    /// # Errors
    /// A description of why the connection attempt failed.
    pub(crate) async fn connection(&self, lane: &Lane) -> Result<Connection, String> {
        let is_usable = |opening: &&Opening| match opening.peek() {
            None => true,
            Some(Ok(connection)) => !connection.is_closed(),
            Some(Err(_)) => false,
        };
        let opening = {
            let openings = &mut self.state.lock().openings;
            match openings.get(&lane.id).filter(is_usable) {
                Some(opening) => opening.clone(),
                None => {
                    let opening = self.open(lane);
                    openings.insert(lane.id, opening.clone());
                    opening
                }
            }
        };
        opening.await
    }

    /// Opens a connection that no other request uses. If the name has several addresses, successive
    /// calls try them in turn, and the one in use last.
    pub(crate) async fn second_connection(&self, lane: &Lane) -> Result<Connection, String> {
        let try_last = |opened: &Result<Connection, String>| {
            if let Some(peer) = opened.as_ref().ok().and_then(|it| it.peer) {
                self.failed_peers.insert(peer);
            }
        };
        let in_use = self.state.lock().openings.get(&lane.id).cloned();
        if let Some(opened) = in_use.as_ref().and_then(Shared::peek) {
            try_last(opened);
        }
        let opened = self
            .dialer
            .open(self.address.clone(), &self.failed_peers)
            .await;
        try_last(&opened);
        opened
    }

    fn open(&self, lane: &Lane) -> Opening {
        let address = self.address.clone();
        let dialer = self.dialer.clone();
        let failed = self.failed_peers.clone();
        // Spawned so that the attempt continues if its callers are canceled.
        let opening = lane.spawn(async move { dialer.open(address, &failed).await });
        opening
            .map(|opened| match opened {
                Ok(opened) => opened,
                Err(error) if error.is_cancelled() => Err(SHUT_DOWN.to_owned()),
                Err(error) => Err(error.to_string()),
            })
            .boxed()
            .shared()
    }

    /// Records a failure and starts a backoff, during which the endpoint is skipped. `peer` is the address of the failed
    /// attempt's connection. If the name has another address, later requests fail over to it.
    pub(crate) fn failed(&self, peer: Option<Peer>, why: String) {
        if peer.is_some_and(|peer| peer.has_alternative) {
            self.abandon(peer);
        }
        let mut state = self.state.lock();
        let now = Instant::now();
        state.last_failure = Some(why);
        // A broken connection fails many requests at once. Count them as one failure.
        if state.backoff_until.is_some_and(|until| until > now) {
            return;
        }
        state.backoff_until = Some(now + backoff(state.failures));
        state.failures = state.failures.saturating_add(1);
    }

    /// Records a timeout as a failure, and tells idle streams, which would not notice, to fail over. Only the connection may be
    /// dead, so later requests use a new one. In-flight requests can still complete on the old connection.
    pub(crate) fn timed_out(&self, peer: Option<Peer>, why: String) {
        self.failed(None, why);
        self.abandon(peer);
        self.silent.send_replace(());
    }

    /// Marks `peer` as failed and stops using the connection to it. A late failure leaves a connection to another address alone.
    fn abandon(&self, peer: Option<Peer>) {
        if let Some(peer) = peer {
            self.failed_peers.insert(peer);
        }
        let address = |peer: Option<Peer>| peer.map(|peer| peer.address);
        let is_affected = |opening: &Opening| match opening.peek() {
            None => false,
            Some(Ok(connection)) => address(connection.peer) == address(peer),
            Some(Err(_)) => true,
        };
        let openings = &mut self.state.lock().openings;
        openings.retain(|_, opening| !is_affected(opening));
    }

    /// Records for error messages that a response is overdue. Requests stay at the endpoint.
    pub(crate) fn record_delay(&self, why: String) {
        let mut state = self.state.lock();
        state.last_failure = Some(why);
        state.failures = state.failures.max(1);
    }

    /// Records a failed shortcut to this endpoint, which does not affect its place in a failover.
    pub(crate) fn shun(&self) {
        self.state.lock().shunned_until = Some(Instant::now() + SHUN_PERIOD);
    }

    /// Subscribes to this endpoint's future timeouts.
    pub(crate) fn timeouts(&self) -> watch::Receiver<()> {
        self.silent.subscribe()
    }

    /// Records a response, which resets the backoff.
    pub(crate) fn record_response(&self) {
        let mut state = self.state.lock();
        state.failures = 0;
        state.backoff_until = None;
    }

    /// Whether a request has failed since the last response.
    pub(crate) fn is_failing(&self) -> bool {
        self.state.lock().failures > 0
    }

    fn backoff_until(&self, now: Instant) -> Option<Instant> {
        let until = self.state.lock().backoff_until;
        until.filter(|until| *until > now)
    }
}

/// Returns the pause after a failure that follows `earlier` consecutive ones.
pub(crate) fn backoff(earlier: u32) -> Duration {
    let pause = BACKOFF_FIRST.saturating_mul(1 << earlier.min(16));
    jittered(pause.min(BACKOFF_MAX))
}

/// Returns 50% to 150% of `pause`, so that clients that failed together do not retry together.
fn jittered(pause: Duration) -> Duration {
    let part = u32::try_from(chance() % 1024).unwrap_or(0);
    pause * (512 + part) / 1024
}

fn random_index(count: usize) -> usize {
    usize::try_from(chance()).unwrap_or(0) % count.max(1)
}

/// The result of endpoint selection.
pub(crate) enum Choice {
    /// This endpoint is available.
    Now(Arc<Endpoint>),
    /// All endpoints are in backoff until this time.
    At(Instant),
}

/// All endpoints of a client. Never empty.
pub(crate) struct Endpoints {
    list: RwLock<Vec<Arc<Endpoint>>>,
    /// Index of the endpoint that receives requests until it fails.
    preferred: AtomicUsize,
}

impl Endpoints {
    pub(crate) fn new<E: AsRef<str>>(
        texts: impl IntoIterator<Item = E>,
        dialer: &Arc<Dialer>,
    ) -> Result<Self, Error> {
        let list = parse(texts, dialer, &[])?;
        let preferred = AtomicUsize::new(random_index(list.len()));
        Ok(Self {
            list: RwLock::new(list),
            preferred,
        })
    }

    /// Replaces the endpoints. Retained endpoints keep their connections.
    pub(crate) fn replace<E: AsRef<str>>(
        &self,
        texts: impl IntoIterator<Item = E>,
        dialer: &Arc<Dialer>,
    ) -> Result<(), Error> {
        let mut list = self.list.write();
        let in_use = self.preferred_of(&list);
        let new = parse(texts, dialer, &list)?;
        let kept = new
            .iter()
            .position(|endpoint| Arc::ptr_eq(endpoint, &in_use));
        let preferred = kept.unwrap_or_else(|| random_index(new.len()));
        self.preferred.store(preferred, Ordering::Relaxed);
        *list = new;
        Ok(())
    }

    /// Returns the endpoints as they were specified.
    pub(crate) fn texts(&self) -> Vec<String> {
        let list = self.list.read();
        list.iter()
            .map(|endpoint| endpoint.address.text.clone())
            .collect()
    }

    pub(crate) fn count(&self) -> usize {
        self.list.read().len()
    }

    /// Returns the endpoint that receives requests until it fails.
    pub(crate) fn preferred(&self) -> Arc<Endpoint> {
        self.preferred_of(&self.list.read())
    }

    #[allow(
        clippy::indexing_slicing,
        reason = "never empty, and the index is taken modulo its length"
    )]
    fn preferred_of(&self, list: &[Arc<Endpoint>]) -> Arc<Endpoint> {
        list[self.preferred.load(Ordering::Relaxed) % list.len()].clone()
    }

    /// Makes `endpoint` the preferred one.
    pub(crate) fn prefer(&self, endpoint: &Arc<Endpoint>) {
        let list = self.list.read();
        if let Some(index) = list.iter().position(|other| Arc::ptr_eq(other, endpoint)) {
            self.preferred.store(index, Ordering::Relaxed);
        }
    }

    /// Sends later requests to `endpoint`, over a connection that has just served one.
    pub(crate) fn fail_over_to(
        &self,
        endpoint: &Arc<Endpoint>,
        lane: &Lane,
        connection: Connection,
    ) {
        let opened = std::future::ready(Ok(connection)).boxed().shared();
        endpoint.state.lock().openings.insert(lane.id, opened);
        endpoint.record_response();
        self.prefer(endpoint);
    }

    /// Records that `endpoint` shed a request, and prefers the next one. It gets no backoff, because it still serves urgent requests.
    pub(crate) fn overloaded(&self, endpoint: &Arc<Endpoint>, why: String) {
        endpoint.state.lock().last_failure = Some(why);
        let list = self.list.read();
        if let Some(index) = list.iter().position(|other| Arc::ptr_eq(other, endpoint)) {
            self.preferred.store(index + 1, Ordering::Relaxed);
        }
    }

    /// Records the preferred endpoint's leader hint, if one of `urls` is another endpoint.
    pub(crate) fn note_leader(&self, urls: &str) {
        let named = urls.split(',').filter_map(|url| Address::parse(url).ok());
        let named: Vec<_> = named.filter_map(|it| host_and_port(&it)).collect();
        let is_named = |it: &Address| host_and_port(it).is_some_and(|it| named.contains(&it));
        let list = self.list.read();
        let own = self.preferred_of(&list);
        let mut others = list.iter().filter(|it| !Arc::ptr_eq(it, &own));
        if let Some(leader) = others.find(|it| is_named(&it.address)) {
            let expiry = Instant::now() + HINT_LIFETIME;
            own.state.lock().hint = Some((leader.address.clone(), expiry));
        }
    }

    /// Returns the leader, if the preferred endpoint has a current hint that the client may follow.
    pub(crate) fn shortcut(&self) -> Option<Arc<Endpoint>> {
        let list = self.list.read();
        let own = self.preferred_of(&list);
        let (address, expiry) = own.state.lock().hint.clone()?;
        let leader = list.iter().find(|it| Arc::ptr_eq(&it.address, &address))?;
        let (now, shunned_until) = (Instant::now(), leader.state.lock().shunned_until);
        (now < expiry && shunned_until.is_none_or(|until| until <= now)).then(|| leader.clone())
    }

    /// Drops the connections of a lane.
    pub(crate) fn close(&self, lane: &Lane) {
        for endpoint in self.list.read().iter() {
            endpoint.state.lock().openings.remove(&lane.id);
        }
    }

    /// Records a failure of the endpoint whose address is `text`.
    pub(crate) fn failed(&self, text: &str, why: String) {
        let list = self.list.read();
        if let Some(endpoint) = list.iter().find(|endpoint| endpoint.address.text == text) {
            endpoint.failed(None, why);
        }
    }

    /// Picks an endpoint that is not in backoff: the preferred one, or else the one with the lowest rank.
    pub(crate) fn choose(&self) -> Choice {
        let now = Instant::now();
        let preferred = self.preferred();
        if preferred.backoff_until(now).is_none() {
            return Choice::Now(preferred);
        }
        let mut earliest = None;
        for endpoint in self.failover_order() {
            match endpoint.backoff_until(now) {
                None => return Choice::Now(endpoint),
                Some(until) => earliest = Some(earliest.map_or(until, |e: Instant| e.min(until))),
            }
        }
        Choice::At(earliest.unwrap_or(now))
    }

    /// Returns the endpoints by rank, with the preferred one last.
    pub(crate) fn failover_order(&self) -> Vec<Arc<Endpoint>> {
        let mut list = self.list.read().clone();
        let preferred = self.preferred_of(&list);
        list.sort_by_key(|endpoint| (Arc::ptr_eq(endpoint, &preferred), endpoint.rank));
        list
    }

    /// Waits until an endpoint is out of backoff, and returns it. Cancel safe.
    pub(crate) async fn chosen(&self) -> Arc<Endpoint> {
        loop {
            match self.choose() {
                Choice::Now(endpoint) => return endpoint,
                Choice::At(time) => tokio::time::sleep_until(time).await,
            }
        }
    }

    /// Describes the last failure of each failing endpoint, for error messages.
    pub(crate) fn failures(&self) -> String {
        let list = self.list.read();
        let mut failures = Vec::new();
        for endpoint in list.iter() {
            let state = endpoint.state.lock();
            if state.failures > 0 {
                failures.extend(state.last_failure.clone());
            }
        }
        if failures.is_empty() {
            return "no response".to_owned();
        }
        failures.join("; ")
    }
}

/// Returns `None` for a Unix socket, whose path means nothing on another member's host.
fn host_and_port(address: &Address) -> Option<(String, u16)> {
    match &address.target {
        Target::Tcp { host, port } => Some((host.to_ascii_lowercase(), *port)),
        Target::Unix(_) => None,
    }
}

fn parse<E: AsRef<str>>(
    texts: impl IntoIterator<Item = E>,
    dialer: &Arc<Dialer>,
    known: &[Arc<Endpoint>],
) -> Result<Vec<Arc<Endpoint>>, Error> {
    let mut list: Vec<Arc<Endpoint>> = Vec::new();
    for text in texts {
        let address = Address::parse(text.as_ref())?;
        dialer.check(&address)?;
        let same = |endpoint: &&Arc<Endpoint>| {
            endpoint.address.target == address.target && endpoint.address.tls == address.tls
        };
        if list.iter().find(same).is_some() {
            continue;
        }
        let known = known.iter().find(same).cloned();
        list.push(known.unwrap_or_else(|| Endpoint::new(address, dialer.clone())));
    }
    if list.is_empty() {
        return Err(Error::Invalid(
            "no endpoints given: specify host:port of at least one member".to_owned(),
        ));
    }
    Ok(list)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use crate::Client;

    #[tokio::test(start_paused = true)]
    async fn the_clients_of_a_failed_endpoint_spread_over_the_others() {
        let mut chosen = BTreeSet::new();
        for _ in 0..40 {
            let client = Client::new(["a:1", "b:1", "c:1"]).unwrap();
            let endpoints = &client.shared.core.endpoints;
            endpoints.preferred.store(0, super::Ordering::Relaxed);
            endpoints.failed("a:1", String::new());
            chosen.insert(endpoints.chosen().await.address.text.clone());
        }
        assert_eq!(Vec::from_iter(chosen), ["b:1", "c:1"]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_hint_leads_to_another_endpoint_until_it_expires_or_fails() {
        let client = Client::new(["a:1", "b:1"]).unwrap();
        let endpoints = &client.shared.core.endpoints;
        endpoints.preferred.store(0, super::Ordering::Relaxed);
        endpoints.note_leader("not a URL,http://a:1,http://c:1");
        assert!(endpoints.shortcut().is_none());
        endpoints.note_leader("http://c:1,http://B:1");
        assert_eq!(endpoints.shortcut().unwrap().address.text, "b:1");
        tokio::time::advance(super::HINT_LIFETIME).await;
        assert!(endpoints.shortcut().is_none());
        endpoints.note_leader("http://b:1");
        endpoints.shortcut().unwrap().shun();
        assert!(endpoints.shortcut().is_none());
    }
}
