//! Size limits on stored fields.

use baton_recipes_core::txn::{delete, put, when};
use serde_json::{Value, json};

use crate::baton;
use crate::support::http::{base64, http1, post};
use crate::support::{start_cluster, start_single};

#[tokio::test]
async fn a_refusal_names_the_field_its_size_and_its_limit() {
    let cluster = start_single().await;
    let long = "n".repeat(4097);
    let raw = |key: &str, value: &str| json!({"key": base64(&format!("baton.recipes/{key}")), "value": base64(value)});
    #[rustfmt::skip]
    let cases = [
        ("PushJob", "queue", json!({"queue": long, "text": "t"})),
        ("PushJob", "group", json!({"queue": "q", "text": "t", "group": long})),
        ("PushJobs", "key", json!({"queue": "q", "jobs": [{"text": "t", "key": long}]})),
        ("NextJobs", "value", json!({"queue": "q", "value": long})),
        ("SetQueuePolicy", "queue", json!({"queue": long, "policy": {"attempts": 1}})),
        ("SetSchedule", "queue", json!({"schedule": {"queue": long}})),
        ("Count", "counter", json!({"counter": long, "add": 1})),
        ("CloseBarrier", "barrier", json!({"barrier": long})),
        ("AskToRelease", "reason", json!({"lock": "l", "reason": long})),
        ("Hold", "also", json!({"lock": "l", "also": [long]})),
        ("Acquire", "member", json!({"group": "g", "member": long})),
        ("MemberAdd", "peerURLs", json!({"peerURLs": [long]})),
        ("Put", "session label", raw("sessions/1f", &long)),
        ("Put", "worker label", raw("queue/q/claim/01000/a", &long)),
        ("Txn", "key", json!({"success": [{"request_put": raw(&format!("queue/q/dedup/{long}"), "")}]})),
    ];
    for (rpc, field, body) in cases {
        let page = post(&cluster.members[0], path(rpc), "", &body.to_string()).await;
        let expected = format!("`{field}` has 4097 bytes, but must have at most 4096");
        assert!(
            page.status == 400 && page.body.contains(&expected),
            "{rpc}: {page:?}"
        );
    }
}

fn path(rpc: &str) -> &'static str {
    let mut paths = baton_proto::HTTP_PATHS.iter();
    let found = paths.find(|(_, method)| method.rsplit('/').next() == Some(rpc));
    found.expect("a route").0
}

#[tokio::test]
async fn fields_at_the_limit_are_accepted() {
    let cluster = start_single().await;
    let name = "n".repeat(4096);
    let job = json!({"queue": name, "group": name, "key": name, "text": "t"});
    let page = post(&cluster.members[0], path("PushJob"), "", &job.to_string()).await;
    assert_eq!(page.status, 200, "{page:?}");
}

#[tokio::test]
async fn an_existing_queue_with_a_longer_name_can_be_drained_and_purged() {
    let cluster = start_single().await;
    let (member, queue) = (&cluster.members[0], "q".repeat(70_000));
    let key = |id| format!("baton.recipes/queue/{queue}/job/01000/{id}").into();
    // The limits do not apply to a transaction that moves jobs.
    let ops = vec![
        delete(&key(0)),
        put(&key(1), "a".into(), 0),
        put(&key(2), "b".into(), 0),
    ];
    member.client().kv().txn(when(vec![], ops)).await.unwrap();
    let call = async |rpc, mut body: Value| {
        body["queue"] = json!(queue);
        let page = post(member, path(rpc), "", &body.to_string()).await;
        assert_eq!(page.status, 200, "{rpc}: {page:?}");
        serde_json::from_str::<Value>(&page.body).unwrap()
    };
    let job = &call("TakeJobs", json!({"most": 1})).await["jobs"][0];
    let done = json!({"id": job["id"], "fencing_token": job["fencing_token"]});
    call("AcknowledgeJob", done).await;
    call("PurgeQueue", json!({"states": ["AVAILABLE"]})).await;
    assert_eq!(call("QueueStats", json!({})).await, json!({}));
}

#[tokio::test]
async fn a_v2_path_is_either_stored_or_refused() {
    let mut cluster = start_cluster(&baton().flag("--enable-v2"), 1).await;
    for (bytes, status) in [(65_000, 201), (65_001, 400), (65_520, 400)] {
        // A POST appends a sequence number to the path.
        let path = format!("/v2/keys/{}", "k".repeat(bytes - 1));
        let page = http1(&cluster.members[0], "POST", &path).await;
        assert_eq!(page.status, status, "{bytes} bytes");
    }
    assert!(cluster.members[0].terminate().await.unwrap().success());
}
