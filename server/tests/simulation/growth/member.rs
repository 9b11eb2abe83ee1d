//! A simulated cluster of one member, which runs scripts and counts their work.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use baton_proto::DESCRIPTORS;
use baton_state_machine::visits;
use batond::api::grpc::{AuthInterceptor, Services};
use batond::node::sim::{self, Disks, SimNet};
use batond_base::clock;
use batond_base::config::{self, Action};
use batond_coordination::rpc::Limits;
use batond_coordination::rpc::receipt::Receipt;
use batond_replication::node::{Node, NodeOptions};
use batond_replication::raft::seeded;
use bytes::{Buf, BufMut, Bytes};
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use http::uri::PathAndQuery;
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, MethodDescriptor};
use serde_json::{Value, json};
use tokio::runtime::{Handle, Runtime};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::{Request, Status, Streaming};

use super::Outcome;
use super::script::{self, Block, Line, START};

/// The kinds of work.
pub const WORK: [&str; 4] = ["visits", "allocations", "allocated bytes", "commits"];
pub type Work = [u64; WORK.len()];

const SEED: u64 = 1;
const FLAGS: [&str; 6] = [
    "--autopilot",
    "--autopilot-insecure",
    "--join=http://m1:2380",
    "--strict-reconfig-check=false",
    "--bcrypt-cost=4",
    "--auth-token-ttl=100000",
];
/// Resolution of the simulated wall clock.
const TICK_MS: u64 = 10;
/// How long after its first response the work of a call is still counted.
const AFTERMATH: Duration = Duration::from_millis(20);
const CALL_TIMEOUT: Duration = Duration::from_secs(20);

pub struct Member {
    node: Node,
    /// The members that the current block has started.
    joined: Vec<Node>,
    options: NodeOptions,
    net: SimNet,
    routes: AuthInterceptor,
    descriptors: DescriptorPool,
    /// The kept responses by name, `n` and `scale`.
    kept: Value,
    /// The tasks that read the open streams of the current block.
    streams: JoinSet<()>,
    received_bytes: Arc<AtomicU64>,
    runtime: Runtime,
}

impl Member {
    pub fn start(scale: u32) -> Self {
        let Ok(Action::Serve(config)) = config::load(&FLAGS.map(str::to_owned), &[]) else {
            panic!("the flags are invalid");
        };
        let (runtime, mut options) = (sim::runtime(SEED), sim::options(&config, 1, 1, SEED));
        // The simulation's tiny value cache would overflow only with the large state.
        options.values = config.values;
        let millis = Arc::new(AtomicU64::new(1_800_000_000_000));
        clock::simulate(Arc::clone(&millis));
        runtime.spawn(async move {
            loop {
                sleep(Duration::from_millis(TICK_MS)).await;
                millis.fetch_add(TICK_MS, Ordering::Relaxed);
            }
        });
        let net = run(&runtime, async {
            SimNet::new(SEED, (Duration::ZERO, Duration::ZERO))
        });
        let node = run(&runtime, start_node(&options, &net));
        let routes = run(&runtime, async {
            let ready = timeout(CALL_TIMEOUT, node.serve_ready(&options)).await;
            ready.expect("the member becomes ready");
            let (lessor, auth) = (Arc::clone(node.lessor()), Arc::clone(node.auth()));
            let services = Services::new(node.core().clone(), lessor, auth, Limits::of(&config));
            let routes = services.routes();
            tokio::spawn(seeded(SEED, async move { services.run().await }));
            routes
        });
        Self {
            node,
            joined: Vec::new(),
            options,
            net,
            routes,
            descriptors: DescriptorPool::decode(DESCRIPTORS).expect("descriptors"),
            kept: json!({"n": 0, "scale": scale}),
            streams: JoinSet::new(),
            received_bytes: Arc::default(),
            runtime,
        }
    }

    /// Runs a block, and leaves its streams open.
    pub fn build(&mut self, block: &Block) {
        self.count_run();
        for line in &block.lines {
            if let Err(error) = self.call(line, Duration::ZERO) {
                panic!("{}\n    {error}", line.text);
            }
        }
        self.streams.detach_all();
    }

    /// Lets the background tasks and new members catch up with the state.
    pub fn settle(&self) {
        run(&self.runtime, async { sleep(Duration::from_secs(5)).await });
    }

    /// Runs a block, and then ends its streams and members. Returns the outcome of each line.
    pub fn measure(&mut self, block: &Block) -> Vec<Result<Outcome, String>> {
        self.count_run();
        let outcomes = block.lines.iter().map(|line| self.call(line, AFTERMATH));
        let outcomes = outcomes.collect();
        run(&self.runtime, async {
            self.streams.shutdown().await;
            for node in self.joined.drain(..) {
                node.kill().await;
            }
            sleep(AFTERMATH).await;
        });
        outcomes
    }

