//! Recipe operations for rate limits.

use std::time::Duration;

use rand::RngExt;

use super::{Actor, Done, Incarnation};
use crate::history::RecipeEvent;

/// Permits per second.
pub const RATE: u32 = 10;
/// Maximum burst size.
pub const BURST: u32 = 3;

const LIMITER: &str = "rate";
const SECOND: Duration = Duration::from_secs(1);

impl Actor {
    pub(super) async fn keep_to_rate(&mut self, life: &Incarnation) -> Done {
        let started_at = self.now();
        let at = |error| (LIMITER, started_at, error);
        let per = if self.carelessly { SECOND / 50 } else { SECOND };
        let limiter = life.baton.rate_limiter(LIMITER, RATE, per);
        let limiter = limiter.map_err(at)?.burst(BURST);
        let times = if self.carelessly {
            10
        } else {
            self.rng.random_range(1..=5)
        };
        for _ in 0..times {
            let started_at = self.now();
            let permits = self.rng.random_range(1..=2);
            let permitted = self.wait(LIMITER, limiter.acquire_many(permits)).await;
            let Some(()) = permitted.map_err(at)? else {
                break;
            };
            self.record(LIMITER, started_at, RecipeEvent::Permitted(permits));
        }
        Ok(())
    }
}
