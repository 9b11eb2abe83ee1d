//! Tables of released behaviour: the names that each interface accepts, and the keys that the recipes store.

use std::time::Duration;

use baton_client::Get;

use super::job_queue::job;
use crate::conformance::driver::{Call::*, Ending, Error, NewJob, Resource, Resource::*, text};
use crate::conformance::harness::Test;

/// Returns the letter of a driver in the tables below.
fn letter(t: &Test) -> char {
    match t.driver {
        "rust" | "rust_etcd" => 'R',
        "grpc" => 'G',
        "cli" => 'C',
        "session" | "shared_session" => 'S',
        "lock_service" => 'L',
        "lock_service_etcd" => 'E',
        other => panic!("the tables have no letter for {other}"),
    }
}

/// The interfaces that reject the name of a lock or an election, and those that cannot express it. `*` is an ordinary name.
#[rustfmt::skip]
const REJECTED_LOCKS: &[(&str, [&str; 3])] = &[
    //                              lock     election inexpressible
    ("",                           ["RGCS",  "RGCS",  "-"]),
    ("* é\t",                      ["-",     "-",     "-"]),
    ("*/",                         ["RGCS",  "RGCS",  "-"]),
    ("*//a",                       ["-",     "-",     "-"]),
    ("*\r",                        ["C",     "C",     "-"]),
    ("*\0",                        ["R",     "R",     "C"]),
    // Not UTF-8: see `name_bytes`.
    ("*\u{fffd}",                  ["C",     "C",     "RGS"]),
    ("/*/+readers",                ["S",     "S",     "-"]),
    ("*/+readers/1",               ["S",     "S",     "-"]),
    ("*/+writers/1",               ["S",     "S",     "-"]),
    ("*/+writersblock",            ["-",     "-",     "-"]),
    ("baton.recipes/*",            ["RGCSL", "RGCSL", "-"]),
    ("baton.recipes*",             ["-",     "-",     "-"]),
    // The lock of a run-once task.
    ("baton.recipes/once/*/line",  ["RC",    "RGCSL", "-"]),
];

/// Like [`REJECTED_LOCKS`], for the other recipes.
#[rustfmt::skip]
const REJECTED: &[(&str, &str)] = &[
    //                   semaphore service group queue counter latch barrier
    ("",                "RGCS      RGCS    RGCS  RGCS  RGCS    RGCS  RGCS"),
    ("* é\t",           "-         -       -     -     -       -     -"),
    ("/*/+readers",     "RGCS      -       -     RGCS  RGCS    RGCS  -"),
    ("*/",              "RGCS      RGCS    RGCS  RGCS  RGCS    RGCS  -"),
    ("*\0",             "-         -       -     -     -       -     -"),
    ("baton.recipes/*", "RGCS      RGCS    RGCS  RGCS  RGCS    RGCS  RGCS"),
];

