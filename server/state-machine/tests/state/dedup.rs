//! Tests of request deduplication.

use baton_proto::log::{Call, Caller, Command};
use baton_state_machine::{
    Applied, ApplyError, Remembered, Response, SCOPED_REQUEST_IDS_LEVEL, State,
};
use bytes::Bytes;

use crate::world::{
    IntoOp, Request, Rows, command, delete, get, if_created, ignoring_value, put, txn, when,
};

/// Applies a request with `name` as its request ID. There is no archive, as on a member that did not receive the request.
fn apply(state: &mut State, name: &str, op: impl Into<Request>) -> Applied {
    let caller = Caller {
        retry_id: Bytes::copy_from_slice(name.as_bytes()),
        ..Caller::default()
    };
    let command = Command {
        caller: Some(caller),
        ..command(op)
    };
    state.apply(1, &command, None)
}

#[test]
fn a_retry_returns_the_first_response_and_changes_nothing() {
    let (mut state, mut rows) = (State::new(), Rows::default());
    let count = txn([put("k", "v").op(), get("k").op(), delete("k").op()]);
    let requests: [(&str, Request); 3] = [
        ("put", put("k", "v").into()),
        ("txn", count.into()),
        ("del", delete("k").into()),
    ];
    let mut responses = Vec::new();
    for (name, request) in &requests {
        let first = apply(&mut state, name, request.clone());
        rows.write(&first.rows);
        responses.push((first.revision, first.outcome.unwrap()));
    }
    let Response::Txn(txn) = &responses[1].1 else {
        panic!("{responses:?}");
    };
    assert!(format!("{txn:?}").contains("value: b\"v\""), "{txn:?}");
    // A member that has restarted since returns the same responses.
    for mut state in [State::load(&mut rows.all()).unwrap(), state] {
        let before = state.revision();
        for ((name, request), response) in requests.iter().zip(&responses) {
            let retry = apply(&mut state, name, request.clone());
            assert_eq!((retry.revision, retry.outcome.unwrap()), *response);
            assert!(retry.rows.is_empty() && retry.events.is_empty());
        }
        assert_eq!(state.revision(), before);
        let other = apply(&mut state, "put", put("k", "other"));
        assert_eq!(other.outcome.unwrap_err(), ApplyError::RetryDiffers);
    }
}

#[test]
fn a_rejected_request_can_be_retried_and_an_oversized_response_is_not_replayed() {
    let mut state = State::new();
    let keep = || ignoring_value(put("k", ""));
    let refused = apply(&mut state, "keep", keep());
    assert_eq!(refused.outcome.unwrap_err(), ApplyError::KeyNotFound);
    apply(&mut state, "long", put("k", &"v".repeat(1000)));
    apply(&mut state, "keep", keep()).outcome.unwrap();
    let delete = || {
        let mut delete = delete("k");
        delete.prev_kv = true;
        delete
    };
    apply(&mut state, "del", delete()).outcome.unwrap();
    let retry = apply(&mut state, "del", delete());
    assert_eq!(retry.outcome.unwrap_err(), ApplyError::ResponseTooLong);
}

#[test]
fn a_retried_call_writes_nothing_and_can_recall_its_first_response() {
    let (mut state, mut rows) = (State::new(), Rows::default());
    let call = |asked, note: &str| Caller {
        retry_id: "call".into(),
        call: Some(Call {
            asked,
            note: note.to_owned().into(),
        }),
        ..Caller::default()
    };
    let mut write = |caller: &Caller, value: &str, create_revision: i64| {
        let compare = vec![if_created("k", "", create_revision)];
        let command = Command {
            caller: Some(caller.clone()),
            ..command(when(compare, vec![put("k", value).op()], vec![]))
        };
        let applied = state.apply(1, &command, None);
        rows.write(&applied.rows);
        let outcome = applied.outcome;
        (outcome, state.recall(&call(1, "")), state.revision())
    };
    // Another client won the race.
    let (outcome, recalled, _) = write(&call(1, "too late"), "a", 7);
    assert!(matches!(outcome, Ok(Response::Txn(txn)) if !txn.succeeded));
    assert_eq!(recalled, Ok(None));
    let (outcome, _, revision) = write(&call(1, "first"), "b", 0);
    let first = outcome.expect("the write succeeds");
    let (retry, recalled, now) = write(&call(1, "second"), "c", revision);
    assert_eq!((retry, now), (Err(ApplyError::RetryDiffers), revision));
    let remembered = Remembered {
        note: "first".into(),
        response: Some(first),
        revision,
    };
    assert_eq!(recalled, Ok(Some(remembered)));
    let restored = State::load(&mut rows.all()).unwrap();
    assert_eq!(restored.recall(&call(1, "")), recalled);
    let other = restored.recall(&call(2, ""));
    assert_eq!(other, Err(ApplyError::RetryDiffers));
}

const SCOPED: u32 = SCOPED_REQUEST_IDS_LEVEL;

/// Applies the same put for any user, request ID and feature level.
fn put_as(state: &mut State, user: &str, id: &str, level: u32) -> Applied {
    let caller = Caller {
        user: user.to_owned(),
        retry_id: id.to_owned().into(),
        ..Caller::default()
    };
    state.apply(
        1,
        &Command {
            caller: Some(caller),
            level,
            ..command(put("k", "v"))
        },
        None,
    )
}

#[test]
fn each_user_has_its_own_request_ids() {
    let mut state = State::new();
    let revisions = ["a", "b", "a", "b"].map(|user| {
        let applied = put_as(&mut state, user, "order-42", SCOPED);
        applied.outcome.map(|_| applied.revision)
    });
    assert_eq!(revisions, [2, 3, 2, 3].map(Ok));
}

#[test]
fn users_share_request_ids_in_entries_of_an_earlier_level() {
    let mut state = State::new();
    put_as(&mut state, "a", "id", SCOPED - 1);
    assert_eq!(
        put_as(&mut state, "b", "id", SCOPED - 1).outcome,
        Err(ApplyError::RetryDiffers)
    );
}

#[test]
fn a_retry_has_no_effect_across_a_change_of_the_level_or_of_authentication() {
    let attempts = [("a", SCOPED - 1), ("a", SCOPED), ("", SCOPED)];
    for first in attempts {
        for retry in attempts {
            let mut state = State::new();
            put_as(&mut state, first.0, "id", first.1);
            put_as(&mut state, retry.0, "id", retry.1);
            assert_eq!(state.revision(), 2, "{first:?}, then {retry:?}");
        }
    }
}

#[test]
fn a_retry_fails_once_its_response_is_evicted() {
    let (mut state, mut rows) = (State::new(), Rows::default());
    for id in 0..101_000 {
        rows.write(&put_as(&mut state, "a", &id.to_string(), SCOPED).rows);
    }
    for mut state in [State::load(&mut rows.all()).unwrap(), state] {
        assert_eq!(
            put_as(&mut state, "a", "0", SCOPED).outcome,
            Err(ApplyError::ResponseEvicted)
        );
    }
}
