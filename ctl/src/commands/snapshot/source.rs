//! Chooses the member that serves a backup.
//!
//! A backup is *current* if it contains every write that was acknowledged before it started. A linearizable read shows that a member
//! has quorum, and the snapshot follows on the same connection. A proxy may still route the two calls to different members, so the
//! snapshot request asks for a read barrier too. etcd ignores that, so a file's revision is also
//! checked.

use std::time::Duration;

use baton_client::pb::SnapshotRequest;
use baton_client::pb::maintenance_client::MaintenanceClient;
use baton_client::{Client, Code, Error, Get};
use baton_snapshot::LastBackup;
use futures_util::stream::{self, FuturesUnordered, StreamExt, TryStreamExt};
use tonic::metadata::MetadataValue;
use tonic::{Request, Status};

use super::download::Download;
use crate::context::Context;
use crate::error::{Failure, Result};
use crate::go;
use crate::output::print_stderr;
use crate::progress::waiting;

/// Minimum number of connections to try. Behind a load balancer, each may reach another member.
const CONNECTIONS_MIN: usize = 6;
/// Number of attempts for one backup.
const ATTEMPTS: usize = 4;
/// A member that sends nothing for this many command timeouts counts as hung.
const STALL_TIMEOUTS: u32 = 6;

/// A member with quorum.
pub(super) struct Member {
    pub client: Client,
    /// The position of its endpoint.
    index: usize,
    /// The cluster's revision when the member was found.
    revision: i64,
}

/// Returns the first member that serves a linearizable read. The connections are new, and start at short intervals with the
/// endpoint at `first`, so that a partitioned or hung member causes little delay.
pub(super) async fn find_member(context: &Context, first: usize) -> Result<Member> {
    let endpoints = &context.client.endpoints();
    let probe = |number: usize| async move {
        tokio::time::sleep(context.flags.command_timeout / 10 * number as u32).await;
        let index = (first + number) % endpoints.len();
        let client = context.client.at(&endpoints[index])?;
        let read = client.get(Get::key(LastBackup::KEY)).await?;
        let revision = read.header.unwrap_or_default().revision;
        Ok::<_, Error>(Member {
            client,
            index,
            revision,
        })
    };
    let mut probes: FuturesUnordered<_> = (0..endpoints.len().max(CONNECTIONS_MIN))
        .map(probe)
        .collect();
    let mut failure = Failure::error("no endpoints");
    while let Some(probed) = waiting("looking for a member with quorum", probes.next()).await {
        match probed {
            Ok(member) => return Ok(member),
            Err(Error::Refused(refusal)) if is_denial(refusal.code) => {
                return Err(Error::Refused(refusal).into());
            }
            Err(error) => failure = error.into(),
        }
    }
    Err(failure.about("found no member with quorum").transient())
}

/// Whether the credentials or permissions were rejected, which every member would do.
fn is_denial(code: Code) -> bool {
    matches!(
        code,
        Code::PermissionDenied | Code::Unauthenticated | Code::InvalidArgument
    )
}

/// Passes a current snapshot to `receive`. After a transient failure, tries again with another member.
pub(super) async fn with_current<T>(
    context: &Context,
    receive: impl AsyncFn(Download) -> Result<T>,
) -> Result<T> {
    let stall_timeout = context.flags.command_timeout.saturating_mul(STALL_TIMEOUTS);
    let (mut first, mut attempt) = (0, 1);
    loop {
        let member = find_member(context, first).await?;
        let received = async { receive(member.download(stall_timeout).await?).await };
        match received.await {
            Err(failure) if failure.is_transient && attempt < ATTEMPTS => {
                let why = failure.text.lines().next().unwrap_or_default();
                print_stderr(format_args!(
                    "Warning: {}: {why}; failing over",
                    member.client.endpoint_in_use()
                ));
            }
            received => return received,
        }
        (first, attempt) = (member.index + 1, attempt + 1);
    }
}

/// Starts a download from any member, even one without quorum.
pub(super) async fn any(context: &Context) -> Result<Download> {
    let parts = waiting("waiting for the snapshot", context.client.snapshot()).await?;
    let chunks = stream::try_unfold(parts, |mut parts| async move {
        Ok::<_, Failure>(parts.next().await?.map(|chunk| (chunk, parts)))
    });
    Ok(Download {
        chunks: chunks.boxed(),
        revision_min: 0,
    })
}

impl Member {
    async fn download(&self, stall_timeout: Duration) -> Result<Download> {
        let stalled = move || {
            let time = go::duration(stall_timeout);
            Failure::error(format!(
                "the member sent nothing for {time}\nIf it is only slow, raise --command-timeout."
            ))
            .transient()
        };
        let mut request = Request::new(SnapshotRequest {});
        for key in ["baton-linearizable", "hasleader"] {
            request
                .metadata_mut()
                .insert(key, MetadataValue::from_static("true"));
        }
        let mut service = MaintenanceClient::new(self.client.raw().await?);
        let response = tokio::time::timeout(stall_timeout, service.snapshot(request));
        let response = waiting("waiting for the snapshot", response)
            .await
            .map_err(|_| stalled())?;
        let chunks = response
            .map_err(interrupted)?
            .into_inner()
            .map_err(interrupted);
        let chunks = tokio_stream::StreamExt::timeout(chunks, stall_timeout);
        Ok(Download {
            chunks: chunks
                .map(move |chunk| chunk.map_err(|_| stalled())?)
                .boxed(),
            revision_min: self.revision,
        })
    }
}

fn interrupted(status: Status) -> Failure {
    if status.code() == Code::PermissionDenied {
        return status.into();
    }
    let last = format!("the response stream was interrupted: {}", status.message());
    Error::Unavailable {
        waited: Duration::ZERO,
        last,
    }
    .into()
}

/// Adds the remedy to a denial.
pub(super) fn explain(mut failure: Failure) -> Failure {
    if failure.text == "etcdserver: permission denied" {
        failure.text +=
            "\nA backup needs the root role, or: batonctl role grant-permission ROLE readwrite ";
        failure.text += LastBackup::KEY;
    }
    failure
}
