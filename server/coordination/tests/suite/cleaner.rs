//! The transaction that deletes the keys of departed waiters.

use baton_proto::etcdserverpb::TxnRequest;
use baton_proto::log::Command;
use baton_proto::log::command::Op;
use baton_recipes_core::txn::{put, when};
use baton_state_machine::State;
use batond_coordination::locks::wait_queue::cleaner::delete_each;
use batond_coordination::locks::wait_queue::key_refs::Removal;
use bytes::Bytes;

fn apply(state: &mut State, txn: TxnRequest) {
    let command = Command {
        op: Some(Op::Txn(txn)),
        ..Command::default()
    };
    state.apply(1, &command, None);
}

/// The attempt key of a job also counts the crashes under earlier claims.
#[test]
fn a_companion_stays_if_it_is_older_than_its_key() {
    let (key, companion) = (Bytes::from("claim"), Bytes::from("attempt"));
    let create = |keys: &[&Bytes]| {
        let puts = keys.iter().map(|key| put(key, Bytes::new(), 0));
        when(Vec::new(), puts.collect())
    };
    for is_older in [false, true] {
        let mut state = State::new();
        if is_older {
            apply(&mut state, create(&[&companion]));
        }
        apply(&mut state, create(&[&key, &companion]));
        let removal = Removal {
            key: key.clone(),
            create_revision: state.revision(),
            mod_revision: state.revision(),
            is_own: true,
            companion: Some(companion.clone()),
        };
        apply(&mut state, delete_each(&[removal]));
        assert_eq!(state.create_revision(&key), None);
        assert_eq!(state.create_revision(&companion).is_some(), is_older);
    }
}
