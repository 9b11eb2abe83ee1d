//! `batonctl list`: all resources of one kind.

use baton_proto::v1 as pb;
use baton_recipes_core::{counter, latch, rate_limiter, run_once};
use clap::Args;

use super::format::{self, print_graph, print_json, print_rows};
use super::stored::{self, Layout};
use super::{Kind, explain};
use crate::commands::{queue, schedule, shard};
use crate::context::Context;
use crate::error::{Failure, Result};
use crate::output::Column::{Number, Text};

/// Number of entries to request at once.
pub(super) const PAGE: u32 = 500;

/// List the locks, elections, queues, sessions or other resources of one kind
#[derive(Args, Debug)]
#[command(after_help = "\
With -w json, prints locks, elections, semaphores, sessions, services, groups, barriers and waits
like the HTTP API, with all result pages merged. Queues, schedules and shard groups are printed as
by their own `list` commands, and the other kinds as an array of names.

Examples:
  batonctl list locks
  batonctl list sessions web-7      # the sessions on the host web-7
  batonctl list waits")]
pub struct List {
    /// Kind of the resources, singular or plural
    kind: Kind,
    /// List only entries that contain this text in their name or, for locks and sessions, in a client's label
    #[arg(default_value = "", hide_default_value = true)]
    filter: String,
}

/// Calls a paginated RPC until its last page, and evaluates to the first response with the `$entries` of all pages.
/// `$is_wanted` filters the entries.
macro_rules! all_pages {
    ($context:expr, $call:ident, $request:expr, $entries:ident $(, $is_wanted:expr)?) => {{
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
        $(
            all.$entries.retain($is_wanted);
            all.total = all.$entries.len() as u64;
        )?
        if $context.output.is_json() {
            return print_json(&all);
        }
        all
    }};
}
pub(super) use all_pages;

impl List {
    pub async fn run(self, context: &Context) -> Result<()> {
        let filter = self.filter.to_lowercase();
        let is_wanted = &|name: &str| name.to_lowercase().contains(&filter);
        let stored = |layout| stored::list(context, layout, is_wanted);
        let request = pb::ListRequest {
            filter: self.filter,
            ..Default::default()
        };
        match self.kind {
            Kind::Lock | Kind::Election | Kind::Semaphore => {
                locks(context, self.kind, request.filter).await
            }
            Kind::ShardGroup => shard::list(context, is_wanted).await,
            Kind::Queue => queue::list_queues(context, is_wanted).await,
            Kind::Schedule => schedule::list(context, None, is_wanted).await,
            Kind::Once => stored(Layout::Directory(run_once::PREFIX)).await,
            Kind::Rate => stored(Layout::Key(rate_limiter::PREFIX)).await,
            Kind::Barrier | Kind::DoubleBarrier => barriers(context, request, &|_| true).await,
            Kind::Latch => stored(Layout::Directory(latch::PREFIX)).await,
            Kind::Counter => stored(Layout::Key(counter::PREFIX)).await,
            Kind::Service => services(context, request).await,
            Kind::Group => groups(context, request).await,
            Kind::Config => stored(Layout::Config).await,
            Kind::Session => sessions(context, request.filter).await,
            Kind::Waits if request.filter.is_empty() => waits(context).await,
            Kind::Waits => Err(Failure::arguments(
                "`list waits` takes no filter: use `batonctl describe lock NAME`",
            )),
        }
    }
}

async fn locks(context: &Context, kind: Kind, filter: String) -> Result<()> {
    let request = pb::ListLocksRequest {
        filter,
        ..Default::default()
    };
    let is_wanted = |lock: &pb::LockInfo| match (kind, &lock.resource) {
        (Kind::Election, _) => lock.election,
        (Kind::Semaphore, Some(it)) => it.kind() == pb::resource::Kind::Semaphore,
        _ => true,
    };
    let all = all_pages!(context, list_locks, request, locks, is_wanted);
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
        &format!("No {}s", kind.noun()),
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

pub(super) async fn barriers(
    context: &Context,
    request: pb::ListRequest,
    is_wanted: &dyn Fn(&str) -> bool,
) -> Result<()> {
    let is_wanted = |it: &pb::DoubleBarrierInfo| is_wanted(&it.barrier);
    let all = all_pages!(context, list_double_barriers, request, barriers, is_wanted);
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
