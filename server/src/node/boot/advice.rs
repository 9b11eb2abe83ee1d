//! The messages of a member that waits or refuses to start.
//!
//! A member cannot know that a silent peer is lost, so no message recommends a restore or `--force-new-cluster`.

use std::time::Duration;

use batond_startup::Reason;
use tokio::time::Instant;

/// A reason to wait is logged after this time, because members that start together always wait briefly.
const FIRST_LOG: Duration = Duration::from_secs(2);
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// Returns the reason and its remedy.
pub(super) fn advice(reason: Reason) -> &'static str {
    match reason {
        Reason::NoCluster => {
            "this member has no data, and finds no cluster at --join. If the cluster existed before, start the members that \
             have data, including any that --join omits, or see docs/recovery.md. If it is new, run `batond init` once with \
             this member's flags or config file"
        }
        Reason::NoFounders => {
            "waiting for all members to start before the cluster is created. --join must list each of them"
        }
        Reason::NotAllEmpty => {
            "this member has no data, and creates a cluster only once every member of --initial-cluster has responded \
             as empty, because any other may have the data of an earlier cluster. Start the members that `failures` \
             names. Only if the cluster is new, override them: create the file `create-cluster` in the data directory of \
             each running member, which `batond init` does. See docs/recovery.md#a-member-has-lost-its-data"
        }
        Reason::NoResponse => {
            "this member has no data, and finds no cluster, but not all members respond. Start them, and check that --join \
             or --initial-cluster lists them. If they are lost, see docs/recovery.md"
        }
        Reason::NoQuorum => {
            "the members that respond have no quorum, so this member cannot join yet. Start the members that have data. If \
             they are lost, see docs/recovery.md#when-quorum-is-lost"
        }
        Reason::NotNamed => {
            "a cluster that this member knows of is running, but --join does not lead to it, so this member does not join \
             it. To join it, add one of its members to --join. For a second cluster, see docs/operations.md#make-a-staging-copy"
        }
        Reason::NotAdmitted => {
            "the cluster is running; waiting for its leader to admit this member under a new ID. If the cluster \
             stays without a leader, see docs/recovery.md#when-quorum-is-lost"
        }
        Reason::NotAdded => batond_replication::node::REMOVED_MEMBER_HELP,
        Reason::Migrating => {
            "the other members are migrating from etcd, but this member's data directory has no etcd data; waiting. Restart \
             this member with etcd's --data-dir and --migrate-from-etcd. If its data is lost, go back to etcd and remove \
             the member there first"
        }
        Reason::Dormant => {
            "no cluster responds, but this member or a peer has removed, stale or restored data, which may be the last copy. \
             Start the other members. If they are lost, see docs/recovery.md#when-quorum-is-lost"
        }
        Reason::LiveCluster => {
            "this member was restored or forced, but enough members of the cluster run for a quorum, so it would start a second \
             one. To return to that cluster, remove any force flags; a restored member must be replaced. To replace the \
             whole cluster, stop all its members first. See docs/recovery.md"
        }
        Reason::Rejected => {
            "a peer is running and may have quorum, but the TLS handshake with it fails. Correct the peer certificates and \
             CA files, and restart this member"
        }
        Reason::Survivor => {
            "a peer has a longer Raft log or other data of the cluster, so this member would lose \
             writes if it served with its own. To recover, force the longest log instead, or stop \
             that peer to give up its data: see docs/recovery.md#when-quorum-is-lost. If this data \
             directory is an outdated copy, see docs/recovery.md#a-member-has-lost-its-data"
        }
        Reason::Rival => {
            "another member is recovering the cluster too, and only one may. Let that member finish, and see docs/recovery.md \
             for how the others join it"
        }
        Reason::NoMajority => {
            "this member was restored or forced, and waits until a majority of the known hosts, and of the voters in its \
             backup, confirms that the old cluster is gone. Start the other members. If they are lost or stopped for good, see docs/recovery.md#override-the-peers"
        }
        Reason::Clone => {
            "this data directory is a copy: another process runs under its member ID, at that member's peer URLs. Give this \
             host its own name, its own peer URLs and an empty data directory, and add it as a new member. For a second \
             cluster, see docs/operations.md#make-a-staging-copy"
        }
        Reason::Unregistered => {
            "this data directory was copied or moved, and the peer URLs that are registered for its member do not lead to \
             this process. If only this member has moved, run `batonctl member update NAME --peer-urls=URLS`. That needs \
             quorum, so if a majority has moved, see docs/operations.md#move-all-members-to-new-addresses. \
             Otherwise see docs/recovery.md#copies-of-a-data-directory"
        }
        Reason::UnverifiedCopy => {
            "this data directory is a copy, which may lack acknowledged writes, so this member \
             waits until the other members have a leader, or all voters report their Raft logs. \
             Start them. If one is lost, was emptied, or was restored without this member, see \
             docs/recovery.md#copies-of-a-data-directory"
        }
        Reason::DataLost | Reason::Stale => batond_storage::REPLACE_MEMBER_HELP,
        Reason::Twin => batond_replication::node::TWIN_HELP,
    }
}

/// Logs the reason for a long wait when it changes, and periodically.
#[derive(Default)]
pub(super) struct WaitLog {
    /// The current reason, and when to log it next.
    due: Option<(Reason, Instant)>,
}

impl WaitLog {
    /// `failures` describes the peers that did not respond.
    pub fn note(&mut self, reason: Reason, failures: &str) {
        let now = Instant::now();
        self.due.take_if(|(last, _)| *last != reason);
        let (_, due) = self.due.get_or_insert((reason, now + FIRST_LOG));
        if *due <= now {
            *due = now + LOG_INTERVAL;
            tracing::warn!(failures, "{}", advice(reason));
        }
    }
}
