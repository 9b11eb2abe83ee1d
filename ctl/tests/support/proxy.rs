//! TCP proxies that inject network faults.

use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

/// A proxy to a server. A partition leaves existing connections open but silent, and closes new ones.
pub struct Proxy {
    pub address: String,
    partitioned: watch::Sender<bool>,
}

impl Proxy {
    pub async fn start(server: String) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("its address").to_string();
        let (partitioned, is_partitioned) = watch::channel(false);
        tokio::spawn(async move {
            while let Ok((mut client, _)) = listener.accept().await {
                let server = server.clone();
                let mut is_partitioned = is_partitioned.clone();
                tokio::spawn(async move {
                    if *is_partitioned.borrow() {
                        return;
                    }
                    let Ok(mut server) = TcpStream::connect(server).await else {
                        return;
                    };
                    tokio::select! {
                        biased;
                        _ = is_partitioned.wait_for(|partitioned| *partitioned) => {}
                        _ = tokio::io::copy_bidirectional(&mut client, &mut server) => return,
                    }
                    // Keep both sockets open without forwarding.
                    std::future::pending::<()>().await;
                    drop((client, server));
                });
            }
        });
        Self {
            address,
            partitioned,
        }
    }

    pub fn partition(&self) {
        self.partitioned.send_replace(true);
    }

    /// New connections reach the server again.
    pub fn heal(&self) {
        self.partitioned.send_replace(false);
    }
}

/// Starts a proxy that forwards `bytes` bytes of responses per connection, and then closes it or hangs. Returns its address.
pub async fn truncating(server: String, bytes: u64, then_closes: bool) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("its address").to_string();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let server = TcpStream::connect(&server).await.expect("it listens");
            tokio::spawn(async move {
                let (mut from_client, mut to_client) = client.into_split();
                let (from_server, mut to_server) = server.into_split();
                let requests = tokio::io::copy(&mut from_client, &mut to_server);
                let responses = async {
                    let mut responses = from_server.take(bytes);
                    let _ = tokio::io::copy(&mut responses, &mut to_client).await;
                    if !then_closes {
                        std::future::pending::<()>().await;
                    }
                };
                tokio::select! {
                    _ = requests => {}
                    () = responses => {}
                }
            });
        }
    });
    address
}
