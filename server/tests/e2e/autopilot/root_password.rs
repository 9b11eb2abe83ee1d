//! `--initial-root-password-file` after a creation, a recovery and a restart.

use baton_test_cluster::process::Member;
use tempfile::NamedTempFile;

use super::recovery::{restore_alone, save};
use super::*;
use crate::support::auth::enable_auth_over_http;

const FORCE: &str = "--force-new-cluster";

/// Returns a file with the password `secret`, and the flag that names it.
fn password_file() -> (NamedTempFile, String) {
    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, "secret\r\n").unwrap();
    let flag = format!("--initial-root-password-file={}", file.path().display());
    (file, flag)
}

/// Asserts that a member refuses anonymous clients, and returns the token of root.
async fn assert_requires(member: &Member, password: &str) -> String {
    let refusal = member.client().put("k", "v").await.unwrap_err();
    assert_eq!(refusal.message(), "etcdserver: user name is empty");
    let login = json!({"name": "root", "password": password}).to_string();
    let page = post(member, "/v3/auth/authenticate", "", &login).await;
    assert_eq!(page.status, 200, "{page:?}");
    let body: serde_json::Value = serde_json::from_str(&page.body).unwrap();
    body["token"].as_str().unwrap().to_owned()
}

async fn restart(cluster: &mut Cluster, more: &[&str]) {
    cluster.members[0].terminate().await.unwrap();
    start(cluster, 0, 1, more);
    until_all_serve(cluster).await;
}

#[tokio::test]
async fn the_first_client_of_a_new_cluster_must_authenticate() {
    let (_file, flag) = password_file();
    let cluster = create(1, &[&flag]).await;
    assert_requires(&cluster.members[0], "secret").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn every_member_requires_the_password_after_the_restore_of_a_backup_without_users() {
    let (_file, flag) = password_file();
    let mut cluster = create(3, &[]).await;
    let backup = save(&cluster).await;
    (1..3).for_each(|at| wipe(&mut cluster, at));
    restore_alone(&mut cluster, 0, &backup);
    (0..3).for_each(|at| start(&mut cluster, at, 3, &[&flag]));
    until_all_serve(&mut cluster).await;
    for member in &cluster.members {
        assert_requires(member, "secret").await;
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn members_that_apply_the_password_together_all_become_ready_and_require_it() {
    let (_file, flag) = password_file();
    let mut cluster = start_cluster(&baton(), 3).await;
    cluster.members.iter_mut().for_each(|it| it.kill());
    (0..3).for_each(|at| start(&mut cluster, at, 3, &[&flag]));
    until_all_serve(&mut cluster).await;
    for member in &cluster.members {
        assert_requires(member, "secret").await;
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_recovery_without_authentication_replaces_the_existing_root() {
    let (_file, flag) = password_file();
    for root in [
        r#"{"name": "root", "password": "other"}"#,
        r#"{"name": "root", "options": {"no_password": true}}"#,
    ] {
        let mut cluster = create(1, &[]).await;
        let page = post(&cluster.members[0], "/v3/auth/user/add", "", root).await;
        assert_eq!(page.status, 200, "{page:?}");
        restart(&mut cluster, &[&flag, FORCE]).await;
        assert_requires(&cluster.members[0], "secret").await;
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_recovery_with_authentication_keeps_the_password_of_root() {
    let (_file, flag) = password_file();
    let mut cluster = create(1, &[]).await;
    enable_auth_over_http(&cluster.members[0]).await;
    restart(&mut cluster, &[&flag, FORCE]).await;
    assert_requires(&cluster.members[0], "1").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_recovery_that_stops_at_an_unusable_password_file_continues_at_the_next_start() {
    let (_file, flag) = password_file();
    let mut cluster = create(1, &[]).await;
    cluster.members[0].terminate().await.unwrap();
    let unusable = flags(
        &cluster,
        1,
        &["--initial-root-password-file=/dev/null", FORCE],
    );
    let error = startup_error(cluster.members[0].command_with(&unusable)).await;
    assert!(error.contains("the file must have one line"), "{error}");
    start(&mut cluster, 0, 1, &[&flag]);
    until_all_serve(&mut cluster).await;
    assert_requires(&cluster.members[0], "secret").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_restart_does_not_undo_auth_disable() {
    let (_file, flag) = password_file();
    let mut cluster = create(1, &[&flag]).await;
    let token = assert_requires(&cluster.members[0], "secret").await;
    let header = format!("Authorization: {token}\r\n");
    let page = post(&cluster.members[0], "/v3/auth/disable", &header, "{}").await;
    assert_eq!(page.status, 200, "{page:?}");
    restart(&mut cluster, &[&flag]).await;
    cluster.members[0].client().put("k", "v").await.unwrap();
}
