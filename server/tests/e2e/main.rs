//! End-to-end tests of the `batond` process, with real sockets and signals.
//!
//! `BATON_BATOND` names another server to test, such as etcd, to check that a test expects etcd's behaviour.
#![allow(clippy::print_stderr, reason = "a test reports what it measured")]

mod address_changes;
mod audit;
mod autopilot;
mod batches;
mod capabilities;
mod contract;
mod data_checks;
mod dev_cluster;
mod dev_mode;
mod disaster_recovery;
mod discovery;
mod durability;
mod election_service;
mod error_reasons;
mod failpoints;
mod field_limits;
mod field_validation;
mod file_descriptors;
mod founding;
mod gateway;
mod hold;
mod hold_disconnect;
mod hold_permissions;
mod hold_resumption;
mod http_endpoints;
mod idempotency;
mod inspection;
mod jobs;
mod jobs_long_polls;
mod jobs_next;
mod jobs_policy;
mod jobs_upkeep;
mod jobs_waiting;
mod leases;
mod lifecycle;
mod lock_service;
mod lost_data;
mod malformed_requests;
mod members;
mod observe_election;
mod packaging;
mod permission_changes;
mod processes;
mod queue_management;
mod quotas;
mod rate_and_once;
mod released;
mod restarts;
mod route_permissions;
mod sessions;
mod signed_tokens;
mod simple_tokens;
mod small_volumes;
mod storage_pressure;
mod support;
mod tls;
mod upgrade;
mod v2;
mod wait_queue_failover;
mod watch;
mod write_guards;

use baton_test_cluster::programs::baton;
