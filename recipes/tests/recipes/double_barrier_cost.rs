//! The traffic of one round at a double barrier, at two sizes.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use baton_client::{Client, Options};
use baton_recipes::Baton;
use futures_util::future::join_all;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};

use crate::server_pool::run_test;
use crate::support::{Server, baton, open, test_timeout};

/// Long names make one more copy of the member list stand out.
const NAME_BYTES: usize = 100;

async fn forward(mut from: ReadHalf<'_>, mut to: WriteHalf<'_>, bytes: &AtomicUsize) {
    let mut buffer = vec![0; 1 << 16];
    while let Ok(read @ 1..) = from.read(&mut buffer).await {
        bytes.fetch_add(read, Relaxed);
        let _ = to.write_all(&buffer[..read]).await;
    }
}

/// Returns a client of `address`, and the number of bytes that it has sent and received.
async fn metered_client(address: &str) -> (Client, Arc<AtomicUsize>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    // The relay serves one connection, which the client would abandon after a timeout.
    let options = Options {
        request_timeout: test_timeout(),
        ..Options::default()
    };
    let client =
        Client::with_options([listener.local_addr().unwrap().to_string()], options).unwrap();
    let mut server = TcpStream::connect(address).await.unwrap();
    let bytes = Arc::<AtomicUsize>::default();
    let total = bytes.clone();
    tokio::spawn(async move {
        let (mut client, _) = listener.accept().await.unwrap();
        let (client, server) = (client.split(), server.split());
        tokio::join!(
            forward(client.0, server.1, &bytes),
            forward(server.0, client.1, &bytes)
        );
    });
    (client, total)
}

/// Returns the requests and bytes per member when all arrive at once. The bytes include watches and their events, but not the one
/// copy of the member list that `Inside::members` returns.
async fn cost(server: &Server, size: usize, lists_members: bool) -> (usize, usize) {
    let (proxy, _) = server.proxy().await;
    let requests = proxy.count(|_, _| true);
    let (client, bytes) = metered_client(proxy.address()).await;
    let baton = open(Baton::builder(&client).ttl(Duration::from_secs(600))).await;
    let round = async |me: usize| {
        let mut barrier = baton
            .double_barrier("stage", size, format!("{me:0NAME_BYTES$}"))
            .unwrap();
        if !lists_members {
            barrier = barrier.without_member_list();
        }
        let inside = barrier.enter().await.unwrap();
        let listed = inside.members().join("/").len();
        inside.leave().await.unwrap();
        listed
    };
    let listed: usize = join_all((0..size).map(&round)).await.iter().sum();
    (
        requests.load(Relaxed) / size,
        (bytes.load(Relaxed) - listed) / size,
    )
}

#[test]
#[ignore = "slow"]
fn the_traffic_per_member_does_not_grow_with_the_barrier() {
    run_test(baton(), async |server| {
        for lists_members in [true, false] {
            let small = cost(&server, 20, lists_members).await;
            let large = cost(&server, 200, lists_members).await;
            assert!(
                large.0 < 2 * small.0 && large.1 < 2 * small.1,
                "{small:?}, then {large:?}"
            );
        }
    });
}
