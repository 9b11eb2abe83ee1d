//! Bursts of concurrent puts at the leader. The seed draws their size and share of large values.
//!
//! Other workloads wait for each response, so a leader without quorum gets only a few entries.

use baton_proto::etcdserverpb::StatusRequest;
use baton_proto::etcdserverpb::request_op::Request::RequestPut;
use futures_util::future::join_all;
use rand::RngExt;
use rand::seq::IndexedRandom;

use super::{Context, kv_ops};
use crate::history::padding::PADDING;
use crate::history::{Member, Outcome, Response};

/// Workload name in histories, and key prefix.
pub const BURST: &str = "burst";

/// Runs `clients` sources of bursts.
pub async fn run(context: Context, clients: u32) {
    join_all((0..clients).map(|number| send(context.clone(), number))).await;
}

async fn send(mut context: Context, number: u32) {
    let mut rng = context.rng(&format!("{BURST}/{number}"));
    let puts_max = *[30, 150].choose(&mut rng).unwrap_or(&30);
    let large_share = *[0.0, 0.01, 0.05].choose(&mut rng).unwrap_or(&0.0);
    let mut serials = 0_u64..;
    while !context.stopped() {
        if let Some(leader) = find_leader(&context).await {
            let count = rng.random_range(1..=puts_max);
            let puts = serials.by_ref().take(count).map(|serial| {
                let key = format!("{BURST}/{number}/{serial}");
                let mut value = key.clone().into_bytes();
                if rng.random_bool(large_share) {
                    value.extend(&*PADDING);
                }
                let put = kv_ops::batch([RequestPut(kv_ops::put(&key, value, 0))]);
                let mut client = context.client(BURST, leader);
                async move { client.call(put).await }
            });
            join_all(puts).await;
        }
        context.rest(&mut rng).await;
    }
}

async fn find_leader(context: &Context) -> Option<Member> {
    for member in 1..=context.members {
        let mut client = context.client(BURST, member);
        if let Outcome::Ok(Response::Status(it)) = client.call(StatusRequest {}).await
            && it
                .header
                .is_some_and(|header| header.member_id == it.leader)
        {
            return Some(member);
        }
    }
    None
}
