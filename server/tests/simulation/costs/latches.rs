//! The waiters of a latch share the work of following it.

use baton_proto::v1 as pb;
use baton_proto::v1::baton_client::BatonClient;
use batond::api::grpc::AuthInterceptor;
use tokio::time::Instant;
use tonic::Streaming;

use super::{SEED, at_leader};
use crate::sim_cluster::with_cluster;

type Member = BatonClient<AuthInterceptor>;
type Waiter = Streaming<pb::WaitAtLatchResponse>;

/// Starts to wait for a latch without arrivals.
async fn wait(member: &mut Member, count: u32) -> Waiter {
    let latch = "start".to_owned();
    let waiter = member.wait_at_latch(pb::WaitAtLatchRequest { latch, count });
    let mut waiter = waiter.await.expect("a stream").into_inner();
    let first = waiter.message().await.expect("no error");
    assert_eq!(first.map(|it| it.missing), Some(count));
    waiter
}

async fn open(member: &mut Member, count: u32) {
    for who in 0..count {
        let (latch, who) = ("start".to_owned(), who.to_string());
        let arrival = member.arrive_at_latch(pb::ArriveAtLatchRequest { latch, count, who });
        arrival.await.expect("an arrival");
    }
}

/// Returns the number of further messages, the last of which must report an open latch.
async fn messages_until_open(mut waiter: Waiter) -> u64 {
    let (mut messages, mut last) = (0, None);
    while let Some(progress) = waiter.message().await.expect("no error") {
        (messages, last) = (messages + 1, Some(progress.missing));
    }
    assert_eq!(last, Some(0));
    messages
}

#[test]
fn a_waiter_receives_at_most_one_message_a_second_until_the_latch_opens() {
    with_cluster(SEED, async |cluster| {
        let mut member = at_leader(&cluster).await;
        let (began, mut waiters) = (Instant::now(), Vec::new());
        for _ in 0..50 {
            let waiter = wait(&mut member, 50).await;
            waiters.push(tokio::spawn(messages_until_open(waiter)));
        }
        open(&mut member, 50).await;
        for waiter in waiters {
            let messages = waiter.await.expect("no panic");
            assert!(messages <= began.elapsed().as_secs() + 1, "{messages}");
        }
    });
}

#[test]
fn each_round_of_waiters_passes_although_a_reset_follows_at_once() {
    with_cluster(SEED, async |cluster| {
        let mut member = at_leader(&cluster).await;
        for _ in 0..3 {
            let waiters = [wait(&mut member, 2).await, wait(&mut member, 2).await];
            open(&mut member, 2).await;
            let latch = "start".to_owned();
            let reset = member.reset_latch(pb::ResetLatchRequest { latch });
            reset.await.expect("a reset");
            for waiter in waiters {
                messages_until_open(waiter).await;
            }
        }
    });
}
