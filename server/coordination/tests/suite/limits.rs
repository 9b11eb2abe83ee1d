//! The limits that a member derives from its configuration.

use std::time::Duration;

use batond_coordination::rpc::limits::min_lease_ttl;

#[test]
fn the_shortest_lease_outlives_an_election() {
    let ttl = |election, heartbeat| {
        min_lease_ttl(
            Duration::from_millis(election),
            Duration::from_millis(heartbeat),
        )
    };
    assert_eq!(ttl(1000, 100), 2);
    assert_eq!(ttl(500, 100), 1);
    assert_eq!(ttl(5000, 500), 8);
}
