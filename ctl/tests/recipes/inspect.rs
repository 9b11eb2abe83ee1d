//! `batonctl status`, `list` and `describe`.

use crate::support::Server;
use crate::support::background::Background;

#[tokio::test]
async fn status_exits_with_69_while_there_is_a_problem() {
    let server = Server::start().await;
    server.ctl("queue push mails job").await;
    let troubled = server.ctl("status --backlog=0").await;
    assert_eq!(troubled.code, Some(69), "{troubled}");
    let problem = "queue \"mails\" has 1 available job and no workers";
    assert!(troubled.out.contains(problem), "{troubled}");
    assert!(troubled.out.contains("Start a worker"), "{troubled}");
    server.ctl("queue pop mails").await;
    let healthy = server.ctl("status --backlog=0").await;
    assert_eq!(healthy.code, Some(0), "{healthy}");
}

#[tokio::test]
async fn a_held_lock_is_listed_and_described_with_its_session() {
    let server = Server::start().await;
    let mut holder = Background::start(&server.address, &["lock", "deploy"]);
    let key = holder.line().await;
    let session = key.trim().trim_start_matches("deploy/");
    for (line, expected) in [
        ("list locks", "renewing"),
        ("list locks -w json", r#""name":"deploy""#),
        ("list sessions", "lock deploy"),
        ("describe lock deploy", session),
        (&format!("describe session {session}"), "lock deploy"),
    ] {
        let output = server.ctl(line).await;
        assert!(output.out.contains(expected), "{line}: {output}");
    }
}

#[tokio::test]
async fn commands_accept_a_decimal_session_id() {
    let server = Server::start().await;
    let client = baton_client::Client::new([&server.address]).expect("a client");
    let ttl = std::time::Duration::from_secs(600);
    for id in [i64::MAX, 1234] {
        client.grant(ttl, id).await.expect("a lease");
    }
    for line in [
        "describe session 1234",
        "describe session MAX",
        "put k v --lease=MAX",
        "lease keep-alive --once MAX",
        "lease revoke MAX",
    ] {
        let output = server
            .ctl(&line.replace("MAX", &i64::MAX.to_string()))
            .await;
        assert_eq!(output.code, Some(0), "{line}: {output}");
    }
}

#[tokio::test]
async fn every_kind_of_recipe_is_listed_and_described() {
    let server = Server::start().await;
    let mut leader = Background::start(&server.address, &["elect", "my-election", "host"]);
    leader.line().await;
    for line in [
        "semaphore limit my-semaphore 3",
        "shard set my-shards --count=2",
        "queue push my-queue job",
        "schedule set my-queue my-cron --cron=@yearly",
        "once my-once -- true",
        "rate my-rate --limit=1 --per=1h",
        "latch arrive my-latch a --count=3",
        "counter add my-counter 7",
        "put my-config/workers 8",
    ] {
        server.ok(line).await;
    }
    for (kind, plural, detail) in [
        ("election", "elections", "holds"),
        ("semaphore", "semaphores", "No holders"),
        ("shards", "shard-groups", "2 shards"),
        ("queue", "queues", "1"),
        ("cron", "schedules", "@yearly"),
        ("once", "tasks", "is done"),
        ("rate", "rate-limiters", "refilled at"),
        ("latch", "latches", "2 more"),
        ("counter", "counters", "7"),
        ("config", "configs", "workers"),
    ] {
        let name = format!("my-{kind}");
        let listed = server.ok(&format!("list {plural}")).await;
        assert!(listed.out.contains(&name), "{kind}: {listed}");
        assert_eq!(listed.out.lines().count(), 2, "{kind}: {listed}");
        let filtered = server.ok(&format!("list {kind} other")).await;
        assert!(!filtered.out.contains(&name), "{kind}: {filtered}");
        let described = server.ok(&format!("describe {kind} {name}")).await;
        assert!(described.out.contains(detail), "{kind}: {described}");
    }
}

#[tokio::test]
async fn a_verb_in_place_of_a_name_is_acquired_with_a_suggestion() {
    let server = Server::start().await;
    for (arguments, meant) in [
        (&["semaphore", "list"][..], "list semaphores"),
        (&["lock", "status"], "list locks"),
        (&["elect", "show", "main"], "describe election main"),
    ] {
        let mut holder = Background::start(&server.address, arguments);
        holder.wait_for_stderr(&format!("`batonctl {meant}`")).await;
        assert!(holder.line().await.contains(&format!("{}/", arguments[1])));
    }
    for (line, meant) in [("once ls", "list tasks"), ("rate ls", "list rate-limiters")] {
        let refused = server.ctl(line).await;
        assert!(refused.err.contains(meant), "{refused}");
    }
}

#[tokio::test]
async fn only_a_semaphore_without_holders_is_deleted() {
    let server = Server::start().await;
    let mut holder = Background::start(&server.address, &["semaphore", "delete"]);
    holder.line().await;
    let refused = server.ctl("semaphore --delete delete").await;
    assert!(refused.err.contains("has holders or waiters"), "{refused}");
    holder.signal(rustix::process::Signal::TERM);
    holder.wait().await;
    server.ok("semaphore --delete delete").await;
    assert_eq!(server.ok("list semaphores").await.out, "No semaphores\n");
}

#[tokio::test]
async fn bidirectional_controls_in_names_and_labels_are_escaped() {
    let server = Server::start().await;
    let arguments = ["lock", "a\u{202e}b", "--label=c\u{2066}d"];
    let mut holder = Background::start(&server.address, &arguments);
    let key = holder.line().await;
    let (_, session) = key.trim().rsplit_once('/').expect("a lock key");
    for (line, expected) in [
        ("list locks", r"a\u{202e}b"),
        ("list sessions", r"c\u{2066}d"),
        ("describe lock a\u{202e}b", r"c\u{2066}d"),
        (&format!("describe session {session}"), r"a\u{202e}b"),
    ] {
        let output = server.ok(line).await;
        assert!(output.out.contains(expected), "{line}: {output}");
        let is_raw = output.out.contains(['\u{202e}', '\u{2066}']);
        assert!(!is_raw, "{line}: {output}");
    }
}

#[tokio::test]
async fn a_cron_job_that_fails_is_a_problem_until_it_is_deleted() {
    let server = Server::start().await;
    let arguments = [
        "run",
        "--singleton",
        "--name=report",
        "--cron=* * * * * *",
        "--",
        "false",
    ];
    let job = Background::start(&server.address, &arguments);
    while !server
        .ctl("status")
        .await
        .out
        .contains("cron job \"report\" failed in its last")
    {
        baton_test_cluster::process::poll_again().await;
    }
    job.signal(rustix::process::Signal::TERM);
    job.wait().await;
    let client = baton_client::Client::new([&server.address]).unwrap();
    assert!(client.delete_schedule("", "report").await.unwrap());
    assert_eq!(server.ctl("status").await.code, Some(0));
}
