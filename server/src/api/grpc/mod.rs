//! gRPC handlers, one module per service.
//!
//! A handler admits and validates a request, proposes it or waits for a read barrier, and builds the response, using the
//! helpers in [`batond_coordination::rpc`]. Request semantics belong to the state machine and to
//! [`batond_coordination`].

mod audit;
mod auth;
mod auth_interceptor;
mod baton;
pub(super) mod call_limits;
mod cluster;
mod direct;
mod election;
mod gzip;
mod handlers;
mod health;
mod kv;
mod lease;
mod lock;
mod maintenance;
pub(super) mod message_body;
mod routes;
mod snapshot;
mod watch;

use std::fmt;
use std::sync::{Arc, LazyLock};

use baton_proto::etcdserverpb::auth_server::AuthServer;
use baton_proto::etcdserverpb::cluster_server::ClusterServer;
use baton_proto::etcdserverpb::kv_server::KvServer;
use baton_proto::etcdserverpb::lease_server::LeaseServer;
use baton_proto::etcdserverpb::maintenance_server::MaintenanceServer;
use baton_proto::v1::baton_server::BatonServer;
use baton_proto::v3electionpb::election_server::ElectionServer;
use baton_proto::v3lockpb::lock_server::LockServer;
use batond_base::auth::Auth;
use batond_base::background::join_loops;
use batond_coordination::Coordinator;
use batond_coordination::inspect::monitoring::ProcessInfo;
use batond_coordination::rpc::{Context, Limits};
use batond_replication::core::Core;
use batond_storage::apply::lessor::Lessor;
use futures_util::future::{BoxFuture, OptionFuture};
use parking_lot::Mutex;
use prost_reflect::{DescriptorPool, MethodDescriptor};
use tonic_health::server::HealthReporter;

pub(crate) use auth_interceptor::Route;
pub use auth_interceptor::{AuthInterceptor, Authenticator};
pub use direct::Direct;
pub(crate) use direct::DirectRpc;
#[cfg(fuzzing)]
pub use gzip::fuzz as fuzz_gzip;
pub use routes::Routes;

/// Length of the prefix of a gRPC message: a compression flag and the length.
pub(super) const PREFIX_BYTES: usize = 5;

/// Returns the descriptor of the RPC at a gRPC path.
pub(super) fn descriptor_at(path: &str) -> Option<MethodDescriptor> {
    static POOL: LazyLock<DescriptorPool> =
        LazyLock::new(|| DescriptorPool::decode(baton_proto::DESCRIPTORS).expect("descriptors"));
    let (service, name) = path.strip_prefix('/')?.split_once('/')?;
    let service = POOL.get_service_by_name(service)?;
    service.methods().find(|method| method.name() == name)
}

/// The gRPC services of a member.
#[derive(Clone)]
pub struct Services {
    rpc: Context,
    coordinator: Coordinator,
    health: HealthReporter,
    /// The coordinator's background future, until [`run`](Self::run) takes it.
    work: Arc<Mutex<Option<BoxFuture<'static, ()>>>>,
}

impl fmt::Debug for Services {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Services")
            .field("limits", &self.rpc.limits)
            .finish_non_exhaustive()
    }
}

impl Services {
    /// Creates the services. Background jobs start only with [`run`](Self::run).
    pub fn new(core: Core, lessor: Arc<Lessor>, auth: Arc<Auth>, limits: Limits) -> Self {
        let rpc = Context::new(core, lessor, auth, limits);
        let (coordinator, work) = Coordinator::new(rpc.clone());
        Self {
            rpc,
            coordinator,
            health: HealthReporter::new(),
            work: Arc::new(Mutex::new(Some(work))),
        }
    }

    /// Adds the process's sources of monitoring data.
    pub(crate) fn in_process(mut self, process: ProcessInfo) -> Self {
        self.coordinator.process = Some(Arc::new(process));
        self
    }

    pub(crate) fn coordinator(&self) -> &Coordinator {
        &self.coordinator
    }

    /// Returns the router for all services, behind the auth interceptor.
    pub fn routes(&self) -> AuthInterceptor {
        let decode_max = self.rpc.limits.message_bytes_max();
        macro_rules! sized {
            ($server:ident, $service:expr) => {
                $server::new($service)
                    .max_decoding_message_size(decode_max)
                    .max_encoding_message_size(usize::MAX)
            };
        }
        let routes = Routes::default()
            .with(sized!(KvServer, kv::Kv::new(&self.rpc)))
            .with(watch::WatchServer::new(&self.rpc, decode_max))
            .with(sized!(LeaseServer, lease::Lease::new(&self.coordinator)))
            .with(sized!(ClusterServer, cluster::Cluster::new(&self.rpc)))
            .with(sized!(
                MaintenanceServer,
                maintenance::Maintenance::new(&self.rpc)
            ))
            .with(sized!(AuthServer, auth::Auth::new(&self.rpc)))
            .with(sized!(LockServer, lock::Lock::new(&self.coordinator)))
            .with(sized!(
                ElectionServer,
                election::Election::new(&self.coordinator)
            ))
            .with(sized!(BatonServer, baton::Baton::new(&self.coordinator)))
            .with(health::server(&self.health));
        AuthInterceptor::new(routes, self.authenticator())
    }

    /// Returns an authenticator for the plain HTTP endpoints.
    pub fn authenticator(&self) -> Authenticator {
        Authenticator::new(&self.rpc)
    }

    /// Tells open calls that the member is about to stop.
    pub fn begin_shutdown(&self) {
        self.coordinator
            .job_queues
            .is_shutting_down
            .send_replace(true);
    }

    /// Runs the coordinator, the maintenance jobs and health reporting until dropped.
    pub async fn run(&self) {
        let (rpc, core) = (&self.rpc, &self.rpc.core);
        let work = self.work.lock().take();
        join_loops!(
            OptionFuture::from(work),
            batond_replication::maintenance::run(
                core,
                &rpc.compactor,
                &rpc.admission,
                rpc.limits.compaction,
                rpc.limits.data_checks
            ),
            health::follow(core.clone(), self.health.clone()),
            self.coordinator.run_self_checks(),
        );
    }
}
