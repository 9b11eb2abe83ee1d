//! Downloads a member's backup and records its content as a serializable read of all keys. The checkers then compare the
//! member's state store, from which the backup is made, with the model.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use baton_proto::etcdserverpb as pb;
use baton_snapshot::{Contents, Database};
use pb::maintenance_client::MaintenanceClient;
use tempfile::NamedTempFile;

use super::node::Node;
use crate::client::{Dial, ROOT};
use crate::history::{MemberEvent, Operation, Outcome, Record, Recorder, Response};
use crate::model::FIRST_REVISION;

/// Workload name in histories.
const BACKUP: &str = "backup";

/// Timeout for the download. The server throttles a backup while clients write.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Takes and records a backup of `node`, and returns its size in bytes. An invalid backup is recorded as an inconsistency.
pub async fn take(node: &Node, dial: &Dial, recorder: &Recorder) -> Result<u64> {
    let (id, called) = (recorder.next_operation(), recorder.now());
    let mut file = NamedTempFile::new_in(node.home())?;
    let mut client = MaintenanceClient::new(dial.channel(node.member, ROOT));
    let download = async {
        let status = client.status(pb::StatusRequest {}).await?.into_inner();
        let mut pieces = client.snapshot(pb::SnapshotRequest {}).await?.into_inner();
        while let Some(piece) = pieces.message().await? {
            file.write_all(&piece.blob)?;
        }
        status.header.context("the status has no header")
    };
    let header = tokio::time::timeout(TIMEOUT, download).await??;
    let bytes = file.as_file().metadata()?.len();
    match tokio::task::spawn_blocking(move || read(file.path(), header)).await? {
        Ok(keys) => recorder.add(Record::Operation(Operation {
            id,
            workload: BACKUP.to_owned(),
            client: recorder.next_client(),
            member: node.member,
            called,
            returned: recorder.now(),
            request: pb::RangeRequest {
                key: "\0".into(),
                range_end: "\0".into(),
                serializable: true,
                ..Default::default()
            }
            .into(),
            outcome: Outcome::Ok(Response::Range(keys)),
        })),
        Err(error) => node.record(MemberEvent::Inconsistent(format!(
            "invalid backup: {error}"
        ))),
    }
    node.record(MemberEvent::Did("backups checked".to_owned()));
    Ok(bytes)
}

/// Verifies the checksum of a backup, and returns the keys at its last revision.
fn read(path: &Path, mut header: pb::ResponseHeader) -> Result<pb::RangeResponse> {
    let database = Database::open(path)?;
    database.check_digest(database.copy(io::sink(), |_| {})?)?;
    header.revision = Contents::read(&database)?
        .compact_revision
        .max(FIRST_REVISION);
    let mut keys = BTreeMap::new();
    for change in Contents::changes(&database)? {
        let change = change?;
        header.revision = header.revision.max(change.revision);
        match change.is_deletion {
            true => keys.remove(&change.pair.key),
            false => keys.insert(change.pair.key.clone(), change.pair),
        };
    }
    Ok(pb::RangeResponse {
        header: Some(header),
        count: i64::try_from(keys.len())?,
        kvs: keys.into_values().collect(),
        more: false,
    })
}
