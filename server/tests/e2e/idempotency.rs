//! Retried `baton.v1` calls with the same request ID take effect once.

use baton_test_cluster::process::Member;
use serde_json::{Value, json};

use crate::support::Site;
use crate::support::http::post;

/// A call with this name.
pub async fn named(member: &Member, path: &str, name: &str, body: &Value) -> (u16, Value) {
    let header = format!("Grpc-Metadata-Baton-Request-Id: {name}\r\n");
    let page = post(member, path, &header, &body.to_string()).await;
    let answer = serde_json::from_str(&page.body);
    let mut answer: Value = answer.unwrap_or_else(|_| panic!("{page:?}"));
    // It runs down.
    answer["safe_ms"].take();
    (page.status, answer)
}

/// Makes a call once, and then sends it again to each member: it has the same answer, and so does a later one.
struct Sent {
    path: &'static str,
    body: Value,
    answer: Value,
}

impl Sent {
    async fn of(site: &Site, path: &'static str, body: Value) -> Self {
        let (status, answer) = named(&site.cluster.members[0], path, path, &body).await;
        assert_eq!(status, 200, "{path}: {answer}");
        let sent = Self { path, body, answer };
        sent.again(site).await;
        sent
    }

    async fn again(&self, site: &Site) {
        let Self { path, body, answer } = self;
        for member in site.cluster.members.iter().rev() {
            let again = named(member, path, path, body).await;
            assert_eq!(again, (200, answer.clone()), "{path}");
        }
    }
}

pub async fn ask(site: &Site, path: &str, body: Value) -> Value {
    let page = post(&site.cluster.members[0], path, "", &body.to_string()).await;
    assert_eq!(page.status, 200, "{page:?}");
    serde_json::from_str(&page.body).expect("JSON")
}

#[tokio::test]
async fn a_worker_whose_answers_are_lost_does_each_job_once() {
    let site = Site::of(3).await;
    let queue = "mails";
    let push = json!({"queue": queue, "text": "welcome"});
    let pushed = Sent::of(&site, "/v1/queue/push", push).await;
    let take = json!({"queue": queue, "most": 3, "attempts": 5});
    let taken = Sent::of(&site, "/v1/queue/take", take).await.answer;
    let job = &taken["jobs"][0];
    assert_eq!(job["id"], pushed.answer["id"]);
    let results = json!([{"key": "sent", "text": "yes"}]);
    let done = json!({
        "queue": queue, "id": job["id"], "fencing_token": job["fencing_token"], "results": results,
    });
    let acknowledged = Sent::of(&site, "/v1/queue/acknowledge", done).await;
    pushed.again(&site).await;
    let stats = ask(&site, "/v1/queue/stats", json!({"queue": queue})).await;
    assert_eq!(stats, json!({}), "there is no second job");

    let other = json!({"queue": queue, "text": "another"});
    let (status, refused) = named(&site.cluster.members[1], pushed.path, pushed.path, &other).await;
    let text = refused["message"].as_str().expect("a message");
    assert!(status == 400 && text.contains("baton-request-id"), "{text}");
    // It did not take effect, so it may be sent with another name.
    let (status, _) = named(&site.cluster.members[1], pushed.path, "other", &other).await;
    assert_eq!(status, 200);
    acknowledged.again(&site).await;
}