/// The stored keys and values, each after the interfaces that write it. `#` is an ID or a timestamp.
const LAYOUT: &str = r#"
RGCS *-barrier =
RGCS *-election/# (leased) = leader
RGCS *-group/ann (leased) = busy
RGCS *-lock/# (leased) =
RGC- *-lock/+readers/0/# (leased) =
---S *-lock/+readers/1/# (leased) =
-G-S *-service/a:1 (leased) = {"Addr":"a:1","Metadata":{"zone":"x"},"Op":0,"Weight":1}
R-C- *-service/a:1 (leased) = {"Op":0,"Addr":"a:1","Metadata":{"zone":"x"},"Weight":1}
RGCS baton.recipes/candidates/*-election/00007/# (leased) = next
RGCS baton.recipes/counter/* = 5
---S baton.recipes/lanes/#/registrations/*-group/ann (leased) =
---S baton.recipes/lanes/#/registrations/*-service/a:1 (leased) =
RGCS baton.recipes/latch/*/arrived/ann =
RGCS baton.recipes/latch/*/count = 2
RGCS baton.recipes/queue/*-idle/line/# (leased) =
RGCS baton.recipes/queue/*/attempt/00002/# = worker
RGCS baton.recipes/queue/*/body/00001/# = dead
RGCS baton.recipes/queue/*/body/00002/# = claimed
RGCS baton.recipes/queue/*/body/00003/# = delayed
RGCS baton.recipes/queue/*/claim/00002/# (leased) = worker
RGCS baton.recipes/queue/*/dead/00001/# = {"failures":1,"error":"the command ended with exit code 1","died":#}
RGCS baton.recipes/queue/*/dedup/k = 00002/#
RGCS baton.recipes/queue/*/group/g/00002-# = {"group":"g","key":"k"}
RGCS baton.recipes/queue/*/item/00002/# = {"group":"g","key":"k"}
RGCS baton.recipes/queue/*/job/00004/# = plain
RGCS baton.recipes/queue/*/later/#-00003-# = {}
RGCS baton.recipes/semaphore/*/limit = 3
R-C- baton.recipes/semaphore/*/line/0/2/# (leased) =
-G-- baton.recipes/semaphore/*/line/s0/2/# (leased) =
---S baton.recipes/semaphore/*/line/s1/2/# (leased) =
--C- baton.recipes/semaphore/*/slots/TOKEN (leased) = 0 1
"#;

/// Acquires and releases a resource. Checks that its key is under the unchanged name, and that it excludes a second client.
async fn hold_exclusively(t: &Test, resource: &Resource) -> Result<(), Error> {
    let holder = t.start(resource.clone(), None).outcome().await?;
    assert_eq!(holder.grant.key.rsplit_once('/').unwrap().0, t.name);
    let second = t.start(resource.clone(), Some(Duration::from_millis(20)));
    assert_eq!(
        second.outcome().await.err(),
        Some(Error::NotAcquired),
        "{:?}",
        t.name
    );
    holder.end(Ending::Done).await.map(drop)
}

/// Replaces each run of ten or more hexadecimal digits with `#`.
pub fn mask_ids(line: &str) -> String {
    let words = line.split_inclusive(|c: char| !c.is_ascii_hexdigit());
    let masked = words.map(
        |word| match word.trim_start_matches(|c: char| c.is_ascii_hexdigit()) {
            rest if word.len() - rest.len() >= 10 => format!("#{rest}"),
            _ => word.into(),
        },
    );
    // The name in a job ID is opaque: a time, a random number, and possibly the position in a
    // batch and the hash of a key.
    let masked: String = masked.collect();
    let masked = masked.replace("#-#-00000", "#").replace("#-#", "#");
    masked.replace("#.k#", "#")
}

scenarios! {
    // The interfaces differ, so they are not mixed.
    all - mixed_rust_first - mixed_grpc_first + shared_session;

    async fn lock_and_election_names_are_accepted_and_rejected_as_released(t: Test) {
        let mut differences = Vec::new();
        for (name, [lock, election, _]) in REJECTED_LOCKS.iter().filter(|it| !it.1[2].contains(letter(&t))) {
            for (resource, rejecting) in [(Lock, lock), (Leadership("a", None), election)] {
                let error = hold_exclusively(&t.named(name), &resource).await.err();
                if error != rejecting.contains(letter(&t)).then_some(Error::Invalid) {
                    differences.push((name, resource, error));
                }
            }
        }
        assert!(differences.is_empty(), "{differences:?}");
    }
}

scenarios! {
    // etcd's services have only locks and elections.
    all - mixed_rust_first - mixed_grpc_first - lock_service - lock_service_etcd;

    async fn other_names_are_accepted_and_rejected_as_released(t: Test) {
        let interface = letter(&t);
        // A command-line argument cannot contain NUL.
        for (name, row) in REJECTED.iter().filter(|it| interface != 'C' || !it.0.contains('\0')) {
            let t = t.named(name);
            let mut errors = Vec::new();
            for resource in [Permits(1, 1), Instance("a:1", "x"), Member("a", "b")] {
                errors.push(match t.start(resource, None).outcome().await {
                    Ok(holder) => holder.end(Ending::Done).await.err(),
                    Err(error) => Some(error),
                });
            }
            for call in [Push(job("a")), Add(1), Arrive("a", 1), OpenBarrier] {
                errors.push(t.try_call(call).await.err());
            }
            let expected = row.split_whitespace().map(|cell| cell.contains(interface).then_some(Error::Invalid));
            assert_eq!(errors, expected.collect::<Vec<_>>(), "{name:?}");
        }
    }

    async fn recipes_store_the_released_key_layout(t: Test) {
        let permits = t.acquire(Permits(2, 3)).await;
        let _holders = [
            t.named("*-lock").acquire(Lock).await,
            t.named("*-lock").enqueue(SharedLock).await,
            t.named("*-election").acquire(Leadership("leader", None)).await,
            t.named("*-service").acquire(Instance("a:1", "x")).await,
            t.named("*-group").acquire(Member("ann", "busy")).await,
            t.named("*-idle").enqueue(Job).await,
        ];
        let _candidate = t.named("*-election").enqueue(Leadership("next", Some(7))).await;
        t.named("*-barrier").call(CloseBarrier).await;
        t.call(Add(5)).await;
        t.call(Arrive("ann", 2)).await;
        let push = |priority, job| t.call(Push(NewJob { priority: Some(priority), ..job }));
        push(1, job("dead")).await;
        t.acquire(RetriedJob(1, Duration::from_secs(1))).await.end(Ending::Fail(1)).await.unwrap();
        push(2, NewJob { group: Some("g"), key: Some("k"), ..job("claimed") }).await;
        let _worker = t.acquire(RetriedJob(2, Duration::from_secs(1))).await;
        push(3, NewJob { delay: Some(Duration::from_secs(3600)), ..job("delayed") }).await;
        push(4, job("plain")).await;
        t.until_keys("*-service/", 1).await;
        t.until_keys("*-group/", 1).await;

        let store = t.store.get(Get::prefix("")).await.unwrap().kvs;
        let lines = store.iter().filter(|kv| text(&kv.key).contains(&t.name)).map(|kv| {
            let leased = if kv.lease == 0 { "" } else { " (leased)" };
            let line = format!("{}{leased} = {}", text(&kv.key), text(&kv.value));
            let line = line.replace(&format!("slots/{}", permits.grant.token), "slots/TOKEN");
            // The value of an idle worker's key is informational: its label if it waits through the server, or else empty.
            let is_idle_worker = line.contains("-idle/line/");
            let line = line.strip_suffix("worker").filter(|_| is_idle_worker).unwrap_or(&line);
            // Earlier releases ignore `options`, the last field of a job's metadata.
            let line = line.split_once(r#","options":"#).map_or(line.to_owned(), |(fields, _)| format!("{fields}}}"));
            mask_ids(line.replace(&t.name, "*").trim_end())
        });
        let mut lines: Vec<_> = lines.collect();
        lines.sort();
        let expected = LAYOUT.lines().filter_map(|row| row.split_once(' '));
        let expected = expected.filter(|row| row.0.contains(letter(&t))).map(|row| row.1);
        assert_eq!(lines, expected.collect::<Vec<_>>());
    }
}
