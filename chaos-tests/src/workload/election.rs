//! Election workload: candidates that proclaim while they lead, and observers, using both the election service and plain keys.

use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use baton_proto::mvccpb::KeyValue;
use baton_proto::v3electionpb as service;
use bytes::Bytes;
use rand::RngExt;
use rand::rngs::SmallRng;
use tokio::task::JoinSet;

use super::Context;
use super::contender::{Attempt, Contended, Contender};
use super::kv_ops::{first_created, prefix_end, put_if_created};
use super::resource::Resources;
use super::session::Session;
use super::stream::Stream;
use super::wait_queue::{Behavior, Held, RETRY_DELAY};
use crate::client::Client;
use crate::history::{Observed, Outcome, Record, Request, Response};

/// Workload name in histories.
pub const ELECTION: &str = "election";
/// Prefix of the wait queues: `election/line/<election>/<lease in hex>`. Campaign values begin with `c/`, and proclaimed ones
/// with `p/`.
pub const LINES: &str = "election/line/";

/// Number of clients per election.
const CLIENTS: u32 = 8;
const OBSERVERS: u32 = 2;

/// Campaigns and observes until the workload must stop.
pub async fn run(context: Context, clients: u32) {
    let elections = clients.div_ceil(CLIENTS).max(1);
    let resources = Resources::of(ELECTION);
    let mut tasks = JoinSet::new();
    for number in 0..clients {
        let mut rng = context.rng(&format!("election/{number}"));
        let client = context.client(ELECTION, context.any_member(&mut rng));
        let election = format!("e{}", number % elections);
        let place = number / elections;
        // The first client of an election is a candidate, and the next ones are observers.
        if (1..=OBSERVERS).contains(&place) {
            let observer = Observer {
                client,
                context: context.clone(),
                election,
                rng,
            };
            tasks.spawn(observer.run(place == 1));
        } else {
            let candidate: Contender<Leadership> =
                Contender::new(&context, client, election, rng, &resources);
            tasks.spawn(candidate.run());
        }
    }
    while tasks.join_next().await.is_some() {}
}

/// The election variant of the contender protocol.
struct Leadership;

impl Contended for Leadership {
    const WORKLOAD: &'static str = ELECTION;
    const LINES: &'static str = LINES;
    const ROUNDS: i32 = 4;
    const LOOKS_BACK: bool = false;
    const GIVEN_BACK_ONCE: bool = false;

    fn value(candidate: &mut Contender<Self>) -> Bytes {
        format!("c/{}", candidate.unique()).into()
    }

    async fn acquire_by_service(
        candidate: &mut Contender<Self>,
        session: &Session,
        manner: Behavior,
        value: Bytes,
    ) -> Attempt {
        let request = service::CampaignRequest {
            name: candidate.line().into(),
            lease: session.lease(),
            value,
        };
        match candidate.wait_at_service(session, manner, request).await {
            Some(Outcome::Ok(Response::Campaign(won))) => {
                let token = won.leader.unwrap_or_default().rev;
                candidate.held(candidate.key(session), token)
            }
            Some(Outcome::Failed(_)) => Attempt::Not,
            _ => Attempt::Unclear,
        }
    }

    /// Proclaims a new value.
    async fn say(
        candidate: &mut Contender<Self>,
        session: &Session,
        held: &Held,
        by_service: bool,
    ) -> bool {
        let value = format!("p/{}", candidate.unique());
        if by_service {
            let request = service::ProclaimRequest {
                leader: Some(leader_key(candidate, session, held)),
                value: value.into(),
            };
            return matches!(candidate.client.call(request).await, Outcome::Ok(_));
        }
        let proclaim = put_if_created(&held.key, held.token, value, session.lease());
        match candidate.client.call(proclaim).await {
            Outcome::Ok(Response::Txn(response)) => response.succeeded,
            _ => false,
        }
    }

    async fn work(
        candidate: &mut Contender<Self>,
        session: &Session,
        held: &Held,
        by_service: bool,
    ) -> bool {
        for _ in 0..candidate.rng.random_range(0..=3) {
            let work = Duration::from_millis(candidate.rng.random_range(5..=200));
            let lost = tokio::time::timeout(work, session.lost()).await.is_ok();
            if lost || !Self::say(candidate, session, held, by_service).await {
                break;
            }
        }
        true
    }

    fn release_request(candidate: &Contender<Self>, session: &Session, held: &Held) -> Request {
        let leader = Some(leader_key(candidate, session, held));
        service::ResignRequest { leader }.into()
    }
}

