//! `batonctl follow`: prints the values under a prefix after every change.

use baton_recipes::Snapshot;
use baton_recipes_core::config::setting;
use clap::Args;

use crate::context::Context;
use crate::error::{Failure, Result};
use crate::output::json_line;
use crate::signals::{Signals, exit_code_for};

/// Print all values under a prefix as JSON, and again on every change
#[derive(Args, Debug)]
#[command(after_help = "\
Prints one line of JSON for each state of the prefix, which suits scripts that need live
configuration. Values changed in one transaction appear together. Changes in quick succession may
be coalesced, so a script can miss intermediate states. Values that are not UTF-8 are omitted. If
no server is reachable, the command says so on standard error and reconnects. It then reloads all
values, so it also follows a cluster that was reset or restored from a backup.

Example:
  batonctl follow config/mail/ | while read -r config; do
      echo \"$(jq -r .workers <<< \"$config\") workers\"
  done")]
pub struct Follow {
    /// Key prefix, such as config/mail/, which is stripped from the output
    prefix: String,
}

impl Follow {
    pub async fn run(self, context: &Context) -> Result<()> {
        let mut signals = Signals::for_ignored_terminations()?;
        let cache = context.handle().cache(&self.prefix).await?;
        let mut changes = cache.changes();
        loop {
            tokio::select! {
                _ = changes.next() => self.print(&cache.snapshot())?,
                signal = signals.end() => return Err(Failure::silent(exit_code_for(signal))),
            }
        }
    }

    fn print(&self, snapshot: &Snapshot) -> Result<()> {
        json_line(|json| {
            json.object(|json| {
                for pair in &snapshot.pairs {
                    if let Some((name, value)) = setting(&self.prefix, pair) {
                        json.field(name).text(value);
                    }
                }
            });
        })
    }
}
