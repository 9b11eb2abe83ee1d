//! The fixture of `baton-testing`.

use std::process::Command;

use baton_testing::TestServer;
use tokio::time::timeout;

use crate::support::{baton, test_timeout};

pub fn batond() -> Command {
    Command::new(baton().path())
}

#[tokio::test]
async fn a_revoked_lock_is_lost() {
    let server = TestServer::start_with(&mut batond()).unwrap();
    let baton = server.sessions();
    let held = baton.mutex("a").lock().await.unwrap();
    assert!(server.revoke(held.fence()).await.unwrap());
    timeout(test_timeout(), held.lost()).await.unwrap();
}

#[tokio::test]
async fn a_permit_is_revoked_only_once() {
    let server = TestServer::start_with(&mut batond()).unwrap();
    let baton = server.sessions();
    let held = baton.semaphore("a", 1).unwrap().acquire().await.unwrap();
    assert!(server.revoke(held.fence()).await.unwrap());
    assert!(!server.revoke(held.fence()).await.unwrap());
}

#[test]
fn dropping_the_server_removes_its_data() {
    let mut command = batond();
    let server = TestServer::start_with(&mut command).unwrap();
    let directory = command.get_envs().find_map(|(_, value)| value).unwrap();
    // The log and the data directory.
    assert_eq!(std::fs::read_dir(directory).unwrap().count(), 2);
    drop(server);
    assert!(!std::fs::exists(directory).unwrap());
}

#[test]
fn a_missing_binary_is_reported_with_the_remedy() {
    let error = TestServer::start_with(&mut Command::new("./no-batond")).unwrap_err();
    assert!(error.to_string().contains("set BATON_BATOND"), "{error}");
}

#[test]
fn a_failed_start_is_reported_with_the_server_log() {
    let error = TestServer::start_with(batond().arg("--no-such-flag")).unwrap_err();
    assert!(error.to_string().contains("no-such-flag"), "{error}");
}
