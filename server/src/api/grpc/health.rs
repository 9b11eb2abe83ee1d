//! `grpc.health.v1.Health` handler. Reports on the whole member, under the empty service name.

use batond_replication::core::Core;
use tonic_health::ServingStatus;
use tonic_health::pb::health_server::{Health, HealthServer};
use tonic_health::server::{HealthReporter, HealthService};

/// The service name that stands for the whole server.
const WHOLE_SERVER: &str = "";

/// Returns a health service backed by `reporter`.
pub(super) fn server(reporter: &HealthReporter) -> HealthServer<impl Health + use<>> {
    HealthServer::new(HealthService::from_health_reporter(reporter.clone()))
}

/// Reports `SERVING` while the member is ready, in service and not stopping. As in etcd this requires no leader, because
/// serializable reads need none.
pub(super) async fn follow(core: Core, reporter: HealthReporter) {
    let mut stopping = core.stopping();
    let mut ready = core.ready();
    let mut is_out = core.health().out_of_service();
    loop {
        let is_stopping = *stopping.borrow_and_update();
        let is_ready = *ready.borrow_and_update();
        let status = if is_ready && !is_stopping && !*is_out.borrow_and_update() {
            ServingStatus::Serving
        } else {
            ServingStatus::NotServing
        };
        reporter.set_service_status(WHOLE_SERVER, status).await;
        tokio::select! {
            changed = stopping.changed() => if changed.is_err() { return },
            changed = is_out.changed() => if changed.is_err() { return },
            changed = ready.changed() => if changed.is_err() { return },
        }
    }
}
