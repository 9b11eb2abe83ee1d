//! A store that looks after itself: compaction under pressure, the storage reserve, and clearing the `NOSPACE` alarm.

use baton_proto::etcdserverpb as pb;
use baton_test_cluster::client::Client;
use baton_test_cluster::process::{Cluster, Member};
use serde_json::{Value, json};
use tonic::Status;

use crate::baton;
use crate::support::auth::{authenticate, enable_auth};
use crate::support::http::{metrics, post, until_metric, value};
use crate::support::requests::{get, leased_put, range};
use crate::support::{acquire, grant, id_of, start_cluster, unlock, until, until_logged};

const QUOTA: i64 = 200_000;
const KEEP_ALL: &str = "--auto-compaction-retention=0";
const COMPACTIONS: &str = "baton_pressure_compactions_total";
const NO_SPACE: &str = "etcdserver: mvcc: database space exceeded";

async fn start(flags: &[&str]) -> Cluster {
    let program = baton().flag(format!("--quota-backend-bytes={QUOTA}"));
    let program = flags
        .iter()
        .fold(program, |program, flag| program.flag(*flag));
    start_cluster(&program, 1).await
}

/// Overwrites one key with a twentieth of the quota.
async fn overwrite(client: &Client) -> Result<i64, Status> {
    client.put("k", vec![b'x'; 10_000]).await
}

async fn read_at(client: &Client, revision: i64) -> Result<(), Status> {
    let request = pb::RangeRequest {
        revision,
        ..get("k")
    };
    client.kv().range(request).await.map(drop)
}

async fn has_alarm(client: &Client) -> bool {
    let alarms = client
        .maintenance()
        .alarm(pb::AlarmRequest::default())
        .await;
    !alarms.expect("the alarms").into_inner().alarms.is_empty()
}

async fn queue(member: &Member, call: &str, request: Value) -> Value {
    let page = post(
        member,
        &format!("/v1/queue/{call}"),
        "",
        &request.to_string(),
    )
    .await;
    serde_json::from_str(&page.body).expect("a JSON response")
}

#[tokio::test]
#[ignore = "slow"]
async fn a_new_cluster_compacts_only_its_oldest_history_and_clears_the_alarm() {
    let cluster = start(&[]).await;
    let (member, client) = (&cluster.members[0], cluster.members[0].client());
    let mut revisions = Vec::new();
    while let Ok(revision) = overwrite(&client).await {
        revisions.push(revision);
    }
    until_metric(member, COMPACTIONS, |count| count > 0.0).await;
    until("the alarm clears", async || !has_alarm(&client).await).await;
    read_at(&client, revisions[0])
        .await
        .expect_err("the oldest revision");
    let newer = revisions[revisions.len() - 8];
    read_at(&client, newer).await.expect("a newer revision");
    overwrite(&client).await.expect("a put");
}

#[tokio::test]
#[ignore = "slow"]
async fn history_is_compacted_before_it_exhausts_the_memory() {
    let cluster = start(&["--memory-limit-bytes=100000"]).await;
    let (member, client) = (&cluster.members[0], cluster.members[0].client());
    for number in 0..120 {
        client
            .put(format!("hold/{number}"), "")
            .await
            .expect("a put");
    }
    let pb::RangeRequest { key, range_end, .. } = range("hold/", "hold0");
    let prev_kv = false;
    let request = pb::DeleteRangeRequest {
        key,
        range_end,
        prev_kv,
    };
    client.kv().delete_range(request).await.expect("a delete");
    client.put("k", "").await.expect("a put");
    until_metric(member, COMPACTIONS, |count| count > 0.0).await;
    until_metric(member, "baton_history_memory_bytes", |bytes| {
        bytes < 20_000.0
    })
    .await;
}

#[tokio::test]
async fn live_keys_that_fill_the_memory_stop_puts_but_not_locks() {
    let cluster = start(&["--memory-limit-bytes=20000"]).await;
    let client = cluster.members[0].client();
    for number in 0..54 {
        client.put(format!("k/{number}"), "").await.expect("a put");
    }
    let refused = client.kv().put(leased_put("more", "", 0)).await;
    assert_eq!(refused.expect_err("a bulk write").message(), NO_SPACE);
    let lease = grant(&client, 600).await;
    acquire(&client, "lock", lease).await;
}

#[tokio::test]
async fn keys_that_pass_for_locks_cannot_exhaust_the_memory() {
    let cluster = start(&["--memory-limit-bytes=30000"]).await;
    let client = cluster.members[0].client();
    let lease = grant(&client, 600).await;
    // Each key is in memory three times.
    for number in 0..10 {
        let put = leased_put(format!("{number:01000}/{lease:x}"), "", lease);
        if let Err(refusal) = client.kv().put(put).await {
            return assert_eq!(refusal.message(), NO_SPACE);
        }
    }
    panic!("all keys were accepted");
}

#[tokio::test]
async fn rate_limiters_leave_most_of_the_reserve_to_locks() {
    let cluster = start(&[]).await;
    let member = &cluster.members[0];
    for user in 0.. {
        let limiter = format!("{user:04000}");
        let request = json!({"limiter": limiter, "limit": 1, "period_ms": 3_600_000});
        let page = post(member, "/v1/rate/acquire", "", &request.to_string()).await;
        if !page.body.contains("acquired") {
            assert!(page.body.contains(NO_SPACE), "{}", page.body);
            break;
        }
    }
    let lease = grant(&member.client(), 600).await;
    acquire(&member.client(), "lock", lease).await;
}

