//! `batonctl counter`: reads and increments atomic counters.

use clap::Subcommand;

use super::session::with_session;
use crate::context::Context;
use crate::error::Result;
use crate::output::{self, json_line};

/// Add to a shared counter, or reserve a range of unique IDs
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  batonctl counter add visits              # prints the new value
  sum=$(batonctl counter add invoices 10)  # reserves the IDs from sum-10 to sum-1
  batonctl counter get visits")]
pub enum Counter {
    /// Add to a counter and print its new value
    ///
    /// If the new value is V, adding N reserves the IDs from V-N to V-1. V itself belongs to the next reservation.
    Add {
        /// Counter name. A new counter starts at 0
        name: String,
        /// Amount to add
        #[arg(default_value_t = 1, allow_negative_numbers = true)]
        number: i64,
    },
    /// Print a counter's value
    Get {
        /// Counter name
        name: String,
    },
}

impl Counter {
    pub async fn run(self, context: &Context) -> Result<()> {
        let (name, number) = match &self {
            Self::Add { name, number } => (name, Some(*number)),
            Self::Get { name } => (name, None),
        };
        let value = with_session(context, async |baton| {
            let counter = baton.counter(name)?;
            match number {
                Some(number) => counter.add(number).await,
                None => counter.get().await,
            }
        });
        let value = value.await?;
        if !context.output.is_json() {
            return output::print(format!("{value}\n"));
        }
        json_line(|json| {
            json.object(|json| {
                json.field("name").text(name);
                json.field("value").plain(value);
            });
        })
    }
}
