//! Follows all holds and claims of a session, and writes their changes to a [`Feed`].

use std::convert::Infallible;
use std::time::Duration;

use baton_proto::log::Caller;
use baton_proto::mvccpb::{KeyValue, event};
use baton_proto::v1 as pb;
use baton_proto::v1::hold_status::State;
use baton_recipes_core::job_queue::{self, Dir, Keys, split_key};
use baton_recipes_core::session_holds::{StoredHold, ended_key, record_key, records};
use baton_recipes_core::wait_queue::keys::prefix;
use baton_state_machine::Access;
use batond_base::client_capacity::{Charge, HOLD_BYTES};
use batond_base::clock::uptime;
use batond_base::core_thread;
use batond_replication::core::{DetachedBarrier, scan};
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, sleep_until};

use super::feed::Feed;
use super::status::Tracked;
use crate::common::events::Events;
use crate::common::lease::RENEWALS_PER_TTL;
use crate::locks::wait_queue::keys_under;
use crate::rpc::error::RpcError;
use crate::{Coordinator, KEEPALIVE_INTERVAL};

/// Number of shared ticks per keepalive interval. Fewer ticks would save more wakeups, but delay other calls by longer bursts.
const KEEPALIVE_TICKS: u128 = 64;

struct Follower<'a> {
    coordinator: &'a Coordinator,
    barrier: DetachedBarrier,
    caller: Caller,
    lease: i64,
    /// Following must not wait for a slow client, because a waiter for permits also holds up the
    /// waiters behind it on this member.
    feed: &'a Feed,
}

/// Fills `feed` until the session ends, the caller may no longer renew it, or a read fails.
pub(super) async fn run(
    coordinator: &Coordinator,
    caller: &Caller,
    feed: &Feed,
) -> Result<Infallible, RpcError> {
    let (core, lease) = (coordinator.core(), feed.lease);
    // Brief steps are boxed here and below, so that an idle feed reserves no space for them.
    Box::pin(coordinator.stream_pacer.wait()).await;
    let barrier = Box::pin(core.read_barrier()).await?.detach();
    let follower = Follower {
        coordinator,
        barrier,
        caller: coordinator.established(caller)?,
        lease,
        feed,
    };
    let ended = [ended_key(lease)];
    let opened_at = barrier.state(core).create_revision(&ended[0]);
    let opened_at = opened_at.filter(|_| barrier.state(core).is_sdk_session(lease));
    let (Some(opened_at), Some(ttl)) = (opened_at, core.lease_view().ttl(lease)) else {
        return Err(RpcError::LeaseNotFound);
    };
    let view = core.lease_view();
    let may_renew = || view.authorize(&follower.caller, Access::Write, lease);
    core_thread::leave_to_visit(view.keys_to_authorize(lease)).await;
    may_renew()?;
    let keepalive = (ttl / RENEWALS_PER_TTL).min(KEEPALIVE_INTERVAL);
    let (holds, events) = Box::pin(follower.existing_holds()).await?;
    tokio::select! {
        biased;
        () = coordinator.wait_queues.gone(&ended, opened_at) => Err(RpcError::LeaseNotFound),
        error = coordinator.until_denied(|_| may_renew()) => Err(error),
        Err(error) = follower.follow_all(holds, events) => Err(error),
        never = follower.report_claims(keepalive) => match never {},
    }
}

/// Returns the last tick within `interval` from now. Feeds with the same interval share the ticks, and thus a thread's wakeups.
fn next_keepalive(interval: Duration) -> Instant {
    let tick = (interval.as_nanos() / KEEPALIVE_TICKS).max(1);
    let since_tick = Duration::from_nanos((uptime().as_nanos() % tick) as u64);
    Instant::now() + interval - since_tick
}

/// Whether Acquire has returned the same status.
fn is_as_acquired(hold: &Tracked<'_>, status: &pb::HoldStatus) -> bool {
    hold.stored.record.is_immediate && status.state() == State::Held && !status.draining
}

impl<'a> Follower<'a> {
    /// Reports the holds that exist now. Returns them with their status, and the later changes of the session's records.
    async fn existing_holds(
        &self,
    ) -> Result<(Vec<(Tracked<'a>, pb::HoldStatus)>, Events), RpcError> {
        let core = self.coordinator.core();
        let records = Bytes::from(prefix(&records(self.lease)));
        let (keys, revision): (Vec<_>, _) = {
            let state = self.barrier.state(core);
            let keys = keys_under(&state, self.lease, records.clone());
            (keys.cloned().collect(), state.revision())
        };
        let events = Events::after(core, &records, revision)?;
        let (mut holds, mut changed) = (Vec::new(), Vec::new());
        for key in keys {
            let record = scan::pair(core, &key).await?;
            if let Some(hold) = self.track(record)? {
                let status = hold.status().await?;
                match is_as_acquired(&hold, &status) {
                    true => self.report(status.clone()),
                    false => changed.push(status.clone()),
                }
                holds.push((hold, status));
            }
            tokio::task::coop::consume_budget().await;
        }
        // Reported last, so that readers get them first.
        for status in changed {
            self.report(status);
            tokio::task::coop::consume_budget().await;
        }
        Ok((holds, events))
    }

    fn track(&self, record: Option<KeyValue>) -> Result<Option<Tracked<'a>>, RpcError> {
        // The hold's keys are slices of the value, and must not keep the larger buffer of a read allocated.
        let record = record.map(|record| KeyValue {
            value: Bytes::copy_from_slice(&record.value),
            ..record
        });
        let Some(hold) = record.as_ref().and_then(StoredHold::parse) else {
            return Ok(None);
        };
        // Another user may have acquired with this session since the feed began.
        for key in &hold.record.keys {
            let state = self.barrier.state(self.coordinator.core());
            state.may_write(Some(&self.caller), key)?;
        }
        Ok(Some(Tracked::new(self.coordinator, hold)))
    }

