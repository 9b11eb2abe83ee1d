//! Recognizes an application's outgoing messages among its system calls.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use crate::events::{self, Phase};
use crate::position::Destination;
use crate::process_tree::{SQLITE_DATABASE_LOCKS, SQLITE_WAL_READ_LOCKS};
use crate::seccomp::Call;
use crate::statement::Statement;
use crate::traffic::has_push;

const EXAMINED_BYTES: u64 = 4096;

/// A message that is sent when this value is dropped.
pub struct Message {
    pub replica: u8,
    pub destination: Destination,
    /// Tells concurrent connections apart, whereas consecutive ones usually get the same number.
    pub descriptor: u64,
    /// The token of the effect that begins.
    pub token: Option<i64>,
    pub statement: Statement,
    _call: Call,
}

/// The classifier for one replica.
#[derive(Clone)]
pub struct Classifier {
    pub replica: u8,
    pub cluster_ports: Vec<u16>,
    pub log: PathBuf,
    pub events: PathBuf,
    /// The peer of each socket that the replica has connected, by the socket's name in `/proc`.
    pub peers: BTreeMap<PathBuf, Destination>,
}

impl Classifier {
    /// Records the address of a `connect` call.
    pub fn connect(&mut self, call: &Call) -> Option<()> {
        let address = read(call, call.arguments[1], call.arguments[2])?;
        let internet = |ip: IpAddr| {
            let port = u16::from_be_bytes(field(&address, 2)?);
            let address = SocketAddr::new(ip.to_canonical(), port);
            match self.cluster_ports.contains(&port) {
                true => Some(Destination::Push),
                false => (!is_udp(call)).then(|| Destination::Service(address.to_string())),
            }
        };
        let peer = match u16::from_ne_bytes(field(&address, 0)?).into() {
            libc::AF_INET => internet(field::<4>(&address, 4)?.into())?,
            libc::AF_INET6 => internet(field::<16>(&address, 8)?.into())?,
            libc::AF_UNIX => {
                let path = String::from_utf8_lossy(
                    address[2..]
                        .split(|it| *it == 0)
                        .find(|it| !it.is_empty())?,
                );
                // The directory can differ from run to run.
                Destination::Service(path.rsplit('/').next()?.to_owned())
            }
            _ => return None,
        };
        self.peers.insert(file_of(call)?, peer);
        Some(())
    }

    /// Returns the call's message. Any other call continues.
    pub fn classify(&self, call: Call) -> Option<Message> {
        let file = file_of(&call)?;
        let (mut descriptor, mut token, mut statement) =
            (call.arguments[0], None, Statement::Write);
        let destination = if call.number == libc::SYS_fcntl {
            // One connection has several files.
            descriptor = 0;
            begins_sqlite_transaction(&call)?.then_some(Destination::Sqlite)?
        } else if self.peers.get(&file) == Some(&Destination::Push) {
            has_push(&payload(&call)?).then_some(Destination::Push)?
        } else if let Some(peer) = self.peers.get(&file) {
            statement = Statement::classify(&payload(&call)?)?;
            peer.clone()
        } else if file == self.events {
            let event = events::parse(&payload(&call)?).ok()??;
            (token, statement) = (Some(event.token), Statement::Other);
            (event.phase == Phase::Begin).then_some(Destination::Effect)?
        } else {
            (file.is_absolute() && file != self.log && file.is_file())
                .then_some(Destination::File)?
        };
        Some(Message {
            replica: self.replica,
            destination,
            descriptor,
            token,
            statement,
            _call: call,
        })
    }
}

fn link_of(call: &Call) -> String {
    format!("/proc/{}/fd/{}", call.thread, call.arguments[0])
}

fn file_of(call: &Call) -> Option<PathBuf> {
    fs::read_link(link_of(call)).ok()
}

/// UDP carries metrics and DNS queries, not the application's writes.
fn is_udp(call: &Call) -> bool {
    let mut protocol = [0u8; 32];
    rustix::fs::getxattr(link_of(call), "system.sockprotoname", &mut protocol[..]).is_ok()
        && protocol.starts_with(b"UDP")
}

fn read(call: &Call, address: u64, length: u64) -> Option<Vec<u8>> {
    let mut bytes = vec![0; length.min(EXAMINED_BYTES) as usize];
    let memory = File::open(format!("/proc/{}/mem", call.thread)).ok()?;
    memory.read_exact_at(&mut bytes, address).ok()?;
    Some(bytes)
}

fn field<const N: usize>(bytes: &[u8], offset: usize) -> Option<[u8; N]> {
    bytes.get(offset..)?.first_chunk().copied()
}

/// Reads the `index`-th 64-bit field of a structure.
fn word(call: &Call, address: u64, index: u64) -> Option<u64> {
    field(&read(call, address.checked_add(8 * index)?, 8)?, 0).map(u64::from_ne_bytes)
}

/// Returns the start of the call's first buffer.
fn payload(call: &Call) -> Option<Vec<u8>> {
    let [_, address, length, ..] = call.arguments;
    let vector = match call.number {
        libc::SYS_writev => address,
        libc::SYS_sendmsg => word(call, address, 2)?,
        _ => return read(call, address, length),
    };
    read(call, word(call, vector, 0)?, word(call, vector, 1)?)
}

/// Every transaction begins with a read lock. Until then, a paused connection blocks no other.
fn begins_sqlite_transaction(call: &Call) -> Option<bool> {
    let lock = read(call, call.arguments[2], 16)?;
    let (mode, start) = (
        i16::from_ne_bytes(field(&lock, 0)?),
        u64::from_ne_bytes(field(&lock, 8)?),
    );
    Some(
        i32::from(mode) == libc::F_RDLCK
            && (start == SQLITE_DATABASE_LOCKS.start || SQLITE_WAL_READ_LOCKS.contains(&start)),
    )
}
