//! Addresses and network namespaces of the members, the clients and the observer.

use std::net::Ipv4Addr;
use std::path::PathBuf;

use crate::history::Member;

/// Where clients dial from.
const CLIENTS: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 254);
/// Where members are observed from.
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
    /// Its address.
    pub fn address(self) -> Ipv4Addr {
        match self {
            Self::Member(member) => Ipv4Addr::new(10, 77, 0, u8::try_from(member).unwrap_or(0)),
            Self::Clients => CLIENTS,
            Self::Observer => OBSERVER,
        }
    }

    /// Its network namespace; clients and observer are in that of the harness.
    pub fn namespace(self) -> Option<PathBuf> {
        match self {
            Self::Member(member) => Some(PathBuf::from(format!("/run/netns/cn{member}"))),
            Self::Clients | Self::Observer => None,
        }
    }
}
