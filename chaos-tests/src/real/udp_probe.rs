//! UDP probes that measure loss, duplication, reordering and delay on a path, independently of the servers at its ends.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::ErrorKind;
use std::net::UdpSocket;
use std::os::fd::AsFd;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use tokio::sync::oneshot;

use super::address::Party;

/// Parameters of a probe.
#[derive(Debug, Clone, Copy)]
pub struct Burst {
    /// Number of datagrams.
    pub count: u32,
    /// Interval between datagrams.
    pub gap: Duration,
    /// Datagram size, at least 16.
    pub bytes: usize,
    /// How long to wait for the last datagram.
    pub timeout: Duration,
    /// Whether to wait for the full timeout even after all have arrived, to detect duplicates.
    pub linger: bool,
}

/// A short probe that tests whether a path is open.
pub const PING: Burst = Burst {
    count: 3,
    gap: Duration::from_millis(10),
    bytes: 16,
    timeout: Duration::from_millis(250),
    linger: false,
};

/// The measurements of a probe.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ProbeResult {
    /// Datagrams sent.
    pub sent: u32,
    /// Distinct datagrams received.
    pub arrived: u32,
    /// Duplicates received.
    pub again: u32,
    /// Datagrams received out of order.
    pub overtaken: u32,
    /// One-way delays, in order of arrival.
    pub delays: Vec<Duration>,
    /// Time from the first send to the last arrival.
    pub took: Duration,
}

impl ProbeResult {
    /// Returns the median delay.
    pub fn median(&self) -> Duration {
        let mut delays = self.delays.clone();
        delays.sort();
        delays.get(delays.len() / 2).copied().unwrap_or_default()
    }
}

/// Sends datagrams and waits for them.
pub async fn send(from: Party, to: Party, burst: Burst) -> Result<ProbeResult> {
    let (reply_tx, reply_rx) = oneshot::channel();
    // The thread changes its network namespace, so it cannot come from a pool.
    thread::Builder::new()
        .name("crossing".into())
        .spawn(move || reply_tx.send(run_probe(from, to, burst)))?;
    reply_rx.await.context("the probe thread has exited")?
}

fn run_probe(from: Party, to: Party, burst: Burst) -> Result<ProbeResult> {
    let home = File::open("/proc/thread-self/ns/net")?;
    let receiver = socket(to, &home)?;
    let sender = socket(from, &home)?;
    sender.connect(receiver.local_addr()?)?;
    let began = Instant::now();
    let mut seen = BTreeSet::new();
    let mut result = ProbeResult::default();
    let mut next = began;
    let mut end = began + burst.gap * burst.count + burst.timeout;
    loop {
        let now = Instant::now();
        if now >= next && result.sent < burst.count {
            let mut datagram = vec![0; burst.bytes.max(16)];
            datagram[..8].copy_from_slice(&u64::from(result.sent).to_be_bytes());
            let under_way = u64::try_from(began.elapsed().as_nanos())?;
            datagram[8..16].copy_from_slice(&under_way.to_be_bytes());
            // A failed send counts as loss.
            let _ = sender.send(&datagram);
            result.sent += 1;
            next += burst.gap;
            // A stall of this thread must not shorten the wait for the last datagram.
            end = end.max(Instant::now() + burst.timeout);
            continue;
        }
        let all = result.sent == burst.count;
        if all && result.arrived == burst.count && !burst.linger {
            return Ok(result);
        }
        let until = if all { end } else { next.min(end) };
        receiver.set_read_timeout(Some(
            until
                .saturating_duration_since(now)
                .max(Duration::from_micros(100)),
        ))?;
        let mut datagram = [0; 2048];
        match receiver.recv(&mut datagram) {
            Ok(16..) => {
                let number = u64::from_be_bytes(datagram[..8].try_into()?);
                let sent = u64::from_be_bytes(datagram[8..16].try_into()?);
                if !seen.insert(number) {
                    result.again += 1;
                } else {
                    result.arrived += 1;
                    if seen.last().is_some_and(|last| *last > number) {
                        result.overtaken += 1;
                    }
                }
                result.took = began.elapsed();
                let under_way = began.elapsed().saturating_sub(Duration::from_nanos(sent));
                result.delays.push(under_way);
            }
            Ok(_) => {}
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                // The deadline applies only once the socket is drained, so that a stall is not mistaken for loss.
                if all && now >= end {
                    return Ok(result);
                }
            }
            Err(error) => return Err(error.into()),
        }
    }
}

fn socket(party: Party, home: &File) -> Result<UdpSocket> {
    let namespace = match party.namespace() {
        Some(path) => File::open(path)?,
        None => home.try_clone()?,
    };
    move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?;
    Ok(UdpSocket::bind((party.address(), 0))?)
}
