//! Peer URLs that lead to the wrong member for a while, as with stale DNS records after a restart.

use baton_test_cluster::proxy::{Mode, forward};
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::baton;
use crate::support::{start_cluster, until_logged};

/// Returns a URL that acts like a DNS name: a connection stays with the address that was current when it was opened.
async fn name_for(address: watch::Receiver<String>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        let mode = watch::Sender::new(Mode::Pass);
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(forward(stream, address.borrow().clone(), mode.subscribe()));
        }
    });
    url
}

#[tokio::test]
async fn members_regain_quorum_once_their_names_resolve_correctly() {
    let mut cluster = start_cluster(&baton(), 2).await;
    let members = &mut cluster.members;
    members.iter_mut().for_each(|member| member.kill());
    // The members have swapped addresses, so each one reaches itself under the other's name.
    let records = [0, 1].map(|at| watch::Sender::new(members[at].peer_address()));
    for at in 0..2 {
        let name = name_for(records[at].subscribe()).await;
        let route = format!("--peer-proxies={}={name}", members[1 - at].peer_url());
        members[at].start_with(&[route]).unwrap();
        until_logged(&members[at], "member ID mismatch").await;
    }
    for at in 0..2 {
        records[at].send_replace(members[1 - at].peer_address());
    }
    cluster.ready().await.unwrap();
}
