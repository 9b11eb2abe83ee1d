//! A fake HTTP/2 server.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

/// Starts a fake HTTP/2 server that replies to the first request of a connection with `frames`. Returns its URL.
pub async fn fake_server(frames: &'static [u8]) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("listen");
    let address = listener.local_addr().expect("address");
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            tokio::spawn(async move {
                let settings = [0, 0, 0, 4, 0, 0, 0, 0, 0];
                client.write_all(&settings).await.expect("settings");
                let mut buffer = vec![0; 64 << 10];
                let mut read = 0;
                // Preface, settings and windows are shorter than a request.
                while read < 200 {
                    match client.read(&mut buffer).await {
                        Ok(0) | Err(_) => return,
                        Ok(count) => read += count,
                    }
                }
                client.write_all(frames).await.expect("frames");
                while client.read(&mut buffer).await.is_ok_and(|count| count > 0) {}
            });
        }
    });
    format!("http://{address}")
}
