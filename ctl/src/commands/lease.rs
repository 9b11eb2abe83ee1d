//! `batonctl lease`: grants, renews, inspects and revokes leases.

use std::ffi::OsString;
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use clap::{Args, Subcommand};
use pb::lease_client::LeaseClient;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::{lease_id, text};
use crate::context::Context;
use crate::error::{BAD_CONNECTION, Failure, Result, status_text};
use crate::go;
use crate::outage::Outage;
use crate::output::{Format, Reply};

/// Grant, renew and revoke leases, which delete their keys on expiry
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  batonctl lease grant 60                              # prints the ID of a 60-second lease
  batonctl put --lease=32695410dcc0ca06 worker/1 alive
  batonctl lease keep-alive 32695410dcc0ca06           # renew until interrupted
  batonctl lease timetolive --keys 32695410dcc0ca06
  batonctl lease revoke 32695410dcc0ca06               # end the lease and delete its keys")]
pub enum Lease {
    /// Grant a lease that expires after TTL (seconds, or a duration such as 5m) unless renewed
    #[command(override_usage = "batonctl lease grant <TTL>")]
    Grant {
        #[arg(hide = true)]
        arguments: Vec<OsString>,
    },
    /// Revoke a lease and delete its keys
    #[command(override_usage = "batonctl lease revoke <LEASE_ID>")]
    Revoke {
        #[arg(hide = true)]
        arguments: Vec<OsString>,
    },
    /// Show the remaining TTL of a lease
    #[command(override_usage = "batonctl lease timetolive [options] <LEASE_ID>")]
    Timetolive {
        #[arg(hide = true)]
        arguments: Vec<OsString>,
        /// Also list the attached keys
        #[arg(long)]
        keys: bool,
    },
    /// List all leases
    List,
    KeepAlive(KeepAlive),
}

/// Renew a lease until interrupted
#[derive(Args, Debug)]
#[command(override_usage = "batonctl lease keep-alive [options] <LEASE_ID>")]
pub struct KeepAlive {
    #[arg(hide = true)]
    arguments: Vec<OsString>,
    /// Renew once and exit
    #[arg(long)]
    once: bool,
}

impl Lease {
    pub async fn run(self, context: &Context) -> Result<()> {
        let Context { client, output, .. } = context;
        match self {
            Self::Grant { arguments } => {
                let [ttl] = &arguments[..] else {
                    return Err(Failure::arguments("lease grant command needs TTL argument"));
                };
                let ttl = text(ttl)?;
                let ttl = match go::parse_int(ttl, 10) {
                    // The server raises a TTL below its minimum to that minimum.
                    Ok(seconds) => Duration::from_secs(u64::try_from(seconds).unwrap_or(0)),
                    Err(error) => go::parse_duration(ttl)
                        .map_err(|_| Failure::arguments(format!("bad TTL ({error})")))?,
                };
                let response = client.grant(ttl, 0).await;
                let response = response
                    .map_err(|error| Failure::from(error).about("failed to grant lease"))?;
                output.print(&Reply::Grant(&response))
            }
            Self::Revoke { arguments } => {
                let [id] = &arguments[..] else {
                    return Err(Failure::arguments("lease revoke command needs 1 argument"));
                };
                let id = lease_id(id)?;
                let response = client.revoke(id).await;
                let response = response
                    .map_err(|error| Failure::from(error).about("failed to revoke lease"))?;
                let text = format!("lease {id:016x} revoked");
                output.print(&Reply::Done(response.header.as_ref(), text))
            }
            Self::Timetolive { arguments, keys } => {
                let [id] = &arguments[..] else {
                    return Err(Failure::arguments(
                        "lease timetolive command needs lease ID as argument",
                    ));
                };
                let id = lease_id(id)?;
                let response = client.time_to_live(id, keys).await;
                let response =
                    response.map_err(|error| Failure::from(error).with_code(BAD_CONNECTION))?;
                output.print(&Reply::TimeToLive(&response, keys))
            }
            Self::List => {
                let response = client.leases().await;
                let response =
                    response.map_err(|error| Failure::from(error).with_code(BAD_CONNECTION))?;
                output.print(&Reply::Leases(&response))
            }
            Self::KeepAlive(keep_alive) => keep_alive.run(context).await,
        }
    }
}

