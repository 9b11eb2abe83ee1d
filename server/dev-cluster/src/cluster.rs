//! The development cluster: members, a proxy on every link, and the faults that are in effect.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use baton_client::{Client, Credentials, Tls};
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::member::{Member, Program, TIMEOUT, poll_again};
use crate::monitor::Monitor;
use crate::ports::free_port;
use crate::proxy::{Mode, Proxy};
use crate::sandbox::{Sandbox, scratch_directory};

/// Settings of a development cluster.
#[derive(Debug)]
pub struct Options {
    /// The `batond` executable and the user's flags.
    pub program: Program,
    /// Number of members.
    pub members: usize,
    /// TLS settings for the control API's own requests, if the members serve clients over TLS.
    pub client_tls: Option<Tls>,
    /// Whether members connect to each other over TLS.
    pub has_peer_tls: bool,
}

/// A member, the proxies in front of it, and its faults.
struct Node {
    member: Member,
    monitor: Monitor,
    clients: Proxy,
    /// The proxies through which the other members connect to this one, by their index.
    peers: BTreeMap<usize, Proxy>,
    is_paused: bool,
    is_cut_off: bool,
    /// Two members reach each other if they are in the same partition.
    partition: usize,
}

/// A running cluster. Members are identified by their index. Dropping it kills them and removes their data.
pub struct Cluster {
    options: Options,
    nodes: Vec<Node>,
}

fn url(has_tls: bool, address: &str) -> String {
    format!("{}://{address}", if has_tls { "https" } else { "http" })
}

impl Cluster {
    /// Configures the members and their proxies, without starting any member.
    pub fn new(options: Options) -> Result<Self> {
        let sandbox = Arc::new(Sandbox::create(&scratch_directory())?);
        let members = Member::founders(&options.program, options.members, &sandbox, sandbox.path());
        let mut nodes = Vec::new();
        for (index, member) in members.into_iter().enumerate() {
            let mut peers = BTreeMap::new();
            for other in (0..options.members).filter(|other| *other != index) {
                peers.insert(other, Proxy::start(&member.peer_address())?);
            }
            nodes.push(Node {
                monitor: Monitor {
                    metrics_port: free_port(),
                    client_port: member.client_port,
                },
                clients: Proxy::start(&member.address())?,
                member,
                peers,
                is_paused: false,
                is_cut_off: false,
                partition: 0,
            });
        }
        Ok(Self { options, nodes })
    }

    pub(crate) fn all(&self) -> Vec<usize> {
        (0..self.nodes.len()).collect()
    }

    pub(crate) fn names(&self) -> Vec<&str> {
        self.nodes.iter().map(|node| node.member.name()).collect()
    }

    /// Returns each member's name and server log.
    pub fn log_files(&self) -> Vec<(String, PathBuf)> {
        let log = |node: &Node| (node.member.name().to_owned(), node.member.log_file());
        self.nodes.iter().map(log).collect()
    }

    /// Returns the URLs for clients, which are those of the proxies.
    pub fn endpoints(&self) -> Vec<String> {
        let endpoint = |node: &Node| self.client_url(&node.clients.address());
        self.nodes.iter().map(endpoint).collect()
    }

    /// Returns `host:port` of each member's client listener, which bypasses the proxy.
    pub fn member_addresses(&self) -> Vec<String> {
        let address = |node: &Node| node.member.address();
        self.nodes.iter().map(address).collect()
    }

    fn client_url(&self, address: &str) -> String {
        url(self.options.client_tls.is_some(), address)
    }

    /// Returns the flags that route a member's traffic through the proxies.
    fn flags(&self, index: usize) -> Vec<String> {
        let node = &self.nodes[index];
        let peer_url = |address: String| url(self.options.has_peer_tls, &address);
        let route = |other: &Node| {
            let proxy = peer_url(other.peers.get(&index)?.address());
            Some(format!("{}={proxy}", peer_url(other.member.peer_address())))
        };
        let routes: Vec<String> = self.nodes.iter().filter_map(route).collect();
        let mut flags = vec![
            format!(
                "--listen-client-urls={}",
                self.client_url(&node.member.address())
            ),
            format!("--advertise-client-urls={}", self.endpoints()[index]),
            format!(
                "--listen-metrics-urls=http://127.0.0.1:{}",
                node.monitor.metrics_port
            ),
            format!("--peer-proxies={}", routes.join(",")),
        ];
        if self.options.has_peer_tls {
            flags.extend(node.member.https_peer_flags());
        }
        flags
    }

