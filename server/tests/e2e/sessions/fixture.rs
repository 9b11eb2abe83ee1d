//! Test fixture: a client of one client-renewed session.

use baton_proto::v1 as pb;
use baton_proto::v1::acquire_request::What;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::error::Reason;
use baton_proto::v1::hold_status::State;
use baton_proto::v1::lost::Code;
use baton_test_cluster::client::Client;
use tonic::transport::Channel;
use tonic::{Request, Status, Streaming};

use crate::support::auth::with_token;
use crate::support::{TIMEOUT, next_message};

/// Longer than any test.
pub const LONG_TTL_MS: u32 = 600_000;
pub const LABEL: &str = "web-1";

pub fn baton(client: &Client) -> BatonClient<Channel> {
    BatonClient::new(client.channel())
}

pub fn request(id: u64, what: What) -> pb::AcquireRequest {
    pb::AcquireRequest {
        id,
        what: Some(what),
        ..Default::default()
    }
}

pub fn lock(id: u64, name: &str) -> pb::AcquireRequest {
    request(id, What::Lock(name.into()))
}

pub fn read_lock(id: u64, name: &str) -> pb::AcquireRequest {
    pb::AcquireRequest {
        read: true,
        ..lock(id, name)
    }
}

/// Requests permits of the semaphore `s`, whose limit is 3.
pub fn permits(id: u64, permits: u32) -> pb::AcquireRequest {
    pb::AcquireRequest {
        permits,
        limit: 3,
        ..request(id, What::Semaphore("s".into()))
    }
}

/// Registers the instance `i` of the service `k/api`.
pub fn instance(id: u64) -> pb::AcquireRequest {
    let instance = Some(pb::Instance {
        id: "i".into(),
        address: "127.0.0.1:1".into(),
        ..Default::default()
    });
    pb::AcquireRequest {
        instance,
        ..request(id, What::Service("k/api".into()))
    }
}

pub fn no_wait(request: pb::AcquireRequest) -> pb::AcquireRequest {
    pb::AcquireRequest {
        no_wait: true,
        ..request
    }
}

pub fn inside(parent: u64, request: pb::AcquireRequest) -> pb::AcquireRequest {
    pb::AcquireRequest { parent, ..request }
}

/// Returns the machine-readable reason of a call that must have failed.
pub fn reason<T: std::fmt::Debug>(outcome: Result<T, Status>) -> Reason {
    let status = outcome.expect_err("an error");
    let name = status.metadata().get("baton-error").expect("a reason");
    Reason::from_str_name(name.to_str().expect("text")).expect("a known reason")
}

/// Releases a lock's holder or waiter on behalf of another client.
pub async fn force_release(client: &Client, name: &str, fencing_token: i64) {
    let of = Some(pb::release_request::Of::Lock(name.into()));
    let response = baton(client)
        .release(pb::ReleaseRequest {
            of,
            fencing_token,
            forced: true,
        })
        .await;
    assert!(response.expect("a response").into_inner().released);
}

#[derive(Clone)]
pub struct Session {
    pub id: i64,
    client: Client,
    token: Option<String>,
}

impl Session {
    pub async fn open(client: &Client) -> Self {
        Self::open_with(client, None, LONG_TTL_MS)
            .await
            .expect("a session")
    }

    pub async fn open_with(
        client: &Client,
        token: Option<&str>,
        ttl_ms: u32,
    ) -> Result<Self, Status> {
        let mut session = Self {
            id: 0,
            client: client.clone(),
            token: token.map(str::to_owned),
        };
        let request = session.authorized(pb::OpenSessionRequest {
            ttl_ms,
            label: LABEL.into(),
        });
        session.id = baton(client)
            .open_session(request)
            .await?
            .into_inner()
            .session;
        Ok(session)
    }

    /// Returns the same session, served by another member.
    pub fn at(&self, client: &Client) -> Self {
        Self {
            client: client.clone(),
            ..self.clone()
        }
    }

    /// Returns the same session, used with another auth token.
    pub fn with_token(&self, token: &str) -> Self {
        Self {
            token: Some(token.to_owned()),
            ..self.clone()
        }
    }

    fn authorized<T>(&self, message: T) -> Request<T> {
        match &self.token {
            Some(token) => with_token(token, message),
            None => Request::new(message),
        }
    }

