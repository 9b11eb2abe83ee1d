//! Proposals that share Raft entries.

use batond_replication::core::proposal::INTERNAL_CALLER;
use futures_util::future::join_all;

use crate::sim_cluster::{MEMBERS, put_request, with_seeds};

#[test]
fn each_command_takes_effect_once_and_in_few_entries_although_the_leader_fails() {
    with_seeds(3, |seed, cluster| async move {
        cluster.publish_all().await;
        let leader = cluster.leader();
        let core = cluster.core(leader % MEMBERS + 1).unwrap();
        core.read_barrier().await.unwrap();
        let (revision, index) = (
            core.stale_state().revision(),
            core.membership().raft_status().applied,
        );
        match seed % 3 {
            0 => {}
            1 => cluster.isolate(leader),
            _ => cluster.crash(leader).await,
        }
        let puts = (0..200).map(|n| core.propose(INTERNAL_CALLER, put_request(n.to_string())));
        for put in core.sharing_entries(join_all(puts)).await {
            put.unwrap();
        }
        let barrier = core.read_barrier().await.unwrap();
        assert_eq!(barrier.state().revision(), revision + 200);
        // One entry would not be light.
        let entries = core.membership().raft_status().applied - index;
        assert!((2..20).contains(&entries), "{entries} entries");
    });
}