impl KeepAlive {
    async fn run(self, context: &Context) -> Result<()> {
        let [id] = &self.arguments[..] else {
            return Err(Failure::arguments(
                "lease keep-alive command needs lease ID as argument",
            ));
        };
        let id = lease_id(id)?;
        let output = &context.output;
        if self.once {
            let mut renewals = Renewals::open(context, id).await?;
            return match renewals.next().await {
                Ok(Some(response)) => output.print(&Reply::KeepAlive(&response)),
                Ok(None) => Err(Failure::new(BAD_CONNECTION, LEASE_NOT_FOUND)),
                Err(status) => Err(Failure::from(status).with_code(BAD_CONNECTION)),
            };
        }
        let mut outage = Outage::default();
        'streams: loop {
            let mut renewals = Renewals::open(context, id).await?;
            loop {
                match renewals.next().await {
                    Ok(Some(response)) => {
                        outage.recovered("the lease is being renewed again");
                        output.print(&Reply::KeepAlive(&response))?;
                        let ttl = Duration::from_secs(u64::try_from(response.ttl).unwrap_or(0));
                        tokio::time::sleep(ttl / 3).await;
                        renewals.renew().await;
                    }
                    Ok(None) => break 'streams,
                    Err(status) => {
                        let cause = status_text(&status);
                        outage.failed(format_args!("cannot renew the lease ({cause}); retrying"));
                        tokio::time::sleep(RETRY).await;
                        break;
                    }
                }
            }
        }
        if output.format() == Format::Simple {
            let text = format!("lease {id:016x} expired or revoked.\n");
            crate::output::print(text)?;
        }
        Ok(())
    }
}

/// Delay before reopening a failed keep-alive stream.
const RETRY: Duration = Duration::from_millis(500);
const LEASE_NOT_FOUND: &str = "etcdserver: requested lease not found";

/// A raw keep-alive stream, which exposes the full responses for printing.
struct Renewals {
    id: i64,
    requests: mpsc::Sender<pb::LeaseKeepAliveRequest>,
    responses: Streaming<pb::LeaseKeepAliveResponse>,
}

impl Renewals {
    /// Opens the stream with the first renewal already queued, because a server may not respond until it receives one.
    async fn open(context: &Context, id: i64) -> Result<Self> {
        let raw = context.client.raw().await;
        let raw = raw.map_err(|error| Failure::from(error).with_code(BAD_CONNECTION))?;
        let (requests, receiver) = mpsc::channel(1);
        let _ = requests
            .send(pb::LeaseKeepAliveRequest {
                id,
                ..Default::default()
            })
            .await;
        let responses = LeaseClient::new(raw)
            .lease_keep_alive(ReceiverStream::new(receiver))
            .await
            .map_err(|status| Failure::from(status).with_code(BAD_CONNECTION))?;
        Ok(Self {
            id,
            requests,
            responses: responses.into_inner(),
        })
    }

    /// Returns the next response, or `None` if the lease no longer exists.
    async fn next(&mut self) -> std::result::Result<Option<pb::LeaseKeepAliveResponse>, Status> {
        let response = self.responses.message().await?;
        let response = response.ok_or_else(|| Status::unavailable("the stream ended"))?;
        Ok((response.ttl > 0).then_some(response))
    }

    /// Sends another renewal.
    async fn renew(&self) {
        // If the stream has closed, `next` reports the error.
        let _ = self
            .requests
            .send(pb::LeaseKeepAliveRequest {
                id: self.id,
                ..Default::default()
            })
            .await;
    }
}
