//! A pool of servers that tests reuse, because starting a server takes longer than most tests.

use std::ops::{Deref, DerefMut};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;

use baton_client::{Client, Delete, Error};
use baton_test_cluster::process::{Cluster, Program};
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::runtime::Builder;

use crate::support::{Server, limit};

/// Those that no test has, with their programs.
static IDLE: Mutex<Vec<(Program, Running)>> = Mutex::new(Vec::new());

struct Running {
    cluster: Cluster,
    /// Dropped behind the cluster.
    _cleaner: Child,
}

impl Running {
    async fn start(program: &Program, members: usize) -> Self {
        let cluster = Cluster::start(program, members).await.unwrap();
        Self {
            _cleaner: cleaner(&cluster),
            cluster,
        }
    }

    /// Removes whatever a test has left.
    async fn empty(&self) -> Result<(), Error> {
        let client = Client::new(self.cluster.urls())?;
        let leases = client.leases().await?.leases;
        // One that has ended by now is as good.
        join_all(leases.iter().map(|lease| client.revoke(lease.id))).await;
        client.delete(Delete::range("\0", "\0")).await?;
        Ok(())
    }
}

/// Nobody drops what is idle when this process ends. Then the input of this shell ends, too, and it cleans up.
fn cleaner(cluster: &Cluster) -> Child {
    let script = r#"cat; directory=$1; shift; kill -9 "$@"; rm -rf "$directory""#;
    let members = cluster.members.iter().filter_map(|member| member.pid());
    let cleaner = Command::new("sh")
        .args(["-c", script, "sh"])
        .arg(cluster.directory())
        .args(members.map(|pid| pid.to_string()))
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn();
    cleaner.unwrap()
}

/// A cluster while a test has it.
pub struct Kept {
    /// There until it is dropped.
    running: Option<Running>,
    back: Option<mpsc::Sender<Running>>,
}

impl Kept {
    /// One for this test alone.
    pub async fn alone(program: &Program, members: usize) -> Self {
        Self {
            running: Some(Running::start(program, members).await),
            back: None,
        }
    }
}

impl Deref for Kept {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.running.as_ref().unwrap().cluster
    }
}

impl DerefMut for Kept {
    fn deref_mut(&mut self) -> &mut Cluster {
        &mut self.running.as_mut().unwrap().cluster
    }
}

impl Drop for Kept {
    fn drop(&mut self) {
        if let (Some(running), Some(back)) = (self.running.take(), &self.back) {
            // Nobody wants it after a failure.
            let _ = back.send(running);
        }
    }
}

/// Has a claim tried on a server of a program, if there is one.
pub fn try_on<F: Future<Output = ()>>(program: Option<Program>, claim: impl FnOnce(Server) -> F) {
    let Some(program) = program else { return };
    let (back, returned) = mpsc::channel();
    let mut runtime = Builder::new_multi_thread();
    let runtime = runtime.worker_threads(2).enable_all().build().unwrap();
    runtime.block_on(async {
        let cluster = Kept {
            running: Some(idle_or_new(&program).await),
            back: Some(back),
        };
        let claim = claim(Server::on(cluster));
        tokio::time::timeout(limit(), claim).await.unwrap();
    });
    // Whatever the test left running ends here, before another has the server.
    drop(runtime);
    IDLE.lock()
        .extend(returned.try_iter().map(|it| (program.clone(), it)));
}

async fn idle_or_new(program: &Program) -> Running {
    loop {
        let idle = {
            let mut idle = IDLE.lock();
            let of_program = |(other, _): &(Program, _)| other.path() == program.path();
            let found = idle.iter().position(of_program);
            found.map(|index| idle.swap_remove(index).1)
        };
        match idle {
            None => return Running::start(program, 1).await,
            Some(idle) if idle.empty().await.is_ok() => return idle,
            // Clients have to say who they are, perhaps: it is no good for others.
            Some(_) => {}
        }
    }
}