    /// Follows these holds, and every hold that the session acquires later.
    async fn follow_all(
        &self,
        holds: Vec<(Tracked<'a>, pb::HoldStatus)>,
        mut events: Events,
    ) -> Result<Infallible, RpcError> {
        // Even an empty `FuturesUnordered` allocates space for one future.
        let follow = |hold, known| Box::pin(self.follow(hold, known));
        let existing = holds
            .into_iter()
            .map(|(hold, known)| follow(hold, Some(known)));
        let mut following: FuturesUnordered<_> = existing.collect();
        loop {
            tokio::select! {
                biased;
                Some(followed) = following.next() => followed?,
                () = events.ready() => {
                    for record in Box::pin(self.new_records(&mut events)).await? {
                        following.extend(self.track(Some(record))?.map(|it| follow(it, None)));
                    }
                }
            }
        }
    }

    async fn new_records(&self, events: &mut Events) -> Result<Vec<KeyValue>, RpcError> {
        let events = match events.read(self.coordinator.core()).await {
            // The client calls again, and gets a new snapshot.
            Err(RpcError::Compacted) => return Err(RpcError::HistoryLost),
            events => events?.into_iter(),
        };
        let puts = events.filter(|event| event.r#type() == event::EventType::Put);
        let records = puts.filter_map(|event| event.kv);
        // A record that is rewritten belongs to a hold that is already followed.
        Ok(records
            .filter(|it| it.create_revision == it.mod_revision)
            .collect())
    }

    /// Reports the changes of one hold until it is released. `known` is its last reported status.
    async fn follow(
        &self,
        hold: Tracked<'a>,
        known: Option<pb::HoldStatus>,
    ) -> Result<(), RpcError> {
        let _charge = Charge::new(HOLD_BYTES);
        let known = match known {
            Some(known) => known,
            None => {
                let status = Box::pin(hold.status()).await?;
                // An uncontended lock should cost the client no more than Acquire's response.
                if !is_as_acquired(&hold, &status) {
                    self.report(status.clone());
                }
                status
            }
        };
        let report = |status| self.report(status);
        let lost = hold.follow(&self.caller, known, report).await?;
        self.report(lost);
        Box::pin(self.forget_when_released(hold.stored.id)).await;
        Ok(())
    }

    /// Keeps a lost hold in the feed for as long as it has a record.
    async fn forget_when_released(&self, id: u64) {
        let (core, record) = (self.coordinator.core(), [record_key(self.lease, id)]);
        let created_at = self.barrier.state(core).create_revision(&record[0]);
        if let Some(created_at) = created_at {
            self.coordinator.wait_queues.gone(&record, created_at).await;
        }
        self.feed.content.lock().holds.remove(id);
    }

    fn report(&self, status: pb::HoldStatus) {
        // A hold without a record has ended with its session, or the client has released it.
        let record = record_key(self.lease, status.id);
        let core = self.coordinator.core();
        if self.barrier.state(core).create_revision(&record).is_none() {
            return;
        }
        self.feed.content.lock().holds.insert(status);
        self.feed.has_news.notify_one();
    }

    /// Reports the claims now, and then once per keepalive interval.
    async fn report_claims(&self, interval: Duration) -> Infallible {
        loop {
            {
                let claims = self.claims();
                let mut content = self.feed.content.lock();
                content.claims = Some(claims);
                content.has_unsent_claims = true;
            }
            self.feed.has_news.notify_one();
            sleep_until(next_keepalive(interval)).await;
        }
    }

    fn claims(&self) -> pb::Claims {
        let state = self.barrier.state(self.coordinator.core());
        let claim = |key: &Bytes| {
            let (queue, _) = split_key(key)?;
            let queue = str::from_utf8(queue).ok()?;
            state.may_write(Some(&self.caller), key).ok()?;
            Some(pb::Claim {
                id: Keys::new(queue).ok()?.id(Dir::Claim, key)?.to_owned(),
                queue: queue.to_owned(),
                fencing_token: state.create_revision(key)?,
            })
        };
        let queues = Bytes::from_static(job_queue::PREFIX.as_bytes());
        let keys = keys_under(&state, self.lease, queues);
        pb::Claims {
            jobs: keys.filter_map(claim).collect(),
            revision: state.revision(),
        }
    }
}
