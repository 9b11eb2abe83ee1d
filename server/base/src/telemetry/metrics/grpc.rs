//! gRPC call metrics by method and status code.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use baton_proto::RPCS;
use metrics::{Counter, Histogram};
use parking_lot::RwLock;
use prost::Message;
use prost_reflect::prost_types::FileDescriptorSet;
use tokio::time::Instant;

/// Names of gRPC's codes, by number.
const CODES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];
/// The version label for clients that send none.
const UNKNOWN_VERSION: &str = "unknown";
/// Limits on the number and length of version labels, which clients control.
const VERSIONS_MAX: usize = 100;
const VERSION_BYTES_MAX: usize = 32;
const CANCELED: usize = 1;
const UNKNOWN: usize = 2;

const UNARY: &str = "unary";
const SERVER_STREAM: &str = "server_stream";
const BIDI_STREAM: &str = "bidi_stream";

/// The type of each streaming RPC, by path. All others are unary.
static STREAMS: LazyLock<BTreeMap<String, &str>> = LazyLock::new(|| {
    let descriptors = FileDescriptorSet::decode(baton_proto::DESCRIPTORS).expect("descriptors");
    let mut streams = BTreeMap::from([(HEALTH_WATCH.to_owned(), SERVER_STREAM)]);
    for file in &descriptors.file {
        for service in &file.service {
            for method in service.method.iter().filter(|it| it.server_streaming()) {
                let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                let is_bidi = method.client_streaming();
                streams.insert(path, if is_bidi { BIDI_STREAM } else { SERVER_STREAM });
            }
        }
    }
    streams
});
const HEALTH_WATCH: &str = "/grpc.health.v1.Health/Watch";
/// The methods of the standard gRPC health service.
const HEALTH: &[&str] = &["/grpc.health.v1.Health/Check", HEALTH_WATCH];

/// The series of every method. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Calls {
    series: Arc<Series>,
}

#[derive(Debug)]
struct Series {
    /// By the length of the path and then by the path, because most paths share a long prefix.
    methods: BTreeMap<(usize, &'static str), Arc<Method>>,
    versions: RwLock<BTreeMap<String, Version>>,
}

/// Calls by clients of one version.
#[derive(Debug)]
struct Version {
    unary: Counter,
    stream: Counter,
}

#[derive(Debug)]
struct Method {
    path: &'static str,
    service: &'static str,
    is_unary: bool,
    started: Counter,
    handled: [Counter; CODES.len()],
    received: Counter,
    sent: Counter,
    /// This and the next series are shared by all methods.
    received_bytes: Counter,
    sent_bytes: Counter,
    seconds: Option<Histogram>,
}

impl Calls {
    /// Registers the series for every method and code. Latency histograms are registered only if `extensive`.
    pub fn new(extensive: bool) -> Self {
        let methods = RPCS.iter().chain(HEALTH);
        let methods =
            methods.map(|path| ((path.len(), *path), Arc::new(Method::new(path, extensive))));
        Self {
            series: Arc::new(Series {
                methods: methods.collect(),
                versions: RwLock::default(),
            }),
        }
    }

    /// Whether there is a service of this name.
    pub fn has_service(&self, name: &str) -> bool {
        let mut methods = self.series.methods.values();
        methods.any(|method| method.service == name)
    }

    /// Counts a call that a client of `version` has started. Calls of unknown methods are not counted and give `None`.
    pub fn start(&self, path: &str, version: Option<&str>) -> Option<Call> {
        let method = Arc::clone(self.series.methods.get(&(path.len(), path))?);
        method.started.increment(1);
        self.series
            .count_version(version.unwrap_or(UNKNOWN_VERSION), method.is_unary);
        Some(Call {
            method,
            started: Instant::now(),
            is_finished: false,
        })
    }
}

impl Series {
    fn count_version(&self, version: &str, is_unary: bool) {
        if let Some(known) = self.versions.read().get(version) {
            return known.count(is_unary);
        }
        let mut versions = self.versions.write();
        let version = if versions.len() < VERSIONS_MAX && version.len() <= VERSION_BYTES_MAX {
            version
        } else {
            UNKNOWN_VERSION
        };
        let known = versions.entry(version.to_owned());
        known
            .or_insert_with(|| Version::new(version))
            .count(is_unary);
    }
}

impl Version {
    fn new(version: &str) -> Self {
        let counter = |kind: &'static str| {
            metrics::counter!(
                "etcd_server_client_requests_total",
                "client_api_version" => version.to_owned(),
                "type" => kind
            )
        };
        Self {
            unary: counter("unary"),
            stream: counter("stream"),
        }
    }

