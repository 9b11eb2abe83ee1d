//! `batonctl shard`.

use rustix::process::{Signal, kill_process, test_kill_process};

use crate::support::background::{Background, wait_for_exit};
use crate::support::{SHORT_TTL, Server};
use crate::support::{heal, partition};

/// Prints its PID and runs until SIGTERM.
const COOPERATIVE: &str = "echo $$; exec sleep 600";
/// Prints its PID, reports SIGTERM, and runs until SIGUSR1.
const STUBBORN: &str =
    "trap 'echo TERM' TERM; trap 'exit 0' USR1; echo $$; while :; do sleep 0.05; done";

async fn with_group(options: &str) -> Server {
    let server = Server::start().await;
    server.ok(&format!("shard set g {options}")).await;
    server
}

fn worker(server: &Server, options: &str, script: &str) -> Background {
    Background::with_script(&server.address, &format!("shard work g {options}"), script)
}

async fn json(server: &Server, line: &str) -> String {
    let output = server.ok(&format!("{line} -w json")).await;
    output.out.trim_end().to_owned()
}

#[tokio::test]
async fn each_shard_gets_a_command_whose_environment_fences_writes() {
    let server = Server::start().await;
    let script = "echo $BATON_SHARD_GROUP $BATON_SHARD $BATON_LOCK_NAME $BATON_LOCK_KEY@$BATON_FENCING_TOKEN; exec sleep 600";
    let mut worker = worker(&server, "--names=eu,us", script);
    let mut lines = [worker.line().await, worker.line().await];
    lines.sort();
    let (names, fence) = lines[0].rsplit_once(' ').unwrap();
    assert_eq!(names, "g eu baton.recipes/shards/g/owners/eu");
    assert!(lines[1].starts_with("g us "), "{lines:?}");
    let put = format!("put k v --fence={fence}");
    server.ok(&put).await;
    worker.signal(Signal::TERM);
    worker.exits_with(0).await;
    assert_eq!(server.ctl(&put).await.code, Some(76));
}

