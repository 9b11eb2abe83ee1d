//! Derives this member's [`Lineage`] from its data, and acts on a conflict with a peer's.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;

use baton_proto::log::Command;
use baton_proto::log::command::Op;
use baton_proto::peer::{Epoch, Hello, JoinRequest};
use baton_state_machine::State;
use batond_base::epoch;
use batond_base::incarnation::Incarnation;
use batond_startup::{Lineage, LineageConflict};
use batond_storage::REPLACE_MEMBER_HELP;
use batond_storage::autopilot_files::Marker;
use batond_storage::wal::{Log, Payload};
use prost::Message;

use super::NodeOptions;
use super::recovery::Recovered;
use crate::core::{Core, Identity};

/// Advice for the operator of a member whose cluster had to stop for another one.
pub const TWIN_HELP: &str = "Only one of the two clusters may serve, so this member does not start again. Keep its data \
     until you have chosen one: see docs/recovery.md#two-clusters";

/// Maximum number of peer URLs that are kept of other clusters.
const RIVAL_URLS_MAX: usize = 256;

/// Size of one read from the WAL.
const READ_BYTES: usize = 1 << 20;

/// Returns the lineage at startup.
pub(super) fn recover(
    options: &NodeOptions,
    recovered: &Recovered,
    log: &Log,
) -> io::Result<Lineage> {
    let last = log.state().last.map_or(0, |id| id.index);
    let mut next = recovered.applied.map_or(0, |id| id.index) + 1;
    let lost = options.ancestors.iter().filter(|it| it.is_lost);
    // No leader wrote the entries of term 0: each member derives them from its flags or its restored backup.
    let mut lineage = Lineage {
        is_new: next == 1
            && log
                .state()
                .last
                .is_none_or(|id| id.index == 0 || id.term == 0),
        lost_clusters: lost.map(|it| it.cluster_id).collect(),
        ..Lineage::default()
    };
    update(&mut lineage, &options.identity, &recovered.state);
    // Without a leader, this member may never apply its last entries.
    while next <= last {
        let entries = log.entries(next, last + 1, READ_BYTES)?;
        next = entries.last().map_or(last, |entry| entry.id.index) + 1;
        for entry in entries {
            if let Payload::Command(command) = entry.payload
                && let Ok(Some(Op::Publish(publish))) = Command::decode(command).map(|it| it.op)
            {
                lineage.served.insert(publish.member_id);
                lineage
                    .unapplied_names
                    .insert(publish.member_id, publish.name);
            }
        }
    }
    Ok(lineage)
}

/// Whether the state store belongs to another incarnation than the WAL. Only a WAL that still has its first entries can show it.
pub(super) fn is_state_foreign(state: &State, log: &Log) -> io::Result<bool> {
    let bounds = log.state();
    let last = bounds.last.map_or(0, |id| id.index);
    let (Some(own), None, 1..) = (Incarnation::of(state), bounds.purged, last) else {
        return Ok(false);
    };
    let mut marks = Vec::new();
    for entry in log.entries(1, last + 1, READ_BYTES)? {
        if let Payload::Command(command) = entry.payload
            && let Ok(Some(Op::Publish(publish))) = Command::decode(command).map(|it| it.op)
        {
            marks.extend(Incarnation::parse(&publish.version));
        }
    }
    // The first mark may be uncommitted, but a member copies only a committed one.
    Ok(matches!(marks[..], [first, copy, ..] if first == copy && first != own))
}

/// Returns the handler for the finding that this member's data is stale. It records the finding before it stops the member,
/// because the peer that knows may be gone by the next start.
pub(super) fn on_stale(
    options: &NodeOptions,
    fatal: Arc<dyn Fn(String) + Send + Sync>,
) -> Arc<dyn Fn(String) + Send + Sync> {
    let marker = options.data_dir.as_deref().map(Marker::stale);
    let help = match options.identity.autopilot {
        Some(_) => "It restarts, and joins under a new ID once the other members have quorum",
        None => REPLACE_MEMBER_HELP,
    };
    Arc::new(move |finding| {
        record(marker.as_ref(), &finding);
        fatal(format!("{finding}. {help}"));
    })
}

fn record(marker: Option<&Marker>, finding: &str) {
    if let Some(Err(error)) = marker.map(|it| it.write(finding)) {
        tracing::error!(%error, "cannot record why this member stops: do not start it with this data directory again");
    }
}

