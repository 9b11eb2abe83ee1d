//! `batonctl endpoint`: health, status and KV hash of each endpoint.

use baton_client::{Client, Refusal};
use baton_proto::etcdserverpb as pb;
use clap::{Args, Subcommand};
use pb::alarm_request::AlarmAction;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::context::Context;
use crate::error::{ERROR, Failure, Result, certificate_hint};
use crate::go;
use crate::output::{Format, Health, Reply, print_stderr};
use crate::progress::waiting;

/// Show the health and status of each endpoint
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  batonctl endpoint health --cluster
  batonctl endpoint status --cluster -w table
  batonctl endpoint hashkv --cluster          # equal hashes mean equal data")]
pub struct Endpoint {
    /// Query every cluster member, not just --endpoints
    #[arg(long, global = true)]
    cluster: bool,
    #[command(subcommand)]
    command: Probe,
}

#[derive(Debug, Subcommand)]
enum Probe {
    /// Check that each endpoint serves linearizable reads and has no alarms
    Health,
    /// Show each endpoint's version, database size, leader and Raft progress
    Status,
    /// Show a hash of each endpoint's keys and history
    Hashkv {
        /// Hash up to this revision (0: latest)
        #[arg(long, default_value = "0", hide_default_value = true, value_parser = go::int_flag)]
        rev: i64,
    },
}

impl Endpoint {
    pub async fn run(self, context: &Context) -> Result<()> {
        let endpoints = endpoints(context, self.cluster).await?;
        match self.command {
            Probe::Health => health(context, endpoints).await,
            Probe::Status => status(context, endpoints).await,
            Probe::Hashkv { rev } => hash_kv(context, endpoints, rev).await,
        }
    }
}

/// Returns the configured endpoints or, with `cluster`, the client URLs of all members.
pub(super) async fn endpoints(context: &Context, cluster: bool) -> Result<Vec<String>> {
    if !cluster {
        return Ok(context.client.endpoints());
    }
    let members = context.client.member_list(true).await.map_err(|error| {
        let text = "failed to fetch endpoints from etcd cluster member list";
        Failure::error(format!("{text}: {}", Failure::from(error).text))
    })?;
    let urls = members
        .members
        .into_iter()
        .flat_map(|member| member.client_ur_ls);
    Ok(urls.collect())
}

async fn health(context: &Context, endpoints: Vec<String>) -> Result<()> {
    let mut requests = JoinSet::new();
    for (index, endpoint) in endpoints.into_iter().enumerate() {
        let client = context.client.at(&endpoint)?;
        requests.spawn(async move { (index, health_of(client, endpoint).await) });
    }
    let mut health = requests.join_all().await;
    health.sort_by_key(|(index, _)| *index);
    let health: Vec<Health> = health.into_iter().map(|(_, health)| health).collect();
    if context.output.format() == Format::Simple {
        for health in &health {
            if let Some(error) = &health.error {
                let endpoint = &health.endpoint;
                print_stderr(format_args!(
                    "{endpoint} is unhealthy: failed to commit proposal: {error}"
                ));
            }
        }
    }
    context.output.print(&Reply::Health(&health))?;
    if health.iter().any(|health| health.error.is_some()) {
        return Err(Failure::error("unhealthy cluster"));
    }
    Ok(())
}

/// Probes an endpoint. It is healthy if it serves a linearizable read and reports no active alarm.
async fn health_of(client: Client, endpoint: String) -> Health {
    let started = Instant::now();
    let error = problem_of(&client).await.err();
    Health {
        endpoint,
        took: started.elapsed(),
        error,
    }
}

async fn problem_of(client: &Client) -> std::result::Result<(), String> {
    match client.get("health").await {
        Ok(_) => {}
        // A permission error still shows that the member is serving.
        Err(error) if error.refusal().is_some_and(Refusal::is_permission_denied) => {}
        Err(error) => return Err(first_line(error)),
    }
    let alarms = client.alarm(AlarmAction::Get, 0, pb::AlarmType::None).await;
    let alarms = alarms.map_err(|_| "Unable to fetch the alarm list".to_owned())?;
    if alarms.alarms.is_empty() {
        return Ok(());
    }
    let mut problem = "Active Alarm(s): ".to_owned();
    for alarm in &alarms.alarms {
        problem.push_str(match pb::AlarmType::try_from(alarm.alarm) {
            Ok(pb::AlarmType::Nospace) => "NOSPACE ",
            Ok(pb::AlarmType::Corrupt) => "CORRUPT ",
            _ => "UNKNOWN ",
        });
    }
    Err(problem)
}

/// Returns the first line of the error, without the advice that follows it unless that is about certificates.
fn first_line(error: baton_client::Error) -> String {
    let text = Failure::from(error).text;
    let line = text.lines().next().unwrap_or_default();
    certificate_hint(line).map_or_else(|| line.to_owned(), |hint| format!("{line}. {hint}"))
}

async fn status(context: &Context, endpoints: Vec<String>) -> Result<()> {
    let mut found = Vec::new();
    let mut failed = false;
    for endpoint in endpoints {
        match context.client.at(&endpoint)?.status().await {
            Ok(status) => found.push((endpoint, status)),
            Err(error) => {
                failed = true;
                print_stderr(format_args!(
                    "Failed to get the status of endpoint {endpoint} ({})",
                    first_line(error)
                ));
            }
        }
    }
    context.output.print(&Reply::Status(&found))?;
    if failed {
        return Err(Failure::silent(ERROR));
    }
    Ok(())
}

async fn hash_kv(context: &Context, endpoints: Vec<String>, revision: i64) -> Result<()> {
    let mut found = Vec::new();
    let mut last_failure = None;
    for endpoint in endpoints {
        let client = context.client.at(&endpoint)?;
        let what = format!("hashing {endpoint}");
        match waiting(&what, client.hash_kv(revision)).await {
            Ok(hash) => found.push((endpoint, hash)),
            Err(error) => {
                print_stderr(format_args!(
                    "Failed to get the hash of endpoint {endpoint} ({})",
                    first_line(error.clone())
                ));
                last_failure = Some(Failure::from(error).with_code(ERROR));
            }
        }
    }
    context.output.print(&Reply::HashKv(&found))?;
    last_failure.map_or(Ok(()), Err)
}
