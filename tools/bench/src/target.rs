//! The systems under test: local clusters of `batond` or etcd, optionally with TLS and authentication.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use baton_client::{Client, Credentials, Identity, Options, Tls, authpb};
use baton_test_cluster::certificates::Authority;
use baton_test_cluster::process::{Cluster, Program};
use baton_test_cluster::programs::find;
use clap::Args;

use crate::usage::Usage;

/// Disables the storage quota, which a fast machine would exceed.
pub const NO_QUOTA: &str = "--quota-backend-bytes=-1";

/// The two servers to compare.
#[derive(Args, Clone)]
pub struct Targets {
    /// The first server. Default: batond next to this executable.
    #[arg(long)]
    a: Option<PathBuf>,
    /// The second server. Default: the installed etcd.
    #[arg(long)]
    b: Option<PathBuf>,
    /// Size of each cluster.
    #[arg(long, default_value_t = 3)]
    pub members: usize,
    /// Number of rounds. Each round measures both servers.
    #[arg(long, default_value_t = 5)]
    pub rounds: usize,
}

/// Returns the server at `path`, or else the `batond` next to this executable.
pub fn batond(path: Option<&Path>) -> Result<Program> {
    Ok(match path {
        Some(path) => Program::new(path),
        None => Program::new(std::env::current_exe()?.with_file_name("batond")),
    })
}

/// Returns the server at `path`, or else the installed etcd.
pub fn etcd(path: Option<&Path>) -> Result<Program> {
    let program = path
        .map(Program::new)
        .or_else(|| find("etcd").map(Program::new));
    program.context("etcd is not installed; give the second server with --b")
}

impl Targets {
    fn programs(&self) -> Result<[Program; 2]> {
        let a = batond(self.a.as_deref())?;
        let b = etcd(self.b.as_deref())?;
        Ok([a, b].map(|program| program.flag(NO_QUOTA)))
    }

    /// Starts a cluster of each server.
    pub async fn start(&self) -> Result<[Target; 2]> {
        self.start_with(self.members).await
    }

    pub async fn start_with(&self, members: usize) -> Result<[Target; 2]> {
        let [a, b] = self.programs()?;
        Ok([
            Target::start(&a, members).await?,
            Target::start(&b, members).await?,
        ])
    }

    /// Starts two clusters of the first server, for an A/A test.
    pub async fn start_first_twice(&self, members: usize) -> Result<[Target; 2]> {
        let [a, _] = self.programs()?;
        Ok([
            Target::start(&a, members).await?,
            Target::start(&a, members).await?,
        ])
    }

    pub fn versions(&self) -> Result<[String; 2]> {
        let [a, b] = self.programs()?;
        Ok([version_of(&a)?, version_of(&b)?])
    }

    /// Starts a cluster of each server with mutual TLS for peers and clients, and with authentication.
    pub async fn start_secured(&self) -> Result<[Target; 2]> {
        let [a, b] = self.programs()?;
        Ok([
            Target::start_secured(&a, self.members).await?,
            Target::start_secured(&b, self.members).await?,
        ])
    }
}

/// A running cluster.
pub struct Target {
    /// File name of the executable.
    pub name: String,
    /// TLS settings and credentials for clients.
    pub options: Options,
    pub cluster: Cluster,
    scheme: &'static str,
    /// Owns the certificate files, which members keep re-reading.
    _authority: Option<Authority>,
}

fn name_of(program: &Program) -> String {
    let name = program.path().file_name();
    name.map_or_else(String::new, |n| n.to_string_lossy().into_owned())
}

/// Returns e.g. `etcd 3.4.23` or `Baton 0.1.0 (8de1a7f)`. Only the commit distinguishes unreleased builds.
pub fn version_of(program: &Program) -> Result<String> {
    let path = program.path();
    let output = Command::new(path)
        .arg("--version")
        .output()
        .with_context(|| format!("cannot run {}", path.display()))?;
    let text = String::from_utf8_lossy(&output.stdout);
    // Baton prints the etcd version that it emulates before its own.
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

/// Enables authentication and returns a user with read and write access to all keys. `root` has the same password.
pub async fn enable_auth(client: &Client) -> Result<Credentials> {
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

impl Target {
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
            // Covers the startup of the members.
            request_timeout: std::time::Duration::from_secs(60),
            ..Options::default()
        };
        let mut target = Self {
            name: format!("{} secured", name_of(program)),
            options,
            scheme: "https",
            cluster,
            _authority: Some(authority),
        };
        target.options.credentials = Some(target.add_users().await?);
        Ok(target)
    }

    /// Enables authentication once every member serves.
    async fn add_users(&self) -> Result<Credentials> {
        for url in self.urls() {
            Client::with_options([url], self.options.clone())?
                .get("k")
                .await?;
        }
        let client = Client::with_options(self.urls(), self.options.clone())?;
        enable_auth(&client).await
    }

    /// Client URLs of all members.
    pub fn urls(&self) -> Vec<String> {
        let members = self.cluster.members.iter();
        members
            .map(|member| format!("{}://{}", self.scheme, member.address()))
            .collect()
    }

    /// Returns the resource usage of all members since they started.
    pub fn usage(&self) -> Result<Usage> {
        Usage::of(&self.pids())
    }

    pub fn pids(&self) -> Vec<u32> {
        let members = self.cluster.members.iter();
        members.filter_map(|member| member.pid()).collect()
    }
}
