//! Recipe commands and `make-mirror`: signals, child processes, exit codes and output.
//!
//! Behaviour that `batonctl` shares with other interfaces is tested in `conformance/`.

mod audit;
mod cron;
mod debug_bundle;
mod discovery;
mod environment;
mod input;
mod inspect;
mod lock_status;
mod missing;
mod monitoring;
mod nested;
mod output;
mod queue_work;
mod shard;
mod shared_with_rpcs;

use std::collections::BTreeSet;

use crate::support::background::Background;
use crate::support::partition;
use crate::support::{Server, Tool, WARNING_TTL};
use baton_recipes_core::wait_queue::keys::nested_wait;
use rustix::process::Signal;

/// The conformance suite covers what these commands do.
#[tokio::test]
async fn commands_print_their_results_and_exit_with_75_after_a_timeout() {
    let server = Server::start().await;
    for (line, code, printed) in [
        ("barrier close b", 0, "Barrier b closed\n"),
        ("barrier wait b --timeout=10ms", 75, ""),
        ("latch wait l --count=2 --timeout=10ms", 75, ""),
        (
            "latch arrive l a --count=2",
            0,
            "Latch l waits for 1 more\n",
        ),
        ("latch arrive l b --count=2", 0, "Latch l is open\n"),
        ("latch reset l", 0, "Latch l is reset\n"),
        (
            "latch status l --count=3 -w json",
            0,
            "{\"name\":\"l\",\"count\":3,\"missing\":3}\n",
        ),
        ("counter get c -w json", 0, "{\"name\":\"c\",\"value\":0}\n"),
        ("lock x --and=y --and=z -- echo held", 0, "held\n"),
        ("put e/1 leader", 0, "OK\n"),
        ("elect e late --priority=0 --timeout=10ms -- true", 75, ""),
    ] {
        let output = server.ctl(line).await;
        assert_eq!((output.code, &*output.out), (Some(code), printed), "{line}");
    }
}

#[tokio::test]
async fn queue_commands_read_jobs_from_standard_input_and_print_them() {
    let server = Server::start().await;
    for push in ["queue push q --lines", "queue push q"] {
        Tool::batonctl().run(&server.address, push, "a\nb").await;
    }
    server.ctl("queue pop q --attempts=1 -- false").await;
    assert!(server.ctl("queue list q").await.out.contains("1 dead"));
    assert_eq!(server.ctl("queue pop q").await.out, "b\n");
    assert_eq!(server.ctl("queue pop q").await.out, "a\nb\n");
    assert_eq!(server.ctl("queue revive q").await.out, "1 jobs are back\n");
}

#[tokio::test]
async fn lock_show_marks_readers_and_lock_list_hides_their_key_prefix() {
    let server = Server::start().await;
    let mut reader = Background::with_script(&server.address, "lock --read l", "echo; sleep 600");
    reader.line().await;
    assert!(server.ctl("lock show l").await.out.contains("reads"));
    assert!(!server.ctl("lock list").await.out.contains("+readers"));
}

#[tokio::test]
async fn a_semaphore_admits_commands_up_to_its_limit_in_distinct_slots() {
    let server = Server::start().await;
    let script = "echo $BATON_SEMAPHORE_SLOTS; sleep 600";
    let hold = ["semaphore", "s", "--limit=2", "--", "sh", "-c", script];
    let mut holders = [(); 2].map(|()| Background::start(&server.address, &hold));
    let mut slots = Vec::new();
    for holder in &mut holders {
        slots.push(holder.line().await);
    }
    slots.sort();
    assert_eq!(slots, ["0", "1"]);
    let full = server.ctl("semaphore s --try -- true").await;
    assert_eq!(full.code, Some(75), "{full}");
    assert!(full.err.contains("2 of 2 permits are held"), "{full}");
    server.ok("semaphore limit s 3").await;
    server.ok("semaphore s --try -- true").await;
    let shown = server.ctl("semaphore show s").await.out;
    assert!(shown.starts_with("2 of 3 permits are taken\n"), "{shown}");
}

