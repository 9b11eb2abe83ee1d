//! A proxy between one client and the members. It relays bytes, and can close either side of its connections on its own.
//!
//! The faults that affect a single request are in [`super::transport`], because HTTP/2 cannot lose a single frame.

use std::io;
use std::time::Duration;

use tokio::io::{copy, copy_bidirectional, duplex, sink};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::client::{Dial, Stream};

/// Buffer size for each direction of a connection.
const BUFFER_BYTES: usize = 64 << 10;

/// The side of its connections that a proxy closes.
#[derive(Clone, Copy, Debug)]
pub enum Side {
    Client,
    Member,
    /// Both sides. The proxy then refuses connections for this long.
    Both(Duration),
}

/// A proxy. Dropping it closes the connections that it left half open.
pub struct Proxy {
    /// Opens connections through the proxy.
    pub dial: Dial,
    closed: watch::Sender<Closed>,
}

/// The latest fault.
#[derive(Clone, Copy)]
struct Closed {
    side: Side,
    down_until: Instant,
}

impl Proxy {
    /// Starts a proxy in front of the members that `members` reaches.
    pub fn start(members: &Dial) -> Self {
        let (closed, faults) = watch::channel(Closed {
            side: Side::Both(Duration::ZERO),
            down_until: Instant::now(),
        });
        let upstream = members.clone();
        let dial = Dial::new(move |member, user| {
            let (mut faults, connect) = (faults.clone(), upstream.connect(member, user));
            let is_down = Instant::now() < faults.borrow_and_update().down_until;
            async move {
                if is_down {
                    return Err(io::ErrorKind::ConnectionRefused.into());
                }
                let (client, near) = duplex(BUFFER_BYTES);
                tokio::spawn(relay(Box::new(near), connect.await?, faults));
                Ok(Box::new(client) as Stream)
            }
        });
        let dial = dial.with_users(members.users().clone());
        Self { dial, closed }
    }

    /// Closes a side of all current connections.
    pub fn close(&self, side: Side) {
        self.closed.send_modify(|closed| {
            closed.side = side;
            if let Side::Both(downtime) = side {
                closed.down_until = closed.down_until.max(Instant::now() + downtime);
            }
        });
    }
}

async fn relay(mut client: Stream, mut member: Stream, mut faults: watch::Receiver<Closed>) {
    tokio::select! {
        biased;
        _ = faults.changed() => {}
        _ = copy_bidirectional(&mut client, &mut member) => return,
    }
    let side = faults.borrow().side;
    let (closed, mut open) = match side {
        Side::Client => (client, member),
        Side::Member => (member, client),
        Side::Both(_) => return,
    };
    drop(closed);
    let mut discarded = sink();
    tokio::select! {
        biased;
        _ = faults.wait_for(|closed| matches!(closed.side, Side::Both(_))) => {}
        _ = copy(&mut open, &mut discarded) => {}
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::sync::mpsc;
    use tokio::time::{sleep, timeout};

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Returns a proxy, and the client's and the member's end of a connection through it.
    async fn connected() -> (Proxy, Stream, Stream) {
        let (accept, mut accepted) = mpsc::unbounded_channel();
        let proxy = Proxy::start(&Dial::new(move |_, _| {
            let (near, far) = duplex(64);
            let _ = accept.send(far);
            async { Ok(Box::new(near) as Stream) }
        }));
        let mut client = proxy.dial.connect(1, "").await.unwrap();
        let mut member = accepted.recv().await.unwrap();
        client.write_u8(7).await.unwrap();
        assert_eq!(member.read_u8().await.unwrap(), 7);
        (proxy, client, Box::new(member))
    }

    async fn is_closed(end: &mut Stream) -> bool {
        timeout(SECOND, end.read_u8()).await.is_ok()
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_chosen_side_is_closed() {
        for (side, expected) in [
            (Side::Client, (true, false)),
            (Side::Member, (false, true)),
            (Side::Both(Duration::ZERO), (true, true)),
        ] {
            let (proxy, mut client, mut member) = connected().await;
            proxy.close(side);
            let closed = (is_closed(&mut client).await, is_closed(&mut member).await);
            assert_eq!(closed, expected, "{side:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_restarting_proxy_refuses_connections_until_it_is_back() {
        let (proxy, ..) = connected().await;
        proxy.close(Side::Both(SECOND));
        assert!(proxy.dial.connect(1, "").await.is_err());
        sleep(SECOND).await;
        assert!(proxy.dial.connect(1, "").await.is_ok());
    }
}
