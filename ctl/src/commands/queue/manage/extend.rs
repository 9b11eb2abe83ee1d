//! `batonctl queue extend`: gives one claimed job a new time limit.

use std::time::Duration;

use baton_client::Reason;
use baton_proto::v1::ExtendJobRequest;
use baton_recipes::{JobId, SessionId};
use clap::{Args, value_parser};

use super::view;
use crate::commands::timeout::seconds;
use crate::context::Context;
use crate::error::{Failure, LOST, Result};
use crate::go;
use crate::output::{self, json_line};

/// Give one claimed job a new time limit
#[derive(Args, Debug)]
#[command(after_help = "\
The claim keeps its fencing token, and the job is redelivered when the new timeout expires, even if
its worker is alive.

A worker of an SDK, or a Rust or batonctl worker with a timeout, keeps the claim on its own session.
The job is then also redelivered if the worker dies. Such a worker adopts the new timeout.

Any other claim moves to a session of its own, and lasts for the new timeout even if its worker dies.

Exits with code 76 if the job is not claimed.")]
pub struct Extend {
    /// Queue name
    name: String,
    /// Job ID
    job: JobId,
    /// New time limit, counted from now [default: the limit that the server enforces on the job, the queue's policy, or 30s]
    #[arg(long, value_name = "TIME", value_parser = time_limit_ms, alias = "visibility-timeout")]
    time_limit: Option<u32>,
    /// Extend only the claim with this fencing token [default: the current claim]
    #[arg(long, value_parser = value_parser!(i64).range(1..))]
    token: Option<i64>,
}

fn time_limit_ms(text: &str) -> std::result::Result<u32, String> {
    let millis = u32::try_from(seconds(text)?.as_millis()).ok();
    millis
        .filter(|millis| *millis > 0)
        .ok_or_else(|| "must be between 1ms and 49 days".to_owned())
}

impl Extend {
    pub(super) async fn run(self, context: &Context) -> Result<()> {
        let queue = view(context, &self.name)?;
        context.require_baton("`queue extend`").await?;
        let fencing_token = match self.token {
            Some(token) => token,
            None => {
                let claim = queue.job(&self.job).await?.and_then(|job| job.claim);
                claim.ok_or_else(|| self.not_claimed())?.token.revision()
            }
        };
        let request = ExtendJobRequest {
            queue: self.name.clone(),
            id: self.job.to_string(),
            fencing_token,
            time_limit_ms: self.time_limit.unwrap_or_default(),
        };
        let response = context.client.extend_job(&request).await;
        let response = response.map_err(|error| match error.refusal() {
            Some(refusal) if refusal.has_reason(Reason::NotHeld) => self.not_claimed(),
            _ => error.into(),
        })?;
        if context.output.is_json() {
            return json_line(|json| {
                json.object(|json| {
                    json.field("session")
                        .text(&SessionId::from_lease(response.session).to_string());
                    json.field("safe_ms").plain(response.safe_ms);
                });
            });
        }
        let safe = go::duration(Duration::from_millis(response.safe_ms.into()));
        output::print(format!(
            "Extended the claim on job {}: it does not expire for at least {safe}\n",
            self.job
        ))
    }

    fn not_claimed(&self) -> Failure {
        let token = self.token.map(|token| format!(" with token {token}"));
        let (job, name, token) = (&self.job, &self.name, token.unwrap_or_default());
        Failure::new(
            LOST,
            format!("job {job} of queue {name:?} is not claimed{token}"),
        )
    }
}
