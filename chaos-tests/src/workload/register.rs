//! Register workload: reads, writes, compare-and-swap, deletes, ranges and transactions on a few keys.
//!
//! Groups of at most [`GROUP`] clients share [`KEYS`] keys, and move to fresh keys after [`PER_KEYS`] operations to keep the
//! linearizability search tractable. Values are unique in the run.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use rand::RngExt;
use rand::rngs::SmallRng;
use tokio::task::JoinSet;

use super::Context;
use super::generator::Draw;
use crate::history::Outcome;

/// Workload name in histories, and key prefix.
pub const REGISTER: &str = "register";

/// Clients that share keys.
pub const GROUP: u32 = 8;

/// Keys that a group uses at a time.
pub const KEYS: usize = 4;

/// Operations on one set of keys before the group moves to the next set. Each operation may touch all keys of the set.
pub const PER_KEYS: u64 = 900;

/// Runs `clients` clients until the workload must stop.
pub async fn run(context: Context, clients: u32) {
    let mut tasks = JoinSet::new();
    let mut made = Arc::default();
    for client in 0..clients {
        if client % GROUP == 0 {
            made = Arc::default();
        }
        tasks.spawn(work(context.clone(), client, Arc::clone(&made)));
    }
    while tasks.join_next().await.is_some() {}
}

/// Returns the key prefix of a group that has made `made` operations.
pub fn prefix(group: u32, made: u64) -> String {
    format!("{REGISTER}/{group}/{:06}/", made / PER_KEYS)
}

/// One client. `made` counts the operations of its group.
async fn work(mut context: Context, number: u32, made: Arc<AtomicU64>) {
    let mut rng = context.rng(&format!("{REGISTER}/{number}"));
    let member = u64::from(number) % context.members + 1;
    let mut client = context.client(REGISTER, member);
    let mut draw = Draw::new(format!("{REGISTER}/{number}"));
    loop {
        context.rest(&mut rng).await;
        if context.stopped() {
            return;
        }
        let made = made.fetch_add(1, Ordering::Relaxed);
        draw.on(&prefix(number / GROUP, made), KEYS);
        let request = draw.next(&mut rng);
        let outcome = client.call(request.clone()).await;
        draw.learn(&request, &outcome);
        if moves(&mut rng, &outcome) {
            client.move_to(context.any_member(&mut rng));
        }
    }
}

/// Decides whether the client switches to another member.
fn moves(rng: &mut SmallRng, outcome: &Outcome) -> bool {
    rng.random_bool(match outcome {
        Outcome::Ok(_) => 0.01,
        Outcome::Failed(_) | Outcome::Unknown(_) => 0.3,
    })
}
