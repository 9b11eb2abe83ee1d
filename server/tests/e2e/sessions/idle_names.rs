//! Names that have gone idle leave no keys. `BATON_IDLE_NAMES` sets their number.

use baton_proto::v1::AcquireRateRequest;
use futures_util::future::join_all;

use super::fixture::{Session, baton, lock};
use crate::support::requests::range;
use crate::support::{Fixture, until};

const SESSIONS: usize = 64;

#[tokio::test]
#[ignore = "real time"]
async fn the_number_of_keys_returns_to_its_start_once_locks_and_limiters_are_idle() {
    let names = std::env::var("BATON_IDLE_NAMES");
    let names: u64 = names.map_or(2000, |names| names.parse().expect("a number"));
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let keys = async || {
        let mut all = range("\0", "\0");
        all.count_only = true;
        let found = client.kv().range(all).await;
        found.expect("a count").into_inner().count
    };
    // The sessions stay open, because closing one would delete whatever it has left behind.
    let sessions = join_all((0..SESSIONS).map(|_| Session::open(client))).await;
    let before = keys().await;
    let users = sessions.iter().zip(0..).map(async |(session, first)| {
        for (user, id) in (first..names).step_by(SESSIONS).zip(1..) {
            let name = format!("user-{user}");
            session.holds(lock(id, &name)).await;
            let permit = AcquireRateRequest {
                limiter: name,
                limit: 10,
                ..AcquireRateRequest::default()
            };
            baton(client).acquire_rate(permit).await.expect("a permit");
            session.release(id).await;
            if id % 100 == 0 {
                session.renew().await.expect("a renewal");
            }
        }
    });
    join_all(users).await;
    let mut left = keys().await;
    while left > before {
        until("the deletion of idle keys", async || keys().await < left).await;
        left = keys().await;
    }
    assert_eq!(left, before);
}
