//! `batonctl queue list` without a name, `pause` and `resume`.

use baton_recipes::QueueStatus;

use super::{policy, view};
use crate::context::Context;
use crate::error::Result;
use crate::output::{self, Column, json_line, table_or_columns};

fn counts(queue: &QueueStatus) -> [(&'static str, u64); 6] {
    let counts = queue.counts;
    [
        ("available", counts.free),
        ("claimed", counts.taken),
        ("delayed", counts.delayed),
        ("blocked", counts.behind),
        ("dead", counts.dead),
        ("idle", queue.idle_workers),
    ]
}

/// Prints the queues whose names `is_wanted` accepts, with their job counts.
pub async fn list_queues(context: &Context, is_wanted: &dyn Fn(&str) -> bool) -> Result<()> {
    let mut queues = context.handle().queues().await?;
    queues.retain(|queue| is_wanted(&queue.name));
    if context.output.is_json() {
        return json_line(|json| {
            json.array(&queues, |json, queue| {
                json.object(|json| {
                    json.field("name").text(&queue.name);
                    for (field, count) in counts(queue) {
                        json.field(field).plain(count);
                    }
                    json.field("completed").plain(queue.counts.completed);
                    json.field("paused").plain(queue.paused);
                    if let Some(full) = &queue.held_back_by {
                        json.field("held_back_by").text(full);
                    }
                    policy::write_json(json.field("policy"), &queue.policy);
                });
            });
        });
    }
    if queues.is_empty() && context.output.is_simple() {
        return output::print("there are no queues\n");
    }
    let mut columns = vec![Column::Text("QUEUE")];
    let numbers = [
        "AVAILABLE",
        "CLAIMED",
        "DELAYED",
        "BLOCKED",
        "DEAD",
        "IDLE WORKERS",
    ];
    columns.extend(numbers.map(Column::Number));
    columns.push(Column::Text("STATUS"));
    let has_completed = queues.iter().any(|queue| queue.counts.completed > 0);
    columns.extend(has_completed.then_some(Column::Number("COMPLETED")));
    let row = |queue: &QueueStatus| {
        let mut row = vec![queue.name.clone()];
        row.extend(counts(queue).map(|(_, count)| count.to_string()));
        row.push(match &queue.held_back_by {
            _ if queue.paused => "paused".to_owned(),
            Some(full) => format!("held back by {full:?}"),
            None => "active".to_owned(),
        });
        row.extend(has_completed.then(|| queue.counts.completed.to_string()));
        row
    };
    table_or_columns(&context.output, &columns, queues.iter().map(row).collect())
}

pub(super) async fn set_paused(context: &Context, name: &str, paused: bool) -> Result<()> {
    let queue = view(context, name)?;
    match paused {
        true => queue.pause().await?,
        false => queue.resume().await?,
    }
    if context.output.is_json() {
        return json_line(|json| {
            json.object(|json| {
                json.field("name").text(name);
                json.field("paused").plain(paused);
            });
        });
    }
    let verb = if paused { "paused" } else { "resumed" };
    output::print_line(format!("Queue {name} {verb}"))
}
