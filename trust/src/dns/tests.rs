use std::future::pending;
use std::io::ErrorKind;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::cache::{HEAD_START, SHARED_FOR};
use super::*;

/// A lookup while the first name server is down.
const SLOW: Duration = Duration::from_secs(5);
const PROMPT: Duration = Duration::from_millis(5);
const HOST: &str = "member.test";

async fn after<T>(delay: Duration, value: T) -> io::Result<T> {
    sleep(delay).await;
    Ok(value)
}

async fn failure(kind: ErrorKind) -> io::Result<&'static str> {
    Err(io::Error::new(kind, "no address"))
}

async fn knowing(value: &'static str) -> Cache<(), &'static str> {
    let cache = Cache::default();
    assert_eq!(cache.get((), after(PROMPT, value)).await, Ok(value));
    cache
}

fn addresses(hosts: &[u8]) -> Vec<SocketAddr> {
    let address = |&host| SocketAddr::from(([127, 0, 0, host], 0));
    hosts.iter().map(address).collect()
}

/// Returns a resolver that knows `old`, and whose next dial shares a lookup that finds `new` late.
async fn moving(old: &[u8], new: &[u8]) -> Resolver {
    let resolver = Resolver::default();
    let first = resolver.0.get(HOST.into(), after(PROMPT, addresses(old)));
    first.await.unwrap();
    let late = after(2 * HEAD_START, addresses(new));
    resolver.0.prefetch(HOST.into(), late);
    resolver
}

#[tokio::test(start_paused = true)]
async fn a_prompt_lookup_replaces_the_last_value_at_once() {
    let cache = knowing("old").await;
    assert_eq!(cache.get((), after(PROMPT, "new")).await, Ok("new"));
}

#[tokio::test(start_paused = true)]
async fn a_slow_lookup_delays_its_callers_only_by_one_head_start() {
    let (cache, began) = (knowing("old").await, Instant::now());
    for _ in 0..3 {
        assert_eq!(cache.get((), after(SLOW, "new")).await, Ok("old"));
    }
    assert!(began.elapsed() < 2 * HEAD_START);
}

#[tokio::test(start_paused = true)]
async fn a_lookup_outlives_its_caller() {
    let cache = Cache::default();
    let first = timeout(SHARED_FOR, cache.get((), after(SLOW, "found")));
    assert!(first.await.is_err());
    assert_eq!(cache.get((), pending()).await, Ok("found"));
}

#[tokio::test(start_paused = true)]
async fn a_failed_lookup_returns_the_last_value() {
    let cache = knowing("old").await;
    assert_eq!(cache.get((), failure(ErrorKind::Other)).await, Ok("old"));
}

#[tokio::test(start_paused = true)]
async fn a_name_that_no_longer_exists_loses_its_last_value() {
    let cache = knowing("old").await;
    for kind in [ErrorKind::NotFound, ErrorKind::Other] {
        assert_eq!(cache.get((), failure(kind)).await, Err("no address".into()));
    }
}

#[tokio::test(start_paused = true)]
async fn concurrent_callers_share_a_lookup() {
    let cache = Cache::default();
    cache.prefetch((), after(2 * PROMPT, "first"));
    assert_eq!(cache.get((), after(PROMPT, "second")).await, Ok("first"));
}

#[tokio::test(start_paused = true)]
async fn a_later_lookup_supersedes_one_that_hangs() {
    let cache = Cache::default();
    cache.prefetch((), after(SLOW, "old"));
    sleep(SHARED_FOR).await;
    assert_eq!(cache.get((), after(PROMPT, "new")).await, Ok("new"));
    sleep(SLOW).await;
    assert_eq!(cache.get((), pending()).await, Ok("new"));
}

#[tokio::test(start_paused = true)]
async fn a_dial_that_hangs_at_the_old_address_moves_to_the_new_one() {
    let resolver = moving(&[1], &[2]).await;
    let connect =
        |to: Vec<SocketAddr>| after(if to == addresses(&[1]) { SLOW } else { PROMPT }, to);
    assert_eq!(resolver.dial(HOST, connect).await.unwrap(), addresses(&[2]));
}

#[tokio::test(start_paused = true)]
async fn a_dial_continues_if_only_the_order_of_the_addresses_changes() {
    let resolver = moving(&[1, 2], &[2, 1]).await;
    let dialed = resolver.dial(HOST, |to| after(SLOW, to)).await;
    assert_eq!(dialed.unwrap(), addresses(&[1, 2]));
}

#[tokio::test(start_paused = true)]
async fn a_timeout_is_blamed_on_a_lookup_only_while_no_address_is_known() {
    let resolver = Resolver::default();
    resolver
        .0
        .prefetch(HOST.into(), after(SLOW, addresses(&[1])));
    sleep(SHARED_FOR).await;
    let error = resolver.timeout_error(HOST).unwrap();
    assert_eq!(error.to_string(), "the DNS lookup of member.test timed out");
    sleep(SLOW).await;
    resolver.0.prefetch(HOST.into(), pending());
    sleep(SHARED_FOR).await;
    assert!(resolver.timeout_error(HOST).is_none());
}

#[tokio::test]
async fn the_hosts_file_is_honored() {
    let found = Resolver::default().resolve("localhost").await.unwrap();
    assert!(found.contains(&addresses(&[1])[0]), "{found:?}");
}
