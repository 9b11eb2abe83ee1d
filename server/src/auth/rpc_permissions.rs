//! What each RPC asks of its caller.

use baton_proto::RPCS;

/// What a caller needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// Nothing: by these calls clients find out who they can be.
    Nothing,
    /// To be somebody.
    Identity,
    /// Rights to the keys concerned. Looked at where these are known: as the entry is applied, as the keys are read.
    Keys,
    /// The right to everything.
    Everything,
}

use Need::{Everything, Identity, Keys, Nothing};

/// In the order of [`RPCS`].
const NEEDS: &[(&str, Need)] = &[
    ("/baton.v1.Baton/AcknowledgeJob", Keys),
    ("/baton.v1.Baton/AcknowledgeJobs", Keys),
    ("/baton.v1.Baton/AddGuard", Everything),
    ("/baton.v1.Baton/ArriveAtLatch", Keys),
    ("/baton.v1.Baton/AskToRelease", Keys),
    ("/baton.v1.Baton/CheckFence", Keys),
    ("/baton.v1.Baton/CloseBarrier", Keys),
    ("/baton.v1.Baton/Count", Keys),
    ("/baton.v1.Baton/DeadJobs", Keys),
    ("/baton.v1.Baton/DiscardJobs", Keys),
    ("/baton.v1.Baton/ExtendJobs", Keys),
    ("/baton.v1.Baton/FailJob", Keys),
    ("/baton.v1.Baton/FindService", Keys),
    ("/baton.v1.Baton/Follow", Keys),
    ("/baton.v1.Baton/HandOver", Keys),
    ("/baton.v1.Baton/History", Keys),
    ("/baton.v1.Baton/Hold", Keys),
    ("/baton.v1.Baton/KeepHistory", Everything),
    ("/baton.v1.Baton/Line", Keys),
    ("/baton.v1.Baton/ListGroup", Keys),
    ("/baton.v1.Baton/ListGuards", Everything),
    ("/baton.v1.Baton/OpenBarrier", Keys),
    ("/baton.v1.Baton/Proclaim", Keys),
    ("/baton.v1.Baton/PushJob", Keys),
    ("/baton.v1.Baton/PushJobs", Keys),
    ("/baton.v1.Baton/QueueStats", Keys),
    ("/baton.v1.Baton/Release", Keys),
    ("/baton.v1.Baton/RemoveGuard", Everything),
    ("/baton.v1.Baton/ResetLatch", Keys),
    ("/baton.v1.Baton/ReturnJob", Keys),
    ("/baton.v1.Baton/ReviveJobs", Keys),
    ("/baton.v1.Baton/SetLimit", Keys),
    ("/baton.v1.Baton/TakeJobs", Keys),
    ("/baton.v1.Baton/WaitAtBarrier", Keys),
    ("/baton.v1.Baton/WaitAtLatch", Keys),
    ("/baton.v1.Baton/WatchGroup", Keys),
    ("/baton.v1.Baton/WatchService", Keys),
    ("/baton.v1.Baton/Why", Keys),
    ("/etcdserverpb.Auth/AuthDisable", Everything),
    ("/etcdserverpb.Auth/AuthEnable", Everything),
    ("/etcdserverpb.Auth/AuthStatus", Nothing),
    ("/etcdserverpb.Auth/Authenticate", Nothing),
    ("/etcdserverpb.Auth/RoleAdd", Everything),
    ("/etcdserverpb.Auth/RoleDelete", Everything),
    // Of a role of one's own.
    ("/etcdserverpb.Auth/RoleGet", Identity),
    ("/etcdserverpb.Auth/RoleGrantPermission", Everything),
    ("/etcdserverpb.Auth/RoleList", Everything),
    ("/etcdserverpb.Auth/RoleRevokePermission", Everything),
    ("/etcdserverpb.Auth/UserAdd", Everything),
    ("/etcdserverpb.Auth/UserChangePassword", Everything),
    ("/etcdserverpb.Auth/UserDelete", Everything),
    // Of oneself.
    ("/etcdserverpb.Auth/UserGet", Identity),
    ("/etcdserverpb.Auth/UserGrantRole", Everything),
    ("/etcdserverpb.Auth/UserList", Everything),
    ("/etcdserverpb.Auth/UserRevokeRole", Everything),
    ("/etcdserverpb.Cluster/MemberAdd", Everything),
    ("/etcdserverpb.Cluster/MemberList", Identity),
    ("/etcdserverpb.Cluster/MemberPromote", Everything),
    ("/etcdserverpb.Cluster/MemberRemove", Everything),
    ("/etcdserverpb.Cluster/MemberUpdate", Everything),
    ("/etcdserverpb.KV/Compact", Everything),
    ("/etcdserverpb.KV/DeleteRange", Keys),
    ("/etcdserverpb.KV/Put", Keys),
    ("/etcdserverpb.KV/Range", Keys),
    ("/etcdserverpb.KV/RangeStream", Keys),
    ("/etcdserverpb.KV/Txn", Keys),
    ("/etcdserverpb.Lease/LeaseGrant", Identity),
    ("/etcdserverpb.Lease/LeaseKeepAlive", Keys),
    ("/etcdserverpb.Lease/LeaseLeases", Identity),
    ("/etcdserverpb.Lease/LeaseRevoke", Keys),
    ("/etcdserverpb.Lease/LeaseTimeToLive", Identity),
    // To list them; to change them takes the right to everything.
    ("/etcdserverpb.Maintenance/Alarm", Identity),
    ("/etcdserverpb.Maintenance/Defragment", Everything),
    ("/etcdserverpb.Maintenance/Downgrade", Everything),
    ("/etcdserverpb.Maintenance/Hash", Everything),
    ("/etcdserverpb.Maintenance/HashKV", Everything),
    ("/etcdserverpb.Maintenance/MoveLeader", Everything),
    ("/etcdserverpb.Maintenance/Snapshot", Everything),
    ("/etcdserverpb.Maintenance/Status", Identity),
    ("/etcdserverpb.Watch/Watch", Keys),
    ("/v3electionpb.Election/Campaign", Keys),
    ("/v3electionpb.Election/Leader", Keys),
    ("/v3electionpb.Election/Observe", Keys),
    ("/v3electionpb.Election/Proclaim", Keys),
    ("/v3electionpb.Election/Resign", Keys),
    ("/v3lockpb.Lock/Lock", Keys),
    ("/v3lockpb.Lock/Unlock", Keys),
];

/// A missing row, one too many, or one out of order fails the build.
const _: () = {
    assert!(
        NEEDS.len() == RPCS.len(),
        "an RPC has no row, or a row no RPC"
    );
    let mut at = 0;
    while at < RPCS.len() {
        let (row, rpc) = (NEEDS[at].0.as_bytes(), RPCS[at].as_bytes());
        assert!(row.len() == rpc.len(), "a row is not that of the RPC");
        let mut byte = 0;
        while byte < rpc.len() {
            assert!(row[byte] == rpc[byte], "a row is not that of the RPC");
            byte += 1;
        }
        at += 1;
    }
};

/// What the RPC at `path` asks for. gRPC's own health checks are for everyone; what does not exist answers that itself.
pub fn needed_by(path: &str) -> Need {
    let found = NEEDS.binary_search_by_key(&path, |(rpc, _)| rpc);
    found.map_or(Nothing, |at| NEEDS[at].1)
}
