//! When a member keeps its sessions from failing over, and when it must not.

use std::cell::Cell;
use std::time::Duration;

use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::{OpenSessionRequest, RenewSessionRequest};
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use crate::sim_cluster::{Cluster, MEMBERS, serve, with_cluster, with_seeds};

const SESSIONS: u32 = 400;
const TTL: Duration = Duration::from_secs(3);

#[derive(Clone, Copy)]
struct Client {
    timeout: Duration,
    announced_timeout: Option<&'static str>,
}

const SDK: Client = Client {
    timeout: Duration::from_millis(600),
    announced_timeout: Some("600m"),
};

#[derive(Debug, Default)]
struct Counts {
    timeouts: Cell<u32>,
    retries: Cell<u32>,
}

/// Cuts the links that `is_cut(leader, follower, ends)` selects, and renews each of the follower's sessions once, spread over a
/// third of the TTL. A client retries after `OVERLOADED`, and gives up after its timeout.
async fn renew_in_partition(
    cluster: &Cluster,
    kind: Client,
    is_cut: fn(u64, u64, [u64; 2]) -> bool,
) -> Counts {
    cluster.publish_all().await;
    let leader = cluster.leader();
    let follower = leader % MEMBERS + 1;
    let client = BatonClient::new(serve(cluster, follower));
    let open = async |_| {
        let request = OpenSessionRequest {
            ttl_ms: TTL.as_millis() as u32,
            ..Default::default()
        };
        let opened = client.clone().open_session(request).await.unwrap();
        opened.into_inner().session
    };
    let sessions = join_all((0..SESSIONS).map(open)).await;
    cluster.net.cut(|a, b| is_cut(leader, follower, [a, b]));
    let counts = Counts::default();
    let renew = async |(n, session): (u32, i64)| {
        sleep(TTL / 3 * n / SESSIONS).await;
        let mut client = client.clone();
        loop {
            let mut request = tonic::Request::new(RenewSessionRequest {
                session,
                ..Default::default()
            });
            if let Some(announced) = kind.announced_timeout {
                let metadata = request.metadata_mut();
                metadata.insert("baton-attempt-timeout", announced.parse().unwrap());
            }
            match timeout(kind.timeout, client.renew_session(request)).await {
                Ok(Ok(_)) => return,
                Ok(Err(status)) => {
                    assert_eq!(status.metadata().get("baton-error").unwrap(), "OVERLOADED");
                    counts.retries.update(|it| it + 1);
                }
                Err(_) => return counts.timeouts.update(|it| it + 1),
            }
        }
    };
    join_all((0..).zip(sessions).map(renew)).await;
    counts
}

#[test]
#[ignore = "slow"]
fn only_the_first_few_renewals_time_out_while_the_leader_is_silent() {
    with_seeds(3, |seed, cluster| async move {
        let counts =
            renew_in_partition(&cluster, SDK, |leader, _, ends| ends.contains(&leader)).await;
        // The election alone would let at least 30% time out.
        assert!(
            counts.timeouts.get() < SESSIONS / 5,
            "seed {seed}: {counts:?}"
        );
    });
}

#[test]
fn a_client_that_announces_no_timeout_is_never_asked_to_retry() {
    with_cluster(1, |cluster| async move {
        let kind = Client {
            announced_timeout: None,
            ..SDK
        };
        let counts =
            renew_in_partition(&cluster, kind, |leader, _, ends| ends.contains(&leader)).await;
        assert!(counts.timeouts.get() > SESSIONS / 5, "{counts:?}");
        assert_eq!(counts.retries.get(), 0);
    });
}

#[test]
fn a_member_whose_clients_do_not_time_out_asks_none_to_retry() {
    with_cluster(1, |cluster| async move {
        let kind = Client {
            timeout: TTL,
            ..SDK
        };
        let counts =
            renew_in_partition(&cluster, kind, |leader, _, ends| ends.contains(&leader)).await;
        assert_eq!((counts.timeouts.get(), counts.retries.get()), (0, 0));
    });
}

#[test]
fn an_isolated_member_lets_its_clients_fail_over() {
    with_cluster(1, |cluster| async move {
        let counts =
            renew_in_partition(&cluster, SDK, |_, follower, ends| ends.contains(&follower)).await;
        assert_eq!((counts.timeouts.get(), counts.retries.get()), (SESSIONS, 0));
    });
}

#[test]
fn a_member_that_alone_has_lost_the_leader_lets_its_clients_fail_over() {
    with_cluster(1, |cluster| async move {
        let counts = renew_in_partition(&cluster, SDK, |leader, follower, ends| {
            ends.contains(&leader) && ends.contains(&follower)
        })
        .await;
        assert!(counts.timeouts.get() > SESSIONS / 5, "{counts:?}");
        assert_eq!(counts.retries.get(), 0);
    });
}
