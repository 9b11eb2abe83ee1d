//! `batonctl cluster`: generates the files of a secure cluster, and resizes it.

mod ca;
mod cert;
mod directory;
mod host;

use std::cmp::Ordering;
use std::net::IpAddr;

use baton_proto::v1;
use clap::{Args, Subcommand, value_parser};
use tonic::Code;

use crate::context::Context;
use crate::error::{Failure, Result};
use crate::files;
use crate::output::{self, print_stderr};
pub use cert::Cert;
use directory::{Directory, Issuing};
use host::{HostArgument, Member};

/// Maximum number of voters that autopilot maintains.
const SIZE_MAX: u8 = 9;

/// Set up a secure cluster, and change its size
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  batonctl cluster init 10.0.0.1 10.0.0.2 10.0.0.3
  batonctl cluster add-host 10.0.0.4 10.0.0.5
  batonctl --env-file baton-cluster/admin.env cluster resize 5")]
pub enum Cluster {
    Init(Init),
    AddHost(AddHost),
    Resize(Resize),
}

/// Write a CA, each member's configuration and the administrator's credentials
#[derive(Args, Debug)]
#[command(after_help = "\
A member serves clients on PORT (2379), peers on PORT+1, and metrics and health checks on PORT+2.
Further members on the same host default to 2389, 2399 and so on. Names default to n1, n2 and so on.

Examples:
  batonctl cluster init a.example.org b.example.org c.example.org
  batonctl cluster init localhost localhost localhost
  batonctl cluster init east=10.0.0.1:4000 west=10.0.0.2:4000 north=10.0.0.3:4000")]
pub struct Init {
    /// Host name or IP address of each member
    #[arg(required = true, value_name = "[NAME=]HOST[:PORT]")]
    hosts: Vec<HostArgument>,
    /// Another host name or address for every certificate, such as a load balancer's; repeatable
    #[arg(long, value_name = "HOST", value_delimiter = ',', value_parser = host::parse_host)]
    san: Vec<String>,
    /// Address that members listen on [default: HOST if it is an address or localhost, else 0.0.0.0]
    #[arg(long, value_name = "IP")]
    listen: Option<IpAddr>,
    #[command(flatten)]
    issuing: Issuing,
}

impl Init {
    pub fn run(self) -> Result<()> {
        let size = self.hosts.len();
        if size > SIZE_MAX.into() {
            return Err(Failure::arguments(format!(
                "{size} hosts were given, but a cluster has at most {SIZE_MAX} voters: use 3 or 5"
            )));
        }
        let members = host::assign(&[], &self.hosts).map_err(Failure::arguments)?;
        let Issuing { dir, days } = self.issuing;
        let directory = Directory::create(&dir, members, self.san, self.listen, days)?;
        warn_if_even(size);
        let admin = files::word(&directory.admin_file());
        output::print(format!(
            "Created {dir}. Keep it private and back it up: it holds the CA key and the root password.\n\n\
             Copy each member's directory to its host, and start all members:\n{starts}\n\
             Once the cluster runs, delete this file if it remains, because it could create a second cluster:\n  {marker}\n\n\
             Then add an application:\n  batonctl --env-file {admin} app add NAME\n\n\
             Web UI: {url}/ui/ (user root; the password is in {admin})\n",
            dir = files::word(&dir),
            marker = files::word(&directory.creation_marker()),
            starts = start_commands(&directory, directory.members()),
            url = directory.members()[0].client_url(),
        ))
    }
}

/// Write the directories of further members
#[derive(Args, Debug)]
pub struct AddHost {
    /// Host name or IP address of each new member. On a host that has a member, add a NAME or a PORT
    #[arg(required = true, value_name = "[NAME=]HOST[:PORT]")]
    hosts: Vec<HostArgument>,
    #[command(flatten)]
    issuing: Issuing,
}

