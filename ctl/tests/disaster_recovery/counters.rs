//! Counters have no safe default, so the operator chooses an amount, which is added once.

use super::*;

const AMOUNT: &str = "--force-new-cluster-bump-counters";

/// Starts a single member whose counter is 10.
async fn counted() -> Cluster {
    let cluster = single().await;
    count(&cluster.members[0], 10, None).await;
    cluster
}

/// Asserts that a start with `flags` fails, and names the counter and the missing flag.
pub(super) async fn assert_refused(member: &mut Member, flags: &[&str]) {
    start(member, flags);
    let ended = member.ended(LIMIT).await.expect("the member exits");
    let log = server_log(member);
    assert!(!ended.success(), "{log}");
    let is_refusal = |line: &str| line.contains("invoices") && line.contains(AMOUNT);
    assert!(log.lines().any(is_refusal), "{log}");
}

#[tokio::test]
async fn a_restore_without_an_amount_names_the_counters_and_writes_nothing() {
    let (source, tool) = (counted().await, Tool::batonctl());
    let (file, new) = (save(&tool, &source).await, source.directory().join("new"));
    let line = format!(
        "snapshot restore {} --data-dir={}",
        file.display(),
        new.display()
    );
    let output = tool.run_without_endpoint(&line).await;
    assert_eq!(output.code, Some(1), "{output}");
    for part in ["\"invoices\"", "--bump-counters"] {
        assert!(output.err.contains(part), "{output}");
    }
    assert!(!new.exists());
}

#[tokio::test]
async fn a_restore_accepts_an_amount_of_zero() {
    let copy = restored(&counted().await, " --bump-counters=0").await;
    assert_eq!(count(&copy.members[0], 0, None).await, 10);
}

#[tokio::test]
async fn a_deleted_counter_needs_no_amount() {
    let source = counted().await;
    let delete = Delete::prefix(baton_recipes_core::counter::PREFIX).request;
    let deleted = source.members[0].client().kv().delete_range(delete).await;
    assert_eq!(deleted.expect("a deletion").into_inner().deleted, 1);
    let copy = restored(&source, "").await;
    assert_eq!(count(&copy.members[0], 0, None).await, 0);
}

#[tokio::test]
async fn a_forced_start_without_an_amount_changes_nothing() {
    let mut cluster = with_learner().await;
    let member = &mut cluster.members[0];
    count(member, 10, None).await;
    let revision = revision_of(member).await;
    stop(member).await;
    assert_refused(member, &[FORCE]).await;
    restart(member, &[]).await;
    assert_eq!(revision_of(member).await, revision);
    assert_eq!(member_count(member).await, 2);
}

/// After a crash, the counter may be only in the WAL, and so be found after the forced start.
#[tokio::test]
async fn a_refused_forced_start_continues_with_an_amount() {
    for amount in [0, 1000] {
        let mut cluster = counted().await;
        let member = &mut cluster.members[0];
        member.kill();
        assert_refused(member, &[FORCE]).await;
        restart(member, &[FORCE, &format!("{AMOUNT}={amount}")]).await;
        assert!(revision_of(member).await > FENCED);
        assert_eq!(count(member, 0, None).await, 10 + amount);
    }
}

#[tokio::test]
async fn a_crash_and_a_restart_do_not_repeat_the_bump() {
    let source = counted().await;
    let file = save(&Tool::batonctl(), &source).await;
    let mut copy = Cluster::new(&baton(), 1).expect("a directory");
    let member = &mut copy.members[0];
    restore(&Tool::batonctl(), member, &file, " --bump-counters=1000").await;
    start(member, &[]);
    while !member.data_directory().join("member/fence").exists() {
        assert!(member.is_running(), "{}", member.log_tail());
        poll_again().await;
    }
    for _ in 0..2 {
        restart(member, &[]).await;
        assert_eq!(count(member, 0, None).await, 1010);
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn three_restored_members_bump_once_whichever_leads() {
    let source = counted().await;
    let file = save(&Tool::batonctl(), &source).await;
    let mut copy = restored_from(&file, 3, " --bump-counters=1000").await;
    let leader = copy.leader().await.expect("a leader");
    copy.members[leader].kill();
    copy.leader().await.expect("another leader");
    restart(&mut copy.members[leader], &[]).await;
    for member in &copy.members {
        assert_eq!(count(member, 0, None).await, 1010);
    }
}
