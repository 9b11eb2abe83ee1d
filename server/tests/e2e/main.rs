//! End-to-end tests of the `batond` process, with real sockets and signals.
//!
//! `BATON_BATOND` names another server to test, such as etcd, to check that a test expects etcd's behaviour.
#![allow(clippy::print_stderr, reason = "a test reports what it measured")]

mod address_changes;
mod capabilities;
mod certificate_rotation;
mod contract;
mod data_checks;
mod dev_cluster;
mod dev_mode;
mod disaster_recovery;
mod discovery;
mod durability;
mod election_service;
mod error_reasons;
mod etcd_import;
mod etcdctl;
mod etcdctl_failover;
mod field_validation;
mod file_descriptors;
mod gateway;
mod hold;
mod hold_disconnect;
mod hold_permissions;
mod hold_resumption;
mod hold_scale;
mod hold_stress;
mod http_endpoints;
mod idempotency;
mod inspection;
mod jobs;
mod jobs_next;
mod jobs_policy;
mod jobs_waiting;
mod leases;
mod lifecycle;
mod lock_service;
mod malformed_requests;
mod members;
mod nginx;
mod noisy_neighbour;
mod observe_election;
mod overload;
mod packaging;
mod permission_changes;
mod processes;
mod queue_management;
mod quotas;
mod rate_and_once;
mod released;
mod route_permissions;
mod rpc_permissions;
mod sessions;
mod signed_tokens;
mod simple_tokens;
mod storage_pressure;
mod support;
mod tls;
mod upgrade;
mod v2;
mod wait_queue_failover;
mod wait_queue_stress;
mod watch;
mod write_guards;

use baton_test_cluster::programs::baton;
