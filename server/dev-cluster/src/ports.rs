//! Allocates loopback ports for servers that are about to start.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::net::{Ipv4Addr, UdpSocket};
use std::sync::{Mutex, PoisonError};

use tokio::net::TcpSocket;

/// The range lies below the kernel's ephemeral ports, so that no outgoing connection takes an allocated port.
const FIRST_PORT: u16 = 18_000;
const BLOCKS: u16 = 140;
const BLOCK_SIZE: u16 = 100;
const PORTS: u16 = BLOCKS * BLOCK_SIZE;

struct Allocator {
    /// Number of ports tried so far, modulo `PORTS`.
    tried: u16,
    /// The blocks that this process owns, by first port. A UDP socket on that port is the lock, which the kernel releases on exit.
    blocks: BTreeMap<u16, UdpSocket>,
}

impl Allocator {
    /// Locks the block that contains `port`. Returns false if another process owns it.
    fn lock_block(&mut self, port: u16) -> bool {
        let first = port - port % BLOCK_SIZE;
        match self.blocks.entry(first) {
            Entry::Occupied(_) => true,
            Entry::Vacant(entry) => UdpSocket::bind((Ipv4Addr::LOCALHOST, first))
                .map(|socket| entry.insert(socket))
                .is_ok(),
        }
    }
}

/// Returns an unused loopback TCP port that no other caller is given, in this process or in another.
///
/// # Panics
/// If no port is available.
pub fn free_port() -> u16 {
    static ALLOCATOR: Mutex<Allocator> = Mutex::new(Allocator {
        tried: 0,
        blocks: BTreeMap::new(),
    });
    // Successive processes start at different blocks, in case a server outlives the test that started it.
    let start = (std::process::id() % u32::from(BLOCKS)) as u16 * BLOCK_SIZE;
    let mut allocator = ALLOCATOR.lock().unwrap_or_else(PoisonError::into_inner);
    for _ in 0..PORTS {
        let port = FIRST_PORT + (start + allocator.tried) % PORTS;
        allocator.tried = (allocator.tried + 1) % PORTS;
        if allocator.lock_block(port) && probe(port).is_ok() {
            return port;
        }
    }
    panic!("no free loopback port");
}

/// Binds `port` without listening. A child that another thread is spawning inherits the socket until its `exec`, and a listening
/// socket would keep the server from binding the port during that time.
fn probe(port: u16) -> io::Result<()> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv4Addr::LOCALHOST, port).into())
}
