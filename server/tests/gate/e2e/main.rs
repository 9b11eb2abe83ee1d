//! The end-to-end tests that only the gate runs, because they are slow or need other programs.
//!
//! This package is not a default member of the workspace, so plain `cargo test` does not compile
//! them. The target has the same name as the server's own, so that `cargo test --workspace --test
//! e2e` selects both, and rebuilds `batond`.
#![allow(clippy::print_stderr, reason = "a test reports what it measured")]

mod certificate_rotation;
mod differential;
mod drain;
mod etcd_import;
mod etcdctl;
mod etcdctl_failover;
mod extreme_requests;
mod hold_examples;
mod hold_scale;
mod hold_stress;
mod nginx;
mod noisy_neighbour;
mod overload;
#[path = "../../e2e/support/mod.rs"]
#[expect(dead_code, reason = "shared with the default tier")]
mod support;
mod wait_queue_stress;

use baton_test_cluster::programs::baton;
