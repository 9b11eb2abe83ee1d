//! Invariants of the decision, over every combination of evidence.

use std::sync::LazyLock;

use super::Action::{Create, Force, Join, Refuse, RequestId, Serve, Wait};
use super::Disk::{
    Authorized, Copied, Empty, Own, Readdressed, Relocated, Removed, Restored, Stale, Twin,
};
use super::*;

/// Takes one digit from a mixed-radix number.
fn pick<T: Copy>(number: &mut usize, values: &[T]) -> T {
    let value = values[*number % values.len()];
    *number /= values.len();
    value
}

fn combination(mut number: usize) -> Option<Evidence> {
    let (n, flag) = (&mut number, &[false, true]);
    let peers = Peers {
        cluster: pick(
            n,
            &[
                Cluster::None,
                Cluster::Dormant,
                Cluster::Migrating,
                Cluster::NoQuorum,
                Cluster::Rejected,
                Cluster::Live,
            ],
        ),
        listing: pick(
            n,
            &[
                Listing::Absent,
                Listing::Reserved,
                Listing::Served,
                Listing::NonVoter,
            ],
        ),
        address: pick(
            n,
            &[Address::Silent, Address::ThisProcess, Address::Original],
        ),
        rival: pick(n, &[Rival::None, Rival::Behind, Rival::Ahead]),
        consent: pick(n, &[Consent::Minority, Consent::Majority, Consent::All]),
        is_named: pick(n, flag),
        knows_longest_log: pick(n, flag),
        has_newer_data: pick(n, flag),
        is_complete: pick(n, flag),
    };
    let evidence = Evidence {
        disk: pick(
            n,
            &[
                Empty,
                Authorized,
                Own,
                Readdressed,
                Copied,
                Relocated,
                Restored,
                Removed,
                Stale,
                Twin,
            ],
        ),
        is_alone: pick(n, flag),
        names_members: pick(n, flag),
        mode: pick(n, &[Mode::Autopilot, Mode::New, Mode::Existing]),
        forces: pick(n, flag),
        was_refused: pick(n, flag),
        ignores_peers: pick(n, flag),
        peers: Some(peers),
    };
    (number == 0).then_some(evidence)
}

/// Asserts that `premise` holds for some combination, and `claim` for each of those.
fn check(premise: impl Fn(Evidence, Action) -> bool, claim: impl Fn(Evidence, Action) -> bool) {
    static ALL: LazyLock<Vec<(Evidence, Action)>> = LazyLock::new(|| {
        let all = (0..).map_while(combination);
        let all = all.flat_map(|it| [it, Evidence { peers: None, ..it }]);
        all.map(|it| (it, decide(&it))).collect()
    });
    let all = ALL.iter().copied();
    let mut cases = all.filter(|(it, action)| premise(*it, *action)).peekable();
    assert!(cases.peek().is_some());
    for (evidence, action) in cases {
        assert!(claim(evidence, action), "{action:?} for {evidence:?}");
    }
}

fn saw(evidence: Evidence, test: impl Fn(Peers) -> bool) -> bool {
    evidence.peers.is_some_and(test)
}

fn restores_alone(it: Evidence, action: Action) -> bool {
    action == Serve && it.disk == Restored && it.is_alone && !it.ignores_peers
}

#[test]
fn an_ordinary_restart_serves_without_asking() {
    check(
        |it, _| it.disk == Own && !it.forces,
        |_, action| action == Serve,
    );
}

#[test]
fn only_the_override_recovers_beside_a_live_cluster_or_a_rival() {
    check(
        |it, action| action == Force && !it.ignores_peers || restores_alone(it, action),
        |it, _| {
            saw(it, |p| {
                p.is_complete
                    && p.cluster < Cluster::Rejected
                    && p.rival == Rival::None
                    && !p.has_newer_data
            })
        },
    );
}

#[test]
fn a_restored_member_gives_a_live_cluster_time_to_dial_in() {
    check(
        |it, action| it.disk == Restored && action == Serve && !it.ignores_peers,
        |it, _| saw(it, |p| p.is_complete && !p.has_newer_data),
    );
}

