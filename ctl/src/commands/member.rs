//! `batonctl member`: lists and changes cluster membership.

pub(super) mod add;
pub(super) mod lookup;

use std::ffi::OsString;
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use clap::Subcommand;

use super::replace::replace;
use super::{is_serializable, text};
use crate::arguments::Program;
use crate::context::Context;
use crate::error::{Failure, Result};
use crate::output::{Reply, url_list_error};
use lookup::Lookup;

/// How long `member add` waits for the cluster to become healthy.
const ADD_TIMEOUT: Duration = Duration::from_secs(10);

/// List, add, remove and replace cluster members
#[derive(Debug, Subcommand)]
#[command(after_help = "\
MEMBER is a name, a hexadecimal ID or a peer URL.

Examples:
  batonctl member list -w table
  batonctl member add n4 --peer-urls=http://10.0.0.4:2380 --learner
  batonctl member promote n4
  batonctl member remove 8e9e05c52164694d
  batonctl member replace n3           # n3 lost its disk; the other members are running")]
pub enum Member {
    /// Add a member to the cluster; run this before starting the new member
    #[command(
        override_usage = "batonctl member add [options] <NAME>",
        after_help = "\
Prints the environment variables that the new member must be started with.

Example:
  batonctl member add n4 --peer-urls=http://10.0.0.4:2380"
    )]
    Add {
        #[arg(hide = true)]
        arguments: Vec<OsString>,
        /// Comma-separated peer URLs of the new member
        #[arg(long, default_value = "", hide_default_value = true)]
        peer_urls: String,
        /// Add the member as a learner, which does not vote until it is promoted
        #[arg(long)]
        learner: bool,
        /// Add the member as an observer, which serves clients and never votes
        #[arg(long, conflicts_with = "learner")]
        observer: bool,
    },
    /// Permanently remove a member
    #[command(override_usage = "batonctl member remove <MEMBER>")]
    Remove {
        #[arg(hide = true)]
        arguments: Vec<OsString>,
        /// Succeed if the member does not exist, for example after an interrupted removal
        #[arg(long)]
        if_exists: bool,
    },
    /// Replace a member that has lost its data
    Replace {
        /// The member to replace, which must be stopped
        #[arg(value_name = "MEMBER")]
        name: String,
    },
    /// Change a member's peer URLs
    #[command(override_usage = "batonctl member update [options] <MEMBER>")]
    Update {
        #[arg(hide = true)]
        arguments: Vec<OsString>,
        /// Comma-separated new peer URLs
        #[arg(long, default_value = "", hide_default_value = true)]
        peer_urls: String,
    },
    /// List the cluster's members
    List {
        /// Read consistency: l (linearizable) or s (serializable, may be stale)
        #[arg(long, default_value = "l")]
        consistency: String,
    },
    /// Promote a learner to a voting member
    #[command(override_usage = "batonctl member promote <MEMBER>")]
    Promote {
        #[arg(hide = true)]
        arguments: Vec<OsString>,
    },
}

