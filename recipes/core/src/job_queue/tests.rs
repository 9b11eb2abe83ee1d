//! Tests that pin the job queue's stored format.

use baton_proto::etcdserverpb::RequestOp;
use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::mvccpb::KeyValue;
use baton_proto::v1 as pb;

use super::*;

const ID: &str = "00007/x-1";

fn keys() -> Keys {
    Keys::new("mail").unwrap()
}

fn job(priority: u32, delay_ms: u64, group: &str, key: &str) -> NewJob {
    let job = pb::NewJob {
        content: Some(pb::new_job::Content::Text("hi".to_owned())),
        priority: Some(priority),
        delay_ms,
        group: group.to_owned(),
        key: key.to_owned(),
        ..pb::NewJob::default()
    };
    NewJob::from_proto(job, 1000).unwrap()
}

/// Lists the writes of the success branches as `key=value` and `-key`, relative to the queue's root.
fn writes(ops: &[RequestOp]) -> Vec<String> {
    let text =
        |bytes: &[u8]| String::from_utf8_lossy(bytes).replace("baton.recipes/queue/mail/", "");
    let each = ops.iter().map(|op| match op.request.as_ref().unwrap() {
        Request::RequestPut(put) => vec![format!("{}={}", text(&put.key), text(&put.value))],
        Request::RequestDeleteRange(delete) => vec![format!("-{}", text(&delete.key))],
        Request::RequestTxn(txn) => writes(&txn.success),
        _ => Vec::new(),
    });
    each.flatten().collect()
}

#[test]
fn push_writes_the_released_format() {
    let push = |job: NewJob| writes(&[job.push(&keys(), ID, false)]).join(" ");
    assert_eq!(push(job(7, 0, "", "")), "job/00007/x-1=hi");
    assert_eq!(
        push(job(7, 5, "", "k")),
        r#"body/00007/x-1=hi later/00000000001005-00007-x-1={"key":"k"} dedup/k=00007/x-1"#
    );
    assert_eq!(
        push(job(7, 0, "g", "")),
        r#"body/00007/x-1=hi group/g/00007-x-1={"group":"g"} item/00007/x-1={"group":"g"}"#
    );
}

#[test]
fn dead_lettering_frees_the_dedup_key_and_unblocks_the_group() {
    let keys = keys();
    let attempt = KeyValue {
        version: 2,
        mod_revision: 9,
        ..KeyValue::default()
    };
    let metadata = job(7, 0, "g", "k").metadata;
    let held = HeldJob::new(ID.to_owned(), 9, None, metadata, Some(&attempt));
    let mut dead = Finish::new(held.clone(), held.dead_letter("no", 5), Vec::new());
    let members = [ID, "00007/y"].map(|id| KeyValue {
        key: keys.member("g", id),
        value: "{}".into(),
        ..KeyValue::default()
    });
    dead.set_successor(&keys, &members, 9);
    let expected = [
        "-claim/00007/x-1",
        "-attempt/00007/x-1",
        "-item/00007/x-1",
        r#"dead/00007/x-1={"failures":2,"error":"no","group":"g","key":"k","died":5}"#,
        "-dedup/k",
        "-group/g/00007-x-1",
        "item/00007/y={}",
    ];
    let txn = finish(&keys, &[dead]);
    assert_eq!(writes(&txn.success), expected);
}

