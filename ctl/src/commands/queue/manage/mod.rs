//! The management subcommands of `batonctl queue`.

mod change;
mod extend;
mod job;
mod jobs;
mod policy;
mod queues;

use baton_recipes::JobState;
use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;
use clap::builder::{PossibleValuesParser, TypedValueParser};

use super::view;
use crate::context::Context;
use crate::error::Result;

pub use change::{discard, revive};
pub use queues::list_queues;

#[derive(Debug, Subcommand)]
pub enum Manage {
    Jobs(jobs::Jobs),
    Job(job::Job),
    Policy(policy::Policy),
    /// Stop delivering jobs; pushes are still accepted, and claimed jobs can finish
    Pause {
        /// Queue name
        name: String,
    },
    /// Resume delivering the jobs of a paused queue
    Resume {
        /// Queue name
        name: String,
    },
    Cancel(change::Cancel),
    RunNow(change::RunNow),
    Purge(change::Purge),
    Extend(extend::Extend),
}

impl Manage {
    pub async fn run(self, context: &Context) -> Result<()> {
        match self {
            Self::Jobs(jobs) => jobs.run(context).await,
            Self::Job(job) => job.run(context).await,
            Self::Policy(policy) => policy.run(context).await,
            Self::Pause { name } => queues::set_paused(context, &name, true).await,
            Self::Resume { name } => queues::set_paused(context, &name, false).await,
            Self::Cancel(cancel) => cancel.run(context).await,
            Self::RunNow(run_now) => run_now.run(context).await,
            Self::Purge(purge) => purge.run(context).await,
            Self::Extend(extend) => extend.run(context).await,
        }
    }
}

fn state_parser() -> impl TypedValueParser<Value = JobState> {
    let names = PossibleValuesParser::new([
        "available",
        "claimed",
        "delayed",
        "blocked",
        "dead",
        "completed",
    ]);
    names.try_map(|name| {
        let mut states = JobState::ALL.iter().copied();
        let state = states.find(|state| state.to_string().eq_ignore_ascii_case(&name));
        state.ok_or("unknown state")
    })
}

/// Formats a number of jobs, such as `1 job`.
fn job_count(count: u64) -> String {
    format!("{count} job{}", if count == 1 { "" } else { "s" })
}

/// Selects the jobs of a tenant or a set.
#[derive(clap::Args, Debug)]
struct Filter {
    /// Select only the jobs of this tenant
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    tenant: Option<String>,
    /// Select only the parts of this set, and the jobs that wait for it
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    set: Option<String>,
}
