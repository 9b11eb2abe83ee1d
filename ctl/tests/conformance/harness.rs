//! The shared servers, and the API that scenarios use to act through drivers and to inspect the store.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use baton_client::{Client, Get, Watch};
use baton_test_cluster::process::Cluster;
use tokio::sync::{OnceCell, oneshot};
use tokio::task::JoinHandle;

use crate::conformance::driver::{Call, Driver, Ending, Error, Grant, Reply, Resource, Work, text};
use crate::conformance::drivers::{
    cli::Cli, grpc::Grpc, lock_service::LockService, rust::Library, session::Sessions,
};
use crate::support::{LIMIT, baton, etcd};

/// The driver of each interface to Baton.
const ON_BATON: &[&str] = &["rust", "grpc", "cli", "session", "lock_service"];
/// The driver of each interface to etcd.
const ON_ETCD: &[&str] = &["rust_etcd", "lock_service_etcd"];

/// Creates the interfaces of a driver. The mixed drivers send each operation through the next of three interfaces.
fn interfaces(driver: &str, url: &str) -> Vec<Arc<dyn Driver>> {
    let mixed = |drivers: [&str; 3]| drivers.map(|it| interfaces(it, url)).concat();
    vec![match driver {
        "rust" | "rust_etcd" => Arc::new(Library::new(url)),
        "grpc" => Arc::new(Grpc::new(url, false)),
        "grpc_polling" => Arc::new(Grpc::new(url, true)),
        "cli" => Arc::new(Cli(url.into())),
        "session" => Arc::new(Sessions::new(url, false)),
        "shared_session" => Arc::new(Sessions::new(url, true)),
        "lock_service" => Arc::new(LockService::new(url, true)),
        "lock_service_etcd" => Arc::new(LockService::new(url, false)),
        "mixed_rust_first" => return mixed(["rust", "grpc", "cli"]),
        "mixed_grpc_first" => return mixed(["grpc", "cli", "rust"]),
        _ => panic!("unknown driver {driver}"),
    }]
}

/// Runs a scenario.
pub async fn run(driver: &'static str, scenario: impl AsyncFnOnce(Test)) {
    static BATON: OnceCell<Cluster> = OnceCell::const_new();
    static ETCD: OnceCell<Cluster> = OnceCell::const_new();
    let (server, program) = match ON_ETCD.contains(&driver) {
        true => (&ETCD, etcd()),
        false => (&BATON, baton()),
    };
    let cluster = server.get_or_try_init(|| Cluster::start(&program, 1));
    run_on(cluster.await.unwrap(), driver, scenario).await;
}

/// Runs a scenario on the first member of `cluster`.
pub async fn run_on(cluster: &Cluster, driver: &'static str, scenario: impl AsyncFnOnce(Test)) {
    static TESTS: AtomicUsize = AtomicUsize::new(0);
    cluster.report_logs();
    let url = cluster.members[0].url();
    let test = Test {
        name: format!("test{:04}", TESTS.fetch_add(1, Relaxed)),
        driver,
        store: Client::new([&url]).unwrap(),
        drivers: interfaces(driver, &url),
        url,
        holds: Arc::default(),
        // A call and the hold that it concerns start on different interfaces.
        calls: Arc::new(1.into()),
    };
    let finished = tokio::time::timeout(LIMIT, scenario(test)).await;
    finished.expect("the scenario hangs");
}

/// A scenario's context. Every operation applies to the recipe called `name`, which is unique to the test.
#[derive(Clone)]
pub struct Test {
    pub name: String,
    pub driver: &'static str,
    /// Direct access to the store, independent of the drivers.
    pub store: Client,
    drivers: Vec<Arc<dyn Driver>>,
    url: String,
    holds: Arc<AtomicUsize>,
    calls: Arc<AtomicUsize>,
}

impl Test {
    /// Returns a context for another name, in which `*` stands for the current name.
    pub fn named(&self, pattern: &str) -> Self {
        let mut other = self.clone();
        other.name = pattern.replace('*', &self.name);
        other
    }

    /// Returns a context with the same name for each interface to this test's server, including its own.
    pub fn through_each_interface(&self) -> impl Iterator<Item = Self> {
        let drivers = if ON_ETCD.contains(&self.driver) {
            ON_ETCD
        } else {
            ON_BATON
        };
        drivers.iter().map(|&driver| Self {
            driver,
            drivers: interfaces(driver, &self.url),
            ..self.clone()
        })
    }

    fn next_driver(&self, turn: &AtomicUsize) -> Arc<dyn Driver> {
        self.drivers[turn.fetch_add(1, Relaxed) % self.drivers.len()].clone()
    }

