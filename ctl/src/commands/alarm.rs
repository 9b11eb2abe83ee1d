//! `batonctl alarm`: lists and disarms alarms.

use std::ffi::OsString;

use baton_proto::etcdserverpb as pb;
use clap::Subcommand;
use pb::alarm_request::AlarmAction;

use crate::context::Context;
use crate::error::{Failure, Result};
use crate::output::Reply;

/// List and clear alarms (NOSPACE, CORRUPT)
#[derive(Debug, Subcommand)]
#[command(after_help = "\
While the NOSPACE alarm is active, the cluster rejects puts and pushes. Free space, or raise
--quota-backend-bytes and enlarge volumes below five times that. The alarm then clears itself.

Examples:
  batonctl alarm list
  batonctl compaction 1000          # history counts towards the quota
  batonctl defrag --cluster
  batonctl alarm disarm")]
pub enum Alarm {
    /// List active alarms
    List {
        #[arg(hide = true)]
        arguments: Vec<OsString>,
    },
    /// Clear all alarms
    Disarm {
        #[arg(hide = true)]
        arguments: Vec<OsString>,
    },
}

impl Alarm {
    pub async fn run(self, context: &Context) -> Result<()> {
        let (name, arguments) = match &self {
            Self::List { arguments } => ("list", arguments),
            Self::Disarm { arguments } => ("disarm", arguments),
        };
        if !arguments.is_empty() {
            let text = format!("alarm {name} command accepts no arguments");
            return Err(Failure::arguments(text));
        }
        let client = &context.client;
        let raised = client
            .alarm(AlarmAction::Get, 0, pb::AlarmType::None)
            .await?;
        if let Self::List { .. } = self {
            return context.output.print(&Reply::Alarm(&raised));
        }
        // This response merges several others, so it has no header.
        let mut cleared = pb::AlarmResponse::default();
        for alarm in raised.alarms {
            let (member, kind) = (alarm.member_id, alarm.alarm());
            let response = client.alarm(AlarmAction::Deactivate, member, kind).await?;
            cleared.alarms.extend(response.alarms);
        }
        context.output.print(&Reply::Alarm(&cleared))
    }
}