    pub async fn acquire(&self, request: pb::AcquireRequest) -> Result<pb::HoldStatus, Status> {
        let request = self.authorized(pb::AcquireRequest {
            session: self.id,
            ..request
        });
        Ok(baton(&self.client).acquire(request).await?.into_inner())
    }

    pub async fn expect(&self, state: State, request: pb::AcquireRequest) -> pb::HoldStatus {
        let status = self.acquire(request).await.expect("a status");
        assert_eq!(status.state(), state, "{status:?}");
        status
    }

    pub async fn holds(&self, request: pb::AcquireRequest) -> pb::HoldStatus {
        self.expect(State::Held, request).await
    }

    pub async fn waits(&self, request: pb::AcquireRequest) -> pb::HoldStatus {
        self.expect(State::Waiting, request).await
    }

    /// Returns the cause if the hold had been lost.
    pub async fn try_release(&self, id: u64) -> Result<Option<Code>, Status> {
        let request = self.authorized(pb::ReleaseHoldRequest {
            session: self.id,
            id,
            ..Default::default()
        });
        let response = baton(&self.client).release_hold(request).await?;
        Ok(response.into_inner().lost.map(|lost| lost.code()))
    }

    /// Releases a hold that must not have been lost.
    pub async fn release(&self, id: u64) {
        assert_eq!(self.try_release(id).await.expect("a release"), None);
    }

    pub async fn renew(&self) -> Result<(), Status> {
        let request = self.authorized(pb::RenewSessionRequest {
            session: self.id,
            ..Default::default()
        });
        baton(&self.client).renew_session(request).await.map(drop)
    }

    pub async fn close(&self) -> Result<(), Status> {
        let request = self.authorized(pb::CloseSessionRequest { session: self.id });
        baton(&self.client).close_session(request).await.map(drop)
    }

    pub async fn try_watch(&self) -> Result<Watch, Status> {
        let request = self.authorized(pb::WatchSessionRequest { session: self.id });
        let mut stream = baton(&self.client)
            .watch_session(request)
            .await?
            .into_inner();
        let first = stream.message().await?.expect("an open stream");
        Ok(Watch {
            stream,
            seen: first.holds,
        })
    }

    pub async fn watch(&self) -> Watch {
        self.try_watch().await.expect("a stream")
    }
}

/// A `WatchSession` stream that has sent its snapshot.
#[derive(Debug)]
pub struct Watch {
    stream: Streaming<pb::WatchSessionResponse>,
    /// Every status so far.
    pub seen: Vec<pb::HoldStatus>,
}

impl Watch {
    /// Returns the first status of the hold `id` that satisfies `condition`.
    pub async fn until(
        &mut self,
        id: u64,
        condition: impl Fn(&pb::HoldStatus) -> bool,
    ) -> pb::HoldStatus {
        let found = tokio::time::timeout(TIMEOUT, async {
            loop {
                if let Some(status) = self.seen.iter().find(|it| it.id == id && condition(it)) {
                    return status.clone();
                }
                self.seen.extend(next_message(&mut self.stream).await.holds);
            }
        });
        let found = found.await;
        found.unwrap_or_else(|_| panic!("timed out waiting for hold {id}: {:?}", self.seen))
    }

    pub async fn granted(&mut self, id: u64) -> pb::HoldStatus {
        self.until(id, |status| status.state() == State::Held).await
    }

    pub async fn lost(&mut self, id: u64) -> Code {
        let status = self.until(id, |status| status.state() == State::Lost).await;
        status.lost.expect("a cause").code()
    }

    /// Returns the claims of the first keepalive at or after `revision`.
    pub async fn claims_at(&mut self, revision: i64) -> Vec<pb::Claim> {
        loop {
            let claims = next_message(&mut self.stream).await.claims;
            if let Some(claims) = claims.filter(|claims| claims.revision >= revision) {
                return claims.jobs;
            }
        }
    }

    /// Returns the reason of the error that ends the stream.
    pub async fn failure(mut self) -> Reason {
        let ended = tokio::time::timeout(TIMEOUT, async {
            loop {
                self.stream.message().await?.expect("an error, not the end");
            }
        });
        reason::<()>(ended.await.expect("timed out waiting for an error"))
    }
}
