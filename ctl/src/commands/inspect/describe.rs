//! `batonctl describe`: one resource in detail.

use baton_client::Get;
use baton_proto::v1 as pb;
use baton_proto::v1::describe_lock_request::Of;
use baton_recipes_core::double_barrier;
use clap::Args;

use super::format::{self, print_graph, print_json, print_rows};
use super::list::{all_pages, barriers};
use super::{Kind, explain, stored};
use crate::commands::barrier::Barrier;
use crate::commands::counter::Counter;
use crate::commands::queue::Queue;
use crate::commands::{latch, once, schedule, shard};
use crate::context::Context;
use crate::error::{Failure, Result};
use crate::output::Column::{Number, Text};
use crate::output::{self, on_one_line};

/// Show one lock, election, queue, session or other resource in detail
#[derive(Args, Debug)]
#[command(after_help = "\
With -w json, prints a lock, election, semaphore, session, service or group like the HTTP API, with
all result pages merged. A kind that has its own command for this, such as `queue list NAME` or
`shard show`, is printed as by that command.

Examples:
  batonctl describe lock deploy
  batonctl describe session 694d7b1c03af2e01")]
pub struct Describe {
    /// Kind of the resource, singular or plural
    kind: Kind,
    /// Name of the resource, or the ID of a session
    name: String,
}

impl Describe {
    pub async fn run(self, context: &Context) -> Result<()> {
        let Self { kind, name } = self;
        match kind {
            Kind::Lock | Kind::Election | Kind::Waits => lock(context, Of::Lock(name)).await,
            Kind::Semaphore => lock(context, Of::Semaphore(name)).await,
            Kind::ShardGroup => shard::Show::workers_of(name).run(context).await,
            Kind::Queue => Queue::List { name: Some(name) }.run(context).await,
            Kind::Schedule => schedule::list(context, None, &|it| it == name).await,
            Kind::Once => once::status(context, &name).await,
            Kind::Rate => stored::rate_limiter(context, &name).await,
            Kind::Barrier if !is_double_barrier(context, &name).await => {
                Barrier::Status { name }.run(context).await
            }
            Kind::Barrier | Kind::DoubleBarrier => {
                let request = pb::ListRequest {
                    filter: name.clone(),
                    ..Default::default()
                };
                barriers(context, request, &|it| it == name).await
            }
            Kind::Latch => latch::describe(context, name).await,
            Kind::Counter => Counter::Get { name }.run(context).await,
            Kind::Service => service(context, name).await,
            Kind::Group => group(context, name).await,
            Kind::Config => stored::config(context, &name).await,
            Kind::Session => session(context, &name).await,
        }
    }
}

/// Whether `list barriers` shows this name. The user of a plain barrier may not read these keys.
async fn is_double_barrier(context: &Context, name: &str) -> bool {
    let members = Get::prefix(double_barrier::Layout::new(name).member(""));
    let found = context.client.get(members.keys_only().limit(1)).await;
    found.is_ok_and(|found| !found.kvs.is_empty())
}

async fn lock(context: &Context, of: Of) -> Result<()> {
    let request = pb::DescribeLockRequest {
        of: Some(of),
        ..Default::default()
    };
    let all = all_pages!(context, describe_lock, request, places);
    let row = |place: &pb::Place| {
        let state = match (place.holds, place.release_requested) {
            _ if !place.foreign_key.is_empty() => "blocks",
            (true, true) => "holds, asked to release",
            (true, false) => "holds",
            (false, _) => "waits",
        };
        vec![
            state.to_owned(),
            format::duration(place.since_ms),
            place.fencing_token.to_string(),
            format::session(place.session),
            format::lease(place.lease),
            format::client(place),
        ]
    };
    let columns = [
        Text("STATE"),
        Number("FOR"),
        Number("TOKEN"),
        Text("SESSION"),
        Text("LEASE"),
        Text("CLIENT"),
    ];
    print_rows(
        context,
        &columns,
        all.places.iter().map(row),
        "No holders or waiters",
    )?;
    for guard in &all.guards {
        output::print(format!("Write guard on prefix {:?}\n", guard.prefix))?;
    }
    match all.graph.filter(|graph| *graph != pb::WaitGraph::default()) {
        Some(graph) => output::print("\n").and_then(|()| print_graph(context, &graph)),
        None => Ok(()),
    }
}

async fn session(context: &Context, id: &str) -> Result<()> {
    let session = baton_cli_common::session_id::parse(id).ok_or_else(|| {
        Failure::arguments(format!(
            "session ID {id:?} must be a hexadecimal number, as `batonctl list sessions` prints it"
        ))
    })?;
    let describe = |session| {
        context
            .client
            .describe_session(pb::DescribeSessionRequest { session })
    };
    let mut info = describe(session).await;
    // A short decimal ID is also a valid hexadecimal one.
    if info.as_ref().is_err_and(|error| error.refusal().is_some())
        && let Ok(decimal) = id.parse()
        && decimal != session
    {
        info = describe(decimal).await.or(info);
    }
    let info = info.map_err(explain)?;
    if context.output.is_json() {
        return print_json(&info);
    }
    let (label, lease) = (on_one_line(&info.label), format::lease(info.lease));
    output::print(format!("Label  {label}\nLease  {lease}\n\n"))?;
    let row = |it: pb::SessionUse| {
        let state = if it.waits { "waits" } else { "holds" };
        let resource = format::resource(it.resource.as_ref());
        vec![
            state.to_owned(),
            resource,
            it.fencing_token.to_string(),
            it.id,
        ]
    };
    let columns = [Text("STATE"), Text("RESOURCE"), Number("TOKEN"), Text("ID")];
    print_rows(
        context,
        &columns,
        info.uses.into_iter().map(row),
        "The session holds nothing",
    )?;
    if info.truncated {
        output::print_stderr(
            "batonctl: the list is truncated: the session holds or waits for more resources",
        );
    }
    Ok(())
}

/// Returns the columns `SESSION`, `LEASE` and `LABEL`.
fn session_cells(session: Option<pb::SessionInfo>) -> [String; 3] {
    let session = session.unwrap_or_default();
    [
        format::session(session.session),
        format::lease(session.lease),
        session.label,
    ]
}

async fn service(context: &Context, service: String) -> Result<()> {
    let request = pb::DescribeServiceRequest {
        service,
        ..Default::default()
    };
    let all = all_pages!(context, describe_service, request, instances);
    let row = |it: pb::InstanceInfo| {
        let instance = it.instance.unwrap_or_default();
        let status = instance.status().as_str_name().to_lowercase();
        let cells = [instance.address, status].into_iter();
        cells.chain(session_cells(it.session)).collect()
    };
    let columns = ["ADDRESS", "STATUS", "SESSION", "LEASE", "LABEL"].map(Text);
    print_rows(
        context,
        &columns,
        all.instances.into_iter().map(row),
        "No instances",
    )
}

async fn group(context: &Context, group: String) -> Result<()> {
    let request = pb::DescribeGroupRequest {
        group,
        ..Default::default()
    };
    let all = all_pages!(context, describe_group, request, members);
    let row = |it: pb::MemberInfo| {
        let member = it.member.unwrap_or_default();
        let cells = [member.member, member.value].into_iter();
        cells.chain(session_cells(it.session)).collect()
    };
    let columns = ["MEMBER", "VALUE", "SESSION", "LEASE", "LABEL"].map(Text);
    print_rows(
        context,
        &columns,
        all.members.into_iter().map(row),
        "No members",
    )
}
