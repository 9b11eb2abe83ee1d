//! The gRPC services: one thin file each.
//!
//! A handler admits the request ([`metadata`]), looks at its shape ([`validate`]), proposes it or waits
//! until a read is safe, and maps the outcome: [`header`] and [`status`] are the only places that know
//! what a response header and an error look like. What a request *does* is the state machine's
//! business, when it takes effect the core's.

mod auth;
mod auth_interceptor;
mod baton;
mod cluster;
mod election;
mod health;
mod kv;
mod lease;
mod lock;
mod maintenance;

mod routes;
mod snapshot;
mod watch;

use std::fmt;
use std::sync::Arc;

use baton_proto::etcdserverpb::auth_server::AuthServer;
use baton_proto::etcdserverpb::cluster_server::ClusterServer;
use baton_proto::etcdserverpb::kv_server::KvServer;
use baton_proto::etcdserverpb::lease_server::LeaseServer;
use baton_proto::etcdserverpb::maintenance_server::MaintenanceServer;
use baton_proto::v1::baton_server::BatonServer;
use baton_proto::v3electionpb::election_server::ElectionServer;
use baton_proto::v3lockpb::lock_server::LockServer;
use futures_util::future::{BoxFuture, OptionFuture};
use parking_lot::Mutex;
use tonic_health::server::HealthReporter;

use crate::apply::lessor::Lessor;
use crate::auth::Auth;
use crate::coordination::Coordinator;
use crate::core::Core;
use crate::maintenance::{auto_compact, corruption_check, reclaimer, rewrite};
use crate::rpc::{Context, Limits};

pub use auth_interceptor::{Guard, Guarded};
pub use routes::Routes;

/// The version of etcd whose behaviour the wire has.
pub const ETCD_VERSION: &str = crate::config::ETCD_VERSION;
/// All services of a member.
#[derive(Clone)]
pub struct Services {
    rpc: Context,
    coordinator: Coordinator,
    health: HealthReporter,
    /// The background work of `coordinator`, until it runs.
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
    /// The services over `core`. Nothing runs before [`run`](Self::run) does.
    pub fn new(core: Core, lessor: Arc<Lessor>, auth: Arc<Auth>, limits: Limits) -> Self {
        let rpc = Context::new(core, lessor, auth, limits);
        let (coordinator, work) = Coordinator::new(rpc.clone());
        Self {
            rpc,
            coordinator,
            health: HealthReporter::new(),
            work: Arc::new(Mutex::new(Some(Box::pin(work)))),
        }
    }

    /// Them, ready to be mounted.
    pub fn routes(&self) -> Guarded {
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
            .with(sized!(LeaseServer, lease::Lease::new(&self.rpc)))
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
        Guarded::new(routes, self.guard())
    }

    /// Who finds out who is calling.
    pub fn guard(&self) -> Guard {
        Guard::new(self.rpc.core.clone(), Arc::clone(&self.rpc.auth))
    }

    /// Removes compacted history and the keys of waiters that went away, gives disk space back, compacts by the clock and
    /// reports readiness, for as long as it is polled.
    pub async fn run(&self) {
        let core = &self.rpc.core;
        let work = self.work.lock().take();
        tokio::join!(
            OptionFuture::from(work),
            self.rpc.compactor.run(
                core.state(),
                core.compacted(),
                || core.room_to_apply(),
                |rows, written_anew| rewrite::remove(core, rows, written_anew),
                |revision| rewrite::write_anew(
                    core,
                    &self.rpc.compactor,
                    &self.rpc.admission,
                    revision
                ),
            ),
            reclaimer::run(core, &self.rpc.compactor),
            auto_compact::run(self.rpc.limits.auto_compaction, core.clone()),
            corruption_check::run(self.rpc.limits.data_checks, core.clone()),
            health::follow(core.clone(), self.health.clone()),
        );
    }
}