#[tokio::test]
async fn many_jobs_are_pushed_and_ended_once() {
    let site = Site::of(3).await;
    // More than one transaction has, and two of them are the same job.
    let mut jobs: Vec<Value> = (0..70)
        .map(|job| json!({"text": job.to_string(), "group": (job % 7).to_string()}))
        .collect();
    jobs[5] = json!({"text": "unique", "key": "a"});
    jobs[65] = jobs[5].clone();
    let push = json!({"queue": "q", "jobs": jobs, "capacity": 70});
    let pushed = Sent::of(&site, "/v1/queue/push-all", push).await;
    assert_eq!(pushed.answer["jobs"][65]["existed"], true);
    let take = json!({"queue": "q", "most": 3});
    let taken = Sent::of(&site, "/v1/queue/take", take).await.answer;
    let of = |at: usize, more: Value| {
        let job = &taken["jobs"][at];
        let mut body =
            json!({"queue": "q", "id": job["id"], "fencing_token": job["fencing_token"]});
        body.as_object_mut()
            .expect("an object")
            .extend(more.as_object().expect("an object").clone());
        body
    };
    let failed = Sent::of(
        &site,
        "/v1/queue/fail",
        of(0, json!({"reason": "no route"})),
    )
    .await;
    assert!(failed.answer["retry_ms"].is_string());
    Sent::of(&site, "/v1/queue/return", of(1, json!({}))).await;
    let lost = json!({"id": "01000/gone", "fencing_token": 3});
    let done = json!({"queue": "q", "jobs": [lost, of(2, json!({}))]});
    let done = Sent::of(&site, "/v1/queue/acknowledge-all", done).await;
    assert_eq!(done.answer["lost"], json!(["01000/gone"]));

    let taken = ask(&site, "/v1/queue/take", json!({"queue": "q", "most": 2})).await;
    let mut ids = Vec::new();
    for job in taken["jobs"].as_array().expect("jobs") {
        let dead = json!({"queue": "q", "id": job["id"], "fencing_token": job["fencing_token"], "attempts": 1});
        assert_eq!(ask(&site, "/v1/queue/fail", dead).await["dead"], true);
        ids.push(job["id"].clone());
    }
    let revive = json!({"queue": "q", "ids": ids});
    let revived = Sent::of(&site, "/v1/queue/revive", revive).await;
    assert_eq!(revived.answer["revived"], 2);
    let stats = ask(&site, "/v1/queue/stats", json!({"queue": "q"})).await;
    let count = ["free", "behind", "delayed"].map(|kind| {
        let count = stats[kind].as_str().unwrap_or("0");
        count.parse::<u32>().expect("a number")
    });
    assert_eq!(count.iter().sum::<u32>(), 68, "{stats}");
}

#[tokio::test]
async fn a_job_that_found_no_room_stays_out_when_there_is_some() {
    let site = Site::of(3).await;
    let push = json!({"queue": "q", "text": "a", "capacity": 1});
    let pushed = ask(&site, "/v1/queue/push", push.clone()).await;
    let (path, name) = ("/v1/queue/push", "late");
    let refused = named(&site.cluster.members[0], path, name, &push).await;
    assert_eq!(refused.0, 429, "{refused:?}");
    let taken = ask(&site, "/v1/queue/take", json!({"queue": "q"})).await;
    let token = &taken["jobs"][0]["fencing_token"];
    let done = json!({"queue": "q", "id": pushed["id"], "fencing_token": token});
    ask(&site, "/v1/queue/acknowledge", done).await;
    for member in &site.cluster.members {
        assert_eq!(named(member, path, name, &push).await, refused);
    }
    let stats = ask(&site, "/v1/queue/stats", json!({"queue": "q"})).await;
    assert_eq!(stats, json!({}));
    ask(&site, path, push).await;
}

#[tokio::test]
async fn other_calls_take_effect_once() {
    let site = Site::of(3).await;
    let count = json!({"counter": "invoices", "add": 1});
    Sent::of(&site, "/v1/counter", count).await;
    let counted = ask(&site, "/v1/counter", json!({"counter": "invoices"})).await;
    assert_eq!(counted["value"], "1");

    let arrive = json!({"latch": "migrated", "count": 3});
    let arrived = Sent::of(&site, "/v1/latch/arrive", arrive.clone()).await;
    assert_eq!(arrived.answer["missing"], 2);
    assert_eq!(ask(&site, "/v1/latch/arrive", arrive).await["missing"], 1);
    arrived.again(&site).await;

    // What was undone since stays undone.
    let barrier = json!({"barrier": "release"});
    let closed = Sent::of(&site, "/v1/barrier/close", barrier.clone()).await;
    Sent::of(&site, "/v1/barrier/open", barrier.clone()).await;
    closed.again(&site).await;
    let open = ask(&site, "/v1/barrier/wait", barrier).await;
    assert_eq!(open["result"]["open"], true);
    let guard = json!({"prefix": "state/", "lock": "locks/state"});
    let guarded = Sent::of(&site, "/v1/guard/add", guard).await;
    Sent::of(&site, "/v1/guard/remove", json!({"prefix": "state/"})).await;
    guarded.again(&site).await;
    assert_eq!(ask(&site, "/v1/guard/list", json!({})).await, json!({}));
}