    /// Makes the proxies match the faults and the processes.
    pub(crate) async fn update_network(&mut self) -> Result<()> {
        let partitions: Vec<usize> = self.nodes.iter().map(|node| node.partition).collect();
        for node in &mut self.nodes {
            let is_running = node.member.is_running();
            let peers = node.peers.iter_mut();
            let peers = peers.map(|(from, proxy)| (proxy, partitions[*from] != node.partition));
            for (proxy, is_severed) in peers.chain([(&mut node.clients, node.is_cut_off)]) {
                proxy.set(if is_severed { Mode::Stall } else { Mode::Pass });
                // A refused connection tells peers and clients that a member is down, but it cannot cross a partition.
                if is_running || is_severed {
                    let listening = proxy.listen();
                    listening.with_context(|| format!("cannot listen on {}", proxy.address()))?;
                } else {
                    proxy.refuse().await;
                }
            }
        }
        Ok(())
    }

    /// Sends SIGKILL to the members.
    pub async fn kill(&mut self, members: &[usize]) -> Result<()> {
        // Signalling all members first makes the failure simultaneous.
        for &index in members {
            self.nodes[index].member.signal(Signal::KILL);
        }
        for &index in members {
            self.nodes[index].member.kill();
            self.nodes[index].is_paused = false;
        }
        self.update_network().await
    }

    /// Shuts down the members gracefully, one after another.
    pub(crate) async fn stop(&mut self, members: &[usize]) -> Result<()> {
        self.unpause(members);
        for &index in members {
            let member = &mut self.nodes[index].member;
            if member.is_running() {
                member.terminate().await?;
            }
            self.kill(&[index]).await?;
        }
        Ok(())
    }

    /// Starts those of the members that are not running.
    pub async fn start(&mut self, members: &[usize]) -> Result<()> {
        let mut started = Vec::new();
        for &index in members {
            if !self.nodes[index].member.is_running() {
                self.kill(&[index]).await?;
                let flags = self.flags(index);
                self.nodes[index].member.start_with(&flags)?;
                started.push(index);
            }
        }
        self.update_network().await?;
        self.wait_for(&started, Monitor::is_up).await?;
        self.wait_until_ready().await
    }

    pub(crate) fn pause(&mut self, members: &[usize]) {
        for &index in members {
            self.nodes[index].member.signal(Signal::STOP);
            self.nodes[index].is_paused = true;
        }
    }

    fn unpause(&mut self, members: &[usize]) {
        for &index in members {
            self.nodes[index].member.signal(Signal::CONT);
            self.nodes[index].is_paused = false;
        }
    }

    pub(crate) async fn resume(&mut self, members: &[usize]) -> Result<()> {
        self.unpause(members);
        self.wait_until_ready().await
    }

    /// Moves the members to a new partition.
    pub(crate) async fn partition(&mut self, members: &[usize]) -> Result<()> {
        let last = self.nodes.iter().map(|node| node.partition).max();
        for &index in members {
            self.nodes[index].partition = last.unwrap_or_default() + 1;
        }
        self.update_network().await
    }

    pub(crate) async fn cut_off_clients(&mut self, members: &[usize]) -> Result<()> {
        for &index in members {
            self.nodes[index].is_cut_off = true;
        }
        self.update_network().await
    }

    /// Ends every fault.
    pub async fn heal(&mut self) -> Result<()> {
        for node in &mut self.nodes {
            node.partition = 0;
            node.is_cut_off = false;
        }
        self.unpause(&self.all());
        self.start(&self.all()).await
    }

    /// Replaces the cluster with an empty one at the same addresses.
    pub(crate) async fn reset(&mut self) -> Result<()> {
        self.kill(&self.all()).await?;
        for node in &self.nodes {
            // Traffic that a partition has delayed must not reach the new cluster.
            for proxy in node.peers.values().chain([&node.clients]) {
                proxy.set_existing(Mode::Cut);
            }
            let data = node.member.data_directory();
            if data.exists() {
                std::fs::remove_dir_all(data)?;
            }
        }
        self.heal().await
    }

    /// Returns the responsive members of the partition that has a quorum of them, or no members.
    fn quorum(&mut self) -> Vec<usize> {
        let mut partitions = BTreeMap::<usize, Vec<usize>>::new();
        for (index, node) in self.nodes.iter_mut().enumerate() {
            if node.member.is_running() && !node.is_paused {
                partitions.entry(node.partition).or_default().push(index);
            }
        }
        let is_majority = |members: &Vec<usize>| members.len() > self.nodes.len() / 2;
        partitions
            .into_values()
            .find(is_majority)
            .unwrap_or_default()
    }

    async fn wait_until_ready(&mut self) -> Result<()> {
        let quorum = self.quorum();
        self.wait_for(&quorum, Monitor::accepts_clients).await?;
        self.wait_for(&quorum, Monitor::is_ready).await
    }

