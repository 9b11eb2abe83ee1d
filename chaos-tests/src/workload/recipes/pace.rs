//! Recipe operations for cron schedules and rate limits.

use std::time::{Duration, UNIX_EPOCH};

use baton_recipes::{Missed, RateLimiter, Schedule};
use rand::RngExt;
use rand::seq::IndexedRandom;

use super::{Actor, Done, Incarnation};
use crate::history::{RecipeEvent, Share};

/// Permits per second.
pub const RATE: u32 = 10;
/// Maximum burst size.
pub const BURST: u32 = 3;

/// The cron job, scheduled every second.
const CRON: &str = "recipes/cron";
const LIMITER: &str = "rate";
const SECOND: Duration = Duration::from_secs(1);

impl Actor {
    pub(super) async fn start_in_time(&mut self, life: &Incarnation) -> Done {
        let started_at = self.now();
        let at = |error| (CRON, started_at, error);
        let schedule = Schedule::utc("* * * * * *").map_err(at)?;
        let missed = [Missed::Skip, Missed::RunLast, Missed::RunAll];
        let missed = missed.choose(&mut self.rng).copied();
        let cron = life.session.cron(CRON, schedule);
        let cron = cron.missed(missed.unwrap_or_default());
        let Some(run) = self.wait(CRON, cron.next()).await.map_err(at)? else {
            return Ok(());
        };
        let time = run.time().duration_since(UNIX_EPOCH).unwrap_or_default();
        let time = if self.carelessly { 0 } else { time.as_secs() };
        self.record(CRON, started_at, RecipeEvent::Started(time));
        let mut belief = self.belief(&[CRON], started_at, run.token().revision(), Share::Alone);
        self.use_it(life, &mut belief, || run.is_held()).await;
        drop(belief);
        if self.rng.random() {
            // If this fails, the run ends with the session.
            let _ = run.finish().await;
        }
        Ok(())
    }

    pub(super) async fn keep_to_rate(&mut self, life: &Incarnation) -> Done {
        let started_at = self.now();
        let at = |error| (LIMITER, started_at, error);
        let per = if self.carelessly { SECOND / 50 } else { SECOND };
        let limiter = RateLimiter::new(&life.process.client, LIMITER, RATE, per);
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
