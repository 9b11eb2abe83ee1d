//! Queries the members for a debug bundle. Every request is local to its member and fails on its own, so that a cluster without
//! quorum still yields what it can.

use std::fmt::Write as _;

use baton_client::Client;
use baton_proto::etcdserverpb::Member;
use baton_proto::v1 as pb;
use baton_proto::v1::baton_client::BatonClient;
use futures_util::future::join_all;
use http::Request;
use http_body_util::{BodyExt, Limited};
use tonic::body::Body;
use tonic::codegen::Service;

use crate::context::Context;
use crate::error::{Failure, Result, status_text};
use crate::flags::Flags;
use crate::go;
use crate::output::{Format, Output, Reply, on_one_line, print_stderr};

/// Maximum size of one response.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// The responses of one endpoint.
#[derive(Debug, Default)]
pub struct Report {
    pub endpoint: String,
    /// The member's name, if it is known.
    pub name: Option<String>,
    /// File names and contents.
    pub files: Vec<(&'static str, Vec<u8>)>,
    /// The parts that could not be collected, each with its error.
    pub missing: Vec<(&'static str, String)>,
    id: Option<u64>,
    /// The cluster's members, according to this one.
    members: Vec<Member>,
}

impl Report {
    fn add(&mut self, file: &'static str, content: Result<impl Into<Vec<u8>>>) {
        match content {
            Ok(content) => self.files.push((file, content.into())),
            // Further lines are advice about `--endpoints`.
            Err(Failure { text, .. }) => {
                let why = text.lines().next().unwrap_or_default();
                self.missing.push((file, why.to_owned()));
            }
        }
    }

    /// Whether this report is about `member`, even if the member has not responded.
    fn is_of(&self, member: &Member) -> bool {
        let address = |url: &'_ str| url.rsplit("://").next().unwrap_or(url).to_owned();
        let mut urls = member.client_ur_ls.iter();
        self.id == Some(member.id) || urls.any(|url| address(url) == address(&self.endpoint))
    }
}

/// Returns a client that does not log in, and therefore needs no quorum to connect.
pub fn anonymous_client(context: &Context) -> Result<Client> {
    let without_credentials = Flags {
        user: None,
        auth_jwt_token: None,
        ..context.flags.clone()
    };
    without_credentials.client()
}

/// Queries the configured endpoints, and then the other members that those know.
pub async fn from_all_members(context: &Context) -> Result<Vec<Report>> {
    let anonymous = &anonymous_client(context)?;
    let configured = context.client.endpoints().into_iter();
    let mut reports = join_all(configured.map(|it| from_endpoint(context, anonymous, it))).await;

    let mut members: Vec<_> = reports.iter().flat_map(|it| it.members.clone()).collect();
    if members.is_empty() && reports.iter().any(|report| !report.files.is_empty()) {
        print_stderr(
            "The member list is unavailable: name every member in --endpoints to include it",
        );
    }
    members.sort_by_key(|member| member.id);
    members.dedup_by_key(|member| member.id);
    let others = members.iter();
    let others = others.filter(|member| !reports.iter().any(|report| report.is_of(member)));
    let others = join_all(others.map(|member| from_member(context, anonymous, member))).await;
    reports.extend(others);
    for report in &mut reports {
        let member = members.iter().find(|member| report.is_of(member));
        report.name = member.map(|member| member.name.clone());
    }
    Ok(reports)
}

/// Tries a member's client URLs until one responds.
async fn from_member(context: &Context, anonymous: &Client, member: &Member) -> Report {
    let mut report = Report {
        endpoint: format!("member {:x}", member.id),
        missing: vec![("anything", "the member has never started".to_owned())],
        ..Report::default()
    };
    for url in &member.client_ur_ls {
        report = from_endpoint(context, anonymous, url.clone()).await;
        if !report.files.is_empty() {
            break;
        }
    }
    report
}

async fn from_endpoint(context: &Context, anonymous: &Client, endpoint: String) -> Report {
    let clients = context.client.at(&endpoint);
    let clients = clients.and_then(|client| Ok((client, anonymous.at(&endpoint)?)));
    let mut report = Report {
        endpoint,
        ..Report::default()
    };
    let (client, anonymous) = match clients {
        Ok(clients) => clients,
        Err(error) => {
            report.missing.push(("anything", error.to_string()));
            return report;
        }
    };
    let (status, members, diagnostics, problems, metrics, health) = tokio::join!(
        client.status(),
        client.member_list(false),
        diagnostics(context, &client),
        problems(context, &client),
        get(context, &anonymous, "/metrics"),
        get(context, &anonymous, "/health"),
    );

    let json = |reply: Reply<'_>| Output::new(Format::Json, false).render(&reply);
    let status = status.map_err(Failure::from).and_then(|status| {
        report.id = status.header.map(|header| header.member_id);
        json(Reply::Status(&[(report.endpoint.clone(), status)]))
    });
    report.add("status.json", status);
    let members = members.map_err(Failure::from).and_then(|list| {
        report.members.clone_from(&list.members);
        json(Reply::MemberList(&list))
    });
    report.add("members.json", members);
    report.add("problems.txt", problems);
    report.add("health.json", health);
    match diagnostics {
        Ok(diagnostics) => {
            let settings = diagnostics.settings.iter();
            let settings = settings.map(|(name, value)| format!("{name}={}\n", on_one_line(value)));
            report.add("settings.txt", Ok(settings.collect::<String>()));
            report.add("version.txt", Ok(diagnostics.version));
            report.add("metrics.txt", Ok(diagnostics.metrics));
        }
        Err(failure) => {
            report.add("settings.txt", Err::<String, _>(failure));
            report.add("metrics.txt", metrics);
        }
    }
    if report.files.is_empty() {
        report.missing.truncate(1);
        report.missing[0].0 = "anything";
    }
    report
}

async fn diagnostics(context: &Context, client: &Client) -> Result<pb::Diagnostics> {
    let baton = BatonClient::new(client.raw().await?);
    let mut baton = baton.max_decoding_message_size(RESPONSE_BYTES_MAX);
    let response = in_time(context, baton.get_diagnostics(pb::GetDiagnosticsRequest {})).await?;
    let response = response.map_err(|status| Failure::error(status_text(&status)))?;
    Ok(response.into_inner())
}

/// Lists the problems of the overview. Their messages are left out, because they may quote stored values.
async fn problems(context: &Context, client: &Client) -> Result<String> {
    let mut baton = BatonClient::new(client.raw().await?);
    let response = in_time(
        context,
        baton.get_overview(pb::GetOverviewRequest::default()),
    )
    .await?;
    let response = response.map_err(|status| Failure::error(status_text(&status)))?;
    let mut text = String::new();
    for problem in response.into_inner().problems {
        let (severity, kind) = (
            problem.severity().as_str_name(),
            problem.kind().as_str_name(),
        );
        let resource = problem.resource.unwrap_or_default();
        let (of, name) = (resource.kind().as_str_name(), &resource.name);
        let _ = writeln!(text, "{severity} {kind} {of} {name:?}");
    }
    Ok(text)
}

/// Fetches a page that needs no authentication. A failed health check is a result too.
async fn get(context: &Context, client: &Client, path: &'static str) -> Result<Vec<u8>> {
    let mut connection = client.raw().await?;
    let mut request = Request::new(Body::empty());
    *request.uri_mut() = http::Uri::from_static(path);
    let fetch = async {
        let response = connection.call(request).await;
        let response = response.map_err(|error| Failure::error(error.to_string()))?;
        let status = response.status();
        if !status.is_success() && status != http::StatusCode::SERVICE_UNAVAILABLE {
            return Err(Failure::error(format!("GET {path} returned {status}")));
        }
        let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX)
            .collect()
            .await;
        let body = body.map_err(|error| Failure::error(error.to_string()))?;
        Ok(body.to_bytes().to_vec())
    };
    in_time(context, fetch).await?
}

async fn in_time<T>(context: &Context, request: impl Future<Output = T>) -> Result<T> {
    let limit = context.flags.command_timeout;
    let response = tokio::time::timeout(limit, request).await;
    response.map_err(|_| Failure::error(format!("no response within {}", go::duration(limit))))
}
