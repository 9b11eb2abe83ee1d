//! A job queue at its quota.

use std::time::Duration;

use baton_client::{Outcome, Quota, QuotaSubject};
use baton_recipes::{Error, NewJob};
use baton_test_cluster::grpc_proxy::Action;

use crate::queue_support::acks;
use crate::server_pool::run_test;
use crate::support::{Server, baton};

fn assert_over_quota(error: &Error) {
    let is_quota = matches!(error, Error::Client(error) if error.refusal().is_some_and(|it| it.is_quota_exceeded()));
    assert!(is_quota && error.outcome() == Outcome::NotDone, "{error}");
}

#[test]
fn a_queue_can_be_drained_under_a_quota_that_allows_nothing() {
    run_test(baton(), drain);
}

async fn drain(server: Server) {
    let queue = server.handle().await.queue("full").unwrap().attempts(5);
    queue.push("plain").await.unwrap();
    for key in ["a", "b"] {
        let job = NewJob::new("grouped").group("g").key(key);
        queue.push(job).await.unwrap();
    }
    // Covers the session's keys as well.
    let subject = QuotaSubject::prefix("baton.recipes/");
    let quota = Quota::on(subject.clone()).max_keys(0).max_bytes(0);
    server.client.set_quota(quota).await.unwrap();
    assert_over_quota(&queue.push("more").await.unwrap_err());

    let worker = server.handle().await.queue("full").unwrap().attempts(5);
    let job = worker.pop().await.unwrap();
    let pause = Duration::from_millis(1);
    job.retry_in(pause, "a long reason").await.unwrap();
    let job = worker.pop().await.unwrap();
    let dead = job.id().clone();
    job.bury("another reason").await.unwrap();
    worker.revive([&dead]).await.unwrap();
    for _ in 0..3 {
        worker.pop().await.unwrap().ack().await.unwrap();
    }
    let quotas = server.client.quotas().await.unwrap();
    assert_eq!((quotas[0].used_keys, quotas[0].used_bytes), (0, 0));
    server.client.remove_quota(subject).await.unwrap();
}

#[test]
fn a_refusal_after_an_unknown_outcome_is_final() {
    run_test(baton(), refusal_after_unknown_outcome);
}

async fn refusal_after_unknown_outcome(server: Server) {
    let (proxy, handle) = server.proxied_handle(Duration::from_secs(60)).await;
    let queue = handle.queue("mail").unwrap();
    queue.push("job").await.unwrap();
    let job = queue.pop().await.unwrap();
    let subject = QuotaSubject::prefix("results/");
    let quota = Quota::on(subject.clone()).max_keys(0);
    server.client.set_quota(quota).await.unwrap();
    proxy.once(Action::Withhold, acks);
    let result = baton_client::Put::new("results/1", "");
    assert_over_quota(&job.ack_with([result]).await.unwrap_err());

    server.client.remove_quota(subject).await.unwrap();
    assert_eq!(proxy.deliver().await, 1);
    assert_eq!(server.count("results/").await, 0, "the attempt is fenced");
}
