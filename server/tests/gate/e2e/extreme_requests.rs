//! A property test: no request aborts the server or keeps it from restarting.
//!
//! Requests are generated from the protobuf descriptors, so every RPC and field is covered. To get past validation, a request
//! starts from the fields of an earlier successful call, such as its session or fencing token, and then changes a few of them.
//!
//! `BATON_TEST_SEED` selects another seed. The server's IDs and timing also affect a run, so a failure prints the last requests.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use baton_proto::etcdserverpb::AlarmRequest;
use baton_proto::etcdserverpb::alarm_request::AlarmAction;
use baton_test_cluster::client::Client;
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use prost::Message;
use prost_reflect::{
    DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor,
    MethodDescriptor, Value,
};
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};
use tonic::transport::{Channel, Endpoint};
use tower::ServiceExt;

use crate::baton;
use crate::support::http::metrics;
use crate::support::{start_cluster, start_member};

/// Time after which no further round over the RPCs starts.
const DURATION: Duration = Duration::from_secs(10);
/// Time after which a call continues in the background, because it may be waiting for a lock or a job.
const WAIT: Duration = Duration::from_millis(10);

#[rustfmt::skip]
const NUMBERS: &[i64] = &[
    0, -1, -1, i64::MIN, i64::MIN + 1, i64::MAX, i64::MAX - 1, i64::MAX / 1000, 9_000_000_000, 1 << 31, (1 << 31) - 1, 65_535, 65_536,
];
/// Lengths at and above the limits of fields and of the state store's keys.
const LENGTHS: &[usize] = &[128, 255, 1024, 4096, 4096, 65_000, 65_536, 70_000];
/// Slightly less than the maximum size of a request.
const REQUEST_BYTES: usize = 1_570_000;
/// None of these is a URL or `root`, so no request adds a member or enables authentication.
#[rustfmt::skip]
const TEXTS: &[&str] = &[
    "", "\0", "/", "a/", "a/1", "a/+readers/1", "-9223372036854775808", "18446744073709551615", "99999/a", "baton.recipes/counter/a",
    "baton.recipes/queue/a/item/99999/a", "baton.recipes/queue/a/config/policy", r#"{"failures":4294967295,"group":"/"}"#,
];

