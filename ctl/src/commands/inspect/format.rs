//! The cells and the JSON output that the inspection commands share.

use std::collections::BTreeSet;
use std::time::Duration;

use baton_proto::v1 as pb;
use baton_recipes::SessionId;
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, SerializeOptions};

use crate::context::Context;
use crate::error::{Failure, Result};
use crate::go;
use crate::output::{self, Column, table_or_columns};

/// Prints a `baton.v1` message like the HTTP API, but also with the fields that have their default value.
pub fn print_json<M: Message>(response: &M) -> Result<()> {
    const OPTIONS: SerializeOptions = SerializeOptions::new()
        .use_proto_field_name(true)
        .skip_default_fields(false);
    // prost names a top-level type after its message.
    let name = std::any::type_name::<M>()
        .rsplit("::")
        .next()
        .unwrap_or_default();
    let pool = DescriptorPool::decode(baton_proto::DESCRIPTORS).expect("valid descriptors");
    let kind = pool.get_message_by_name(&format!("baton.v1.{name}"));
    let mut message = DynamicMessage::new(kind.expect("a known message"));
    message
        .transcode_from(response)
        .expect("a message of this type");
    let mut json = serde_json::Serializer::new(Vec::new());
    let written = message.serialize_with_options(&mut json, &OPTIONS);
    written.map_err(|error| Failure::error(error.to_string()))?;
    output::print_data([&json.into_inner()[..], b"\n"].concat())
}

/// Prints rows as columns, or the line `empty` in place of a heading without rows.
pub fn print_rows(
    context: &Context,
    columns: &[Column],
    rows: impl IntoIterator<Item = Vec<String>>,
    empty: &str,
) -> Result<()> {
    let rows: Vec<_> = rows.into_iter().collect();
    match rows.is_empty() && context.output.is_simple() {
        true => output::print(format!("{empty}\n")),
        false => table_or_columns(&context.output, columns, rows),
    }
}

/// Formats milliseconds as whole seconds.
pub fn duration(ms: u64) -> String {
    go::duration(Duration::from_secs(ms / 1000))
}

pub fn session(id: i64) -> String {
    SessionId::from_lease(id).to_string()
}

pub fn lease(lease: Option<pb::LeaseStatus>) -> String {
    match lease {
        Some(lease) if lease.renewing => "renewing".to_owned(),
        Some(lease) => format!("not renewed, ends in {}", duration(lease.remaining_ms)),
        None => "-".to_owned(),
    }
}

pub fn kind(resource: &pb::Resource) -> String {
    resource
        .kind()
        .as_str_name()
        .to_lowercase()
        .replace('_', " ")
}

pub fn resource(resource: Option<&pb::Resource>) -> String {
    match resource {
        Some(resource) => format!("{} {}", kind(resource), resource.name),
        None => "(not permitted)".to_owned(),
    }
}

/// Names a holder or waiter by its label, its value or its session.
pub fn client(place: &pb::Place) -> String {
    if !place.foreign_key.is_empty() {
        return format!("foreign key {}", go::quote(&place.foreign_key));
    }
    let text = [&place.label, &place.value]
        .into_iter()
        .find(|it| !it.is_empty());
    text.map_or_else(
        || format!("session {}", session(place.session)),
        String::clone,
    )
}

fn node(node: Option<&pb::WaitNode>) -> String {
    match node {
        Some(node) if node.label.is_empty() => format!("session {}", session(node.session)),
        Some(node) => node.label.clone(),
        None => String::new(),
    }
}

/// Prints the edges of a wait-for graph, those of cycles first.
pub fn print_graph(context: &Context, graph: &pb::WaitGraph) -> Result<()> {
    let certain = graph.deadlocks.iter().map(|it| (it, ""));
    let possible = graph
        .possible_deadlocks
        .iter()
        .map(|it| (it, " (possible)"));
    let mut edges = Vec::new();
    for ((cycle, remark), number) in certain.chain(possible).zip(1..) {
        edges.extend(
            cycle
                .edges
                .iter()
                .map(|it| (it, format!("#{number}{remark}"))),
        );
    }
    let waiter = |edge: &pb::WaitEdge| {
        let session = edge.waiter.as_ref().map(|it| it.session);
        (
            session,
            resource(edge.resource.as_ref()),
            edge.fencing_token,
        )
    };
    let in_cycles: BTreeSet<_> = edges.iter().map(|it| waiter(it.0)).collect();
    let others = graph
        .edges
        .iter()
        .filter(|it| !in_cycles.contains(&waiter(it)));
    edges.extend(others.map(|edge| (edge, "-".to_owned())));
    let rows = edges.into_iter().map(|(edge, deadlock)| {
        vec![
            node(edge.waiter.as_ref()),
            resource(edge.resource.as_ref()),
            edge.fencing_token.to_string(),
            node(edge.blocker.as_ref()),
            deadlock,
        ]
    });
    let columns = [
        Column::Text("WAITER"),
        Column::Text("WAITS FOR"),
        Column::Number("TOKEN"),
        Column::Text("BEHIND"),
        Column::Text("DEADLOCK"),
    ];
    if graph.incomplete || graph.truncated {
        output::print_stderr("batonctl: the wait-for graph is too large to show in full");
    }
    print_rows(context, &columns, rows, "No client is waiting")
}
