//! A loopback DNS server that serves only the SRV records of a test.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;

use tokio::net::UdpSocket;
use tokio::task::JoinHandle;

/// A DNS server that runs until it is dropped.
#[derive(Debug)]
pub struct Dns {
    address: SocketAddr,
    task: JoinHandle<()>,
}

impl Dns {
    /// Starts a server with the given SRV targets (host and port) for each name.
    ///
    /// # Errors
    /// If no UDP port can be bound.
    pub async fn start<const N: usize>(records: [(&str, Vec<(&str, u16)>); N]) -> io::Result<Self> {
        let socket = UdpSocket::bind("127.0.0.1:0").await?;
        let records = records.map(|(name, targets)| {
            let targets = targets.into_iter();
            let data = targets.map(|(host, port)| {
                let port = port.to_be_bytes();
                // Priority and weight first.
                [&[0, 0, 0, 0], &port[..], &encode(host)].concat()
            });
            (encode(name), data.collect())
        });
        let records: BTreeMap<Vec<u8>, Vec<Vec<u8>>> = records.into();
        let address = socket.local_addr()?;
        let task = tokio::spawn(async move {
            let mut query = [0; 1500];
            while let Ok((length, from)) = socket.recv_from(&mut query).await {
                if let Some(response) = respond(&query[..length], &records) {
                    let _ = socket.send_to(&response, from).await;
                }
            }
        });
        Ok(Self { address, task })
    }

    /// The server's UDP address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

impl Drop for Dns {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Encodes a name as length-prefixed labels.
fn encode(name: &str) -> Vec<u8> {
    let parts = name.split('.').filter(|part| !part.is_empty());
    let parts = parts.flat_map(|part| {
        let length = u8::try_from(part.len()).expect("a DNS label has at most 63 bytes");
        [&[length], part.as_bytes()].concat()
    });
    parts.chain([0]).collect()
}

fn respond(query: &[u8], records: &BTreeMap<Vec<u8>, Vec<Vec<u8>>>) -> Option<Vec<u8>> {
    const HEADER: usize = 12;
    let name_end = HEADER + query.get(HEADER..)?.iter().position(|byte| *byte == 0)? + 1;
    // Type and class follow the name.
    let question = query.get(HEADER..name_end + 4)?;
    let found = records.get(&query[HEADER..name_end]);
    let no_such_name = if found.is_none() { 3 } else { 0 };
    let found = found.map(Vec::as_slice).unwrap_or_default();
    let count = u16::try_from(found.len()).ok()?.to_be_bytes();
    let mut response = query[..2].to_vec();
    response.extend([
        0x81,
        0x80 | no_such_name,
        0,
        1,
        count[0],
        count[1],
        0,
        0,
        0,
        0,
    ]);
    response.extend(question);
    for data in found {
        // A pointer to the question's name, type SRV, class IN, TTL 60 s.
        response.extend([0xc0, 12, 0, 33, 0, 1, 0, 0, 0, 60]);
        response.extend(u16::try_from(data.len()).ok()?.to_be_bytes());
        response.extend(data);
    }
    Some(response)
}
