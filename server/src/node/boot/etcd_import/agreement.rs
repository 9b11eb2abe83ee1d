//! Confirms that all members have imported the same state from etcd, before any of them starts.
//!
//! A quorum is not enough: only the member that acknowledged a write is certain to have applied it.
//!
//! etcd 3.4 salts a password separately on each member, while Baton's members must store identical rows. All members therefore
//! adopt the password hashes of the *donor*, the member with the lowest ID. The donor starts last, so that a member whose import
//! is interrupted can still ask for them.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use baton_proto::log::Membership;
use baton_proto::peer::{MembersResponse, Migration};
use batond_replication::peer::{Accept, PeerNet};
use batond_storage::Identity;
use bytes::Bytes;
use futures_util::future::join_all;

use super::ImportError;
use crate::node::boot::peer_query::{members_at, respond_with_members};
use crate::node::boot::{BootError, Host};

/// Pause before the members that have not confirmed are asked again.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// How long a member keeps responding after it has refused to migrate, so that its peers learn the reason too.
const REFUSAL_DELAY: Duration = Duration::from_secs(2);

/// The result of this member's import.
pub(super) struct Imported<'a> {
    /// The cluster ID is derived from the imported state.
    pub identity: Identity,
    pub membership: &'a Membership,
    pub migration: Migration,
}

/// Waits until all other members confirm the same import, and returns the password hashes to use.
pub(super) async fn reach(host: &dyn Host, own: &Imported<'_>) -> Result<Vec<Bytes>, BootError> {
    if own.membership.nodes.len() == 1 {
        return confirm(&*host.net(), own).await;
    }
    let stop = host.listen(accept(own))?;
    let confirmed = confirm(&*host.net(), own).await;
    if confirmed.is_err() {
        tokio::time::sleep(REFUSAL_DELAY).await;
    }
    stop.await;
    confirmed
}

/// Responds to membership queries with what this member has imported.
fn accept(own: &Imported<'_>) -> Accept {
    let members = own.membership.nodes.iter().map(|(id, node)| pb::Member {
        id: *id,
        peer_ur_ls: node.peer_urls.clone(),
        ..pb::Member::default()
    });
    let response = MembersResponse {
        cluster_id: own.identity.cluster_id,
        members: members.collect(),
        // Keeps a member with an empty data directory from bootstrapping a cluster.
        may_be_old: true,
        migration: Some(own.migration.clone()),
        ..MembersResponse::default()
    };
    Arc::new(move |hello, stream| {
        if hello.to != 0 {
            return Err(io::Error::other("this member is still starting"));
        }
        tokio::spawn(respond_with_members(stream, response.clone()));
        Ok(())
    })
}

async fn confirm(net: &dyn PeerNet, own: &Imported<'_>) -> Result<Vec<Bytes>, BootError> {
    let me = own.identity.member_id;
    let nodes = &own.membership.nodes;
    let donor = nodes.keys().next().copied().unwrap_or(me);
    // The import of each member that has confirmed. `None` for a member that has already started.
    let mut confirmed = BTreeMap::from([(me, Some(own.migration.clone()))]);
    let mut last_logged = String::new();
    loop {
        let is_awaited = |id: &u64| match confirmed.get(id) {
            Some(migration) => me == donor && *id != me && migration.is_some(),
            None => true,
        };
        let awaited: Vec<u64> = nodes.keys().copied().filter(is_awaited).collect();
        if confirmed.len() == nodes.len() {
            check_uncommitted(own.membership, &confirmed)?;
        }
        if awaited.is_empty() {
            // The donor starts only after this member has, so this member must have lost its data since.
            let donated = confirmed.remove(&donor).flatten();
            return Ok(donated
                .ok_or(ImportError::AlreadyMigrated(me))?
                .password_hashes);
        }
        let urls = awaited.iter().map(|id| nodes[id].peer_urls.join(","));
        let urls = urls.collect::<Vec<_>>().join(" ");
        if urls != last_logged {
            tracing::info!(
                members = urls,
                "waiting for the other members to migrate: stop etcd on each of them, and start batond with \
                 --migrate-from-etcd. If a member is lost for good, go back to etcd and remove it there first"
            );
            last_logged = urls;
        } else {
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        let queries = awaited
            .iter()
            .map(|id| members_at(net, &nodes[id].peer_urls));
        for (id, response) in awaited.iter().zip(join_all(queries).await) {
            let Some(response) = response else { continue };
            // The members that --force-new-cluster removed could form a second quorum.
            if !response.members.is_empty() && response.members.iter().all(|it| it.id != me) {
                return Err(ImportError::Removed(*id).into());
            }
            if response.cluster_id != own.identity.cluster_id {
                return Err(differs(own, *id, response.migration).into());
            }
            let mut members = response.members.iter();
            if members.any(|member| member.id == me && !member.name.is_empty()) {
                return Err(ImportError::AlreadyMigrated(me).into());
            }
            confirmed.insert(*id, response.migration);
        }
    }
}

/// Fails if a quorum has changes after its commit index. etcd may have acknowledged those, because it does not sync that index.
/// If a member has started, it has already made this check.
fn check_uncommitted(
    membership: &Membership,
    confirmed: &BTreeMap<u64, Option<Migration>>,
) -> Result<(), ImportError> {
    let voters = || membership.configs.iter().flat_map(|voters| &voters.ids);
    let imports = voters().filter_map(|id| confirmed.get(id)?.as_ref());
    match imports.filter(|it| it.has_uncommitted_changes).count() > voters().count() / 2 {
        true => Err(ImportError::Incomplete),
        false => Ok(()),
    }
}

fn differs(own: &Imported<'_>, id: u64, theirs: Option<Migration>) -> ImportError {
    let urls = own.membership.nodes[&id].peer_urls.join(",");
    let revision = own.migration.revision;
    let how = match theirs.map(|theirs| theirs.revision) {
        None => "runs a cluster that did not start from this member's state".to_owned(),
        Some(theirs) if theirs == revision => format!(
            "is at the same revision, {revision}, but has different keys, leases, users, members or compactions"
        ),
        Some(theirs) => {
            format!("is at revision {theirs}, but this member is at revision {revision}")
        }
    };
    ImportError::Differs(format!("member {id:x} at {urls} {how}"))
}
