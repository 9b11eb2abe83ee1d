//! The `Why` RPC: a queue's holders and waiters, with the wait-for graph around them.

use baton_proto::etcdserverpb::RangeRequest;
use baton_proto::log::Caller;
use baton_proto::v1 as pb;

use super::{QueueName, QueueSnapshot};
use crate::base::clock::millis;
use crate::coordination::Coordinator;
use crate::coordination::locks::wait_queue::Wait;
use crate::core::scan;
use crate::rpc::error::RpcError;

/// Maximum number of holders and waiters in a response.
const SHOWN_MAX: u16 = 100;

impl Coordinator {
    /// Returns a queue's holders and waiters, and the waits that involve their sessions elsewhere.
    pub(crate) async fn why(
        &self,
        caller: &Caller,
        of: QueueName,
    ) -> Result<pb::WhyResponse, RpcError> {
        let snapshot = QueueSnapshot::read_front(self, caller, of, Some(SHOWN_MAX)).await?;
        let shown = snapshot.pairs.iter().take(SHOWN_MAX.into());
        let places = shown.enumerate().map(|(at, pair)| pb::Place {
            since_ms: millis(snapshot.age(self, at)),
            ..snapshot.place(pair, at < snapshot.holders)
        });
        let mut places: Vec<_> = places.collect();
        // The name of a lock may also be that of an election.
        let candidates = match snapshot.limit {
            None => self.candidates_of(caller, &snapshot).await?,
            Some(_) => Vec::new(),
        };
        let candidates = candidates
            .into_iter()
            .take(usize::from(SHOWN_MAX) - places.len());
        places.extend(candidates.map(|place| pb::Place {
            since_ms: millis(self.wait_queues.since(place.fencing_token)),
            ..place
        }));
        self.with_waits(caller, places, &snapshot.name).await
    }

    /// Adds their labels and the wait-for graph around the queue `name` to its holders and waiters.
    pub(crate) async fn with_waits(
        &self,
        caller: &Caller,
        mut places: Vec<pb::Place>,
        name: &str,
    ) -> Result<pb::WhyResponse, RpcError> {
        self.label(caller, &mut places).await?;
        let waiters: Vec<_> = places
            .iter()
            .map(|place| (place.session, place.fencing_token))
            .collect();
        let Some(around) = self.wait_queues.waits_around(&waiters, name).await? else {
            return Ok(pb::WhyResponse {
                places,
                incomplete: true,
                ..pb::WhyResponse::default()
            });
        };
        let mut waits = Vec::new();
        for wait in around.waits {
            // Omit waits that the caller may not read.
            waits.extend(self.wait(caller, &wait).await);
        }
        let mut deadlock = Vec::new();
        for wait in around.deadlock {
            let hidden = pb::Wait {
                session: wait.actor.session,
                behind: wait.behind.session,
                ..pb::Wait::default()
            };
            deadlock.push(self.wait(caller, &wait).await.unwrap_or(hidden));
        }
        Ok(pb::WhyResponse {
            places,
            waits,
            deadlock,
            incomplete: false,
        })
    }

    /// Returns `None` if the caller may not read the waiter's key.
    async fn wait(&self, caller: &Caller, wait: &Wait) -> Option<pb::Wait> {
        let own = RangeRequest {
            key: wait.key.clone(),
            ..RangeRequest::default()
        };
        let (range, _) = scan::range(self.core(), caller, &own).await.ok()?;
        let value = range.kvs.first().map(|pair| &pair.value[..]);
        Some(pb::Wait {
            session: wait.actor.session,
            value: String::from_utf8_lossy(value.unwrap_or_default()).into_owned(),
            name: wait.name.clone(),
            behind: wait.behind.session,
        })
    }
}
