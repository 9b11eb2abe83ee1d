//! Tests of request deduplication.

use baton_proto::etcdserverpb::TxnRequest;
use baton_proto::log::command::Op;
use baton_proto::log::{Call, Caller, Command};
use baton_state_machine::{Applied, ApplyError, Remembered, Response, State};
use bytes::Bytes;

use crate::world::{IntoOp, Request, Rows, delete, get, if_created, put};

/// Applies a request with this name. Only the member that was asked has an archive.
fn apply(state: &mut State, name: &str, op: impl Into<Request>) -> Applied {
    let caller = Caller {
        retry_id: Bytes::copy_from_slice(name.as_bytes()),
        ..Caller::default()
    };
    let command = Command {
        op: op.into().0,
        caller: Some(caller),
        ..Command::default()
    };
    state.apply(1, &command, None)
}

#[test]
fn a_request_that_is_sent_again_gets_its_first_answer_and_changes_nothing() {
    let (mut state, mut rows) = (State::new(), Rows::default());
    let count = TxnRequest {
        success: vec![put("k", "v").op(), get("k").op(), delete("k").op()],
        ..TxnRequest::default()
    };
    let requests: [(&str, Request); 3] = [
        ("put", put("k", "v").into()),
        ("txn", count.into()),
        ("del", delete("k").into()),
    ];
    let mut answers = Vec::new();
    for (name, request) in &requests {
        let first = apply(&mut state, name, request.clone());
        rows.write(&first.rows);
        answers.push((first.revision, first.outcome.unwrap()));
    }
    let Response::Txn(txn) = &answers[1].1 else {
        panic!("{answers:?}");
    };
    assert!(format!("{txn:?}").contains("value: b\"v\""), "{txn:?}");
    // Another member that was started since then answers the same.
    for mut state in [State::load(&mut rows.all()).unwrap(), state] {
        let before = state.revision();
        for ((name, request), answer) in requests.iter().zip(&answers) {
            let again = apply(&mut state, name, request.clone());
            assert_eq!((again.revision, again.outcome.unwrap()), *answer);
            assert!(again.rows.is_empty() && again.events.is_empty());
        }
        assert_eq!(state.revision(), before);
        let other = apply(&mut state, "put", put("k", "other"));
        assert_eq!(other.outcome.unwrap_err(), ApplyError::RetryDiffers);
    }
}

#[test]
fn what_was_refused_may_be_done_later_and_a_long_answer_is_known_to_have_been_given() {
    let mut state = State::new();
    let keep = || {
        let mut put = put("k", "");
        put.ignore_value = true;
        put
    };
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
    let again = apply(&mut state, "del", delete());
    assert_eq!(again.outcome.unwrap_err(), ApplyError::AnswerTooLong);
}

#[test]
fn a_call_that_is_sent_again_writes_nothing_else_and_its_first_answer_can_be_made_again() {
    let (mut state, mut rows) = (State::new(), Rows::default());
    let call = |asked, note: &str| Caller {
        retry_id: "call".into(),
        call: Some(Call {
            asked,
            note: note.to_owned().into(),
        }),
        ..Caller::default()
    };
    let mut write = |caller: &Caller, value: &str, is_still: i64| {
        let txn = TxnRequest {
            compare: vec![if_created("k", "", is_still)],
            success: vec![put("k", value).op()],
            ..TxnRequest::default()
        };
        let command = Command {
            op: Some(Op::Txn(txn)),
            caller: Some(caller.clone()),
            ..Command::default()
        };
        let applied = state.apply(1, &command, None);
        rows.write(&applied.rows);
        let outcome = applied.outcome;
        (outcome, state.recall(&call(1, "")), state.revision())
    };
    // Somebody was faster.
    let (outcome, recalled, _) = write(&call(1, "too late"), "a", 7);
    assert!(matches!(outcome, Ok(Response::Txn(txn)) if !txn.succeeded));
    assert_eq!(recalled, Ok(None));
    let (outcome, _, revision) = write(&call(1, "first"), "b", 0);
    let first = outcome.expect("it is written");
    let (again, recalled, now) = write(&call(1, "second"), "c", revision);
    assert_eq!((again, now), (Err(ApplyError::RetryDiffers), revision));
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