    fn count_run(&mut self) {
        self.kept["n"] = (self.kept["n"].as_u64().expect("a number") + 1).into();
    }

    fn call(&mut self, line: &Line, aftermath: Duration) -> Result<Outcome, String> {
        let mut request = line.request.clone();
        script::fill(&mut request, &self.kept)?;
        if line.path == START {
            self.join(&request);
            return Ok(Outcome::default());
        }
        let method = self.method(line.path);
        let request = DynamicMessage::deserialize(method.input(), request);
        let request = request.map_err(|error| error.to_string())?.encode_to_vec();
        let open_ended = stream::pending().take(method.is_client_streaming().into());
        let mut request = Request::new(stream::iter([request.into()]).chain(open_ended));
        if let Some(token) = self.kept["login"]["token"].as_str() {
            let token = token.parse().expect("a header value");
            request.metadata_mut().insert("token", token);
        }
        let (mut grpc, received) = (Grpc::new(self.routes.clone()), self.received_bytes.clone());
        let receive = move |message: &Bytes| {
            received.fetch_add(message.len() as u64, Ordering::Relaxed);
        };
        let applied = || self.node.core().membership().raft_status().applied;
        let call = async {
            let path = PathAndQuery::from_static(line.path);
            let (_, mut messages, extensions) =
                grpc.streaming(request, path, Raw).await?.into_parts();
            if line.path.ends_with("/Snapshot") {
                return drain_with_stopped_clock(messages).await;
            }
            let first = messages.message().await?.unwrap_or_default();
            receive(&first);
            if let Some(receipt) = extensions.get::<Receipt>() {
                receipt.delivered();
            }
            self.streams.spawn(seeded(SEED, async move {
                while let Ok(Some(message)) = messages.message().await {
                    receive(&message);
                }
            }));
            sleep(aftermath).await;
            Ok::<_, Status>(first)
        };

        self.received_bytes.store(0, Ordering::Relaxed);
        let (visited, committed, mut result) = (visits::total(), applied(), None);
        let allocated = allocation_counter::measure(|| {
            result = run(&self.runtime, async { timeout(CALL_TIMEOUT, call).await }).ok();
        });
        let work = [
            visits::total() - visited,
            allocated.count_total,
            allocated.bytes_total,
            applied() - committed,
        ];

        let response = result.ok_or("no response")?.map_err(|it| it.to_string())?;
        let response = DynamicMessage::decode(method.output(), response).expect("a response");
        if let Some(name) = &line.name {
            self.kept[name] = serde_json::to_value(&response).expect("JSON");
        }
        Ok(Outcome {
            work,
            response_bytes: self.received_bytes.load(Ordering::Relaxed),
            response: Some(response),
        })
    }

    fn method(&self, path: &str) -> MethodDescriptor {
        let (service, name) = path[1..].split_once('/').expect("a path");
        let service = self.descriptors.get_service_by_name(service).expect(path);
        let method = service.methods().find(|method| method.name() == name);
        method.expect(path)
    }

    fn join(&mut self, request: &Value) {
        let id = request["ID"].as_str().and_then(|id| id.parse().ok());
        let mut options = self.options.clone();
        options.identity.member_id = id.expect("a member ID");
        options.has_joined = true;
        let node = run(&self.runtime, start_node(&options, &self.net));
        self.joined.push(node);
        self.settle();
    }
}

async fn start_node(options: &NodeOptions, net: &SimNet) -> Node {
    let (disks, fatal) = (Disks::new(SEED), Arc::new(|error| panic!("{error}")));
    let started = sim::start(options, &disks, net, fatal).await;
    started.expect("a new member starts").0
}

/// Reads a stream that another thread writes, and returns its last message. Simulated time would
/// otherwise race ahead of that thread.
#[allow(clippy::disallowed_methods, reason = "a blocking task stops the clock")]
async fn drain_with_stopped_clock(messages: Streaming<Bytes>) -> Result<Bytes, Status> {
    let last = messages.try_fold(Bytes::new(), |_, message| std::future::ready(Ok(message)));
    let drained = tokio::task::spawn_blocking(|| Handle::current().block_on(last));
    drained.await.expect("no panic")
}

fn run<T>(runtime: &Runtime, work: impl Future<Output = T>) -> T {
    runtime.block_on(seeded(SEED, work.boxed_local()))
}

/// Passes encoded messages through, so that the work of reflection is not counted.
struct Raw;

impl Codec for Raw {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put(message);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}
