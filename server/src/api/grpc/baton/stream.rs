//! Response streams. A handler validates its request, which fails the call before any response, and then calls [`serve`].

use baton_proto::log::Caller;
use baton_state_machine::State;
use batond_base::client_capacity::{self, Demand};
use batond_coordination::Coordinator;
use batond_coordination::rpc::error::RpcError;
use batond_coordination::rpc::metadata;
use batond_coordination::rpc::subject::{NamesResource, Subject};
use tonic::{Request, Response};

use crate::api::grpc::message_body::Placeholder;

pub(super) type Stream<T> = Placeholder<T>;
pub(super) type Streamed<T> = Result<Response<Stream<T>>, RpcError>;

/// An admitted server-streaming call.
pub(super) struct Call {
    pub coordinator: Coordinator,
    pub caller: Caller,
    pub subject: Subject,
    requires_leader: bool,
}

impl Call {
    pub(super) fn new(
        coordinator: &Coordinator,
        caller: Caller,
        request: &Request<impl NamesResource>,
    ) -> Self {
        Self {
            coordinator: coordinator.clone(),
            caller,
            subject: Subject::of(request.get_ref()),
            requires_leader: metadata::requires_leader(request.metadata()),
        }
    }

    /// Resolves with the error that must end the stream.
    pub(super) async fn end(&self) -> RpcError {
        let core = self.coordinator.core().clone();
        // Each read checks permissions, but would not notice a user that was deleted and added again.
        let exists = |state: &State| state.auth().permissions_of(Some(&self.caller)).map(drop);
        tokio::select! {
            biased;
            error = metadata::stream_end(core, self.requires_leader) => error,
            error = self.coordinator.until_denied(exists) => error,
        }
    }
}

/// Checks that this member has room for another stream.
pub(super) fn admit() -> Result<(), RpcError> {
    client_capacity::admit(Demand::Stream).map_err(|_| RpcError::MemberFull)
}

/// Serves a [`Call`] from a task until the client disconnects. Any read of `$work` may be refused for
/// its size, so its writes must be safe to repeat.
macro_rules! serve {
    ($call:expr, |$coordinator:ident, $caller:ident, $responses:ident| $work:expr) => {{
        super::stream::admit()?;
        let call = $call;
        // The charge of the response that is being sent covers only one more.
        let (sender, receiver) = tokio::sync::mpsc::channel(1);
        tokio::spawn(batond_base::core_thread::pausable(async move {
            let ($coordinator, $caller, $responses) = (&call.coordinator, &call.caller, &sender);
            let ended = tokio::select! {
                biased;
                () = sender.closed() => return,
                error = call.end() => Err(error),
                ended = batond_base::payload::as_listing($work) => ended,
            };
            if let Err(error) = ended {
                let status = call.subject.explain(error, &call.caller.user);
                let _ = sender.send(Err(status)).await;
            }
        }));
        let responses = tokio_stream::wrappers::ReceiverStream::new(receiver);
        Ok(crate::api::grpc::message_body::respond_charged(responses))
    }};
}

pub(super) use serve;