/// Adds what the applied state shows.
pub(super) fn update(lineage: &mut Lineage, identity: &Identity, state: &State) {
    let has_served = |id: &u64| state.member_version(*id).is_some();
    lineage
        .served
        .extend(state.members().keys().copied().filter(has_served));
    // A member publishes after the leader has, so no mark can follow.
    let unmarked =
        has_served(&identity.member_id).then(|| Incarnation::unmarked(identity.cluster_id));
    lineage.incarnation = Incarnation::of(state).or(unmarked).map_or(0, |it| it.id);
    lineage.epoch = epoch::of(state, identity.cluster_id).or(lineage.epoch);
}

/// Records the members of a caller that has this cluster's token, but belongs to another cluster.
/// The request itself proves nothing, so this member asks them before it acts.
pub(super) fn record_rival(core: &Core, request: &JoinRequest) {
    if request.cluster_id != core.identity().cluster_id {
        let lineage = core.peers().lineage();
        let mut lineage = lineage.lock();
        for url in &request.member_urls {
            if lineage.rival_urls.len() < RIVAL_URLS_MAX {
                lineage.rival_urls.insert(url.clone());
            }
        }
    }
}

/// Refuses a stream whose lineage conflicts with this member's. Stops this member if it is the one that has lost its data.
pub(super) fn check(core: &Core, hello: &Hello, data_dir: Option<&Path>) -> io::Result<()> {
    let conflict = core.peers().lineage().lock().conflict(hello);
    let (from, me) = (hello.from, hello.to);
    match conflict {
        None => return Ok(()),
        Some(LineageConflict::ForeignCaller) => {
            return Err(io::Error::other(format!(
                "cluster incarnation mismatch: member {from:x} has lost its data, or its data belongs to another incarnation of \
                 the cluster than that of member {me:x}. See docs/recovery.md#a-member-has-lost-its-data"
            )));
        }
        Some(LineageConflict::DataLost) => core.raft().fail_as_stale(format!(
            "this member started without data, but member {from:x} knows that member {me:x} has already served in this cluster. \
             It may have lost votes and acknowledged writes, so it must not rejoin under the same member ID"
        )),
        Some(LineageConflict::Twin) => {
            let finding = format!(
                "this member has lost its data and bootstrapped a new cluster, but member {from:x} still has the data of the \
                 original cluster"
            );
            core.give_way(data_dir, &finding);
        }
    }
    Err(io::Error::other("this member has lost its data"))
}

/// Whether this member is a founder that no leader has sent an entry. It must not vote in a cluster that is past its first start:
/// it may have lost entries that it acknowledged while the candidate was down, which neither of them can know.
///
/// A member that joined has no such gap, because a quorum confirmed that it had not served. Its log is empty, without entry 0.
pub(super) fn may_have_lost_data(core: &Core) -> bool {
    core.raft().has_only_initial_entries() && core.peers().lineage().lock().is_new
}

impl Core {
    /// Returns the cluster's epoch, once this member knows it.
    pub fn epoch(&self) -> Option<Epoch> {
        let published = self.peers().lineage().lock().epoch;
        published.or_else(|| self.is_ready().then(Epoch::default))
    }

    /// Returns the peer URLs of the other clusters with this cluster's token that have called.
    pub fn rival_urls(&self) -> BTreeSet<String> {
        self.peers().lineage().lock().rival_urls.clone()
    }

    /// Whether this member has a stream to the member `id`.
    pub fn is_connected_to(&self, id: u64) -> bool {
        self.peers().connected_for(id).is_some()
    }

    /// Stops this member, because another cluster takes precedence. Records the `finding` first, or
    /// each restart would serve until it has met that cluster again.
    pub fn give_way(&self, data_dir: Option<&Path>, finding: &str) {
        record(data_dir.map(Marker::twin).as_ref(), finding);
        self.fail(format!("{finding}. {TWIN_HELP}"));
    }

    /// Returns the members that do not vote, not even by an entry that is not applied yet.
    pub fn non_voters(&self) -> BTreeSet<u64> {
        let (voters, applied) = (self.raft().voters(), self.applied_membership());
        let mut ids = BTreeSet::new();
        if let Some(membership) = &applied.membership {
            ids.extend(membership.nodes.keys());
            let applied_voters = membership.configs.iter().flat_map(|it| &it.ids);
            for id in applied_voters.chain(&voters) {
                ids.remove(id);
            }
        }
        ids
    }

    /// Calls `changed` whenever the voters may have changed, until Raft shuts down.
    pub async fn on_voters_change(&self, changed: impl FnMut()) {
        self.raft().on_change(changed).await;
    }
}
