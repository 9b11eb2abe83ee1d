//! Client for the server-side recipes (`baton.v1`): streams that hold something while they are open, and idempotent calls that
//! are retried until they get a response.

use std::ops::RangeInclusive;
use std::time::Duration;

use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::hold_response::Event;
use baton_proto::v1::{Held, HoldRequest, HoldResponse};
use rand::Rng;
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};
use tonic::metadata::MetadataValue;
use tonic::{Code, Request, Response, Status, Streaming};

use super::{Actor, Incarnation, RETRY_DELAY};
use crate::client::{Connection, NO_ANSWER, is_definite_failure};
use crate::history::{Nanos, RecipeEvent};

/// The calls, at one member.
pub type Baton = BatonClient<Connection>;

/// Times to live of what is held by a call, in milliseconds.
const TTL_MS: RangeInclusive<u32> = 1000..=2000;
/// So often a call is sent until its outcome stays unknown.
const TRIES: u32 = 10;
/// When it is sent to another member, though the first may still do it.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);

/// Why there is no answer.
#[derive(Debug)]
pub enum NoAnswer {
    /// It was refused, and took no effect.
    Refused,
    /// It may have taken effect.
    Unknown,
}

/// Something that is held by a call. It is released when this is dropped.
pub struct Call {
    /// What.
    pub held: Held,
    /// Whose it is. Another call can go on with it.
    pub session: i64,
    /// Until when it is certain.
    safe: watch::Receiver<Instant>,
}

impl Call {
    /// Whether it is certain that nobody else has it.
    pub fn is_safe(&self) -> bool {
        Instant::now() < *self.safe.borrow()
    }
}

/// What a call is told.
struct Answers {
    stream: Streaming<HoldResponse>,
    sent: Instant,
    /// Until when it has what it has, be it a place in line.
    safe: Instant,
}

impl Answers {
    async fn of(
        mut baton: Baton,
        request: HoldRequest,
        call_timeout: Duration,
    ) -> Result<Self, Status> {
        let sent = Instant::now();
        let silence = |_| Status::unavailable(NO_ANSWER);
        let stream = timeout(call_timeout, baton.hold(request)).await;
        Ok(Self {
            stream: stream.map_err(silence)??.into_inner(),
            sent,
            safe: sent + call_timeout,
        })
    }

    /// Whoever hears nothing for so long has nothing any more.
    async fn next(&mut self) -> Result<HoldResponse, Status> {
        let answer = timeout_at(self.safe, self.stream.message()).await;
        let answer = answer.map_err(|_| Status::unavailable(NO_ANSWER))??;
        let answer = answer.ok_or_else(|| Status::unavailable("the call ended"))?;
        if let Some(Event::Lost(lost)) = answer.event {
            return Err(Status::aborted(lost.reason));
        }
        let safe_for = Duration::from_millis(answer.safe_ms.into());
        // It may have been long on its way.
        let at_most = self.sent + Duration::from_millis(answer.safe_until_ms);
        self.safe = at_most.min(Instant::now() + safe_for);
        Ok(answer)
    }

    /// Waits for what is wanted.
    async fn held(mut self) -> Result<Call, Status> {
        loop {
            let answer = self.next().await?;
            if let Some(Event::Held(held)) = answer.event {
                let (told, safe) = watch::channel(self.safe);
                tokio::spawn(self.follow(told));
                return Ok(Call {
                    held,
                    session: answer.session,
                    safe,
                });
            }
        }
    }

    /// Tells how long it is safe, until it is lost or given back.
    async fn follow(mut self, told: watch::Sender<Instant>) {
        loop {
            tokio::select! {
                biased;
                () = told.closed() => return,
                answer = self.next() => {
                    let is_lost = answer.is_err();
                    told.send_replace(if is_lost { self.sent } else { self.safe });
                    if is_lost {
                        return;
                    }
                }
            }
        }
    }
}

impl Actor {
    /// Waits for what is wanted, and holds it by a call to any member.
    pub(super) async fn hold(
        &mut self,
        life: &Incarnation,
        name: &str,
        mut request: HoldRequest,
    ) -> Option<Call> {
        let asked = self.now();
        request.ttl_ms = self.rng.random_range(TTL_MS);
        let member = self.context.any_member(&mut self.rng);
        let baton = life.process.baton(member);
        let answers = Answers::of(baton, request, self.context.call_timeout);
        let held = async { answers.await?.held().await };
        match self.wait(name, held).await {
            Ok(call) => call,
            Err(status) => {
                self.refused(name, asked, &status);
                None
            }
        }
    }

    /// Asks one member after another until one answers. All are sent the same name of the call, so that it takes effect once.
    /// Some answers are lost to whoever asked.
    pub(super) async fn ask<Q: Clone, A, F>(
        &mut self,
        life: &Incarnation,
        name: &str,
        request: Q,
        call: impl Fn(Baton, Request<Q>) -> F,
    ) -> Result<A, NoAnswer>
    where
        F: Future<Output = Result<Response<A>, Status>> + Send,
    {
        let asked = self.now();
        let mut id = self.unique();
        let mut is_heard = self.rng.random_range(0..4) > 0;
        for _ in 0..TRIES {
            if life.process.is_cut_off() {
                break;
            }
            let mut request = Request::new(request.clone());
            if let Ok(id) = MetadataValue::try_from(&id) {
                request.metadata_mut().insert("baton-request-id", id);
            }
            let member = self.context.any_member(&mut self.rng);
            let answer = call(life.process.baton(member), request);
            match timeout(ATTEMPT_TIMEOUT, answer).await {
                Ok(Ok(answer)) if is_heard => return Ok(answer.into_inner()),
                Ok(Err(status)) if is_refusal(&status) => {
                    self.refused(name, asked, &status);
                    return Err(NoAnswer::Refused);
                }
                Ok(Ok(_)) => is_heard = true,
                Ok(Err(_)) | Err(_) => tokio::time::sleep(RETRY_DELAY).await,
            }
            if self.carelessly {
                id = self.unique();
            }
        }
        Err(NoAnswer::Unknown)
    }

    /// Tells of a refusal that no fault explains.
    fn refused(&self, name: &str, asked: Nanos, status: &Status) {
        let is_of_server = std::error::Error::source(status).is_none();
        let is_own = match status.code() {
            Code::InvalidArgument => status.message().starts_with("baton: "),
            Code::Internal => is_of_server,
            Code::OutOfRange | Code::PermissionDenied | Code::DataLoss | Code::AlreadyExists => {
                true
            }
            _ => status.message().contains("baton-request-id"),
        };
        if is_own {
            self.tell(name, asked, RecipeEvent::Refused(status.to_string()));
        }
    }
}

/// Whether a member has refused it for good. Others may still take what one does not take now.
fn is_refusal(status: &Status) -> bool {
    let is_about_now = matches!(status.code(), Code::Unavailable | Code::Unauthenticated);
    !is_about_now && (is_definite_failure(status) || status.message().starts_with("baton: "))
}
