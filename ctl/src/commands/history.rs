//! `batonctl history`: shows and configures the record of past lock holders and leaders.

use std::time::{Duration, SystemTime};

use baton_proto::v1::PastHold;
use baton_proto::v1::past_hold::End;
use clap::Args;

use crate::context::Context;
use crate::error::{Failure, Result};
use crate::output::{self, Column, json_line, table_or_columns};

/// Show the past holders of a lock or leaders of an election
#[derive(Args, Debug)]
#[command(after_help = "\
Recording is off until you enable it with --keep. Compaction does not affect the records.
Timestamps use the cluster time.

Examples:
  batonctl history --keep=10000
  batonctl history nightly-report
  batonctl history -w json > holds.json        # all locks and elections")]
pub struct History {
    /// Lock or election name [default: all]
    #[arg(default_value = "", hide_default_value = true)]
    name: String,
    /// Start recording and retain the last COUNT holds; 0 stops recording and deletes all records
    #[arg(long, value_name = "COUNT", conflicts_with = "name")]
    keep: Option<u32>,
}

impl History {
    pub async fn run(self, context: &Context) -> Result<()> {
        if let Some(count) = self.keep {
            context.client.keep_history(count).await?;
            return output::print(match count {
                0 => "Hold history disabled and cleared\n".to_owned(),
                count => format!("Hold history enabled: keeping the last {count} holds\n"),
            });
        }
        let mut holds: Vec<PastHold> = Vec::new();
        loop {
            let after = holds.last().map_or(0, |hold| hold.number);
            let response = context.client.history(&self.name, after).await?;
            if response.count == 0 {
                return Err(Failure::error(
                    "hold history is not enabled: enable it with `batonctl history --keep=10000`",
                ));
            }
            if response.holds.is_empty() {
                break;
            }
            holds.extend(response.holds);
        }
        print(context, holds)
    }
}

fn print(context: &Context, holds: Vec<PastHold>) -> Result<()> {
    if context.output.is_json() {
        return json_line(|json| {
            json.array(&holds, |json, hold| {
                json.object(|json| {
                    json.field("lock").text(&hold.lock);
                    json.field("token").plain(hold.fencing_token);
                    json.field("session").text(&format!("{:x}", hold.session));
                    json.text("label", &hold.label);
                    json.text("value", &hold.value);
                    json.field("from").text(&time(hold.from_ms));
                    if hold.end() != End::None {
                        json.field("until").text(&time(hold.until_ms));
                        json.field("end").text(end(hold));
                    }
                });
            });
        });
    }
    if holds.is_empty() {
        return output::print("nobody has held it since holds are recorded\n");
    }
    let columns = [
        Column::Text("LOCK"),
        Column::Number("TOKEN"),
        Column::Text("FROM"),
        Column::Text("UNTIL"),
        Column::Text("END"),
        Column::Text("WHO"),
    ];
    let cells = holds.into_iter().map(|hold| {
        let until = match hold.end() {
            End::None => "-".to_owned(),
            _ => time(hold.until_ms),
        };
        let end = end(&hold).to_owned();
        let session = format!("{:x}", hold.session);
        let (token, from) = (hold.fencing_token.to_string(), time(hold.from_ms));
        let mut names = [hold.label, hold.value, session].into_iter();
        let who = names.find(|name| !name.is_empty()).unwrap_or_default();
        vec![hold.lock, token, from, until, end, who]
    });
    table_or_columns(&context.output, &columns, cells.collect())
}

fn end(hold: &PastHold) -> &'static str {
    match hold.end() {
        End::None => "holds",
        End::Released => "released",
        End::Expired => "expired",
        End::Revoked => "closed",
        End::Forced => "forced",
        End::HandedOver => "handed-over",
    }
}

fn time(ms: i64) -> String {
    let since = Duration::from_millis(ms.max(0).cast_unsigned());
    humantime::format_rfc3339_millis(SystemTime::UNIX_EPOCH + since).to_string()
}
