//! The cluster of the `sessions` and `mixed` commands: voting members, and optionally observers, TLS and authentication.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use baton_client::{Client, Credentials, Options};
use baton_test_cluster::certificates::{Authority, Identity};
use baton_test_cluster::process::{Cluster, Program};
use clap::{Args, value_parser};
use tokio::time::{sleep, timeout};

use super::fleet::{Plan, http, process};
use super::servers::MEMBERS;
use crate::target;

const TIMEOUT: Duration = Duration::from_secs(60);
/// Time after which the search for the leader skips a member, which may be recovering from a kill.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Args)]
pub struct Topology {
    /// Number of voting members.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u16).range(3..))]
    members: u16,
    /// Adds this many observers (non-voting members), which hold all the sessions.
    #[arg(long, default_value_t = 0)]
    observers: u16,
    /// Enables authentication. Each client logs in by itself, as the same ordinary user.
    #[arg(long)]
    auth: bool,
    /// Serves clients over TLS.
    #[arg(long)]
    tls: bool,
}

impl Topology {
    /// A cluster of the default size with TLS and authentication.
    pub const SECURED: Self = Self {
        members: MEMBERS as u16,
        observers: 0,
        auth: true,
        tls: true,
    };

    pub fn is_plain(&self) -> bool {
        self.observers == 0 && !self.auth && !self.tls
    }

    /// Fails unless the members that serve clients can hold `connections` while one of them is down.
    pub fn check_capacity(&self, connections: u64, per_member: u64) -> Result<()> {
        let (flag, serving) = match self.observers {
            0 => ("--members", self.members),
            observers => ("--observers", observers),
        };
        let needed = connections.div_ceil(per_member) + 1;
        ensure!(
            u64::from(serving) >= needed,
            "{connections} connections do not fit {flag} {serving} while one is down, because the open file limit allows \
             {per_member} per process: use {flag} {needed} or more, lower --leases, or raise `ulimit -Hn`"
        );
        Ok(())
    }
}

pub struct Deployment {
    /// The voting members, followed by the observers.
    pub cluster: Cluster,
    voters: usize,
    tls: Option<(Authority, Identity)>,
    /// The ordinary user.
    user: Option<Credentials>,
    root: Options,
}

/// The ordinary user's connection settings. Unlike the [`Deployment`], they stay usable while a member is being restarted.
#[derive(Clone)]
pub struct Access {
    urls: Vec<String>,
    options: Options,
}

impl Access {
    /// Returns `count` clients that have logged in. They start evenly spread over the members, and can fail over.
    pub async fn connect(&self, count: usize) -> Result<Vec<Client>> {
        let mut clients = Vec::new();
        for url in self.urls.iter().cycle().take(count) {
            // A client with several endpoints would start at a random one.
            let client = Client::with_options([url], self.options.clone())?;
            client.set_endpoints(&self.urls)?;
            client.raw().await?;
            clients.push(client);
        }
        Ok(clients)
    }
}

impl Deployment {
    pub async fn start(program: &Program, topology: &Topology) -> Result<Self> {
        let voters = topology.members.into();
        let mut this = Self {
            cluster: Cluster::new(program, voters)?,
            voters,
            tls: None,
            user: None,
            root: Options {
                request_timeout: TIMEOUT,
                ..Options::default()
            },
        };
        if topology.tls {
            let authority = Authority::new()?;
            let identity = authority.certify("member", &["127.0.0.1"])?;
            this.root.tls.ca = std::fs::read(authority.certificate())?;
            this.tls = Some((authority, identity));
        }
        for member in 0..voters {
            this.launch(member)?;
        }
        for member in 0..voters {
            this.ready(member).await?;
        }
        for _ in 0..topology.observers {
            this.add_observer().await?;
        }
        if topology.auth {
            let user = target::enable_auth(&this.client(0)?).await?;
            this.root.credentials = Some(Credentials {
                user: "root".to_owned(),
                ..user.clone()
            });
            this.user = Some(user);
        }
        Ok(this)
    }

    async fn add_observer(&mut self) -> Result<()> {
        let (client, started) = (self.client(0)?, Instant::now());
        let member = self.cluster.members.len();
        let url = self.cluster.another().peer_url();
        // A new cluster may not have a leader yet.
        while let Err(error) = client.member_add_observer(vec![url.clone()]).await {
            ensure!(
                started.elapsed() < TIMEOUT / 3,
                "cannot add an observer: {error}"
            );
            sleep(RETRY_INTERVAL).await;
        }
        self.launch(member)?;
        self.ready(member).await
    }

