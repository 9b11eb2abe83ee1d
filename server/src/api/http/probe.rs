//! Connects the HTTP endpoints to a running member.

use std::sync::Arc;

use batond_coordination::inspect::monitoring::scrape_values;
use batond_coordination::rpc::error::RpcError;
use http::StatusCode;

use super::{Probe, error};
use crate::api::gate::Gate;
use crate::api::grpc::Services;

impl Probe {
    /// Creates a probe for the member that runs `services`.
    pub fn of(services: &Services, gate: Arc<Gate>) -> Self {
        let (coordinator, authenticator) =
            (services.coordinator().clone(), services.authenticator());
        let core = coordinator.core().clone();
        let (local, linearizable, members) = (core.clone(), core.clone(), core.clone());
        let hashes = core.clone();
        Self {
            phase: Box::new(move || gate.phase()),
            facts: Box::new(move || scrape_values(&core)),
            recipe_metrics: Box::new(move || {
                let coordinator = coordinator.clone();
                Box::pin(async move { coordinator.recipe_metrics().await })
            }),
            local_read: Box::new(move || {
                if *local.stopping().borrow() {
                    return Err("etcdserver: server stopped".to_owned());
                }
                local.stale_state().revision();
                Ok(())
            }),
            linearizable_read: Box::new(move || {
                let core = linearizable.clone();
                Box::pin(async move {
                    // Reads need no disk, so they alone would not show a stall.
                    let problem = core.health().report().problem;
                    if !problem.is_empty() {
                        return Err(format!("this member {problem}"));
                    }
                    let read = core.read_barrier().await.map(drop);
                    read.map_err(|error| format!("etcdserver: {error}"))
                })
            }),
            members: Box::new(move || members.stale_state().members().values().cloned().collect()),
            refusal: Box::new(move |request| {
                let authenticator = authenticator.clone();
                Box::pin(async move {
                    let refusal = authenticator.require_root(&request).await.err()?;
                    let status = match refusal {
                        RpcError::PermissionDenied => StatusCode::FORBIDDEN,
                        _ => StatusCode::UNAUTHORIZED,
                    };
                    Some(error(status, refusal.wire().1))
                })
            }),
            state_hashes: Box::new(move |from| hashes.maintenance().state_hashes().since(from)),
        }
    }
}