#[tokio::test]
async fn a_service_instance_is_deregistered_before_its_command_gets_sigterm() {
    let server = Server::start().await;
    let list = async || server.ctl("service list s").await.out;
    assert_eq!(list().await, "No instances of \"s\"\n");
    // The SIGTERM handler lists the instances.
    let script =
        "trap 'exec \"$BATONCTL\" service list s' TERM; echo began; while :; do sleep 0.01; done";
    let register = "service register s a:1 --metadata=zone=x";
    let mut running = Background::with_script(&server.address, register, script);
    assert_eq!(running.line().await, "began");
    while !list().await.contains("a:1") {}
    let shown = list().await;
    assert!(
        shown.contains("ready") && shown.contains("zone=x"),
        "{shown}"
    );
    running.signal(Signal::TERM);
    assert_eq!(running.line().await, "No instances of \"s\"");
    running.exits_with(0).await;
}

#[tokio::test]
async fn a_background_mirror_exits_on_sigint_and_can_resume() {
    let server = Server::start().await;
    server.ctl("put from/a 1").await;
    let script = "trap '' INT; exec \"$BATONCTL\" make-mirror --prefix from/ --dest-prefix to/ \
         \"$BATONCTL_ENDPOINTS\"";
    let mirror = Background::start_program("sh", &server.address, &["-c", script]);
    while server.ctl("get to/a").await.out.is_empty() {}
    server.ctl("put from/b 1").await;
    while server.ctl("get to/b").await.out.is_empty() {}
    mirror.signal(Signal::INT);
    let stderr = mirror.exits_with(130).await;
    // A mirror that resumes at that revision sees the deletions that it missed.
    let next = stderr.split("--rev=").nth(1).expect("a revision");
    server.ctl("del from/a").await;
    let next = format!("--rev={}", next.trim());
    let flags = ["make-mirror", &next, "--prefix=from/", "--dest-prefix=to/"];
    let _mirror = Background::start(&server.address, &[&flags[..], &[&server.address]].concat());
    while !server.ctl("get to/a").await.out.is_empty() {}
}

