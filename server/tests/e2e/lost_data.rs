//! Members that an orchestrator restarts with empty disks.

use baton_test_cluster::process::Cluster;

use crate::baton;
use crate::support::{TIMEOUT, start_cluster, startup_error, until_logged};

#[tokio::test]
async fn a_twin_that_has_met_a_survivor_does_not_start_again() {
    let mut cluster = start_cluster(&baton(), 3).await;
    // A second round of reads: each member has then seen all others serve.
    cluster.ready().await.unwrap();
    cluster.members[2].terminate().await.unwrap();
    cluster.members.iter_mut().for_each(|member| member.kill());
    for member in &mut cluster.members[..2] {
        std::fs::remove_dir_all(member.data_directory()).unwrap();
        member.authorize_creation();
        member.start().unwrap();
    }
    cluster.ready().await.unwrap();
    cluster.members[2].start().unwrap();
    cluster.members[0].ended(TIMEOUT).await.unwrap();
    cluster.members[2].kill();
    let error = startup_error(cluster.members[0].command()).await;
    assert!(
        error.contains("the data of the original cluster"),
        "{error}"
    );
}

#[tokio::test]
#[ignore = "slow"]
async fn a_founder_without_data_waits_until_the_others_have_quorum() {
    let mut cluster = Cluster::new(&baton(), 3).unwrap();
    for member in &mut cluster.members[..2] {
        member.authorize_creation();
        member.start().unwrap();
    }
    cluster.ready().await.unwrap();
    cluster.members[1].kill();
    cluster.members[2].start().unwrap();
    until_logged(
        &cluster.members[2],
        "the members that respond have no quorum",
    )
    .await;
    cluster.members[1].start().unwrap();
    cluster.ready().await.unwrap();
}