    async fn wait_for<F>(&mut self, members: &[usize], check: fn(Monitor) -> F) -> Result<()>
    where
        F: Future<Output = bool>,
    {
        let started = Instant::now();
        for &index in members {
            let node = &mut self.nodes[index];
            while !check(node.monitor).await {
                let name = node.member.name().to_owned();
                ensure!(
                    node.member.is_running(),
                    "member {name} exited: see its log on standard error"
                );
                ensure!(
                    started.elapsed() < TIMEOUT,
                    "member {name} is not ready after {TIMEOUT:?}: see its log on standard error"
                );
                poll_again().await;
            }
        }
        Ok(())
    }

    async fn current_leader(&mut self) -> Option<usize> {
        for index in self.quorum() {
            if self.nodes[index].monitor.is_leader().await {
                return Some(index);
            }
        }
        None
    }

    /// Returns the Raft leader, and waits for an election if necessary.
    pub async fn leader(&mut self) -> Result<usize> {
        let started = Instant::now();
        while started.elapsed() < TIMEOUT {
            ensure!(
                !self.quorum().is_empty(),
                "the cluster has no quorum, and therefore no leader: call heal first"
            );
            if let Some(leader) = self.current_leader().await {
                return Ok(leader);
            }
            poll_again().await;
        }
        bail!("the cluster elected no leader within {TIMEOUT:?}")
    }

    /// Returns a client of one member that bypasses the proxy.
    fn client(&self, index: usize, credentials: Option<Credentials>) -> Result<Client> {
        let options = baton_client::Options {
            tls: self.options.client_tls.clone().unwrap_or_default(),
            credentials,
            ..baton_client::Options::default()
        };
        let url = self.client_url(&self.nodes[index].member.address());
        Ok(Client::with_options([url], options)?)
    }

    /// Transfers leadership to `target`, or to any follower.
    pub(crate) async fn move_leader(
        &mut self,
        target: Option<usize>,
        credentials: Option<Credentials>,
    ) -> Result<()> {
        let leader = self.leader().await?;
        let quorum = self.quorum();
        let target = target.or(quorum.iter().copied().find(|index| *index != leader));
        let target = target.context("the cluster has no follower to move the leader to")?;
        let name = self.nodes[target].member.name();
        ensure!(
            quorum.contains(&target),
            "member {name} cannot lead while it is stopped, paused or partitioned"
        );
        let status = self.client(target, credentials.clone())?.status().await?;
        let id = status.header.unwrap_or_default().member_id;
        let started = Instant::now();
        loop {
            let leader = self.leader().await?;
            let client = self.client(leader, credentials.clone())?;
            match client.move_leader(id).await {
                // The target can lose its election, and a test relies on the result.
                Err(baton_client::Error::Unknown { .. }) if started.elapsed() < TIMEOUT => {}
                Err(error) => return Err(error.into()),
                Ok(_) => break,
            }
        }
        self.wait_until_ready().await
    }

    /// Returns the lease to which `key` is attached.
    pub(crate) async fn lease_of(
        &mut self,
        key: &str,
        credentials: Option<Credentials>,
    ) -> Result<i64> {
        let leader = self.leader().await?;
        let found = self.client(leader, credentials)?.get(key).await?;
        let lease = found.kvs.first().map(|kv| kv.lease).filter(|id| *id != 0);
        lease.with_context(|| format!("key {key:?} does not exist or belongs to no session"))
    }

    /// Revokes a session's lease.
    pub(crate) async fn expire_session(
        &mut self,
        id: i64,
        credentials: Option<Credentials>,
    ) -> Result<()> {
        let leader = self.leader().await?;
        let revoked = self.client(leader, credentials)?.revoke(id).await;
        revoked.with_context(|| format!("cannot expire session {id:x}"))?;
        Ok(())
    }

    pub(crate) async fn status(&mut self) -> Value {
        let leader = self.current_leader().await;
        let endpoints = self.endpoints();
        let describe = |(node, endpoint): (&mut Node, String)| {
            let state = match node.member.is_running() {
                false => "stopped",
                true if node.is_paused => "paused",
                true => "running",
            };
            json!({
                "name": node.member.name(),
                "endpoint": endpoint,
                "state": state,
                "pid": node.member.pid().filter(|_| state != "stopped"),
                "partition": node.partition,
                "clients_cut_off": node.is_cut_off,
            })
        };
        let members: Vec<Value> = self.nodes.iter_mut().zip(endpoints).map(describe).collect();
        json!({ "leader": leader.map(|index| self.names()[index]), "members": members })
    }
}
