//! Recipe operations that take effect exactly once: counters, IDs and run-once work.

use std::time::Duration;

use baton_client::Outcome;
use baton_proto::v1::{ArriveAtLatchRequest, CountRequest, ResetLatchRequest, WaitAtLatchRequest};
use baton_recipes::{Error, Grant};
use rand::RngExt;

use super::rpc::{NoResponse, method};
use super::{Actor, Done, Incarnation};
use crate::history::{Nanos, RecipeEvent, Share};

/// Arrivals that open a latch.
pub const ARRIVALS: u32 = 3;

/// Timeout for waiting for other clients.
const WAIT_TIMEOUT: Duration = Duration::from_millis(300);
/// How long clients share the same run-once task, in nanoseconds.
const SAME_WORK: Nanos = 700_000_000;

impl Actor {
    pub(super) async fn count(&mut self, life: &Incarnation) -> Done {
        let started_at = self.now();
        let at = |error| ("counter", started_at, error);
        if self.rng.random_range(0..4) == 0 {
            let ids = life.baton.sequence("ids", 3).map_err(at)?;
            for _ in 0..4 {
                let id = ids.next().await.map_err(at)?;
                let id = if self.carelessly { id % 2 } else { id };
                self.record("ids", started_at, RecipeEvent::Drew(id));
            }
            return Ok(());
        }
        let counter = life.baton.counter("hits").map_err(at)?;
        match counter.add(1).await {
            Ok(sum) => self.record("hits", started_at, RecipeEvent::Added(Some(sum))),
            Err(error) => {
                if error.outcome() == Outcome::Unknown {
                    self.record("hits", started_at, RecipeEvent::Added(None));
                }
                return Err(at(error));
            }
        }
        if self.carelessly {
            let _ = counter.add(1).await;
        }
        Ok(())
    }

    /// Increments or reads the shared counter through the server-side RPC.
    pub(super) async fn count_by_call(&mut self, life: &Incarnation) {
        let (started_at, add) = (self.now(), i64::from(self.rng.random_range(0..4) > 0));
        let request = CountRequest {
            counter: "hits".to_owned(),
            add,
        };
        let counted = self.call_with_retries(life, "counter", request, method!(count));
        match counted.await {
            Ok(counted) if add == 0 => {
                self.record("hits", started_at, RecipeEvent::Counted(counted.value))
            }
            Ok(counted) => self.record("hits", started_at, RecipeEvent::Added(Some(counted.value))),
            Err(NoResponse::Unknown) if add == 0 => {}
            Err(NoResponse::Unknown) => self.record("hits", started_at, RecipeEvent::Added(None)),
            Err(NoResponse::Refused) => {}
        }
    }

    pub(super) async fn run_once(&mut self, life: &Incarnation) -> Done {
        let started_at = self.now();
        let at = |error| ("work", started_at, error);
        let number = if self.carelessly {
            0
        } else {
            started_at / SAME_WORK
        };
        let title = format!("w{number}");
        let name = format!("work/{title}");
        let work = life.baton.run_once(&title).map_err(at)?;
        let result = self.unique();
        let time = Duration::from_millis(self.rng.random_range(1..=60));
        let done = work.run(async |grant: Grant| {
            let mut belief =
                self.belief(&[&name], started_at, grant.token().revision(), Share::Alone);
            belief.lasts(time, || grant.is_held()).await;
            Ok(result)
        });
        let result = done.await.map_err(at)?;
        let result = String::from_utf8_lossy(&result).into_owned();
        self.record(&name, started_at, RecipeEvent::Ran(result));
        if self.carelessly {
            let _ = work.forget().await;
        }
        Ok(())
    }

    pub(super) async fn arrive(&mut self, life: &Incarnation) -> Done {
        let started_at = self.now();
        let at = |error| ("latch", started_at, error);
        let title = format!("l{}", started_at / SAME_WORK);
        let name = format!("latch/{title}");
        let latch = life.baton.countdown_latch(title, ARRIVALS).map_err(at)?;
        let who = format!("p{}", self.number);
        let arrived = self.unacknowledged(&name, started_at, RecipeEvent::Arrived(who.clone()));
        latch.arrive(&who).await.map_err(at)?;
        arrived.acknowledge();
        if self.carelessly {
            let _ = latch.arrive("a stranger").await;
        }
        let started_at = self.now();
        let missing = latch.missing().await.map_err(at)?;
        self.record(&name, started_at, RecipeEvent::Missing(missing));
        // If all participants have arrived, there is nothing to wait for.
        let opens = tokio::time::timeout(WAIT_TIMEOUT, latch.wait());
        let passes = match missing {
            0 => self
                .wait("latch", latch.wait())
                .await
                .map_err(at)?
                .is_some(),
            _ => matches!(opens.await, Ok(Ok(()))),
        };
        if passes {
            self.record(&name, started_at, RecipeEvent::Missing(0));
        }
        Ok(())
    }

    /// Arrives by RPC at the shared latch, or at a private latch that is then reset.
    pub(super) async fn arrive_by_call(&mut self, life: &Incarnation) {
        if self.rng.random() {
            let (title, who) = (self.now() / SAME_WORK, format!("p{}", self.number));
            let title = format!("l{title}");
            self.pass_latch(life, &title, &title, &who).await;
            return;
        }
        let latch = self.unique();
        if self.pass_latch(life, &latch, &latch, "").await.is_none() {
            return;
        }
        let request = ResetLatchRequest {
            latch: latch.clone(),
        };
        let reset = self.call_with_retries(life, "latch", request, method!(reset_latch));
        if reset.await.is_ok() {
            let fresh_name = format!("{latch} anew");
            self.pass_latch(life, &latch, &fresh_name, "").await;
        }
    }

    /// Arrives at a latch and reads who is missing. `title` identifies the latch between resets. Returns nothing if the outcome
    /// of the arrival is unknown.
    async fn pass_latch(
        &mut self,
        life: &Incarnation,
        latch: &str,
        title: &str,
        who: &str,
    ) -> Option<()> {
        let (started_at, name) = (self.now(), format!("latch/{title}"));
        let request = ArriveAtLatchRequest {
            latch: latch.to_owned(),
            count: ARRIVALS,
            who: who.to_owned(),
        };
        let arrived = self.unacknowledged(&name, started_at, RecipeEvent::Arrived(who.to_owned()));
        let missing = self.call_with_retries(life, "latch", request, method!(arrive_at_latch));
        let missing = missing.await.ok()?.missing;
        arrived.acknowledge();
        self.record(&name, started_at, RecipeEvent::Missing(missing));
        let started_at = self.now();
        let request = WaitAtLatchRequest {
            latch: latch.to_owned(),
            count: 0,
        };
        let waiting = self.call_with_retries(life, "latch", request, method!(wait_at_latch));
        let mut waiting = waiting.await.ok()?;
        while let Ok(Ok(Some(message))) =
            tokio::time::timeout(WAIT_TIMEOUT, waiting.message()).await
        {
            self.record(&name, started_at, RecipeEvent::Missing(message.missing));
            if who.is_empty() {
                // No other participant will arrive.
                break;
            }
        }
        Some(())
    }

    /// Records the final value of the counter.
    pub(super) async fn total(&mut self, life: &Incarnation) -> Result<(), Error> {
        let started_at = self.now();
        let total = life.baton.counter("hits")?.get().await?;
        self.record("hits", started_at, RecipeEvent::Counted(total));
        Ok(())
    }
}
