//! Client-facing APIs: listeners, gRPC handlers, the JSON gateway, HTTP endpoints, the web UI and etcd's v2 API.

pub mod gate;
pub mod gateway;
pub mod grpc;
pub mod http;
pub mod transport;
pub(crate) mod ui;
mod upload;
pub mod v2;