/// Each value fits in a request, but two do not.
#[tokio::test]
async fn a_mirror_splits_a_copy_that_exceeds_the_request_size_limit() {
    let server = Server::start().await;
    let value = "x".repeat(900_000);
    for key in ["from/a", "from/b", "from/c"] {
        let line = format!("put {key}");
        let put = Tool::batonctl().run(&server.address, &line, &value).await;
        assert_eq!(put.code, Some(0), "{put}");
    }
    let flags = ["--prefix=from/", "--dest-prefix=to/", &server.address];
    let mirror = Background::start(&server.address, &[&["make-mirror"], &flags[..]].concat());
    while server.ctl("get to/ --prefix --keys-only").await.out != "to/a\n\nto/b\n\nto/c\n\n" {
        assert!(!mirror.stderr().contains("Error"), "{}", mirror.stderr());
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_visibility_timeout_sends_sigterm_and_then_sigkill() {
    let server = Server::start().await;
    server.ctl("queue push q job").await;
    let script = "trap 'echo asked' TERM; while :; do sleep 0.01; done";
    let pop = "queue pop q --ttl=1h --time-limit=6 --grace=3 --attempts=1";
    let mut worker = Background::with_script(&server.address, pop, script);
    assert_eq!(worker.line().await, "asked");
    // A `batonctl` that is running may kill the command before its supervisor does, without this message.
    worker.signal(Signal::STOP);
    let kill = "the time limit has expired: killing the command (SIGKILL)";
    worker.wait_for_stderr(kill).await;
    worker.signal(Signal::CONT);
    let stderr = worker.exits_with(76).await;
    assert!(!stderr.contains("lock"), "{stderr}");
    let dead = server.ctl("queue dead q").await.out;
    assert!(dead.contains("not done within 6s"), "{dead}");
}

#[tokio::test]
#[ignore = "slow"]
async fn the_warning_before_a_loss_names_the_kind_of_hold() {
    let server = Server::start().await;
    server.ctl("queue push q job").await;
    let proxy = server.cluster.members[0].proxy();
    let mut holders = Vec::new();
    for (held, take) in [
        ("permits", &["semaphore", "s"][..]),
        ("lead", &["elect", "e"]),
        ("job", &["queue", "pop", "q"]),
    ] {
        let command = [WARNING_TTL, "--", "sh", "-c", "echo began; exec sleep 600"];
        let mut holder = Background::start(&proxy.address(), &[take, &command].concat());
        assert_eq!(holder.line().await, "began");
        holders.push((held, holder));
    }
    partition(&proxy);
    for (held, holder) in holders {
        let warning = format!("stopping the command before the {held} can be lost");
        holder.wait_for_stderr(&warning).await;
    }
}

#[tokio::test]
async fn a_cron_command_runs_on_schedule_until_sigterm() {
    let server = Server::start().await;
    let run = ["run", "--singleton", "--cron", "* * * * * *", "--"];
    let command = ["sh", "-c", "echo \"$BATON_CRON_TIME\"; exec sleep 600"];
    let mut running = Background::start(&server.address, &[&run[..], &command].concat());
    assert!(running.line().await.ends_with('Z'));
    running.signal(Signal::TERM);
    running.exits_with(143).await;
}

#[tokio::test]
async fn a_handover_stops_the_leaders_command_before_the_successor_leads() {
    let server = Server::start().await;
    let campaign = |value: &str, script: &str| {
        let line = format!("elect e {value} --priority=5 --ttl=1h --grace=2m");
        Background::with_script(&server.address, &line, script)
    };
    // The fenced write in the SIGTERM handler succeeds only while this candidate leads.
    let leader_script = "trap '\"$BATONCTL\" put --fence last words; exit' TERM; echo leading; while :; do sleep 0.01; done";
    let mut old = campaign("old", leader_script);
    assert_eq!(old.line().await, "leading");
    let better = campaign("better", "echo leading");
    better.wait_for_stderr("held by").await;
    let mut new = campaign("new", "echo leading; exec sleep 600");
    new.wait_for_stderr("held by").await;
    // A candidate with a priority may print that before its key exists.
    let list = "get baton.recipes/candidates/e/ --prefix --print-value-only";
    loop {
        let values = server.ctl(list).await.out;
        if values.contains("better") && values.contains("new") {
            break;
        }
    }
    let output = server.ctl("elect --hand-over e nobody").await;
    assert_eq!(output.code, Some(1), "{output}");
    let handed = server.ctl("elect --hand-over e new").await;
    assert_eq!(handed.out, "new leads e\n", "{handed}");
    assert_eq!(old.line().await, "OK");
    old.exits_with(76).await;
    assert_eq!(new.line().await, "leading");
    let plain = Background::start(&server.address, &["elect", "e", "plain"]);
    plain.wait_for_stderr("held by").await;
    let refused = server.ctl("elect --hand-over e better").await;
    assert!(refused.err.contains("has no priority"), "{refused}");
    plain.signal(Signal::TERM);
    plain.wait().await;
    server.ok("elect --hand-over --force e better").await;
    better.exits_with(0).await;
}

#[tokio::test]
async fn a_holder_reports_release_requests_and_obeys_them_only_with_yield() {
    let server = Server::start().await;
    let output = server.ctl("lock release l --ask").await;
    assert_eq!(output.code, Some(1), "{output}");
    let hold = |line| Background::with_script(&server.address, line, "echo began; exec sleep 600");
    let mut keeper = hold("lock l");
    assert_eq!(keeper.line().await, "began");
    for why in ["first", "second"] {
        let release = server.ctl(&format!("lock release l --ask={why}")).await;
        assert_eq!(release.out, "Asked the holder of l to release it\n");
        let report = format!("another client requested the release of the lock \"l\": {why}");
        keeper.wait_for_stderr(&report).await;
    }
    keeper.signal(Signal::TERM);
    let mut yielder = hold("lock l --yield");
    assert_eq!(yielder.line().await, "began");
    server.ctl("lock release l --ask").await;
    let stderr = yielder.exits_with(76).await;
    assert!(
        stderr.contains("released the lock \"l\" at another client's request"),
        "{stderr}"
    );
}

#[tokio::test]
async fn why_reports_a_deadlock() {
    let server = Server::start().await;
    let mut leases = Vec::new();
    for _ in 0..2 {
        let granted = server.ctl("lease grant 600").await.out;
        let id = granted.split(' ').nth(1).expect("an id");
        // Lock keys contain the lease ID without leading zeros.
        leases.push(id.trim_start_matches('0').to_owned());
    }
    let enqueue = async |lock: &str, lease: &str, who: &str| {
        let put = format!("put -w json --lease={lease} {lock}/{lease} {who}");
        let put: serde_json::Value = serde_json::from_str(&server.ctl(&put).await.out).unwrap();
        put["header"]["revision"].as_i64().expect("a revision")
    };
    let ann = enqueue("p", &leases[0], "ann").await;
    let bob = enqueue("q", &leases[1], "bob").await;
    let waits = [
        (ann, enqueue("q", &leases[0], "ann").await),
        (bob, enqueue("p", &leases[1], "bob").await),
    ];
    // The cycle is certain only once both waits are known to be nested.
    for (lease, (outer, own)) in leases.iter().zip(waits) {
        let why = server.ctl("why p").await.out;
        assert!(!why.contains("Deadlock"), "{why}");
        let record = nested_wait(i64::from_str_radix(lease, 16).unwrap(), outer, own);
        server.ok(&format!("put --lease={lease} {record} x")).await;
    }
    let why = server.ctl("why p").await.out;
    let (_, deadlock) = why.split_once("Deadlock: ").expect("a deadlock report");
    for wait in ["waits for \"q\" behind bob", "waits for \"p\" behind ann"] {
        assert!(deadlock.contains(wait), "{why}");
    }
}

#[tokio::test]
async fn a_drained_instance_is_listed_but_not_picked_until_undone() {
    let server = Server::start().await;
    let output = server.ctl("service drain s a:1").await;
    assert_eq!(output.code, Some(1), "{output}");
    let mut watch = Background::start(&server.address, &["service", "watch", "s"]);
    let register = ["service", "register", "s", "a:1", "--metadata=zone=x"];
    let instance = Background::start(&server.address, &register);
    assert_eq!(watch.line().await, "ready a:1");
    for (line, shown) in [
        ("service drain s a:1", "draining a:1"),
        ("service drain s a:1 --undo", "ready a:1"),
    ] {
        server.ok(line).await;
        assert_eq!(watch.line().await, shown);
        assert!(server.ctl("service list s").await.out.contains("zone=x"));
        let picked = server.ctl("service pick s").await;
        let expected = match shown {
            "ready a:1" => (Some(0), "a:1\n"),
            _ => (Some(75), ""),
        };
        assert_eq!((picked.code, picked.out.as_str()), expected, "{picked}");
    }
    instance.signal(Signal::TERM);
    assert_eq!(watch.line().await, "gone a:1");
}

#[tokio::test]
async fn follow_prints_all_values_after_each_change() {
    let server = Server::start().await;
    let mut follow = Background::start(&server.address, &["follow", "c/"]);
    assert_eq!(follow.line().await, "{}");
    server.ctl("put c/b 1").await;
    assert_eq!(follow.line().await, r#"{"b":"1"}"#);
    let both = "\nput c/a \"2 \\\"\"\ndel c/b\n\n\n";
    Tool::batonctl().run(&server.address, "txn", both).await;
    assert_eq!(follow.line().await, r#"{"a":"2 \""}"#);
}

#[tokio::test]
async fn a_member_is_in_its_group_while_its_command_runs() {
    let server = Server::start().await;
    assert_eq!(server.ctl("group list g").await.out, "Nobody is in g\n");
    let mut watch = Background::start(&server.address, &["group", "watch", "g"]);
    let join = ["group", "join", "g", "a", "busy", "--", "sleep", "600"];
    let member = Background::start(&server.address, &join);
    assert_eq!(watch.line().await, "joined a busy");
    let listed = server.ctl("group list g -w json").await.out;
    assert_eq!(
        listed,
        "{\"name\":\"g\",\"members\":[{\"member\":\"a\",\"value\":\"YnVzeQ==\"}]}\n"
    );
    member.signal(Signal::TERM);
    assert_eq!(watch.line().await, "left a");
    member.exits_with(143).await;
}

#[tokio::test]
async fn a_member_whose_command_exits_immediately_leaves_its_group() {
    let server = Server::start().await;
    for _ in 0..5 {
        assert_eq!(server.ctl("group join g m -- true").await.code, Some(0));
        assert_eq!(server.ctl("group list g").await.out, "Nobody is in g\n");
    }
}

#[tokio::test]
async fn a_zero_timeout_acquires_what_is_available() {
    let server = Server::start().await;
    server.ctl("queue push q job").await;
    for line in [
        "lock l --timeout=0 -- echo got",
        "semaphore s --timeout=0 --limit=1 -- echo got",
        "queue pop q --timeout=0 -- echo got",
    ] {
        let tool = Tool::batonctl();
        let output = tool.run_until_session_opens(&server.address, line).await;
        assert_eq!((output.code, &*output.out), (Some(0), "got\n"), "{output}");
    }
}

#[tokio::test]
async fn once_runs_a_command_until_it_succeeds_and_never_again() {
    let server = Server::start().await;
    let failed = server.ctl("once w -q -- false").await;
    assert_eq!(failed.code, Some(1), "{failed}");
    let script = "echo began; exec sleep 600";
    let mut first = Background::with_script(&server.address, "once w", script);
    assert_eq!(first.line().await, "began");
    let timed_out = server.ctl("once w --timeout=10ms -- echo again").await;
    assert_eq!((timed_out.code, &*timed_out.out), (Some(75), ""));
    first.signal(Signal::TERM);
    first.exits_with(143).await;
    for printed in ["done\n", "", ""] {
        assert_eq!(server.ok("once w -- echo done").await.out, printed);
    }
    assert_eq!(server.ctl("once status w").await.out, "w is done\n");
    assert_eq!(server.ctl("once forget w").await.code, Some(0));
    assert_eq!(server.ctl("once w -- echo again").await.out, "again\n");
}

#[tokio::test]
async fn a_once_waiter_opens_a_new_session_when_its_lease_is_revoked() {
    let server = Server::start().await;
    let leases = async |count: usize| loop {
        let list = server.ctl("lease list").await.out;
        let leases: BTreeSet<String> = list.lines().skip(1).map(str::to_owned).collect();
        if leases.len() == count {
            return leases;
        }
    };
    let script = "trap 'exit 0' TERM; echo began; while :; do sleep 0.01; done";
    let mut first = Background::with_script(&server.address, "once w", script);
    assert_eq!(first.line().await, "began");
    let working = leases(1).await;
    let waiter = Background::start(&server.address, &["once", "w", "--", "echo", "again"]);
    // Revoking the lease while the session is still being opened would fail the command.
    waiter.wait_for_stderr("to complete").await;
    let both = leases(2).await;
    let lost = both.difference(&working).next().expect("the waiter's");
    server.ctl(&format!("lease revoke {lost}")).await;
    while leases(2).await == both {}
    first.signal(Signal::TERM);
    first.exits_with(0).await;
    let stderr = waiter.exits_with(0).await;
    assert_eq!(stderr.matches("already completed").count(), 1, "{stderr}");
}

#[tokio::test]
async fn once_shares_the_output_of_the_first_run() {
    let server = Server::start().await;
    for line in [
        "once w --share -- echo first",
        "once w --share -- echo second",
    ] {
        assert_eq!(server.ok(line).await.out, "first\n");
    }
    let more = server
        .ctl("once m --share -- head -c 1048577 /dev/zero")
        .await;
    assert_eq!((more.code, &*more.out), (Some(1), ""), "{}", more.err);
    assert_eq!(server.ctl("once status m").await.out, "m is not done\n");
}

#[tokio::test]
async fn commands_run_only_as_often_as_their_rate_allows() {
    let server = Server::start().await;
    for (line, code, out) in [
        ("rate r --limit=2 --per=1h -- echo sent", 0, "sent\n"),
        ("rate r --limit=2 --per=1h", 0, ""),
        ("rate r --limit=2 --per=1h --try -- echo sent", 75, ""),
        (
            "rate r --limit=2 --per=1h --timeout=10ms -- echo sent",
            75,
            "",
        ),
        ("rate other --limit=2 -- false", 1, ""),
        ("rate other --limit=2 -- no-such-program", 127, ""),
    ] {
        let output = server.ctl(line).await;
        assert_eq!((output.code, &*output.out), (Some(code), out), "{output}");
    }
}

#[tokio::test]
async fn why_lists_the_busy_and_waiting_workers_of_a_queue() {
    let server = Server::start().await;
    let output = server.ctl("why --queue q").await.out;
    assert_eq!(
        output,
        "Queue \"q\" has no claimed jobs or waiting workers\n"
    );
    let job = server.ctl("queue push q job").await.out;
    let script = "echo began; exec sleep 600";
    let mut worker = Background::with_script(&server.address, "queue pop q --label=alice", script);
    assert_eq!(worker.line().await, "began");
    let list = server.ctl("queue list q").await.out;
    assert!(list.starts_with("1 jobs, 1 of them claimed"), "{list}");
    let _waiting = Background::start(&server.address, &["queue", "pop", "q", "--label=bob"]);
    let why = async || server.ctl("why --queue q").await.out;
    while why().await.lines().count() < 2 {}
    let report = why().await;
    let [has, waits] = report.lines().collect::<Vec<_>>()[..] else {
        panic!("{report}");
    };
    let job = format!("has held job {} for ", job.trim_end());
    assert!(has.starts_with("alice ") && has.contains(&job), "{report}");
    assert!(
        waits.starts_with("bob ") && waits.contains("waits for a job at position 1"),
        "{report}"
    );
}
