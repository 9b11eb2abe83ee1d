#![doc = include_str!("../README.md")]
//!
//! # Requests
//! A [`Client`] is cheap to clone and share. Requests are plain values ([`Get`], [`Put`], [`Delete`], [`Txn`], [`Watch`]), and
//! responses are the API's protobuf messages ([`pb`]).
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use baton_client::{Client, Compare, Get, Put, Txn, Watch};
//!
//! let client = Client::new(["10.0.0.1:2379", "10.0.0.2:2379", "10.0.0.3:2379"])?;
//!
//! // Write only if the key doesn't exist yet.
//! let txn = Txn::new()
//!     .when(Compare::absent("config/mode"))
//!     .then(Put::new("config/mode", "normal"));
//! client.txn(txn).await?;
//!
//! // Read, and follow all changes after that.
//! let read = client.get(Get::prefix("config/")).await?;
//! let revision = read.header.map_or(0, |header| header.revision);
//! let mut watcher = client.watch(Watch::prefix("config/").from(revision + 1)).await?;
//! loop {
//!     for event in watcher.next().await?.events {
//!         println!("{event:?}");
//!     }
//! }
//! # }
//! ```
//!
//! # Endpoints
//! A client keeps one connection to each endpoint that it uses. It starts with a random endpoint and stays there as long as
//! that endpoint responds. It fails over to a random one if the endpoint is unreachable, does not respond to a read within
//! [`Options::attempt_timeout`], or reports that it has no leader. A failed endpoint is skipped for a backoff period that grows
//! from 25 ms to 500 ms (with jitter), so a dead endpoint is not tried first every time.
//!
//! Requests require a leader: a member that has none rejects them immediately instead of waiting for an election. Serializable
//! reads and requests about a single member are exempt.
//!
//! With the `srv` feature, `Domain` discovers endpoints through DNS SRV records.
//!
//! # Retries
//! The client retries a request within [`Options::request_timeout`], but only when a retry is safe:
//!
//! * *Reads and lease renewals* are retried after any failure except a rejection by the server. A read-only transaction counts
//!   as a read, unless it contains a nested transaction.
//! * *Writes* are retried only if they definitely did not take effect: no connection could be established; the connection
//!   closed before the request was sent; the server reported that it did not process the request (GOAWAY, REFUSED_STREAM); or
//!   the server returned an error that it only returns before proposing to Raft (`too many requests`, `no leader`,
//!   `rpc not supported for learner`, an invalid auth token). If a write was sent and the response is missing or inconclusive,
//!   the call returns [`Error::Unknown`].
//! * *Lock and campaign requests* are idempotent and are retried like reads. Their key is named after the lease, so a retry
//!   finds the key that the first attempt created.
//!
//! The client retries nothing else. [`Error::outcome`] tells you whether a failed write definitely did not take effect, or may
//! have. A request can also take effect *after* you have stopped waiting for its response. To resolve an unknown outcome, read
//! the key, then write again under a [`Compare`] that can succeed only once.
//!
//! # Leases
//! ```no_run
//! # async fn example(client: baton_client::Client) -> Result<(), baton_client::Error> {
//! use baton_client::Put;
//! use std::time::Duration;
//!
//! let lease = client.grant(Duration::from_secs(10), 0).await?.id;
//! client.put(Put::new("members/me", "10.0.0.7").lease(lease)).await?;
//! // Every few seconds:
//! match client.renew(lease).await? {
//!     Some(renewal) => println!("safe until {:?}", renewal.sent.plus(renewal.ttl)),
//!     None => println!("it has expired, and the key is gone"),
//! }
//! # Ok(())
//! # }
//! ```
//! `baton-recipes` provides sessions that renew their lease automatically, and builds locks, elections and queues on them.
//!
//! # Namespaces
//! [`Client::namespaced`] returns a client that is confined to a key prefix. It adds the prefix to the keys in requests and
//! strips it from responses.
//!
//! # Supported servers
//! etcd's API works with every server. The job queue, counter, shard and schedule calls need Baton
//! 0.2.0 or later on every member. The client checks that before the first such call, which
//! otherwise fails without being sent. The calls for operators (inspection, guards, quotas and the
//! hold history) also work during an upgrade.
//!
//! Do not mix Baton members with etcd or its gRPC proxy in the endpoints of one client.
//!
//! # Runtime
//! The client needs a tokio runtime with time and IO enabled. Its connections run on the runtime of
//! the call that opens them, unless you choose one with [`Client::on_runtime`].

mod address;
mod auth;
mod boot_time;
mod client;
mod cluster;
mod connection;
mod core;
mod counters;
mod endpoints;
mod error;
mod floor;
mod guards;
mod holds;
mod incarnation;
mod inspect;
mod jobs;
mod kv;
mod lane;
mod lease;
mod lock;
mod mailbox;
mod maintenance;
mod namespace;
mod notification;
mod options;
mod parts;
mod peers;
#[doc(hidden)]
pub mod platform;
mod preface;
mod queue_management;
mod quotas;
mod renewals;
mod resume_point;
mod retry;
mod schedules;
mod shards;
mod shortcut;
#[doc(hidden)]
pub mod simulation;
#[cfg(feature = "srv")]
mod srv;
mod tls;
mod token;
mod watch;
mod watch_hub;

pub use baton_proto::etcdserverpb as pb;
pub use baton_proto::v1::error::Reason;
pub use baton_proto::{authpb, mvccpb, v1, v3electionpb, v3lockpb};
pub use tonic::{Code, Status};

#[cfg(fuzzing)]
pub use address::fuzz;
pub use boot_time::BootInstant;
pub use client::{Client, RangeParts};
pub use connection::{Raw, SendError};
pub use error::{Error, Outcome, Refusal};
pub use jobs::RequestId;
pub use kv::{Compare, Delete, Get, Op, Put, Txn, prefix_end};
pub use lock::Observer;
pub use notification::{Notification, WatchError};
pub use options::{Credentials, Options};
pub use parts::Parts;
pub use quotas::{Quota, QuotaSubject};
pub use renewals::Renewal;
#[doc(hidden)]
pub use renewals::Seen;
pub use resume_point::{RangeSample, ResumePoint};
#[cfg(feature = "srv")]
pub use srv::Domain;
pub use tls::{Identity, Tls};
pub use watch::{Watch, Watcher};
