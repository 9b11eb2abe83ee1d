//! A pool of servers that tests reuse, because starting a server takes longer than most tests.

use std::ops::{Deref, DerefMut};
use std::sync::mpsc;

use baton_client::{Client, Delete, Error};
use baton_test_cluster::process::{Cluster, Program};
use futures_util::future::LocalBoxFuture;
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::runtime::Builder;

use crate::support::{Server, test_timeout};

/// Idle servers and their programs.
static IDLE: Mutex<Vec<(Program, Cluster)>> = Mutex::new(Vec::new());

/// Deletes all leases and keys.
async fn empty(cluster: &Cluster) -> Result<(), Error> {
    let client = Client::new(cluster.urls())?;
    let leases = client.leases().await?.leases;
    // Ignore errors: a lease may have expired in the meantime.
    join_all(leases.iter().map(|lease| client.revoke(lease.id))).await;
    client.delete(Delete::range("\0", "\0")).await?;
    Ok(())
}

/// A cluster that a test is using. A pooled one is returned on drop.
pub struct PooledCluster {
    /// `None` only during drop.
    running: Option<Cluster>,
    back: Option<mpsc::Sender<Cluster>>,
}

impl PooledCluster {
    /// Starts a cluster outside the pool.
    pub async fn alone(program: &Program, members: usize) -> Self {
        Self {
            running: Some(Cluster::start(program, members).await.unwrap()),
            back: None,
        }
    }
}

impl Deref for PooledCluster {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        self.running.as_ref().unwrap()
    }
}

impl DerefMut for PooledCluster {
    fn deref_mut(&mut self) -> &mut Cluster {
        self.running.as_mut().unwrap()
    }
}

impl Drop for PooledCluster {
    fn drop(&mut self) {
        if let (Some(running), Some(back)) = (self.running.take(), &self.back) {
            // The receiver is gone if the test failed.
            let _ = back.send(running);
        }
    }
}

/// Runs a test on a pooled server.
pub fn run_test<F: Future<Output = ()>>(program: Program, test: impl Fn(Server) -> F) {
    run_boxed(program, &|server| Box::pin(test(server)));
}

/// Not generic, so that the runtime is not compiled again for each test.
fn run_boxed<'a>(program: Program, test: &dyn Fn(Server) -> LocalBoxFuture<'a, ()>) {
    let (back, returned) = mpsc::channel();
    let mut runtime = Builder::new_multi_thread();
    let runtime = runtime.worker_threads(2).enable_all().build().unwrap();
    runtime.block_on(async {
        let cluster = PooledCluster {
            running: Some(idle_or_new(&program).await),
            back: Some(back),
        };
        let test = test(Server::on(cluster));
        tokio::time::timeout(test_timeout(), test).await.unwrap();
    });
    // Stop the test's remaining tasks before another test gets the server.
    drop(runtime);
    IDLE.lock()
        .extend(returned.try_iter().map(|it| (program.clone(), it)));
}

async fn idle_or_new(program: &Program) -> Cluster {
    loop {
        let idle = {
            let mut idle = IDLE.lock();
            let of_program = |(other, _): &(Program, _)| other.path() == program.path();
            let found = idle.iter().position(of_program);
            found.map(|index| idle.swap_remove(index).1)
        };
        match idle {
            None => return Cluster::start(program, 1).await.unwrap(),
            Some(idle) if empty(&idle).await.is_ok() => {
                idle.report_logs();
                return idle;
            }
            // Discard a server that cannot be cleared, for example because authentication is enabled.
            Some(_) => {}
        }
    }
}
