//! A layer of `batond`: clocks, threads, flags, authentication, TLS and telemetry.
//! It promises no stable API.

pub mod auth;
pub mod base;
pub mod config;
pub mod telemetry;
pub mod tls;
