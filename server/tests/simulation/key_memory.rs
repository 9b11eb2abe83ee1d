//! The state machine's memory estimate, compared with its allocations.

use baton_proto::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest, PutRequest};
use baton_proto::log::Command;
use baton_proto::log::command::Op;
use baton_state_machine::State;

fn apply(state: &mut State, op: Op) {
    let command = Command {
        op: Some(op),
        ..Command::default()
    };
    state.apply(1, &command, None).outcome.unwrap();
}

/// Writes 2,000 keys out of order. Each replaces the `#` in `pattern` with a number of `digits` digits.
fn fill(state: &mut State, pattern: &str, digits: usize, lease: i64) {
    for number in 0..2000 {
        let id = format!("{:0digits$}", number * 7919 % 2000);
        let put = PutRequest {
            key: pattern.replace('#', &id).into(),
            value: vec![0; 64].into(),
            lease,
            ..PutRequest::default()
        };
        apply(state, Op::Put(put));
    }
}

fn with_lease() -> State {
    let mut state = State::new();
    apply(
        &mut state,
        Op::LeaseGrant(LeaseGrantRequest { id: 1, ttl: 9 }),
    );
    state
}

#[test]
fn the_estimate_is_between_one_and_two_times_the_allocated_memory() {
    for pattern in ["#", "a/#", "a/#/field", "a/#/b/#/c/#"] {
        for (digits, lease, writes) in [(4, 0, 1), (4, 0, 2), (4, 1, 1), (400, 0, 1), (400, 1, 2)] {
            let mut state = with_lease();
            let write = || (0..writes).for_each(|_| fill(&mut state, pattern, digits, lease));
            let allocated = allocation_counter::measure(write)
                .bytes_current
                .cast_unsigned();
            let estimate = state.live_memory() + state.history_memory();
            assert!(
                (allocated..2 * allocated).contains(&estimate),
                "{pattern}, {digits} digits, lease {lease}, {writes} writes: estimated {estimate} bytes, allocated {allocated}"
            );
        }
    }
}

#[test]
fn deleted_keys_leave_no_live_memory() {
    let mut state = with_lease();
    fill(&mut state, "a/#/#", 40, 1);
    apply(&mut state, Op::LeaseRevoke(LeaseRevokeRequest { id: 1 }));
    assert_eq!(state.live_memory(), 0);
}