fn leader_key(
    candidate: &Contender<Leadership>,
    session: &Session,
    held: &Held,
) -> service::LeaderKey {
    service::LeaderKey {
        name: candidate.line().into(),
        key: Bytes::copy_from_slice(held.key.as_bytes()),
        rev: held.token,
        lease: session.lease(),
    }
}

struct Observer {
    context: Context,
    client: Client,
    election: String,
    rng: SmallRng,
}

impl Observer {
    async fn run(mut self, by_service: bool) {
        while !self.context.stopped() {
            let name = format!("{LINES}{}", self.election).into();
            self.client.call(service::LeaderRequest { name }).await;
            let observer = self.context.recorder.next_observer();
            // Restart now and then, even without a failure.
            let max_duration = Duration::from_millis(self.rng.random_range(1000..=20_000));
            let stopped = self.context.until_stopped();
            let observing = async {
                if by_service {
                    self.by_service(observer).await;
                } else {
                    self.by_keys(observer).await;
                }
            };
            tokio::select! {
                biased;
                () = stopped => return,
                () = tokio::time::sleep(max_duration) => {}
                () = observing => {}
            }
            self.client.move_to(self.context.any_member(&mut self.rng));
            self.context.sleep(RETRY_DELAY).await;
        }
    }

    fn record_observed(&self, observer: u32, kv: &KeyValue) {
        self.context.recorder.add(Record::Observed(Observed {
            workload: ELECTION.to_owned(),
            observer,
            member: self.client.member(),
            at: self.context.recorder.now(),
            election: self.election.clone(),
            key: String::from_utf8_lossy(&kv.key).into_owned(),
            token: kv.create_revision,
            revision: kv.mod_revision,
            value: String::from_utf8_lossy(&kv.value).into_owned(),
        }));
    }

    /// Observes through one stream of the election service, until it ends.
    async fn by_service(&self, observer: u32) {
        let request = service::LeaderRequest {
            name: format!("{LINES}{}", self.election).into(),
        };
        let Ok(response) = self.client.election().observe(request).await else {
            return;
        };
        let mut responses = response.into_inner();
        while let Ok(Some(response)) = responses.message().await {
            if let Some(kv) = response.kv {
                self.record_observed(observer, &kv);
            }
        }
    }

    /// Observes with reads and watches: reads the leader, watches its key until the deletion, then reads the leader at that
    /// revision. Returns when a watch breaks.
    async fn by_keys(&mut self, observer: u32) {
        let line = format!("{LINES}{}/", self.election);
        let mut at = 0;
        loop {
            let look = pb::RangeRequest {
                revision: at,
                ..first_created(&line)
            };
            let Outcome::Ok(Response::Range(found)) = self.client.call(look).await else {
                return;
            };
            if at == 0 {
                at = found.header.unwrap_or_default().revision;
            }
            let first = found.kvs.into_iter().next();
            if let Some(first) = &first {
                self.record_observed(observer, first);
            }
            let watched = match first {
                Some(first) => (first.key, Bytes::new()),
                None => (Bytes::from(line.clone()), prefix_end(&line)),
            };
            match self.follow(observer, watched, at + 1).await {
                Some(end) => at = end,
                None => return,
            }
        }
    }

    /// Watches the leader's key and returns the revision of its deletion. Without a leader, first watches all keys until one
    /// appears, and records it.
    async fn follow(&self, observer: u32, watched: (Bytes, Bytes), from: i64) -> Option<i64> {
        let request = pb::WatchCreateRequest {
            key: watched.0,
            range_end: watched.1,
            start_revision: from,
            progress_notify: true,
            ..Default::default()
        };
        let watcher = self.context.recorder.next_watcher();
        let opening = Stream::open_on(&self.context, &self.client, watcher, request);
        let mut stream = opening.await.ok()?;
        let mut leader: Option<Bytes> = None;
        loop {
            let (_, response) = stream.receive().await.ok()?;
            if response.canceled {
                return None;
            }
            for event in &response.events {
                let kv = event.kv.as_ref()?;
                // The first key to appear is the leader's, and later ones queue behind it.
                if *leader.get_or_insert_with(|| kv.key.clone()) != kv.key {
                    continue;
                }
                if event.r#type != 0 {
                    return Some(kv.mod_revision);
                }
                self.record_observed(observer, kv);
            }
        }
    }
}