#[test]
fn unknown_metadata_fields_are_ignored() {
    let metadata = JobMetadata::decode(br#"{"failures":3,"colour":"red"}"#);
    assert_eq!(metadata.failures, 3);
}

#[test]
fn only_well_formed_keys_of_this_queue_parse() {
    let keys = keys();
    assert_eq!(keys.id(Dir::Job, &keys.key(Dir::Job, ID)), Some(ID));
    assert_eq!(keys.parse_later(&keys.later(5, ID)), Some((5, ID.into())));
    for id in ["hello", "7/x", "+0007/x", "00007/", "00007/x/y"] {
        assert_eq!(keys.id(Dir::Job, &keys.key(Dir::Job, id)), None, "{id}");
    }
    let other = Keys::new("mails").unwrap();
    assert_eq!(keys.id(Dir::Job, &other.key(Dir::Job, ID)), None);
}

#[test]
fn the_wake_range_covers_entries_and_claims_but_not_the_wait_queue() {
    let (start, end) = keys().wake_range();
    let covers = |dir| (&start..&end).contains(&&keys().key(dir, ID));
    assert!(
        [Dir::Job, Dir::Item, Dir::Later, Dir::Claim]
            .into_iter()
            .all(covers)
    );
    assert!(![Dir::Line, Dir::Attempt, Dir::Body].into_iter().any(covers));
}

#[test]
fn only_timed_ids_have_an_enqueue_time() {
    let id = id::timed(7, 0x19b_5a3c_0e21, 255, Some(3));
    assert_eq!(id, "00007/19b5a3c0e21-0000000000ff-00003");
    assert_eq!(id::enqueued_ms(&id), Some(0x19b_5a3c_0e21));
    for older in [
        "00007/00000000000000ff",
        "00007/00000000000000ff-03",
        "00007/19b5a3c0e21-3",
        ID,
    ] {
        assert_eq!(id::enqueued_ms(older), None, "{older}");
    }
}

#[test]
fn a_policy_is_stored_as_json_and_an_invalid_one_counts_as_empty() {
    let policy = Policy {
        attempts: Some(3),
        capacity: Some(9),
        ..Policy::default()
    };
    assert_eq!(policy.encode(), r#"{"attempts":3,"capacity":9}"#);
    assert_eq!(
        Policy::decode(br#"{"attempts":3,"capacity":9,"colour":1}"#),
        policy
    );
    for invalid in ["", "{", r#"{"attempts":0}"#, r#"{"attempts":"3"}"#] {
        assert_eq!(Policy::decode(invalid.as_bytes()), Policy::default());
    }
}

#[test]
fn only_a_policy_of_an_earlier_release_keeps_the_earlier_maximum_backoff() {
    let earlier = Policy::decode(br#"{"attempts":100}"#);
    assert_eq!(earlier.backoff_max_ms, Some(600_000));
    let current = Policy {
        backoff_max_ms: None,
        ..earlier
    };
    assert_eq!(Policy::decode(&current.encode()), current);
}

#[test]
fn the_earlier_maximum_backoff_gives_way_to_a_longer_first_backoff() {
    let slower = Policy {
        backoff_ms: Some(3_600_000),
        ..Policy::default()
    };
    let updated = Policy::decode(br#"{"attempts":100}"#).updated(slower, &[], false);
    assert_eq!(updated.unwrap().backoff_max_ms, Some(3_600_000));
}

#[test]
fn an_update_keeps_unmentioned_fields_and_validates_the_result() {
    let stored = Policy::decode(br#"{"attempts":3,"capacity":9,"backoff_max_ms":50}"#);
    let change = |json: &str| serde_json::from_str::<Policy>(json).unwrap();
    let updated = stored.updated(change(r#"{"attempts":4}"#), &["capacity".into()], false);
    assert_eq!(updated, Ok(change(r#"{"attempts":4,"backoff_max_ms":50}"#)));
    let slower = change(r#"{"backoff_ms":60}"#);
    assert_eq!(
        stored.updated(slower, &[], false),
        Err(InvalidPolicy::BackoffAboveMax(60, 50))
    );
    assert_eq!(stored.updated(slower, &[], true), Ok(slower));
    let unknown = stored.updated(slower, &["tries".into()], false);
    assert_eq!(unknown, Err(InvalidPolicy::UnknownField("tries".into())));
}

#[test]
fn jitter_spans_its_percentage_in_both_directions() {
    for (percent, range) in [(0, (4096, 4096)), (25, (3072, 5116)), (100, (0, 8188))] {
        let policy = Policy {
            backoff_ms: Some(1024),
            jitter_percent: Some(percent),
            ..Policy::default()
        };
        let delays: Vec<_> = (0..2048).map(|random| policy.retry_ms(3, random)).collect();
        assert_eq!(
            (*delays.iter().min().unwrap(), *delays.iter().max().unwrap()),
            range
        );
    }
}
