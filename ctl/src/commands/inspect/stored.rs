//! Lists and describes the resources that have no inspection RPC, by reading their keys.

use std::collections::BTreeSet;

use baton_client::{Get, prefix_end};
use baton_recipes_core::cron::format_time;
use baton_recipes_core::{RESERVED, config, rate_limiter};

use super::format::print_rows;
use crate::context::Context;
use crate::error::Result;
use crate::output::Column::Text;
use crate::output::{self, json_line};

/// Number of keys in one read.
const PAGE: i64 = 1000;

/// How the keys under a prefix are named after their resources.
#[derive(Clone, Copy, Debug)]
pub enum Layout {
    /// `<prefix><name>`
    Key(&'static str),
    /// `<prefix><name>/...`
    Directory(&'static str),
    /// `<name>/...`, without a lease and outside the reserved prefix.
    Config,
}

/// Prints the names that `is_wanted` accepts.
pub async fn list(
    context: &Context,
    layout: Layout,
    is_wanted: &dyn Fn(&str) -> bool,
) -> Result<()> {
    let mut names = Vec::from_iter(names(context, layout).await?);
    names.retain(|name| is_wanted(name));
    if context.output.is_json() {
        return json_line(|json| json.array(&names, |json, name| json.text(name)));
    }
    let rows = names.into_iter().map(|name| vec![name]);
    print_rows(context, &[Text("NAME")], rows, "None")
}

async fn names(context: &Context, layout: Layout) -> Result<BTreeSet<String>> {
    let prefix = match layout {
        Layout::Key(prefix) | Layout::Directory(prefix) => prefix,
        Layout::Config => "",
    };
    let whole = Get::prefix(prefix).request;
    let (mut names, mut from) = (BTreeSet::new(), whole.key);
    loop {
        let page = Get::range(&from, &whole.range_end).keys_only().limit(PAGE);
        let page = context.client.get(page).await?;
        for pair in &page.kvs {
            from = [&pair.key[..], b"\0"].concat().into();
            let rest = &pair.key[prefix.len()..];
            let slash = rest.iter().position(|byte| *byte == b'/');
            let name = match (layout, slash) {
                (Layout::Key(_), _) => rest,
                (_, None) => continue,
                (Layout::Config, _) if pair.key.starts_with(RESERVED.as_bytes()) => {
                    from = prefix_end(RESERVED);
                    continue;
                }
                (Layout::Config, _) if pair.lease != 0 => continue,
                (_, Some(slash)) => {
                    // A directory can have any number of keys.
                    from = prefix_end(&pair.key[..=prefix.len() + slash]);
                    &rest[..slash]
                }
            };
            names.insert(String::from_utf8_lossy(name).into_owned());
        }
        if !page.more {
            return Ok(names);
        }
    }
}

/// Prints when a rate limiter has all its permits again. The limit is not stored.
pub async fn rate_limiter(context: &Context, name: &str) -> Result<()> {
    let found = context
        .client
        .get(Get::key(rate_limiter::key(name)))
        .await?;
    let stored = found.kvs.first();
    let nanos = stored.and_then(|it| str::from_utf8(&it.value).ok()?.parse::<u64>().ok());
    let full_at = nanos.map(|nanos| format_time(nanos.div_ceil(1_000_000_000)));
    if context.output.is_json() {
        return json_line(|json| {
            json.object(|json| {
                json.field("name").text(name);
                json.text("full_at", &full_at.unwrap_or_default());
            });
        });
    }
    output::print_line(match full_at {
        Some(time) => format!("Rate limiter {name} is refilled at {time}"),
        None => format!("Rate limiter {name} is idle"),
    })
}

/// Prints the settings under `<name>/`.
pub async fn config(context: &Context, name: &str) -> Result<()> {
    let prefix = format!("{}/", name.strip_suffix('/').unwrap_or(name));
    let pairs = context.client.get(Get::prefix(&prefix)).await?.kvs;
    let settings = pairs.iter().filter_map(|it| config::setting(&prefix, it));
    if context.output.is_json() {
        return json_line(|json| {
            json.object(|json| settings.for_each(|(name, value)| json.field(name).text(value)));
        });
    }
    let rows = settings.map(|(name, value)| vec![name.to_owned(), value.to_owned()]);
    print_rows(
        context,
        &["SETTING", "VALUE"].map(Text),
        rows,
        "No settings",
    )
}
