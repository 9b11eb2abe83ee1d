//! Failover between the addresses that an endpoint's name resolves to.

use std::net::SocketAddr;

use parking_lot::Mutex;

/// One resolved address of an endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Peer {
    pub(crate) address: SocketAddr,
    /// Whether the name may lead to another member. One IPv4 and one IPv6 address, as `localhost` has, count as one host.
    pub(crate) has_alternative: bool,
}

/// The addresses of an endpoint that have failed, oldest failure first.
#[derive(Default)]
pub(crate) struct FailedPeers(Mutex<Vec<SocketAddr>>);

impl FailedPeers {
    pub(crate) fn insert(&self, peer: Peer) {
        let mut failed = self.0.lock();
        failed.retain(|address| *address != peer.address);
        failed.push(peer.address);
    }

    pub(crate) fn remove(&self, peer: Peer) {
        self.0.lock().retain(|address| *address != peer.address);
    }

    /// Returns the addresses in the order to try: those without a failure, then the one that failed longest ago. Forgets the
    /// addresses that the name no longer has.
    pub(crate) fn order(&self, mut resolved: Vec<SocketAddr>) -> Vec<Peer> {
        let mut failed = self.0.lock();
        failed.retain(|address| resolved.contains(address));
        resolved.sort_by_key(|address| failed.iter().position(|other| other == address));
        let peer = |&address: &SocketAddr| Peer {
            address,
            has_alternative: resolved
                .iter()
                .any(|other| *other != address && other.is_ipv4() == address.is_ipv4()),
        };
        resolved.iter().map(peer).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order(failed: &FailedPeers, resolved: &[&str]) -> Vec<Peer> {
        failed.order(resolved.iter().map(|it| it.parse().unwrap()).collect())
    }

    #[test]
    fn addresses_without_a_failure_come_first_and_then_the_oldest_failure() {
        let resolved = ["127.0.0.1:1", "127.0.0.2:1", "127.0.0.3:1"];
        let failed = FailedPeers::default();
        let peers = order(&failed, &resolved);
        for index in [0, 1, 0] {
            failed.insert(peers[index]);
        }
        assert_eq!(order(&failed, &resolved), [peers[2], peers[1], peers[0]]);
    }

    #[test]
    fn a_dual_stack_host_is_not_its_own_alternative() {
        let has_alternative =
            |resolved: &[&str]| order(&FailedPeers::default(), resolved)[0].has_alternative;
        assert!(!has_alternative(&["127.0.0.1:1", "[::1]:1"]));
        assert!(has_alternative(&["127.0.0.1:1", "127.0.0.2:1"]));
    }
}
