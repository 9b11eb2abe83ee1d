//! Tests of the member list: Raft membership and published attributes.

use baton_proto::etcdserverpb::AlarmType;
use baton_proto::log::{DataDiffers, Membership, Node, Publish, membership::Voters};
use baton_state_machine::Effect;

use crate::world::{World, put};

fn membership(voters: &[u64], learners: &[u64]) -> Membership {
    let node = |id: u64| Node {
        peer_urls: vec![format!("http://127.0.0.1:{id}")],
        ..Node::default()
    };
    let members = voters.iter().chain(learners);
    Membership {
        configs: vec![Voters {
            ids: voters.to_vec(),
        }],
        nodes: members.map(|&id| (id, node(id))).collect(),
    }
}

fn publish(member_id: u64) -> Publish {
    Publish {
        member_id,
        name: format!("m{member_id}"),
        client_urls: vec!["http://127.0.0.1:2379".into()],
        version: "0.1.0".into(),
    }
}

fn set(world: &mut World, membership: &Membership) -> Vec<Effect> {
    let applied = world.state.set_membership(membership);
    world.rows.write(&applied.rows);
    assert_eq!(world.reloaded(), world.state);
    applied.effects
}

fn are_learners(world: &World) -> Vec<bool> {
    let members = world.state.members().values();
    members.map(|member| member.is_learner).collect()
}

#[test]
fn a_joining_voter_is_not_listed_as_a_learner() {
    let mut world = World::new();
    let mut membership = membership(&[1], &[2, 3]);
    membership.nodes.get_mut(&3).expect("a node").joins = true;
    set(&mut world, &membership);
    assert_eq!(are_learners(&world), [false, true, false]);
}

#[test]
fn a_membership_sets_addresses_and_roles() {
    let mut world = World::new();
    assert_eq!(
        set(&mut world, &membership(&[1, 2], &[3])),
        [Effect::MembersChanged]
    );
    let members = world.state.members();
    assert_eq!(members[&1].peer_ur_ls, ["http://127.0.0.1:1"]);
    assert_eq!(are_learners(&world), [false, false, true]);
}

#[test]
fn the_same_membership_again_changes_nothing() {
    let mut world = World::new();
    set(&mut world, &membership(&[1, 2], &[3]));
    assert_eq!(set(&mut world, &membership(&[1, 2], &[3])), []);
}

#[test]
fn a_voter_of_either_half_of_a_joint_membership_is_not_a_learner() {
    let mut world = World::new();
    let mut joint = membership(&[1, 2, 3], &[]);
    joint.configs = vec![Voters { ids: vec![1] }, Voters { ids: vec![2] }];
    set(&mut world, &joint);
    assert_eq!(are_learners(&world), [false, false, true]);
}

#[test]
fn published_attributes_survive_a_membership_change() {
    let mut world = World::new();
    set(&mut world, &membership(&[1], &[2]));
    world.apply(publish(2));
    set(&mut world, &membership(&[1, 2], &[]));
    let member = &world.state.members()[&2];
    assert_eq!((&member.name[..], member.is_learner), ("m2", false));
    assert_eq!(world.state.member_version(2), Some("0.1.0"));
}

#[test]
fn a_removed_member_is_forgotten() {
    let mut world = World::new();
    set(&mut world, &membership(&[1, 2], &[]));
    world.apply(publish(2));
    set(&mut world, &membership(&[1], &[]));
    assert_eq!(
        (world.state.members().len(), world.state.member_version(2)),
        (1, None)
    );
}

#[test]
fn publishing_an_unknown_member_has_no_effect() {
    let mut world = World::new();
    assert_eq!(world.apply(publish(9)).effects, []);
    assert!(world.state.members().is_empty());
}

#[test]
fn divergence_raises_an_alarm_only_for_the_diverged_member() {
    let mut world = World::new();
    set(&mut world, &membership(&[1, 2, 3], &[]));
    let found = world.apply(diverged(2));
    assert_eq!(
        found.effects,
        [Effect::AlarmsChanged, Effect::DataDiffers { member: 2 }]
    );
    assert_eq!(world.apply(diverged(2)).effects, []);
    assert_eq!(world.apply(diverged(9)).effects, []);
    assert!(world.state.alarms().contains(&(2, AlarmType::Corrupt)));
    assert_eq!(world.reloaded(), world.state);
    assert!(world.apply(put("k", "v")).outcome.is_ok());

    let refused = |world: &World, id| world.state.alarms_of(id).count() == 1;
    assert_eq!(
        [1, 2, 3].map(|id| refused(&world, id)),
        [false, true, false]
    );
    let left = set(&mut world, &membership(&[1, 3], &[]));
    assert_eq!(left, [Effect::MembersChanged, Effect::AlarmsChanged]);
    assert!(world.state.alarms().is_empty());
}

fn diverged(member_id: u64) -> DataDiffers {
    DataDiffers {
        member_id,
        bump_revision_by: 0,
    }
}
