//! `batonctl queue progress`: reports the progress of the job that the calling command is running.

use baton_proto::v1::{JobProgress, ReportProgressRequest};
use clap::{Args, value_parser};
use tonic::Code;

use crate::context::Context;
use crate::error::{Failure, LOST, Result};

/// Report the progress of a job, from within its command
#[derive(Args, Debug)]
#[command(after_help = "\
The job is identified by the environment that `queue work` and `queue pop` give their command.
`queue job` shows the progress. Each call is a write, so report at most about once a second.

Exits with code 76 if the claim is lost.")]
pub struct Progress {
    /// From 0 to 100
    #[arg(value_parser = value_parser!(u32).range(..=100))]
    percent: u32,
    /// Description of the current step
    message: Option<String>,
}

impl Progress {
    pub async fn run(self, context: &Context) -> Result<()> {
        let request = ReportProgressRequest {
            queue: variable("BATON_JOB_QUEUE")?,
            id: variable("BATON_JOB_ID")?,
            fencing_token: variable("BATON_FENCING_TOKEN")?,
            progress: Some(JobProgress {
                percent: self.percent,
                message: self.message.unwrap_or_default(),
            }),
        };
        let Err(error) = context.client.report_progress(&request).await else {
            return Ok(());
        };
        Err(match error.refusal() {
            Some(it) if it.code == Code::FailedPrecondition => {
                Failure::new(LOST, it.message.clone())
            }
            _ => error.into(),
        })
    }
}

fn variable<T: std::str::FromStr>(name: &str) -> Result<T> {
    let value = std::env::var(name).ok().and_then(|it| it.parse().ok());
    value.ok_or_else(|| {
        Failure::arguments(format!(
            "{name} is missing or invalid: run this from a command of `batonctl queue work` or `queue pop`"
        ))
    })
}
