//! End-to-end test of `chaos availability`.

use std::fs;
use std::process::Command;

use baton_test_cluster::programs::tool;
use chaos_tests::real::sandbox;

const CHAOS: &str = env!("CARGO_BIN_EXE_chaos");

#[test]
#[ignore = "needs etcd and root"]
fn leader_kill_causes_downtime_on_both_products() {
    tool("etcd");
    assert_eq!(sandbox::missing(), None);
    let home = tempfile::tempdir().unwrap();
    let page = home.path().join("page.md");
    fs::write(&page, "<!-- table -->\n<!-- end of table -->\n").unwrap();
    let said = Command::new(CHAOS)
        .args([
            "availability",
            "--only=leader-killed",
            "--seconds=2",
            "--rounds=1",
        ])
        .arg("--markdown")
        .arg(&page)
        .arg("--out")
        .arg(home.path().join("out"))
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&said.stdout);
    assert!(!said.contains("UNCLEAR"), "{said}");
    let page = fs::read_to_string(&page).unwrap();
    let row = page.lines().find(|line| line.contains("`leader-killed`"));
    let affected = row.unwrap().split(" | ").nth(6).unwrap();
    assert!(affected.split(" / ").all(|cell| cell != "0.0"), "{page}");
}
