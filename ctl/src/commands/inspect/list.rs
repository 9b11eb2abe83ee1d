//! `batonctl list`: all resources of one kind.

use baton_proto::v1 as pb;
use clap::{Args, ValueEnum};

use super::explain;
use super::format::{self, print_graph, print_json, print_rows};
use crate::context::Context;
use crate::error::{Failure, Result};
use crate::output::Column::{Number, Text};

/// Number of entries to request at once.
pub(super) const PAGE: u32 = 500;

/// List all locks, sessions, services, groups or double barriers, or the wait-for graph
#[derive(Args, Debug)]
#[command(after_help = "\
With -w json, prints the same JSON as the HTTP API, with all result pages merged. For other
resources, use `batonctl queue list`, `batonctl schedule list` and `batonctl shard list`.

Examples:
  batonctl list locks
  batonctl list sessions web-7      # the sessions on the host web-7
  batonctl list waits")]
pub struct List {
    /// Type of the resources
    kind: Kind,
    /// List only entries that contain this text in their name or, for locks and sessions, in a client's label
    #[arg(default_value = "", hide_default_value = true)]
    filter: String,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Kind {
    /// Locks, elections and semaphores
    Locks,
    /// Leases, with what they hold and wait for
    Sessions,
    /// Services, with their instance counts
    Services,
    /// Groups, with their member counts
    Groups,
    /// Double barriers that have a participant
    Barriers,
    /// The wait-for graph and its deadlocks
    Waits,
}

/// Calls a paginated RPC until its last page, and evaluates to the first response with the `$entries` of all pages.
macro_rules! all_pages {
    ($context:expr, $call:ident, $request:expr, $entries:ident) => {{
        let mut request = $request;
        request.most = $crate::commands::inspect::list::PAGE;
        let mut all = $context
            .client
            .$call(request.clone())
            .await
            .map_err(explain)?;
        while !all.next.is_empty() {
            request.after = all.next;
            let page = $context
                .client
                .$call(request.clone())
                .await
                .map_err(explain)?;
            all.$entries.extend(page.$entries);
            all.next = page.next;
        }
        if $context.output.is_json() {
            return print_json(&all);
        }
        all
    }};
}
pub(super) use all_pages;

impl List {
    pub async fn run(self, context: &Context) -> Result<()> {
        let request = pb::ListRequest {
            filter: self.filter,
            ..Default::default()
        };
        match self.kind {
            Kind::Locks => locks(context, request.filter).await,
            Kind::Sessions => sessions(context, request.filter).await,
            Kind::Services => services(context, request).await,
            Kind::Groups => groups(context, request).await,
            Kind::Barriers => barriers(context, request).await,
            Kind::Waits if request.filter.is_empty() => waits(context).await,
            Kind::Waits => Err(Failure::arguments(
                "`list waits` takes no filter: use `batonctl describe lock NAME`",
            )),
        }
    }
}

async fn locks(context: &Context, filter: String) -> Result<()> {
    let request = pb::ListLocksRequest {
        filter,
        ..Default::default()
    };
    let all = all_pages!(context, list_locks, request, locks);
    let row = |lock: pb::LockInfo| {
        let (resource, holder) = (lock.resource.unwrap_or_default(), lock.holder.as_ref());
        let or_dash = |cell: Option<String>| cell.unwrap_or_else(|| "-".to_owned());
        vec![
            resource.name.clone(),
            match lock.election {
                true => "election".to_owned(),
                false => format::kind(&resource),
            },
            lock.holders.to_string(),
            lock.waiters.to_string(),
            or_dash(holder.map(|it| format::duration(it.since_ms))),
            format::lease(holder.and_then(|it| it.lease)),
            or_dash(holder.map(format::client)),
        ]
    };
    let columns = [
        Text("NAME"),
        Text("KIND"),
        Number("HOLDERS"),
        Number("WAITERS"),
        Number("HELD FOR"),
        Text("LEASE"),
        Text("HELD BY"),
    ];
    print_rows(
        context,
        &columns,
        all.locks.into_iter().map(row),
        "No locks",
    )
}

async fn sessions(context: &Context, filter: String) -> Result<()> {
    let request = pb::ListSessionsRequest {
        filter,
        ..Default::default()
    };
    let all = all_pages!(context, list_sessions, request, sessions);
    let row = |session: pb::SessionInfo| {
        let uses = session.uses.iter().map(|it| {
            let verb = if it.waits { "waits for " } else { "" };
            format!("{verb}{}", format::resource(it.resource.as_ref()))
        });
        let uses: Vec<_> = uses
            .chain(session.truncated.then(|| "...".to_owned()))
            .collect();
        let (id, lease) = (
            format::session(session.session),
            format::lease(session.lease),
        );
        vec![id, lease, session.label, uses.join(", ")]
    };
    let columns = ["SESSION", "LEASE", "LABEL", "USES"].map(Text);
    print_rows(
        context,
        &columns,
        all.sessions.into_iter().map(row),
        "No sessions",
    )
}

async fn services(context: &Context, request: pb::ListRequest) -> Result<()> {
    let all = all_pages!(context, list_services, request, services);
    let row = |it: pb::ServiceInfo| {
        let counts = [it.ready, it.draining, it.failing].map(|count| count.to_string());
        [it.service].into_iter().chain(counts).collect()
    };
    let columns = [
        Text("SERVICE"),
        Number("READY"),
        Number("DRAINING"),
        Number("FAILING"),
    ];
    print_rows(
        context,
        &columns,
        all.services.into_iter().map(row),
        "No services",
    )
}

async fn groups(context: &Context, request: pb::ListRequest) -> Result<()> {
    let all = all_pages!(context, list_groups, request, groups);
    let rows = all
        .groups
        .into_iter()
        .map(|it| vec![it.group, it.members.to_string()]);
    print_rows(
        context,
        &[Text("GROUP"), Number("MEMBERS")],
        rows,
        "No groups",
    )
}

async fn barriers(context: &Context, request: pb::ListRequest) -> Result<()> {
    let all = all_pages!(context, list_double_barriers, request, barriers);
    let row = |it: pb::DoubleBarrierInfo| {
        let state = if it.ready { "all arrived" } else { "waiting" };
        vec![
            it.barrier,
            it.present.to_string(),
            it.size.to_string(),
            state.to_owned(),
        ]
    };
    let columns = [
        Text("BARRIER"),
        Number("PRESENT"),
        Number("SIZE"),
        Text("STATE"),
    ];
    print_rows(
        context,
        &columns,
        all.barriers.into_iter().map(row),
        "No double barriers",
    )
}

async fn waits(context: &Context) -> Result<()> {
    let graph = context
        .client
        .get_wait_graph(pb::GetWaitGraphRequest {})
        .await;
    let graph = graph.map_err(explain)?;
    match context.output.is_json() {
        true => print_json(&graph),
        false => print_graph(context, &graph),
    }
}