impl Member {
    pub async fn run(self, context: &Context) -> Result<()> {
        let Context { client, output, .. } = context;
        match self {
            Self::Add {
                arguments,
                peer_urls,
                learner,
                observer,
            } => {
                let name = new_name(&arguments)?;
                let wanted = pb::Member {
                    peer_ur_ls: urls(&peer_urls)?,
                    is_learner: learner || observer,
                    is_observer: observer,
                    ..Default::default()
                };
                let response = match Program::current() {
                    Program::Etcdctl => add::once(client, &wanted).await?,
                    _ => add::with_retries(client, &wanted, ADD_TIMEOUT).await?,
                };
                output.print(&Reply::MemberAdd(&response, name))
            }
            Self::Remove {
                arguments,
                if_exists,
            } => {
                let lookup = Lookup::new(client, member_argument(&arguments)?).await?;
                if if_exists && lookup.member()?.is_none() {
                    let text = format!("Nothing to remove: {}", lookup.not_found());
                    return output.print(&Reply::MembersChanged(&lookup.list, text));
                }
                let id = lookup.id()?;
                let response = client.member_remove(id).await?;
                changed(
                    context,
                    id,
                    "removed from",
                    response.header,
                    response.members,
                )
            }
            Self::Replace { name } => replace(context, &name).await,
            Self::Update {
                arguments,
                peer_urls,
            } => {
                let (member, urls) = (member_argument(&arguments)?, urls(&peer_urls)?);
                let id = Lookup::new(client, member).await?.id()?;
                let response = client.member_update(id, urls).await?;
                changed(context, id, "updated in", response.header, response.members)
            }
            Self::Promote { arguments } => {
                let lookup = Lookup::new(client, member_argument(&arguments)?).await?;
                let id = lookup.id()?;
                if lookup.named()?.is_some_and(|member| !member.is_learner) {
                    let text = format!("Member {id:16x} is already a voter");
                    return output.print(&Reply::MembersChanged(&lookup.list, text));
                }
                let response = client.member_promote(id).await?;
                changed(
                    context,
                    id,
                    "promoted in",
                    response.header,
                    response.members,
                )
            }
            Self::List { consistency } => {
                let linearizable = !is_serializable(&consistency)?;
                let response = client.member_list(linearizable).await?;
                output.print(&Reply::MemberList(&response))
            }
        }
    }
}

fn changed(
    context: &Context,
    id: u64,
    verb: &str,
    header: Option<pb::ResponseHeader>,
    members: Vec<pb::Member>,
) -> Result<()> {
    let cluster = header.unwrap_or_default().cluster_id;
    let text = format!("Member {id:16x} {verb} cluster {cluster:16x}");
    let members = pb::MemberListResponse { header, members };
    context.output.print(&Reply::MembersChanged(&members, text))
}

fn new_name(arguments: &[OsString]) -> Result<&str> {
    let [name] = arguments else {
        if arguments.is_empty() {
            return Err(Failure::arguments("member name not provided"));
        }
        let mut problem = "too many arguments".to_owned();
        for argument in arguments {
            let argument = text(argument)?;
            if argument.to_lowercase().starts_with("http") {
                problem.push_str(&format!(", did you mean --peer-urls={argument}"));
            }
        }
        return Err(Failure::arguments(problem));
    };
    text(name)
}

fn urls(list: &str) -> Result<Vec<String>> {
    if list.is_empty() {
        return Err(Failure::arguments("member peer urls not provided"));
    }
    let urls = list
        .split(',')
        .map(|url| check_listed_url(url.trim(), list));
    let urls = urls.map(|url| url.map(str::to_owned));
    urls.collect::<std::result::Result<_, _>>()
        .map_err(Failure::error)
}

/// Validates one peer URL of a comma-separated `list`.
pub fn check_listed_url<'a>(url: &'a str, list: &str) -> std::result::Result<&'a str, String> {
    check_url(url).map_err(|error| url_list_error(list, error))
}

/// Validates a peer URL with etcdctl's error messages. The server would reject it later, or without giving a reason.
fn check_url(url: &str) -> std::result::Result<&str, String> {
    let (scheme, address) = url.split_once("://").unwrap_or_default();
    let has_port = || {
        let (host, port) = address.rsplit_once(':')?;
        let is_host = !host.contains(':') || host.starts_with('[') && host.ends_with(']');
        port.parse::<u16>().ok().filter(|_| is_host)
    };
    match scheme {
        "unix" | "unixs" => Ok(url),
        "http" | "https" if address.contains('/') => {
            Err(format!("URL must not contain a path: {url}"))
        }
        "http" | "https" if has_port().is_none() => Err(format!(
            "URL address does not have the form \"host:port\": {url}"
        )),
        "http" | "https" => Ok(url),
        _ => Err(format!(
            "URL scheme must be http, https, unix, or unixs: {url}"
        )),
    }
}

fn member_argument(arguments: &[OsString]) -> Result<&str> {
    match arguments {
        [member] if !member.is_empty() => text(member),
        _ => Err(Failure::arguments("member ID is not provided")),
    }
}
