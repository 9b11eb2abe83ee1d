//! A Jepsen-style test harness: workloads and a nemesis run against a cluster, and checkers analyze the recorded history.
//!
//! A [`plan`] describes a run. Each [`workload`] issues operations through a [`client`], which records them in the [`history`].
//! The checkers in [`check`] read only that history, and [`verdict`] combines their results. The system under test is any
//! program that takes etcd's flags and serves the etcd v3 API.

pub mod availability;
pub mod campaign;
pub mod check;
pub mod client;
pub mod fault;
pub mod generate;
pub mod history;
pub mod known_bad;
pub mod model;
pub mod mutants;
pub mod plan;
pub mod progress;
pub mod real;
pub mod report;
pub mod run;
pub mod seed;
pub mod selftest;
pub mod shrink;
mod units;
pub mod verdict;
pub mod workload;