    pub fn launch(&mut self, member: usize) -> Result<()> {
        let mut flags = Vec::new();
        if member >= self.voters {
            let peers = self.cluster.members.iter();
            let peers: Vec<_> = peers
                .map(|it| format!("{}={}", it.name(), it.peer_url()))
                .collect();
            flags.push(format!("--initial-cluster={}", peers.join(",")));
        }
        if let Some((_, identity)) = &self.tls {
            flags.extend([
                format!("--listen-client-urls={}", self.url(member)),
                format!("--advertise-client-urls={}", self.url(member)),
                format!("--cert-file={}", identity.certificate.display()),
                format!("--key-file={}", identity.key.display()),
            ]);
        }
        self.cluster.members[member].start_with(&flags)
    }

    /// Waits until `member` serves a linearizable read.
    pub async fn ready(&mut self, member: usize) -> Result<()> {
        let client = self.client(member)?;
        let member = &mut self.cluster.members[member];
        member.serves().await?;
        let read = client.get("health").await.map(drop);
        read.with_context(|| format!("{} is not ready:\n{}", member.name(), member.log_tail()))
    }

    pub async fn leader(&self) -> Result<usize> {
        let started = Instant::now();
        while started.elapsed() < TIMEOUT {
            for member in 0..self.voters {
                let client = self.client(member)?;
                if let Ok(Ok(status)) = timeout(STATUS_TIMEOUT, client.status()).await
                    && status
                        .header
                        .is_some_and(|it| it.member_id == status.leader)
                {
                    return Ok(member);
                }
            }
            sleep(RETRY_INTERVAL).await;
        }
        bail!("the cluster had no leader for {TIMEOUT:?}")
    }

    pub async fn roles(&self) -> Result<Vec<&'static str>> {
        let mut roles = vec!["follower"; self.voters];
        roles[self.leader().await?] = "leader";
        roles.resize(self.cluster.members.len(), "observer");
        Ok(roles)
    }

    /// Returns the client address of each member.
    pub fn addresses(&self) -> Result<Vec<SocketAddr>> {
        self.cluster
            .members
            .iter()
            .map(|it| Ok(it.address().parse()?))
            .collect()
    }

    /// Returns the addresses that sessions connect to.
    fn endpoints(&self) -> Result<Vec<SocketAddr>> {
        let mut voters = self.addresses()?;
        let observers = voters.split_off(self.voters);
        Ok(if observers.is_empty() {
            voters
        } else {
            observers
        })
    }

    /// Returns the plan for `holders` SDK-style holders, which all keep a WatchSession stream open.
    pub fn fleet_plan(&self, holders: u32, ttl: Duration, setup_limit: Duration) -> Result<Plan> {
        Ok(Plan {
            clients: 0..holders,
            endpoints: self.endpoints()?,
            ca: self.tls.as_ref().map(|(ca, _)| ca.certificate()),
            credentials: self.user.clone().map(|it| (it.user, it.password)),
            ttl,
            watch_every: 1,
            setup_limit,
        })
    }

    pub fn access(&self) -> Access {
        Access {
            urls: (0..self.voters).map(|it| self.url(it)).collect(),
            options: Options {
                credentials: self.user.clone(),
                ..self.root.clone()
            },
        }
    }

    /// Fetches `/metrics` from each member.
    pub async fn metrics(&self) -> Result<Vec<String>> {
        let ca = self.tls.as_ref().map(|(ca, _)| ca.certificate());
        let tls = ca.as_deref().map(process::connector).transpose()?;
        let mut pages = Vec::new();
        for address in self.addresses()? {
            let request = format!("GET /metrics HTTP/1.1\r\nHost: {address}\r\n\r\n");
            let fetch = async {
                let opened = http::Connection::open(address.ip(), address, tls.clone()).await;
                opened?.send(&request, false).await
            };
            let (is_ok, page) = timeout(TIMEOUT, fetch).await??;
            let page = String::from_utf8_lossy(&page).into_owned();
            ensure!(is_ok, "cannot fetch the metrics of {address}: {page}");
            pages.push(page);
        }
        Ok(pages)
    }

    /// Returns a client that fails over, because a member may be out of descriptors.
    pub fn cluster_client(&self) -> Result<Client> {
        Ok(Client::with_options(
            (0..self.voters).map(|it| self.url(it)),
            self.root.clone(),
        )?)
    }

    fn client(&self, member: usize) -> Result<Client> {
        Ok(Client::with_options([self.url(member)], self.root.clone())?)
    }

    fn url(&self, member: usize) -> String {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        format!("{scheme}://{}", self.cluster.members[member].address())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn capacity_excludes_one_member_and_the_voters_behind_observers() {
        let fits = |members, observers| {
            let topology = Topology {
                members,
                observers,
                auth: false,
                tls: false,
            };
            topology.check_capacity(201, 100).is_ok()
        };
        assert_eq!(
            [fits(3, 0), fits(4, 0), fits(5, 3), fits(3, 4)],
            [false, true, false, true]
        );
    }
}
