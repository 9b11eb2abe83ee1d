//! Addresses and network namespaces of the members, the clients and the observer.

use std::net::Ipv4Addr;
use std::path::PathBuf;

use crate::history::Member;

/// Source address of clients.
const CLIENTS: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 254);
/// Source address of the observer.
const OBSERVER: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 253);

/// A host on the test network.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Party {
    /// A member.
    Member(Member),
    /// All clients.
    Clients,
    /// The client that polls the status of members.
    Observer,
}

impl Party {
    /// Returns the party's IP address.
    pub fn address(self) -> Ipv4Addr {
        match self {
            Self::Member(member) => Ipv4Addr::new(10, 77, 0, u8::try_from(member).unwrap_or(0)),
            Self::Clients => CLIENTS,
            Self::Observer => OBSERVER,
        }
    }

    /// Returns the party's network namespace. Clients and the observer use the harness's.
    pub fn namespace(self) -> Option<PathBuf> {
        match self {
            Self::Member(member) => Some(PathBuf::from(format!("/run/netns/cn{member}"))),
            Self::Clients | Self::Observer => None,
        }
    }
}