#[tokio::test]
async fn a_handoff_sends_sigterm_and_waits_for_the_command() {
    let server = with_group("--count=1 --drain-timeout=1h").await;
    let mut a = worker(&server, "--id=a --grace=0", STUBBORN);
    let old = a.read_pid().await;
    let mut b = worker(&server, "--id=b", COOPERATIVE);
    let waited = server.ctl("shard drain g a --wait --timeout=300ms").await;
    assert_eq!(waited.code, Some(75), "{waited}");
    assert_eq!(a.line().await, "TERM");
    let owner = json(&server, "shard owner g --shard=0").await;
    assert!(
        owner.starts_with(r#"{"shard":"0","worker":"a","#),
        "{owner}"
    );
    assert!(owner.ends_with(r#""state":"releasing"}"#), "{owner}");

    kill_process(old, Signal::USR1).unwrap();
    server.ok("shard drain g a --wait").await;
    b.read_pid().await;
}

#[tokio::test]
async fn a_command_that_ignores_the_handoff_is_killed_before_the_next_one_starts() {
    let server = with_group("--count=1 --drain-timeout=200ms").await;
    let mut a = worker(&server, "--id=a", STUBBORN);
    let old = a.read_pid().await;
    let mut b = worker(&server, "--id=b", COOPERATIVE);
    server.ok("shard drain g a").await;
    b.read_pid().await;
    assert!(test_kill_process(old).is_err());
    a.wait_for_stderr("the server has revoked").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_partitioned_worker_kills_its_command_in_time_and_joins_again() {
    let server = with_group("--count=1").await;
    let proxy = server.cluster.members[0].proxy();
    let line = format!("shard work g {SHORT_TTL}");
    let mut a = Background::with_script(&proxy.address(), &line, STUBBORN);
    let old = a.read_pid().await;
    let mut b = worker(&server, "--id=b", COOPERATIVE);
    partition(&proxy);
    b.read_pid().await;
    assert!(test_kill_process(old).is_err());

    heal(&proxy);
    b.signal(Signal::TERM);
    // A busy machine may have skipped the first command's SIGTERM.
    while a.line().await == "TERM" {}
}

#[tokio::test]
async fn a_command_that_exits_is_restarted_with_a_greater_token() {
    let server = with_group("--count=1").await;
    let mut worker = worker(&server, "--id=b", "echo $BATON_FENCING_TOKEN; exit 3");
    let tokens = [worker.line().await, worker.line().await];
    let [first, second] = tokens.map(|token| token.parse::<u64>().unwrap());
    assert!(second > first);
    worker.wait_for_stderr("exit code 3; restarting in").await;
}

#[tokio::test]
async fn a_stalled_command_is_killed_and_shown_as_a_failure() {
    let server = with_group("--count=1").await;
    let script = "touch $BATON_HEARTBEAT_FILE && echo $$; exec sleep 600";
    let mut worker = worker(&server, "--id=a --stall-timeout=300ms", script);
    wait_for_exit(worker.read_pid().await).await;
    // The next command starts after the release.
    worker.read_pid().await;
    let shown = server.ok("shard show g").await.out;
    assert!(shown.contains("the handler sent no heartbeat"), "{shown}");
}

#[tokio::test]
async fn a_second_signal_cuts_the_handoff_short() {
    let server = with_group("--count=1 --drain-timeout=1h").await;
    let mut worker = worker(&server, "--grace=0", STUBBORN);
    let command = worker.read_pid().await;
    worker.signal(Signal::TERM);
    assert_eq!(worker.line().await, "TERM");
    worker.signal(Signal::TERM);
    worker.exits_with(0).await;
    wait_for_exit(command).await;
    server.ok("shard delete g").await;
}

#[tokio::test]
async fn deleting_a_missing_group_succeeds_and_reports_that_it_does_not_exist() {
    let server = with_group("--count=1").await;
    let first = server.ok("shard delete g").await;
    assert_eq!(first.out, "Shard group g deleted\n");
    let second = server.ok("shard delete g").await;
    assert_eq!(second.out, "Shard group g does not exist\n");
}

#[tokio::test]
async fn a_replaced_worker_exits_with_76() {
    let server = with_group("--count=1").await;
    let mut old = worker(&server, "--id=a", COOPERATIVE);
    old.read_pid().await;
    let mut new = worker(&server, "--id=a", COOPERATIVE);
    let error = old.exits_with(76).await;
    assert!(error.contains("replaced by another worker"), "{error}");
    new.read_pid().await;
}

#[tokio::test]
async fn show_and_owner_describe_the_workers_and_their_shards() {
    let server = with_group("--count=2 --rejoin-delay=1m").await;
    let mut worker = worker(
        &server,
        "--id=a --address=h:80 --weight=2 --label=web-1",
        COOPERATIVE,
    );
    worker.read_pid().await;
    worker.read_pid().await;
    server.ok("shard drain g b").await;
    assert_eq!(
        server.ok("shard show g").await.out,
        "Shard group g: 2 shards, 0 without an owner; drain timeout 30s, rejoin delay 1m0s\n\
         WORKER  ADDRESS  WEIGHT  SHARDS  STATUS                 LABEL\n\
         a       h:80          2       2  active                 web-1\n\
         b       -             1       0  drained, not a member  -\n"
    );
    server.ok("shard undrain g b").await;
    let shown = json(&server, "shard show g").await;
    let workers = r#""workers":[{"id":"a","address":"h:80","weight":2,"shards":2,"is_member":true,"draining":false}]"#;
    assert!(shown.contains(workers), "{shown}");
    let shard = baton_recipes::shard_of(b"orders/42", 2);
    let owner = json(&server, "shard owner g orders/42").await;
    assert!(owner.contains(&format!(r#""shard":"{shard}""#)), "{owner}");
    assert!(shown.contains(&owner), "{shown}");
    assert_eq!(json(&server, "shard list").await, r#"["g"]"#);
}

#[tokio::test]
async fn mistakes_are_explained() {
    let server = with_group("--names=eu").await;
    for (line, code, text) in [
        ("show x", 1, "\"x\" does not exist"),
        ("work x -- true", 1, "\"x\" does not exist"),
        ("work g -- /no/such/program", 127, "cannot run"),
        ("work g --weight=10001 -- true", 128, "maximum is 10000"),
        ("work g --grace=1m -- true", 128, "raise --ttl"),
        ("set g --count=0", 128, "at least one shard"),
        ("set g --names=a,a", 128, "more than once"),
        ("set a/b --count=1", 128, "\"a/b\" must not"),
        ("owner g k", 1, "requires a group with a shard count"),
        ("owner g --shard=us", 1, "has no shard \"us\""),
        ("owner g --shard=eu", 1, "has no owner at present"),
    ] {
        let output = server.ctl(&format!("shard {line}")).await;
        assert_eq!(output.code, Some(code), "{line}: {output}");
        assert!(output.err.contains(text), "{line}: {output}");
    }
}
