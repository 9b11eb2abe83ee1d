//! Whose turn it is to take jobs.
//!
//! Only the first in line looks for them. But the place of a worker that is gone stays for as long as its lease, which may be
//! hours. So the others stand by, and take what the first leaves.

use std::time::Duration;

use tokio::time::sleep;

use super::Queue;
use super::claim::{Taken, Worker};
use crate::coordination::Coordinator;
use crate::coordination::acquire::Kind;
use crate::coordination::wait_queue::Place;
use crate::rpc::error::RpcError;

/// How long a job is free at least before others than the first in line take it. As long as in the recipes.
const STAND_BY: Duration = Duration::from_secs(1);
/// That grows with the number of those before one, so that many do not look more often together.
const STAND_BY_EACH: Duration = Duration::from_millis(25);

impl Queue {
    /// Returns when it is the turn of `place` to look for jobs, or with at most so many that those before it left.
    pub(crate) async fn turn(
        &self,
        coordinator: &Coordinator,
        worker: &Worker,
        place: &Place,
        most: usize,
    ) -> Result<Vec<Taken>, RpcError> {
        tokio::select! {
            biased;
            turn = coordinator.turn(&worker.caller, Kind::Queue, place) => turn.map(|_| Vec::new()),
            taken = self.stand_by(coordinator, worker, place, most) => taken,
        }
    }

    async fn stand_by(
        &self,
        coordinator: &Coordinator,
        worker: &Worker,
        place: &Place,
        most: usize,
    ) -> Result<Vec<Taken>, RpcError> {
        let mut before = (None, None);
        loop {
            let ahead = u32::try_from(coordinator.line.ahead(place)).unwrap_or(u32::MAX);
            sleep(STAND_BY + STAND_BY_EACH.saturating_mul(ahead)).await;
            let next = self.next(coordinator, &worker.caller).await?;
            if next != (None, None) && next == before {
                let taken = self.take(coordinator, worker, most).await?;
                if !taken.is_empty() {
                    return Ok(taken);
                }
            }
            before = next;
        }
    }
}
