#![doc = include_str!("../README.md")]
//!
//! # Requests
//! A [`Client`] is cheap to clone and share. Requests are plain values ([`Get`], [`Put`], [`Delete`], [`Txn`],
//! [`Watch`]); answers are the messages of the API ([`pb`]).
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
//! A client has one connection to each endpoint that it uses. It begins with a random one, and stays with it for as long
//! as that answers. It moves on to the next if an endpoint can't be reached, leaves a read unanswered for
//! [`Options::attempt_timeout`], or says that it knows no leader. An endpoint that failed is left alone for a while: 25 ms
//! at first, and up to 1 s if it keeps failing, so that a dead one isn't tried first each time. Requests ask members that
//! know no leader to refuse them at once instead of waiting for one, except serializable reads and requests about a single
//! member.
//!
//! With the feature `srv`, `Domain` finds the endpoints in DNS.
//!
//! # What is repeated
//! Within its [`Options::request_timeout`], a request is repeated only if that can do no harm:
//!
//! * *Reads and renewals* are repeated after every failure except a refusal. A transaction that only reads counts as a
//!   read.
//! * *Changes* are repeated only if they were certainly not made: no connection could be established; the connection was
//!   closed before the request was sent; the server closed it and said that it had not processed the request (GOAWAY,
//!   REFUSED_STREAM); or the server gave an answer that it only gives before it proposes anything (`too many requests`,
//!   `no leader`, `rpc not supported for learner`, a token that it doesn't accept). If a change was sent and there is no
//!   answer, or none that settles it, you get [`Error::Unknown`].
//! * *Lock and campaign* are repeated like reads: their key is named after the lease, so a second request finds the
//!   first one's key.
//!
//! [`Error::outcome`] says whether a failed change was certainly not made, or may have been. The client repeats nothing
//! else. A request may also take effect *after* you have given up on its answer. To be sure, read, and write again under a
//! [`Compare`] that can hold only once.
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
//! `baton-recipes` has sessions that do this, and locks, elections and queues on top.
//!
//! # Namespaces
//! [`Client::namespaced`] returns a client that works only on keys with a certain prefix. It adds the prefix to requests
//! and removes it from answers.
//!
//! # Runtime
//! The client needs a tokio runtime with time and IO enabled.

mod address;
mod auth;
mod boot_time;
mod client;
mod cluster;
mod connection;
mod core;
mod endpoints;
mod error;
mod greeting;
mod guards;
mod kv;
mod lease;
mod lock;
mod mailbox;
mod maintenance;
mod namespace;
mod options;
mod parts;
mod renewals;
mod rules;
#[doc(hidden)]
pub mod simulation;
#[cfg(feature = "srv")]
mod srv;
mod tls;
mod token;
mod watch;
mod watch_hub;

pub use baton_proto::etcdserverpb as pb;
pub use baton_proto::{authpb, mvccpb, v3electionpb, v3lockpb};
pub use tonic::{Code, Status};

#[cfg(fuzzing)]
pub use address::fuzz;
pub use boot_time::BootInstant;
pub use client::{Client, RangeParts};
pub use connection::{Raw, SendError};
pub use error::{Error, Outcome, Refusal};
pub use kv::{Compare, Delete, Get, Op, Put, Txn, prefix_end};
pub use lease::Renewal;
pub use lock::Observer;
pub use options::{Credentials, Options};
pub use parts::Parts;
#[cfg(feature = "srv")]
pub use srv::Domain;
pub use tls::{Identity, Tls};
pub use watch::{Notification, Watch, WatchError, Watcher};
