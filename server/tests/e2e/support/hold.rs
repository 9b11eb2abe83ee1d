//! Test fixture: requests and calls of the `Hold` RPC.

use baton_proto::etcdserverpb::LeaseLeasesRequest;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::hold_request::What;
use baton_proto::v1::hold_response::Event;
use baton_proto::v1::{Held, HoldRequest, HoldResponse, Lost, PushJobRequest};
use baton_test_cluster::client::Client;
use tonic::{IntoRequest, Streaming};

use super::{TIMEOUT, until};

pub struct Call(Streaming<HoldResponse>);

impl Call {
    pub async fn of(client: &Client, request: impl IntoRequest<HoldRequest>) -> Self {
        let responses = BatonClient::new(client.channel()).hold(request).await;
        Self(responses.expect("a stream").into_inner())
    }

    /// Starts a call that acquires without waiting.
    pub async fn holding(client: &Client, request: HoldRequest) -> Self {
        let mut call = Self::of(client, request).await;
        call.held().await;
        call
    }

    pub async fn next(&mut self) -> Result<Option<HoldResponse>, tonic::Status> {
        let response = tokio::time::timeout(TIMEOUT, self.0.message()).await;
        response.expect("timed out")
    }

    /// Returns the next response that has an event. A renewal can precede even the first event.
    pub async fn response(&mut self) -> Result<HoldResponse, tonic::Status> {
        let response = async {
            loop {
                let response = self.next().await?.expect("the stream is open");
                if response.event.is_some() {
                    return Ok(response);
                }
            }
        };
        let response = tokio::time::timeout(TIMEOUT, response).await;
        response.expect("timed out waiting for an event")
    }

    /// Returns the next event, and checks that `safe_ms` is 0 exactly when the hold is lost.
    pub async fn event(&mut self) -> Event {
        let event = async {
            loop {
                let response = self.next().await.expect("no error").expect("a response");
                let is_lost = matches!(response.event, Some(Event::Lost(_)));
                assert_eq!(response.safe_ms == 0, is_lost, "{response:?}");
                if let Some(event) = response.event {
                    return event;
                }
            }
        };
        let event = tokio::time::timeout(TIMEOUT, event).await;
        event.expect("timed out waiting for an event")
    }

    pub async fn held(&mut self) -> Held {
        match self.event().await {
            Event::Held(held) => held,
            other => panic!("not acquired: {other:?}"),
        }
    }

    /// Like `held`, for a waiter whose position may change first.
    pub async fn eventually_held(&mut self) -> Held {
        loop {
            match self.event().await {
                Event::Held(held) => return held,
                Event::Waiting(_) => {}
                other => panic!("not acquired: {other:?}"),
            }
        }
    }

    /// Returns the session and the hold of a call that acquires without waiting.
    pub async fn held_with_session(&mut self) -> (i64, Held) {
        let response = self.response().await.expect("no error");
        match response.event {
            Some(Event::Held(held)) => (response.session, held),
            other => panic!("not acquired: {other:?}"),
        }
    }

    /// Returns the text of the loss that ends the call.
    pub async fn lost(self) -> String {
        self.loss().await.reason
    }

    pub async fn loss(mut self) -> Lost {
        let Event::Lost(lost) = self.event().await else {
            panic!("the hold was not lost");
        };
        assert_eq!(self.next().await.expect("no error"), None);
        lost
    }
}

/// Returns a request whose hold a test releases by dropping its [`Call`].
pub fn request_for(what: What) -> HoldRequest {
    HoldRequest {
        what: Some(what),
        keep_on_disconnect: Some(false),
        ..Default::default()
    }
}

pub fn lock(name: &str) -> HoldRequest {
    request_for(What::Lock(name.to_owned()))
}

pub fn semaphore(name: &str) -> HoldRequest {
    request_for(What::Semaphore(name.to_owned()))
}

pub fn job(queue: &str) -> HoldRequest {
    request_for(What::Queue(queue.to_owned()))
}

pub fn candidate(election: &str, priority: u32) -> HoldRequest {
    HoldRequest {
        priority: Some(priority),
        ..request_for(What::Election(election.to_owned()))
    }
}

pub fn group_member(group: &str, member: &str) -> HoldRequest {
    HoldRequest {
        member: member.to_owned(),
        ..request_for(What::Group(group.to_owned()))
    }
}

pub fn with_ttl(request: HoldRequest, ttl_ms: u32) -> HoldRequest {
    HoldRequest { ttl_ms, ..request }
}

pub fn in_session(request: HoldRequest, session: i64) -> HoldRequest {
    HoldRequest { session, ..request }
}

/// Returns a request that resumes an existing hold.
pub fn resuming(request: HoldRequest, session: i64, fencing_token: i64) -> HoldRequest {
    HoldRequest {
        session,
        fencing_token,
        ..request
    }
}

/// Waits until only the `expected` leases exist.
pub async fn until_leases_are(client: &Client, expected: &[i64]) {
    // No event reports the end of a lease without keys.
    until(&format!("leases {expected:?}"), async || {
        let response = client.lease().lease_leases(LeaseLeasesRequest {}).await;
        let leases = response.expect("list leases").into_inner().leases;
        leases.iter().map(|lease| &lease.id).eq(expected)
    })
    .await;
}

pub async fn push(client: &Client, queue: &str) {
    let push = PushJobRequest {
        queue: queue.to_owned(),
        ..PushJobRequest::default()
    };
    let pushed = BatonClient::new(client.channel()).push_job(push).await;
    pushed.expect("a job");
}