#[test]
fn a_refused_recovery_does_not_succeed_because_the_peers_fall_silent() {
    check(
        |it, action| {
            it.was_refused && (action == Force && !it.ignores_peers || restores_alone(it, action))
        },
        |it, _| saw(it, |p| p.consent != Consent::Minority),
    );
}

#[test]
fn a_restore_under_autopilot_needs_a_majority_and_no_survivor() {
    check(
        |it, action| it.mode == Mode::Autopilot && restores_alone(it, action),
        |it, _| saw(it, |p| p.consent != Consent::Minority && !p.has_newer_data),
    );
}

#[test]
fn a_creation_is_neither_made_nor_advised_while_any_data_is_known() {
    check(
        |_, action| match action {
            Wait(reason) | Refuse(reason) => reason == Reason::NoCluster,
            _ => action == Create,
        },
        |it, _| {
            let is_confirmed = |p: Peers| p.consent == Consent::All && p.rival == Rival::None;
            matches!(it.disk, Empty | Authorized)
                && saw(it, |p| p.is_complete && p.cluster == Cluster::None)
                && (it.mode == Mode::New || saw(it, is_confirmed))
        },
    );
}

#[test]
fn only_the_override_creates_a_cluster_beside_a_silent_member() {
    check(
        |it, action| action == Create && it.disk != Authorized,
        |it, _| saw(it, |p| p.consent == Consent::All),
    );
}

#[test]
fn autopilot_creates_only_with_an_authorization() {
    check(
        |it, action| action == Create && it.mode != Mode::New,
        |it, _| it.disk == Authorized,
    );
}

#[test]
fn outdated_data_never_votes_in_its_cluster() {
    check(
        |it, _| matches!(it.disk, Removed | Stale | Twin),
        |_, action| action != Serve,
    );
}

#[test]
fn a_copy_votes_only_at_its_registered_address_and_never_against_an_absent_member() {
    check(
        |it, action| matches!(it.disk, Copied | Relocated) && action == Serve && !it.ignores_peers,
        |it, _| {
            saw(it, |p| match it.is_alone {
                true => p.address != Address::Original && p.is_complete && !p.has_newer_data,
                false => p.address == Address::ThisProcess && p.knows_longest_log,
            })
        },
    );
}

#[test]
fn a_disk_image_with_other_peer_urls_votes_only_at_its_registered_address() {
    check(
        |it, action| it.disk == Readdressed && !it.is_alone && action == Serve && !it.ignores_peers,
        |it, _| saw(it, |p| p.address == Address::ThisProcess),
    );
}

#[test]
fn a_moved_member_serves() {
    let has_moved = |disk, p: Peers| match p.address {
        Address::ThisProcess => {
            disk == Readdressed || matches!(disk, Copied | Relocated) && p.knows_longest_log
        }
        Address::Silent | Address::Original => false,
    };
    check(
        |it, _| {
            !it.forces
                && saw(it, |p| {
                    let may_have_grown =
                        !p.is_complete || p.has_newer_data || p.cluster == Cluster::Live;
                    p.listing != Listing::Reserved
                        && has_moved(it.disk, p)
                        && !(it.is_alone && may_have_grown)
                })
        },
        |_, action| action == Serve,
    );
}

#[test]
fn a_join_needs_a_live_cluster_and_never_displaces_an_original() {
    check(
        |_, action| matches!(action, Join | RequestId),
        |it, _| it.disk != Copied && saw(it, |p| p.cluster == Cluster::Live),
    );
}

#[test]
fn force_new_cluster_is_neither_ignored_nor_assumed() {
    check(
        |it, action| {
            !matches!(it.disk, Empty | Authorized)
                && matches!(action, Serve | Force | Join | RequestId)
        },
        |it, action| it.forces == (action == Force),
    );
}

#[test]
fn autopilot_joins_only_a_named_cluster() {
    check(
        |it, action| it.mode == Mode::Autopilot && matches!(action, Join | RequestId),
        |it, _| saw(it, |p| p.is_named),
    );
}

#[test]
fn moved_data_dials_its_members_only_if_the_flags_name_them_or_they_have_registered_this_host() {
    check(
        |it, action| it.disk.has_moved() && !it.is_alone && action == Serve,
        |it, _| it.names_members || saw(it, |p| p.address == Address::ThisProcess),
    );
}