    fn count(&self, is_unary: bool) {
        let counter = if is_unary { &self.unary } else { &self.stream };
        counter.increment(1);
    }
}

impl Method {
    fn new(path: &'static str, extensive: bool) -> Self {
        let (service, name) = path[1..].split_once('/').unwrap_or_default();
        let kind = STREAMS.get(path).copied().unwrap_or(UNARY);
        let counter = |metric: &'static str| {
            let counter = metrics::counter!(
                metric,
                "grpc_method" => name,
                "grpc_service" => service,
                "grpc_type" => kind
            );
            counter.increment(0);
            counter
        };
        Self {
            path,
            service,
            is_unary: kind == UNARY,
            started: counter("grpc_server_started_total"),
            received: counter("grpc_server_msg_received_total"),
            sent: counter("grpc_server_msg_sent_total"),
            received_bytes: metrics::counter!("etcd_network_client_grpc_received_bytes_total"),
            sent_bytes: metrics::counter!("etcd_network_client_grpc_sent_bytes_total"),
            handled: CODES.map(|code| {
                let handled = metrics::counter!(
                    "grpc_server_handled_total",
                    "grpc_code" => code,
                    "grpc_method" => name,
                    "grpc_service" => service,
                    "grpc_type" => kind
                );
                handled.increment(0);
                handled
            }),
            seconds: extensive.then(|| {
                metrics::histogram!(
                    "grpc_server_handling_seconds",
                    "grpc_method" => name,
                    "grpc_service" => service,
                    "grpc_type" => kind
                )
            }),
        }
    }
}

/// An in-flight call. Dropping it unfinished counts it as cancelled by the client.
#[derive(Debug)]
pub struct Call {
    method: Arc<Method>,
    started: Instant,
    is_finished: bool,
}

impl Call {
    /// Counts the call's outcome, once.
    pub fn finish(&mut self, code: usize) {
        if std::mem::replace(&mut self.is_finished, true) {
            return;
        }
        let handled = self.method.handled.get(code);
        handled
            .unwrap_or(&self.method.handled[UNKNOWN])
            .increment(1);
        if let Some(seconds) = &self.method.seconds {
            seconds.record(self.started.elapsed());
        }
    }

    /// Returns a counter for the messages received from the client, which may outlive the call.
    pub fn received(&self) -> Received {
        Received {
            method: Arc::clone(&self.method),
        }
    }

    /// Counts messages sent, and their bytes.
    pub fn sent(&self, messages: u64, bytes: u64) {
        self.method.sent.increment(messages);
        self.method.sent_bytes.increment(bytes);
    }

    /// Returns the elapsed time of a unary call, or `None` for a stream, whose duration is up to the client.
    pub fn unary_time(&self) -> Option<std::time::Duration> {
        self.method.is_unary.then(|| self.started.elapsed())
    }

    /// The method, as in a request's path.
    pub fn path(&self) -> &str {
        self.method.path
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.finish(CANCELED);
    }
}

/// Counters for the inbound half of a call.
#[derive(Debug)]
pub struct Received {
    method: Arc<Method>,
}

impl Received {
    /// Counts messages received, and their bytes.
    pub fn add(&self, messages: u64, bytes: u64) {
        self.method.received.increment(messages);
        self.method.received_bytes.increment(bytes);
    }
}

#[cfg(test)]
mod tests {
    use prost_reflect::DescriptorPool;

    use super::*;

    #[test]
    fn each_method_type_matches_its_proto_definition() {
        let pool = DescriptorPool::decode(baton_proto::DESCRIPTORS).expect("descriptors");
        for service in pool.services() {
            for method in service.methods() {
                let path = format!("/{}/{}", service.full_name(), method.name());
                let kind = match (method.is_client_streaming(), method.is_server_streaming()) {
                    (false, false) => None,
                    (false, true) => Some(SERVER_STREAM),
                    _ => Some(BIDI_STREAM),
                };
                assert_eq!(STREAMS.get(&path).copied(), kind, "{path}");
            }
        }
    }
}
