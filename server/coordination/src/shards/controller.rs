//! The leader's loop that assigns the shards of all groups. It follows their keys, so an idle group costs nothing.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;

use baton_proto::etcdserverpb::TxnRequest;
use baton_proto::mvccpb::KeyValue;
use baton_proto::mvccpb::event::EventType;
use baton_proto::v1::shard_owner::State;
use baton_recipes_core::shards::{self, Group, Keys};
use baton_recipes_core::txn;
use batond_base::clock::uptime;
use batond_base::log_throttle::LogThrottle;
use batond_replication::core::Core;
use batond_replication::core::proposal::INTERNAL_CALLER;
use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, stream};
use metrics::{counter, gauge};
use tokio::task::{consume_budget, yield_now};
use tokio::time::sleep;

use super::{owner_of, read_internally};
use crate::common::events::Events;
use crate::common::leader_task::while_leader;
use crate::rpc::error::RpcError;

/// Number of transactions in flight.
const CONCURRENCY: usize = 64;
/// Delay after a failed read or write.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Assigns shards whenever this member is the leader.
pub(crate) async fn run(core: Core) {
    let log = LogThrottle::default();
    let lead = || async {
        loop {
            let mut controller = Controller {
                core: &core,
                log: &log,
                groups: BTreeMap::new(),
            };
            let Err(error) = controller.run().await;
            controller.warn(&error);
            sleep(RETRY_DELAY).await;
        }
    };
    while_leader(&core, lead).await;
}

struct Controller<'a> {
    core: &'a Core,
    log: &'a LogThrottle<()>,
    groups: BTreeMap<String, Group>,
}

impl Drop for Controller<'_> {
    fn drop(&mut self) {
        gauge!("baton_shards_unowned").set(0.0);
    }
}

impl Controller<'_> {
    async fn run(&mut self) -> Result<Infallible, RpcError> {
        let mut events = self.load().await?;
        loop {
            while self.apply_events(&mut events).await? {}
            self.step().await;
            let due = self.groups.values().filter_map(Group::due).min();
            let timer = async {
                match due.map(|due| due.saturating_sub(uptime())) {
                    Some(Duration::ZERO) => {}
                    Some(left) => sleep(left).await,
                    None => pending().await,
                }
            };
            tokio::select! {
                biased;
                () = events.ready() => {}
                () = timer => {}
            }
            yield_now().await;
        }
    }

    /// Reads all groups, and returns their later changes.
    async fn load(&mut self) -> Result<Events, RpcError> {
        let prefix = Bytes::from_static(shards::PREFIX.as_bytes());
        let (found, revision) = read_internally(self.core, txn::prefix(&prefix)).await?;
        let events = Events::after(self.core, &prefix, revision)?;
        for pair in &found {
            self.apply(pair, false);
            consume_budget().await;
        }
        for group in self.groups.values_mut() {
            group.restore(uptime());
        }
        Ok(events)
    }

    /// Applies events that have already happened. Returns false if there were none.
    async fn apply_events(&mut self, events: &mut Events) -> Result<bool, RpcError> {
        if events.ready().now_or_never().is_none() {
            return Ok(false);
        }
        let events = events.read(self.core).await?;
        for event in &events {
            let (Some(pair), is_deleted) = (&event.kv, event.r#type() == EventType::Delete) else {
                continue;
            };
            self.apply(pair, is_deleted);
            match owner_of(pair).filter(|_| !is_deleted).map(|it| it.state()) {
                Some(State::Owned) => counter!("baton_shard_grants_total").increment(1),
                Some(State::Revoked) => counter!("baton_shard_revocations_total").increment(1),
                Some(State::Releasing) | None => {}
            }
            consume_budget().await;
        }
        Ok(!events.is_empty())
    }

    fn apply(&mut self, pair: &KeyValue, is_deleted: bool) {
        let Some((name, key)) = shards::parse(&pair.key) else {
            return;
        };
        if !self.groups.contains_key(name) {
            let group = Keys::new(name).map(|keys| (name.to_owned(), Group::new(keys)));
            self.groups.extend(group);
        }
        if let Some(group) = self.groups.get_mut(name) {
            group.apply(key, pair, is_deleted, uptime());
        }
    }

    /// Commits the next writes of every group that is due.
    async fn step(&mut self) {
        let (core, now) = (self.core, uptime());
        // A lease that no longer exists has lost its keys too.
        let ttl_of = |lease| core.lease_view().ttl(lease).unwrap_or_default();
        let mut writes: Vec<(String, TxnRequest)> = Vec::new();
        for (name, group) in &mut self.groups {
            if group.due().is_some_and(|due| due <= now) {
                let txns = group.step(now, ttl_of).into_iter();
                writes.extend(txns.map(|txn| (name.clone(), txn)));
                yield_now().await;
            }
        }
        let unowned: usize = self.groups.values().map(Group::unowned).sum();
        gauge!("baton_shards_unowned").set(unowned as f64);
        let commit = |(name, txn)| async move { (name, core.propose(INTERNAL_CALLER, txn).await) };
        let mut outcomes = stream::iter(writes).map(commit).buffered(CONCURRENCY);
        while let Some((name, outcome)) = outcomes.next().await {
            if let (Err(error), Some(group)) = (outcome, self.groups.get_mut(&name)) {
                group.retry_at(uptime() + RETRY_DELAY);
                self.warn(&error.into());
            }
        }
        self.groups.retain(|_, group| !group.is_empty());
    }

    fn warn(&self, error: &RpcError) {
        if self.log.should_log(()) {
            let error = error.wire().1;
            tracing::warn!(error, "cannot assign shards; retrying");
        }
    }
}
