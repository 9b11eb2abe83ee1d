//! Pins the transaction with which each interface joins a wait queue, as it appears in the Raft log.
//!
//! Members of adjacent releases, and the priority rules, recognize these transactions by their shape.

use std::fmt::Write as _;
use std::process::Command;

use base64::prelude::{BASE64_STANDARD, Engine};
use baton_recipes_core::hold_commands::ACQUIRE_BYTES_MAX;
use baton_test_cluster::process::Cluster;
use serde_json::Value;

use crate::conformance::driver::Resource::{self, *};
use crate::conformance::harness::{Test, run_on};
use crate::conformance::scenarios::compatibility::mask_ids;
use crate::support::baton;

/// The name of every resource, and the prefix of a multi-lock's second name.
const NAME: &str = "NAME";

fn resources(driver: &str) -> Vec<Resource> {
    let mut resources = vec![Lock, Leadership("value", None)];
    if driver != "lock_service" {
        resources.extend([SharedLock, LockWith(format!("{NAME}2")), Permits(2, 3)]);
    }
    if ["cli", "grpc"].contains(&driver) {
        resources.push(Leadership("value", Some(7)));
    }
    resources
}

/// Formats a message of the log on one line, without the revisions and the hold records, which differ between runs.
fn format(field: &str, value: &Value) -> String {
    match value {
        Value::Array(items) => {
            let items: Vec<_> = items.iter().map(|item| format(field, item)).collect();
            items.join(", ")
        }
        Value::Object(fields) => {
            let mut fields: Vec<_> = fields.iter().collect();
            fields.sort_by_key(|(name, _)| *name);
            let field =
                |(name, value): &(&String, &Value)| format!("{name}({})", format(name, value));
            fields.iter().map(field).collect::<Vec<_>>().join(" ")
        }
        Value::String(text) if ["key", "rangeEnd", "value"].contains(&field) => {
            let text = String::from_utf8(BASE64_STANDARD.decode(text).unwrap()).ok();
            let text = text.filter(|text| !text.contains(char::is_control));
            text.unwrap_or_else(|| "RECORD".into())
        }
        Value::String(text) if field.ends_with("Revision") && text != "0" => "REVISION".into(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

/// Returns the transactions in the log that create a key of the resource if it is absent.
fn entry_transactions(cluster: &Cluster) -> Vec<String> {
    let mut inspect = Command::new(baton().path());
    let inspect = inspect
        .arg("inspect")
        .arg(cluster.members[0].data_directory());
    let output = inspect.arg("--entries").output().unwrap();
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    let entries = report["log"]["entries"].as_array().unwrap().iter();
    let txns = entries.map(|entry| mask_ids(&format("", &entry["content"]["command"]["txn"])));
    let is_entry = |txn: &String| {
        let mut absent = txn.split("createRevision(0) key(").skip(1);
        let is_waiter = |key: &str| key.contains(NAME) && key.ends_with('#');
        absent.any(|rest| is_waiter(rest.split(')').next().unwrap())) && txn.contains("requestPut")
    };
    txns.filter(is_entry).collect()
}

#[tokio::test]
#[ignore = "slow"]
async fn each_interface_joins_a_wait_queue_with_its_released_transaction() {
    let mut found = String::new();
    // `batonctl` stands for the Rust library.
    for driver in ["lock_service", "grpc", "session", "cli"] {
        let name = match driver {
            // A session proposes a command instead, unless the request is large.
            "session" => format!("{NAME}{}", "-".repeat(ACQUIRE_BYTES_MAX)),
            _ => NAME.to_owned(),
        };
        let cluster = Cluster::start(&baton(), 1).await.unwrap();
        run_on(&cluster, driver, async |t: Test| {
            let (t, mut seen) = (t.named(&name), 0);
            for resource in resources(driver) {
                for is_try in [false, true] {
                    let holder = match is_try {
                        true if driver == "lock_service" => continue,
                        true => t.try_acquire(resource.clone()).await.unwrap(),
                        false => t.acquire(resource.clone()).await,
                    };
                    let key = holder.finish().await.key;
                    t.until_keys(&key, 0).await;
                    t.until_keys(NAME, 0).await;
                    let txns = entry_transactions(&cluster);
                    assert!(txns.len() > seen, "{driver} {resource:?}");
                    let verb = if is_try { "try" } else { "wait" };
                    writeln!(
                        found,
                        "# {driver} {verb} {resource:?}\n{}",
                        txns[seen..].join("\n").replace(&name, NAME)
                    )
                    .unwrap();
                    seen = txns.len();
                }
            }
        })
        .await;
    }
    let path = concat!(env!("CARGO_TARGET_TMPDIR"), "/golden.txt");
    std::fs::write(path, &found).unwrap();
    assert!(
        found == include_str!("golden.txt"),
        "the transactions have changed: compare golden.txt with {path}"
    );
}