    pub async fn try_call(&self, call: Call) -> Reply {
        self.next_driver(&self.calls).call(&self.name, call).await
    }

    pub async fn call(&self, call: Call) -> String {
        self.try_call(call).await.unwrap()
    }

    /// Starts an acquisition in the background.
    pub fn start(&self, resource: Resource, timeout: Option<Duration>) -> Holder {
        let (driver, name) = (self.next_driver(&self.holds), self.name.clone());
        let ((granted, on_grant), (end, ending)) = (oneshot::channel(), oneshot::channel());
        let work = Work { granted, ending };
        let task = tokio::spawn(async move { driver.hold(&name, resource, timeout, work).await });
        let grant = Grant::default();
        Holder {
            grant,
            on_grant,
            end,
            task,
        }
    }

    pub async fn acquire(&self, resource: Resource) -> Holder {
        self.start(resource, None).granted().await
    }

    pub async fn try_acquire(&self, resource: Resource) -> Result<Holder, Error> {
        self.start(resource, Some(Duration::ZERO)).outcome().await
    }

    pub async fn is_unavailable(&self, resource: Resource) -> bool {
        self.try_acquire(resource).await.err() == Some(Error::NotAcquired)
    }

    /// Starts an acquisition, and returns when its key is in the wait queue.
    pub async fn enqueue(&self, resource: Resource) -> Holder {
        let prefix = self.named(match resource {
            Resource::Permits(..) => "baton.recipes/semaphore/*/line/",
            Resource::Leadership(_, Some(_)) => "baton.recipes/candidates/*/",
            Resource::Job | Resource::RetriedJob(..) => "baton.recipes/queue/*/line/",
            _ => "*/",
        });
        let now = self.store.get("\0").await.unwrap().header.unwrap().revision;
        let mut waiter = self.start(resource, None);
        let watch = self.store.watch(Watch::prefix(&prefix.name).from(now + 1));
        let mut watch = watch.await.unwrap();
        loop {
            let events = watch.next().await.unwrap().events.into_iter();
            if let Some(kv) = events
                .filter_map(|event| event.kv)
                .find(|kv| kv.version == 1)
            {
                (waiter.grant.token, waiter.grant.key) = (kv.create_revision, text(&kv.key));
                return waiter;
            }
        }
    }

    /// Revokes the lease of a holder or waiter, as the leader does after a client crashes.
    pub async fn revoke(&self, holder: &Holder) {
        let key = self.store.get(&*holder.grant.key).await.unwrap();
        self.store.revoke(key.kvs[0].lease).await.unwrap();
    }

    /// Waits until `count` keys have the prefix `pattern`, in which `*` stands for the name.
    pub async fn until_keys(&self, pattern: &str, count: i64) {
        until_keys(&self.store, &self.named(pattern).name, count).await;
    }
}

pub async fn until_keys(store: &Client, prefix: impl AsRef<[u8]>, count: i64) {
    let prefix = prefix.as_ref();
    loop {
        let keys = store.get(Get::prefix(prefix).count_only()).await.unwrap();
        if keys.count == count {
            return;
        }
        let watch = Watch::prefix(prefix).from(keys.header.unwrap().revision + 1);
        store.watch(watch).await.unwrap().next().await.unwrap();
    }
}

/// A client that holds a resource or waits for it. Dropping a holder ends its hold with [`Ending::Done`].
pub struct Holder {
    pub grant: Grant,
    on_grant: oneshot::Receiver<Grant>,
    end: oneshot::Sender<Ending>,
    task: JoinHandle<Reply>,
}

impl Holder {
    /// Waits until the acquisition succeeds or fails.
    pub async fn outcome(mut self) -> Result<Self, Error> {
        match (&mut self.on_grant).await {
            Ok(grant) => Ok(Self { grant, ..self }),
            Err(_) => Err(self.error().await),
        }
    }

    pub async fn granted(self) -> Self {
        self.outcome().await.unwrap()
    }

    pub fn is_waiting(&self) -> bool {
        self.on_grant.is_empty() && !self.task.is_finished()
    }

    /// Waits until the client reports that the acquisition failed or the hold is lost.
    pub async fn error(self) -> Error {
        self.task.await.unwrap().unwrap_err()
    }

    pub async fn end(self, ending: Ending) -> Reply {
        let _ = self.end.send(ending);
        self.task.await.unwrap()
    }

    /// Releases the resource or acknowledges the job. Panics if the client has lost it.
    pub async fn finish(self) -> Grant {
        let _ = self.end.send(Ending::Done);
        self.task.await.unwrap().unwrap();
        self.grant
    }
}
