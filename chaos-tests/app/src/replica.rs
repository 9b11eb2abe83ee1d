//! One replica of the application, or the load generator: its processes, its proxies and its restart policy.

use std::ffi::OsString;
use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use baton_dev_cluster::proxy::{Mode, Proxy, Tap};
use chaos_tests::report::describe;

use crate::breakpoint::Breakpoint;
use crate::history::{Exit, MILLISECOND, Nanos};
use crate::message::Classifier;
use crate::process_tree::ProcessTree;
use crate::supervisor::{Launcher, Supervised};

/// Delay of a restart. It doubles with each exit since the replica's last acquisition, up to `DOUBLINGS_MAX` times.
const RESTART_DELAY: Nanos = 50 * MILLISECOND;
const DOUBLINGS_MAX: u32 = 5;
/// `EX_TEMPFAIL`, with which `batonctl` reports a busy lock or an empty queue.
const TRY_AGAIN: i32 = 75;

pub struct Replica {
    pub number: u8,
    pub launcher: Launcher,
    proxies: Vec<Proxy>,
    process: Option<Supervised>,
    pub breakpoint: Arc<Breakpoint>,
    classifier: Classifier,
    pub is_load: bool,
    /// Time of the running process's start, or else of the next start.
    pub start: Nanos,
    /// Whether the harness has stopped the replica, which then stays down.
    pub is_stopped: bool,
    /// Number of exits since the last acquisition.
    pub idle_exits: u32,
}

impl Replica {
    /// Starts a proxy for each member. The first [`poll`](Self::poll) starts the command.
    pub fn new(
        number: u8,
        is_load: bool,
        command: &[OsString],
        directory: &Path,
        members: &[String],
        tap: &Tap,
    ) -> Result<Self> {
        let proxies = members
            .iter()
            .map(|member| Proxy::with_tap(member, tap.clone()));
        let proxies = proxies.collect::<Result<Vec<_>, _>>()?;
        let endpoints: Vec<String> = proxies.iter().map(Proxy::url).collect();
        let name = if is_load {
            "load".to_owned()
        } else {
            format!("replica-{number}")
        };
        let mut launcher = Launcher::new(&name, command, directory, &endpoints, !is_load)?;
        if !is_load {
            launcher
                .command
                .env("BATON_CHAOS_REPLICA", number.to_string());
        }
        let classifier = Classifier {
            replica: number,
            cluster_ports: proxies.iter().map(Proxy::port).collect(),
            log: launcher.log.clone(),
            events: directory.join("events.jsonl"),
            peers: Default::default(),
        };
        Ok(Self {
            number,
            launcher,
            proxies,
            process: None,
            breakpoint: Arc::default(),
            classifier,
            is_load,
            start: 0,
            is_stopped: false,
            idle_exits: 0,
        })
    }

    /// Starts the command if that is due, and reports its exit.
    pub fn poll(&mut self, now: Nanos) -> Result<Option<Exit>> {
        if self.process.is_none() && !self.is_stopped && now >= self.start {
            self.annotate_log(now, "started")?;
            self.start = now;
            let control = self
                .process
                .insert(self.launcher.spawn()?)
                .control
                .try_clone()?;
            let (breakpoint, classifier) = (self.breakpoint.clone(), self.classifier.clone());
            std::thread::spawn(move || breakpoint.serve(&control, classifier));
        }
        let Some(code) = self.process.as_mut().and_then(Supervised::exit_code) else {
            return Ok(None);
        };
        self.process = None;
        self.idle_exits = if self.is_load && code == 0 {
            0
        } else {
            self.idle_exits + 1
        };
        self.start = now + (RESTART_DELAY << self.idle_exits.min(DOUBLINGS_MAX));
        self.annotate_log(now, &format!("exited with status {code}"))?;
        let is_crash = !self.is_stopped && code != 0 && code != TRY_AGAIN;
        Ok(Some(Exit {
            replica: self.number,
            at: now,
            code,
            is_crash,
        }))
    }

    /// Adds a line to the replica's log, which relates its output to the timeline.
    pub fn annotate_log(&self, at: Nanos, text: &str) -> Result<()> {
        let line = format!("[baton-chaos {}] {text}\n", describe::seconds(at));
        Ok(File::options()
            .append(true)
            .open(&self.launcher.log)?
            .write_all(line.as_bytes())?)
    }

    pub fn is_running(&self) -> bool {
        self.process.is_some()
    }

    /// Whether every thread sleeps, other than in a call that the harness is about to let through.
    pub fn is_asleep(&self, tree: &ProcessTree) -> bool {
        let epoch = self.breakpoint.idle_epoch();
        epoch.is_some() && tree.is_in_state(&['S']) && epoch == self.breakpoint.idle_epoch()
    }

    pub fn tree(&self) -> ProcessTree {
        self.process
            .as_ref()
            .map(Supervised::tree)
            .unwrap_or_default()
    }

    /// Stops the replica with [`Supervised::terminate`] or [`Supervised::kill`].
    pub fn stop(&mut self, signal: fn(&mut Supervised)) {
        self.is_stopped = true;
        if let Some(process) = &mut self.process {
            signal(process);
        }
    }

    pub fn set_network(&self, mode: Mode) {
        for proxy in &self.proxies {
            proxy.set(mode);
        }
    }

    pub fn proxy_ports(&self) -> Vec<u16> {
        self.proxies.iter().map(Proxy::port).collect()
    }
}