/// Valid calls that start each round, because generated calls rarely build such state. `@` is the round's session.
#[rustfmt::skip]
const SETUP: &[(&str, &str)] = &[
    ("OpenSession", r#"{"ttl_ms": 2000}"#),
    ("Acquire", r#"{"session": "@", "id": 1, "lock": "l@"}"#),
    ("Acquire", r#"{"session": "@", "id": 2, "election": "e@"}"#),
    ("Acquire", r#"{"session": "@", "id": 3, "semaphore": "@", "limit": 2}"#),
    ("Acquire", r#"{"session": "@", "id": 4, "service": "s@", "instance": {"id": "a", "address": "a"}}"#),
    ("SetShardGroup", r#"{"group": "@", "config": {"count": 2}}"#),
    ("Acquire", r#"{"session": "@", "id": 5, "shard_group": "@", "worker": {"id": "a"}}"#),
    ("Hold", r#"{"once": "@"}"#),
    ("PushJobs", r#"{"queue": "@", "jobs": [{"text": "a"}, {"text": "b", "group": "a", "key": "a"}]}"#),
    ("TakeJobs", r#"{"queue": "@", "most": 1}"#),
    ("TakeJobs", r#"{"queue": "@", "most": 1}"#),
];
/// Maximum number of requests per RPC and round. The first one that the server does not refuse is the last.
const TRIES: usize = 6;

/// The scalar fields of a successful call and of its response, by name.
type Example = BTreeMap<String, Value>;

struct Generator {
    rng: StdRng,
    /// The latest example for each RPC and set of field names.
    examples: BTreeMap<(String, Vec<String>), Example>,
    /// The examples from this round's [`SETUP`].
    live: Vec<Example>,
}

impl Generator {
    fn request(&mut self, method: &MethodDescriptor) -> DynamicMessage {
        let input = method.input();
        let mut examples: Vec<_> = match self.rng.random() {
            true => self.live.iter().collect(),
            false => self.examples.values().collect(),
        };
        examples.shuffle(&mut self.rng);
        examples.truncate(self.rng.random_range(0..40));
        let overlap = |example: &&Example| {
            input
                .fields()
                .filter(|field| example.contains_key(field.name()))
                .count()
        };
        let example = examples.into_iter().max_by_key(overlap).cloned();
        self.message(&input, &example.unwrap_or_default(), 0)
    }

    fn message(
        &mut self,
        kind: &MessageDescriptor,
        example: &Example,
        depth: u32,
    ) -> DynamicMessage {
        let mut message = DynamicMessage::new(kind.clone());
        let count = kind.fields().len() as u32;
        let density = self
            .rng
            .random_range(0.0..1.0_f64)
            .powi(1 + count as i32 / 6);
        for field in kind.fields().filter(|_| depth < 5) {
            let is_extreme = self.rng.random_ratio(1, count + 2);
            let is_expected = field.number() == 1 || example.contains_key(field.name());
            if !is_extreme
                && !self
                    .rng
                    .random_bool(if is_expected { 0.9 } else { density })
            {
                continue;
            }
            let value = if field.is_map() {
                let entry = field.kind().as_message().unwrap().map_entry_value_field();
                let key = MapKey::String(self.extreme_text());
                Value::Map([(key, self.value(&entry, example, is_extreme, depth))].into())
            } else if field.is_list() {
                let item = self.value(&field, example, is_extreme, depth);
                message.set_field(&field, Value::List(vec![item.clone()]));
                let is_small = message.encoded_len() < 2000;
                let len = match is_extreme && depth == 0 && is_small {
                    true => self.pick(&[2, 61, 129, 1001]),
                    false => 1,
                };
                Value::List(vec![item; len])
            } else {
                self.value(&field, example, is_extreme, depth)
            };
            message.set_field(&field, value);
        }
        message
    }

    fn value(
        &mut self,
        field: &FieldDescriptor,
        example: &Example,
        is_extreme: bool,
        depth: u32,
    ) -> Value {
        // A list such as `ids` takes the example's `id`.
        let known = example
            .get(field.name())
            .or_else(|| example.get(field.name().strip_suffix('s')?));
        if let Some(known) = known.filter(|known| !is_extreme && known.is_valid(&field.kind())) {
            return known.clone();
        }
        let (number, text) = match field.name() {
            _ if is_extreme => (self.pick(NUMBERS), self.extreme_text()),
            "cron" => (0, "* * * * *".to_owned()),
            "time_zone" => (0, "UTC".to_owned()),
            name if name.ends_with("_ms") => (self.pick(&[1, 3000, 3000]), String::new()),
            _ => (
                self.pick(&[1, 1, 2, 3]),
                self.pick(&["a", "a", "b"]).to_owned(),
            ),
        };
        match field.kind() {
            Kind::Message(kind) => Value::Message(self.message(&kind, example, depth + 1)),
            Kind::String => Value::String(text),
            Kind::Bytes => Value::Bytes(text.into()),
            Kind::Bool => Value::Bool(self.rng.random()),
            Kind::Enum(_) => Value::EnumNumber(number as i32),
            Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => Value::I32(number as i32),
            Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => Value::I64(number),
            Kind::Uint32 | Kind::Fixed32 => Value::U32(number as u32),
            Kind::Uint64 | Kind::Fixed64 => Value::U64(number as u64),
            Kind::Float => Value::F32(number as f32),
            Kind::Double => Value::F64(number as f64),
        }
    }

    fn extreme_text(&mut self) -> String {
        let len = match self.rng.random_range(0..60) {
            0 => REQUEST_BYTES,
            1..30 => self.pick(LENGTHS),
            _ => return self.pick(TEXTS).to_owned(),
        };
        let unit = self.pick(&["x", "x", "€", "/x", "%", "\u{1}"]);
        unit.repeat(len / unit.len())
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        *choices.choose(&mut self.rng).unwrap()
    }

    async fn set_up(&mut self, channel: &Channel, methods: &[MethodDescriptor]) {
        self.live.clear();
        for (name, json) in SETUP {
            let session = self
                .live
                .first()
                .and_then(|first| first.get("session")?.as_i64());
            let json = json.replace('@', &session.unwrap_or(1).to_string());
            let json: serde_json::Value = json.parse().unwrap();
            let method = methods
                .iter()
                .find(|method| method.name() == *name)
                .unwrap();
            let request = DynamicMessage::deserialize(method.input(), json).unwrap();
            if let Some(response) = call(channel, method, &request, None).await {
                self.live.push(example(&[&request, &response]));
            }
        }
    }

    fn learn(&mut self, method: &MethodDescriptor, example: Example) {
        let names = example.keys().cloned().collect();
        self.examples
            .insert((method.name().to_owned(), names), example);
    }
}

fn example(messages: &[&DynamicMessage]) -> Example {
    let mut example = Example::new();
    for message in messages {
        collect(message, &mut example);
    }
    example
}

fn collect(message: &DynamicMessage, example: &mut Example) {
    for (field, value) in message.fields() {
        match value.as_list().map_or(Some(value), <[_]>::first) {
            // Reusing the member's own ID or URLs would reconfigure the cluster.
            _ if matches!(field.name(), "header" | "members") => {}
            Some(Value::Message(inner)) => collect(inner, example),
            Some(value) => drop(example.insert(field.name().to_owned(), value.clone())),
            None => {}
        }
    }
}

/// Returns the first response of a call, unless the call fails. A stream stays open for a moment, so that it meets later calls.
async fn call(
    channel: &Channel,
    method: &MethodDescriptor,
    request: &DynamicMessage,
    id: Option<u16>,
) -> Option<DynamicMessage> {
    let message = request.encode_to_vec();
    let frame = [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat();
    let path = format!("/{}/{}", method.parent_service().full_name(), method.name());
    let mut request = http::Request::post(path).header("content-type", "application/grpc");
    if let Some(id) = id {
        request = request.header("baton-request-id", id);
    }
    let body = tonic::body::Body::new(Full::new(Bytes::from(frame)));
    let response = channel.clone().oneshot(request.body(body).unwrap());
    let (sender, first) = oneshot::channel();
    tokio::spawn(timeout(Duration::from_millis(500), async move {
        let mut body = response.await.ok()?.into_body();
        let _ = sender.send(body.frame().await?.ok()?.into_data().ok()?);
        body.collect().await.ok()
    }));
    let data = first.await.ok()?;
    let (length, rest) = data.get(1..)?.split_first_chunk()?;
    // A response that spans several HTTP/2 frames counts as empty.
    let message = rest.get(..u32::from_be_bytes(*length) as usize);
    DynamicMessage::decode(method.output(), message.unwrap_or_default()).ok()
}

/// Clears all alarms, which would make the server refuse most requests.
async fn disarm(client: &Client) -> Result<(), tonic::Status> {
    let raised = client.maintenance().alarm(AlarmRequest::default()).await?;
    for raised in raised.into_inner().alarms {
        let request = AlarmRequest {
            action: AlarmAction::Deactivate.into(),
            member_id: raised.member_id,
            alarm: raised.alarm,
        };
        client.maintenance().alarm(request).await?;
    }
    Ok(())
}

/// Formats the scalar fields of a request, with long values cut off.
fn describe(request: &DynamicMessage) -> String {
    let fields = example(&[request]);
    let fields = fields
        .iter()
        .map(|(name, value)| format!("{name}={:.60}", format!("{value:?}")));
    fields.collect::<Vec<_>>().join(" ")
}

#[tokio::test]
#[ignore = "slow"]
async fn no_request_aborts_the_server_or_its_restart() {
    let seed = std::env::var("BATON_TEST_SEED").map_or(1, |seed| seed.parse().expect("a number"));
    let mut generator = Generator {
        rng: StdRng::seed_from_u64(seed),
        examples: BTreeMap::new(),
        live: Vec::new(),
    };
    let pool = DescriptorPool::decode(baton_proto::DESCRIPTORS).unwrap();
    let methods: Vec<_> = pool
        .services()
        .flat_map(|service| Vec::from_iter(service.methods()))
        .collect();
    assert_eq!(methods.len(), baton_proto::RPCS.len());

    let mut cluster = start_cluster(&baton().flag("--bcrypt-cost=4"), 1).await;
    let member = &mut cluster.members[0];
    let channel = Endpoint::from_shared(member.url()).unwrap().connect_lazy();
    let (mut recent, mut rounds, end) = (VecDeque::new(), 0, Instant::now() + DURATION);
    let mut never_succeeded: BTreeSet<_> = methods.iter().map(MethodDescriptor::name).collect();
    while Instant::now() < end {
        rounds += 1;
        generator.set_up(&channel, &methods).await;
        for method in methods.sample(&mut generator.rng, methods.len()) {
            // An RPC without fields has nothing to vary, and some are expensive.
            if rounds % 20 != 1 && method.input().fields().len() == 0 {
                continue;
            }
            for _ in 0..TRIES {
                let request = generator.request(method);
                recent.push_front((method.name(), request.clone()));
                let id = generator
                    .rng
                    .random::<bool>()
                    .then(|| generator.rng.random());
                let Ok(outcome) = timeout(WAIT, call(&channel, method, &request, id)).await else {
                    break;
                };
                if let Some(response) = outcome {
                    generator.learn(method, example(&[&request, &response]));
                    never_succeeded.remove(method.name());
                    break;
                }
            }
            if method.name() == "Alarm" {
                let _ = disarm(&member.client()).await;
            }
            recent.truncate(100);
            if !member.is_running() {
                for (name, request) in recent.iter().rev() {
                    eprintln!("{name} {}", describe(request));
                }
                panic!("seed {seed}: the server aborted:\n{}", member.log_tail());
            }
        }
    }
    eprintln!("seed {seed}, {rounds} rounds; never succeeded: {never_succeeded:?}");
    disarm(&member.client()).await.expect("the server responds");
    metrics(member).await;

    // The first restart replays the WAL. The graceful stop then flushes every row, so the second loads them from the state store.
    member.kill();
    for _ in 0..2 {
        start_member(&mut cluster, 0).await;
        let member = &mut cluster.members[0];
        assert!(
            member.terminate().await.unwrap().success(),
            "{}",
            member.log_tail()
        );
    }
}
