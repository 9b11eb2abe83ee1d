//! Clusters of server processes for tests and benchmarks.

use std::ops::{Deref, DerefMut};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use baton_dev_cluster::member::{self, TIMEOUT};
pub use baton_dev_cluster::member::{Program, poll_again, remove_server_variables};
pub use baton_dev_cluster::ports::free_port;
use baton_dev_cluster::proxy::Proxy;
use baton_dev_cluster::sandbox::{Sandbox, scratch_directory};
use tokio::time::timeout;

use crate::certificates::Identity;
use crate::client::Client;
use crate::{logs, programs};

/// Timeout for one attempt of a polled request. A member may hold a request while it has no leader or is paused.
const POLL_TIMEOUT: Duration = Duration::from_secs(2);

/// A member process, with the clients that tests use.
#[derive(Debug)]
pub struct Member(member::Member);

impl Deref for Member {
    type Target = member::Member;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl DerefMut for Member {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}

impl Member {
    /// A connection to this member.
    pub fn client(&self) -> Client {
        Client::new(&self.url())
    }

    /// Starts a proxy in front of the client listener.
    ///
    /// # Panics
    /// If the proxy cannot listen.
    pub fn proxy(&self) -> Proxy {
        Proxy::start(&self.address()).expect("the proxy listens")
    }

    /// Writes the `create-cluster` file, as `batond init` does. Without autopilot, the member then
    /// founds its cluster even if some of its peers are silent.
    ///
    /// # Panics
    /// If the data directory is not writable.
    pub fn authorize_creation(&self) {
        let directory = self.data_directory();
        std::fs::create_dir_all(&directory).expect("a data directory");
        std::fs::write(directory.join("create-cluster"), "").expect("a writable directory");
    }

    /// Flags that require mutual TLS from clients and peers, trusting the CAs in `authorities`.
    pub fn mutual_tls(&self, identity: &Identity, authorities: &Path) -> Vec<String> {
        let client = format!("https://{}", self.address());
        let mut flags = vec![
            format!("--listen-client-urls={client}"),
            format!("--advertise-client-urls={client}"),
        ];
        flags.extend(self.https_peer_flags());
        for kind in ["", "peer-"] {
            flags.extend([
                format!("--{kind}cert-file={}", identity.certificate.display()),
                format!("--{kind}key-file={}", identity.key.display()),
                format!("--{kind}trusted-ca-file={}", authorities.display()),
                format!("--{kind}client-cert-auth"),
            ]);
        }
        flags
    }
}

/// A cluster and its directory; dropping it kills every process and removes the directory.
#[derive(Debug)]
pub struct Cluster {
    /// The members, in the order of `--initial-cluster`.
    pub members: Vec<Member>,
    sandbox: Arc<Sandbox>,
}

impl Cluster {
    /// Configures `count` members without starting them. In a test, their data is in the [`scratch_directory`]. Benchmarks
    /// always get a real disk.
    ///
    /// # Errors
    /// If no temporary directory can be created.
    pub fn new(program: &Program, count: usize) -> Result<Self> {
        if programs::build_directory().is_some() {
            Self::in_directory(&scratch_directory(), program, count)
        } else {
            Self::on_disk(program, count)
        }
    }

    /// Like [`Cluster::new`], with the data under `$TMPDIR`, for tests of durability.
    ///
    /// # Errors
    /// If no temporary directory can be created.
    pub fn on_disk(program: &Program, count: usize) -> Result<Self> {
        Self::in_directory(&std::env::temp_dir(), program, count)
    }

    fn in_directory(parent: &Path, program: &Program, count: usize) -> Result<Self> {
        let sandbox = Arc::new(Sandbox::create(parent)?);
        let logs = logs::create_directory()?.unwrap_or_else(|| sandbox.path().to_owned());
        let members = member::Member::founders(program, count, &sandbox, &logs);
        let cluster = Self {
            members: members.into_iter().map(Member).collect(),
            sandbox,
        };
        cluster.report_logs();
        Ok(cluster)
    }

    /// Adds the paths of the server logs to the calling test's output. Call it in each test that reuses a cluster.
    pub fn report_logs(&self) {
        for member in &self.members {
            logs::report(&member.log_file());
        }
    }

    /// Configures another member, which the caller must add to the running cluster before starting it.
    pub fn another(&mut self) -> &mut Member {
        let member = self.members[0].joiner(self.members.len());
        self.members.push(Member(member));
        self.members.last_mut().expect("it was just added")
    }

    /// Starts `count` members and waits until each of them serves.
    ///
    /// # Errors
    /// If a process ends or does not serve within a minute; the error carries the end of its log.
    pub async fn start(program: &Program, count: usize) -> Result<Self> {
        Self::new(program, count)?.started().await
    }

    /// Starts all members and waits until each of them serves.
    ///
    /// # Errors
    /// As for [`Cluster::start`].
    pub async fn started(mut self) -> Result<Self> {
        for member in &mut self.members {
            member.start()?;
        }
        self.ready().await?;
        Ok(self)
    }

    /// The directory that holds the data of all members.
    pub fn directory(&self) -> &Path {
        self.sandbox.path()
    }

    /// Client URLs of all members.
    pub fn urls(&self) -> Vec<String> {
        self.members.iter().map(|member| member.url()).collect()
    }

    /// Waits until every running member answers a linearizable read.
    ///
    /// # Errors
    /// As for [`Cluster::start`].
    pub async fn ready(&mut self) -> Result<()> {
        let started = Instant::now();
        for member in &mut self.members {
            if member.pid().is_none() {
                continue;
            }
            let client = member.client();
            loop {
                if let Ok(Ok(_)) = timeout(POLL_TIMEOUT, client.revision()).await {
                    break;
                }
                if !member.is_running() {
                    bail!(
                        "{} exited during startup; end of its log:\n{}",
                        member.name(),
                        member.log_tail()
                    );
                }
                if started.elapsed() > TIMEOUT {
                    bail!(
                        "{} is not ready after {TIMEOUT:?}; end of its log:\n{}",
                        member.name(),
                        member.log_tail()
                    );
                }
                poll_again().await;
            }
        }
        Ok(())
    }

    /// Returns the index of the leader, once the running members agree on one.
    ///
    /// # Errors
    /// If they do not agree within a minute.
    pub async fn leader(&mut self) -> Result<usize> {
        let started = Instant::now();
        while started.elapsed() < TIMEOUT {
            let mut ids = Vec::new();
            let mut leaders = Vec::new();
            for (index, member) in self.members.iter().enumerate() {
                if member.pid().is_some()
                    && let Ok(Ok(status)) = timeout(POLL_TIMEOUT, member.client().status()).await
                {
                    let id = status
                        .header
                        .map(|header| header.member_id)
                        .unwrap_or_default();
                    ids.push((id, index));
                    leaders.push(status.leader);
                }
            }
            let agreed = leaders
                .first()
                .copied()
                .filter(|first| leaders.iter().all(|leader| leader == first));
            let index = agreed
                .and_then(|leader| ids.iter().find(|(id, _)| *id == leader))
                .map(|(_, index)| *index);
            if let Some(index) = index {
                return Ok(index);
            }
            poll_again().await;
        }
        bail!("the running members did not agree on a leader within {TIMEOUT:?}")
    }
}