impl AddHost {
    pub fn run(self) -> Result<()> {
        let mut directory = Directory::open(&self.issuing.dir)?;
        let members = host::assign(directory.members(), &self.hosts).map_err(Failure::arguments)?;
        for known in members.iter().filter(|it| directory.members().contains(it)) {
            print_stderr(format_args!(
                "{0} already has member {1}. To add another member on that host, pass NAME={0}",
                known.host, known.name
            ));
        }
        if members.iter().all(|it| directory.config_file(it).exists()) {
            return Ok(());
        }
        directory.add(&members, self.issuing.days)?;
        let urls: Vec<_> = members.iter().map(Member::client_url).collect();
        let peer_urls: Vec<_> = members.iter().map(Member::peer_url).collect();
        output::print(format!(
            "If the cluster is growing, set its new size:\n  batonctl --env-file {} cluster resize SIZE\n\n\
             Copy each member's directory to its host, and start the member:\n{}\n\
             Then add to the clients' BATONCTL_ENDPOINTS: {}\n\n\
             Check that `join` in every host's batond.yaml includes these URLs; no restart is needed: {}\n",
            files::word(&directory.admin_file()),
            start_commands(&directory, &members),
            urls.join(","),
            peer_urls.join(","),
        ))
    }
}

fn start_commands(directory: &Directory, members: &[Member]) -> String {
    let commands = members.iter().map(|member| {
        let config = files::word(&directory.config_file(member));
        format!("  batond --config-file {config}    # on {}\n", member.host)
    });
    commands.collect()
}

fn warn_if_even(size: usize) {
    if size.is_multiple_of(2) {
        print_stderr(format_args!(
            "Warning: {size} members tolerate no more failures than {}. Use an odd number",
            size - 1
        ));
    }
}

/// Set the number of voters that autopilot maintains; then start or stop members
#[derive(Args, Debug)]
pub struct Resize {
    /// Expected number of voters, usually 3 or 5
    #[arg(value_parser = value_parser!(u8).range(1..=i64::from(SIZE_MAX)))]
    size: u8,
    /// Succeed without a change if no member with quorum responds
    #[arg(long)]
    if_available: bool,
}

impl Resize {
    pub async fn run(self, context: &Context) -> Result<()> {
        let size = u32::from(self.size);
        // The raw connection does not fail over, so first select a member that has a leader.
        match context.client.member_list(true).await {
            Err(error @ baton_client::Error::Unavailable { .. }) if self.if_available => {
                print_stderr(format_args!("The size is unchanged: {error}"));
                return Ok(());
            }
            listed => listed?,
        };
        let mut client = v1::baton_client::BatonClient::new(context.client.raw().await?);
        let resize = client.resize_cluster(v1::ResizeClusterRequest { size });
        let voters = match tokio::time::timeout(context.flags.command_timeout, resize).await {
            Ok(Ok(response)) => response.into_inner().voters,
            Ok(Err(status)) if status.code() == Code::Unimplemented => {
                return Err(Failure::error(
                    "etcd has no autopilot: use `member add` and `member remove`",
                ));
            }
            Ok(Err(status)) => return Err(Failure::error(status.message())),
            Err(_) => {
                return Err(Failure::error(
                    "the request timed out: run the command again",
                ));
            }
        };
        warn_if_even(self.size.into());
        if context.output.is_json() {
            return output::print(format!(
                "{}\n",
                serde_json::json!({ "size": size, "voters": voters })
            ));
        }
        let count = size.abs_diff(voters);
        let next = match size.cmp(&voters) {
            Ordering::Equal => "Nothing more to do.".to_owned(),
            Ordering::Greater => format!(
                "Start {count} more: each joins and is promoted automatically. `batonctl cluster add-host` writes their files."
            ),
            Ordering::Less => format!(
                "Stop {count} of them with SIGTERM, preferably the last ones by name, which leave the cluster before they exit.\n\
                 Check `batonctl status` first: a voter that is down counts as one of them, so wait until it is removed."
            ),
        };
        output::print(format!(
            "Expected size: {size}. Current voters: {voters}.\n{next}\n"
        ))
    }
}
