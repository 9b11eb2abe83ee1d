//! One server of a comparison.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};
use baton_client::{Client, Credentials, Identity, Options, Tls, authpb};
use baton_test_cluster::certificates::Authority;
use baton_test_cluster::process::{Cluster, Program};
use clap::Args;

use crate::usage::Usage;

/// Measurements may write as much as a machine can in their time.
pub const NO_QUOTA: &str = "--quota-backend-bytes=-1";

/// Which two servers are measured in turn.
#[derive(Args, Clone)]
pub struct Sides {
    /// The first server. Default: batond beside this executable.
    #[arg(long)]
    a: Option<PathBuf>,
    /// The second. Default: the installed etcd.
    #[arg(long)]
    b: Option<PathBuf>,
    /// Members of each cluster.
    #[arg(long, default_value_t = 3)]
    pub members: usize,
    /// Rounds; each measures both.
    #[arg(long, default_value_t = 5)]
    pub rounds: usize,
}

impl Sides {
    fn programs(&self) -> Result<[Program; 2]> {
        let a = match &self.a {
            Some(path) => path.clone(),
            None => std::env::current_exe()?.with_file_name("batond"),
        };
        let b = match &self.b {
            Some(path) => Program::new(path),
            None => {
                Program::installed_etcd().context("no etcd is installed; name a server by --b")?
            }
        };
        Ok([Program::new(a), b].map(|program| program.flag(NO_QUOTA)))
    }

    /// A running cluster of each.
    ///
    /// # Errors
    /// If one cannot be found or does not start.
    pub async fn start(&self) -> Result<[Side; 2]> {
        self.start_with(self.members).await
    }

    /// The same with this many members.
    ///
    /// # Errors
    /// As for [`Sides::start`].
    pub async fn start_with(&self, members: usize) -> Result<[Side; 2]> {
        let [a, b] = self.programs()?;
        Ok([
            Side::start(&a, members).await?,
            Side::start(&b, members).await?,
        ])
    }

    /// Two clusters of the first server.
    ///
    /// # Errors
    /// As for [`Sides::start`].
    pub async fn start_first_twice(&self, members: usize) -> Result<[Side; 2]> {
        let [a, _] = self.programs()?;
        Ok([
            Side::start(&a, members).await?,
            Side::start(&a, members).await?,
        ])
    }

    /// What both call themselves.
    ///
    /// # Errors
    /// If one cannot be run.
    pub fn versions(&self) -> Result<[String; 2]> {
        let [a, b] = self.programs()?;
        Ok([version_of(&a)?, version_of(&b)?])
    }

    /// Another of each, with mutual TLS between members and for clients, and with users.
    ///
    /// # Errors
    /// As for [`Sides::start`].
    pub async fn start_secured(&self) -> Result<[Side; 2]> {
        let [a, b] = self.programs()?;
        Ok([
            Side::start_secured(&a, self.members).await?,
            Side::start_secured(&b, self.members).await?,
        ])
    }
}

/// A running cluster.
pub struct Side {
    /// The name of its executable.
    pub name: String,
    /// How clients connect.
    pub options: Options,
    /// Its members.
    pub cluster: Cluster,
    scheme: &'static str,
    /// Its files are read again and again.
    _authority: Option<Authority>,
}

fn name_of(program: &Program) -> String {
    let name = program.path().file_name();
    name.map_or_else(String::new, |n| n.to_string_lossy().into_owned())
}

/// Such as `etcd 3.4.23`, or `Baton 0.1.0 (8de1a7f)`: between two releases, only the commit tells builds apart.
fn version_of(program: &Program) -> Result<String> {
    let path = program.path();
    let output = Command::new(path)
        .arg("--version")
        .output()
        .with_context(|| format!("cannot run {}", path.display()))?;
    let text = String::from_utf8_lossy(&output.stdout);
    // Baton says first which etcd it is like.
    let own = text.lines().find(|line| line.starts_with("Baton"));
    let line = own.or_else(|| text.lines().next());
    let mut version = line.unwrap_or_default().replace(" Version:", "");
    let commit = text.lines().find_map(|line| line.strip_prefix("Git SHA: "));
    let commit = commit.and_then(|commit| commit.get(..7));
    let is_known = |commit: &&str| commit.bytes().all(|letter| letter.is_ascii_hexdigit());
    if let (Some(_), Some(commit)) = (own, commit.filter(is_known)) {
        version.push_str(&format!(" ({commit})"));
    }
    Ok(version)
}

impl Side {
    /// A running cluster of one server.
    ///
    /// # Errors
    /// If it does not start.
    pub async fn start(program: &Program, members: usize) -> Result<Self> {
        Ok(Self {
            name: name_of(program),
            options: Options::default(),
            scheme: "http",
            cluster: Cluster::start(program, members).await?,
            _authority: None,
        })
    }

    async fn start_secured(program: &Program, members: usize) -> Result<Self> {
        let authority = Authority::new()?;
        let mut cluster = Cluster::new(program, members)?;
        for member in &mut cluster.members {
            let identity = authority.certify(member.name(), &["127.0.0.1"])?;
            let flags = member.mutual_tls(&identity, &authority.certificate());
            member.start_with(&flags)?;
        }
        let client = authority.certify("bench", &[])?;
        let options = Options {
            tls: Tls {
                ca: std::fs::read(authority.certificate())?,
                identity: Some(Identity {
                    certificates: std::fs::read(client.certificate)?,
                    key: std::fs::read(client.key)?,
                }),
                ..Tls::default()
            },
            // It waits for members that start.
            request_timeout: std::time::Duration::from_secs(60),
            ..Options::default()
        };
        let mut side = Self {
            name: format!("{} secured", name_of(program)),
            options,
            scheme: "https",
            cluster,
            _authority: Some(authority),
        };
        side.options.credentials = Some(side.add_users().await?);
        Ok(side)
    }

    /// Has everybody say who they are, and returns a user that may read and write all keys.
    async fn add_users(&self) -> Result<Credentials> {
        for url in self.urls() {
            Client::with_options([url], self.options.clone())?
                .get("k")
                .await?;
        }
        let client = Client::with_options(self.urls(), self.options.clone())?;
        let user = Credentials {
            user: "app".to_owned(),
            password: "secret".to_owned(),
        };
        client.role_add("all").await?;
        let everything = authpb::Permission {
            perm_type: authpb::permission::Type::Readwrite.into(),
            key: "\0".into(),
            range_end: "\0".into(),
        };
        client.role_grant_permission("all", everything).await?;
        for (name, role) in [("root", "root"), (&user.user, "all")] {
            client.user_add(name, Some(user.password.clone())).await?;
            client.user_grant_role(name, role).await?;
        }
        client.auth_enable().await?;
        Ok(user)
    }

    /// Client URLs of all members.
    pub fn urls(&self) -> Vec<String> {
        let members = self.cluster.members.iter();
        members
            .map(|member| format!("{}://{}", self.scheme, member.address()))
            .collect()
    }

    /// What its processes used since they were started.
    ///
    /// # Errors
    /// If one is gone.
    pub fn usage(&self) -> Result<Usage> {
        Usage::of(self.pids())
    }

    /// Processor time of its threads, in microseconds.
    ///
    /// # Errors
    /// If a process is gone.
    pub fn exact_cpu_micros(&self) -> Result<f64> {
        Usage::exact_cpu_micros(self.pids())
    }

    pub fn pids(&self) -> impl Iterator<Item = u32> {
        self.cluster.members.iter().filter_map(|m| m.pid())
    }
}
