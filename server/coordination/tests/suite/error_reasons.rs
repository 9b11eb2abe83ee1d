//! The codes and reasons of errors.

use baton_proto::v1::error::Reason;
use batond_coordination::rpc::error::RpcError;
use batond_coordination::rpc::reason::reason_of;
use tonic::Code;

#[test]
fn the_lock_service_keeps_the_reason_of_an_error_whose_code_it_drops() {
    let status = RpcError::LeaseNotFound.into_wrapped_status();
    assert_eq!(status.code(), Code::Unknown);
    assert_eq!(reason_of(&status), Reason::SessionExpired);
}

#[test]
fn only_the_reason_distinguishes_a_rejected_call_from_an_interrupted_one() {
    assert_eq!(RpcError::NoLeader.wire(), RpcError::LeaderLost.wire());
    assert_eq!(RpcError::NoLeader.reason(), Reason::Unavailable);
    assert_eq!(RpcError::LeaderLost.reason(), Reason::OutcomeUnknown);
}

#[test]
fn an_incomplete_push_is_retryable_only_if_its_last_part_timed_out() {
    let reason = |code| RpcError::PartlyPushed(code, "".into()).reason();
    assert_eq!(reason(Code::Unavailable), Reason::OutcomeUnknown);
    assert_eq!(reason(Code::Unknown), Reason::PartlyApplied);
}