#[tokio::test]
async fn locks_use_a_bounded_reserve_while_puts_are_refused() {
    let cluster = start(&[KEEP_ALL]).await;
    let (member, client) = (&cluster.members[0], cluster.members[0].client());
    while overwrite(&client).await.is_ok() {}
    assert!(has_alarm(&client).await);
    until_logged(member, "this cluster keeps all history").await;

    let lease = grant(&client, 600).await;
    let held = acquire(&client, "lock", lease).await.into_inner();
    unlock(&client, &held.key).await;
    let entry = |bytes| leased_put(format!("lock/{lease:x}"), vec![b'x'; bytes], lease);
    for refused in [leased_put("small", "", 0), entry(5000)] {
        let error = client.kv().put(refused).await.expect_err("a bulk write");
        assert_eq!(error.message(), NO_SPACE);
    }
    while client.kv().put(entry(4000)).await.is_ok() {}
    let used = client.status().await.expect("a status").db_size_in_use;
    assert!((QUOTA..QUOTA * 3 / 2).contains(&used), "{used} bytes");
    assert_eq!(value(&metrics(member).await, COMPACTIONS), 0.0);
}

#[tokio::test]
async fn a_full_queue_can_be_drained() {
    let cluster = start(&[KEEP_ALL]).await;
    let member = &cluster.members[0];
    let job = json!({"queue": "q", "jobs": [{"text": "x".repeat(10_000), "group": "g"}]});
    let mut pushed = 0;
    while queue(member, "push-all", job.clone()).await["code"].is_null() {
        pushed += 1;
    }
    assert!(pushed > 10 && has_alarm(&member.client()).await);
    for _ in 0..pushed {
        let taken = queue(member, "take", json!({"queue": "q"})).await;
        assert!(taken["jobs"].is_array(), "{taken}");
        let jobs = json!({"queue": "q", "jobs": taken["jobs"]});
        let done = queue(member, "acknowledge-all", jobs).await;
        assert!(done["code"].is_null(), "{done}");
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn an_alarm_that_an_operator_raised_stays() {
    let cluster = start(&[]).await;
    let (member, client) = (&cluster.members[0], cluster.members[0].client());
    // The background jobs have started once this is set, so they cannot take the alarm for one from before the start.
    until_metric(member, "baton_history_memory_limit_bytes", |bytes| {
        bytes > 0.0
    })
    .await;
    let alarm = pb::AlarmRequest {
        action: pb::alarm_request::AlarmAction::Activate.into(),
        member_id: id_of(&client).await,
        alarm: pb::AlarmType::Nospace.into(),
    };
    client.maintenance().alarm(alarm).await.expect("an alarm");
    tokio::time::sleep(std::time::Duration::from_millis(4500)).await;
    assert!(has_alarm(&client).await);
}

/// Fills the store behind one job, and returns the acknowledgement of that job with two follow-ups.
async fn claim_in_a_full_store(member: &Member, payload: String) -> Value {
    queue(member, "push", json!({"queue": "q", "text": payload})).await;
    while overwrite(&member.client()).await.is_ok() {}
    let taken = queue(member, "take", json!({"queue": "q"})).await;
    let mut done = crate::jobs_next::claim(&taken, 0);
    done["queue"] = "q".into();
    done["follow_ups"] = json!([{"job": {}}, {"job": {}}]);
    done
}

#[tokio::test]
async fn an_acknowledgement_that_frees_space_commits_in_a_full_store() {
    let cluster = start(&[KEEP_ALL]).await;
    let member = &cluster.members[0];
    let done = claim_in_a_full_store(member, "x".repeat(20_000)).await;
    assert_eq!(queue(member, "acknowledge", done).await, json!({}));
}

#[tokio::test]
async fn a_job_can_pass_its_payload_on_in_a_full_store() {
    let cluster = start(&[KEEP_ALL]).await;
    let (member, payload) = (&cluster.members[0], "x".repeat(20_000));
    let mut done = claim_in_a_full_store(member, payload.clone()).await;
    done["follow_ups"] = json!([{"job": {"text": payload}}]);
    assert_eq!(queue(member, "acknowledge", done).await, json!({}));
}

#[tokio::test]
async fn an_acknowledgement_that_a_full_store_refuses_costs_no_attempt() {
    let cluster = start(&[KEEP_ALL]).await;
    let member = &cluster.members[0];
    let done = claim_in_a_full_store(member, String::new()).await;
    let job = json!({"queue": "q", "id": done["id"]});
    let refusal = queue(member, "acknowledge", done).await;
    assert!(refusal.to_string().contains(NO_SPACE), "{refusal}");
    let info = queue(member, "job", job).await;
    assert_eq!(info["state"], "DELAYED");
    assert_eq!(info["job"]["attempt"], Value::Null);
}

#[tokio::test]
async fn a_caller_without_permission_cannot_make_a_full_store_postpone_a_job() {
    let cluster = start(&[KEEP_ALL, "--bcrypt-cost=4"]).await;
    let (member, channel) = (&cluster.members[0], cluster.members[0].client().channel());
    let done = claim_in_a_full_store(member, String::new()).await;
    enable_auth(&channel).await;
    let call_as = async |user: &str, path: &str, request: Value| {
        let header = format!("Authorization: {}\r\n", authenticate(&channel, user).await);
        post(member, path, &header, &request.to_string()).await
    };
    let job = json!({"queue": "q", "id": done["id"]});
    let refusal = call_as("both", "/v1/queue/acknowledge", done).await;
    assert_eq!(refusal.status, 403, "{refusal:?}");
    let info = call_as("root", "/v1/queue/job", job).await;
    assert!(info.body.contains("CLAIMED"), "{info:?}");
}
