//! The resource that an error message names.

use baton_proto::v1 as pb;
use batond_coordination::rpc::error::RpcError;
use batond_coordination::rpc::reason::reason_of;
use batond_coordination::rpc::subject::Subject;
use tonic::Status;

fn explained(error: RpcError) -> Status {
    let request = pb::CountRequest {
        counter: "c".to_owned(),
        ..Default::default()
    };
    Subject::of(&request).explain(error, "app")
}

#[test]
fn an_error_gets_the_resource_and_keeps_its_code_and_reason() {
    for error in [RpcError::CounterOverflow(1), RpcError::PermissionDenied] {
        let (status, (code, text)) = (explained(error.clone()), error.wire());
        assert_eq!((status.code(), reason_of(&status)), (code, error.reason()));
        assert!(status.message().starts_with(text), "{status}");
        assert!(status.message().contains("counter \"c\""), "{status}");
    }
}

#[test]
fn a_text_that_clients_compare_verbatim_is_unchanged() {
    use RpcError::{AlreadyHeld, LeaseNotFound, NoLeader, NoSpace, TooManyRequests};
    for error in [
        AlreadyHeld,
        LeaseNotFound,
        NoLeader,
        NoSpace,
        TooManyRequests,
    ] {
        assert_eq!(explained(error.clone()).message(), error.wire().1);
    }
}
