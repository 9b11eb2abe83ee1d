//! End-to-end tests of `batonctl lock` and `batonctl elect`: signals, exit codes, lost connections and process supervision.

use rustix::process::{Pid, Signal};

use crate::support::background::{Background, is_running, only_child, signal_group, wait_for_exit};
use crate::support::{SHORT_TTL, Server, Tool, WARNING_TTL};
use crate::support::{heal, partition};

/// Writes its PID to the file `first` and to standard output, ignores SIGTERM and never exits.
const IGNORE_SIGTERM: &str = "trap '' TERM; echo $$ > first; echo $$; while :; do sleep 0.05; done";

/// Prints `BOTH` if the process in the file `first` is alive, and `ALONE` otherwise.
const CHECK_OVERLAP: &str =
    "if kill -0 $(cat first) 2>/dev/null; then echo BOTH; else echo ALONE; fi";

impl Server {
    /// Runs `script` under the lock `name`, in the cluster's directory.
    fn lock_at(&self, endpoint: &str, flags: &[&str], script: &str) -> Background {
        let script = format!("cd {} && {script}", self.cluster.directory().display());
        let mut arguments = vec!["lock", "name"];
        arguments.extend(flags);
        arguments.extend(["--", "sh", "-c", &script]);
        Background::start(endpoint, &arguments)
    }

    fn lock(&self, flags: &[&str], script: &str) -> Background {
        self.lock_at(&self.address, flags, script)
    }

    /// Like [`lock`](Self::lock) with `--foreground`. It gets its own session, because the command's exit can orphan the process
    /// group, and the kernel would then send SIGHUP to the stopped processes of other tests.
    fn lock_in_foreground(&self, script: &str) -> Background {
        let script = format!("cd {} && {script}", self.cluster.directory().display());
        let batonctl = env!("CARGO_BIN_EXE_batonctl");
        let mut arguments = vec![batonctl, "lock", "name", "--foreground", SHORT_TTL];
        arguments.extend(["--", "sh", "-c", &script]);
        Background::start_program("setsid", &self.address, &arguments)
    }

    /// Returns the number of holders and waiters of the lock `name`.
    async fn queue_length(&self) -> usize {
        let keys = self.ctl("get name/ --prefix --keys-only").await.out;
        // An empty line follows each key.
        keys.lines().count() / 2
    }

    /// Starts a holder that runs [`IGNORE_SIGTERM`], and returns it with the PID of its command.
    async fn stubborn_holder_at(&self, endpoint: &str, ttl: &str) -> (Background, Pid) {
        let mut holder = self.lock_at(endpoint, &[ttl], IGNORE_SIGTERM);
        let command = holder.read_pid().await;
        (holder, command)
    }

    async fn stubborn_holder(&self, ttl: &str) -> (Background, Pid) {
        self.stubborn_holder_at(&self.address, ttl).await
    }
}

#[tokio::test]
async fn the_exit_code_of_the_command_is_propagated() {
    let server = Server::start().await;
    server.lock(&[], "exit 7").exits_with(7).await;
    server.lock(&[], "kill -TERM $$").exits_with(143).await;
    let missing = ["lock", "name", "--", "/no/such/program"];
    Background::start(&server.address, &missing)
        .exits_with(127)
        .await;
    assert_eq!(server.ctl("get name --prefix").await.out, "");
}

#[tokio::test]
async fn a_waiter_whose_permission_is_revoked_explains_how_to_remove_its_key() {
    let server = Server::start().await;
    for line in [
        "user add root:r",
        "user add app:a",
        "role add app",
        "role grant-permission app readwrite name/ --prefix",
        "role grant-permission app readwrite baton.recipes/ --prefix",
        "user grant-role app app",
        "auth enable",
    ] {
        server.ok(line).await;
    }
    let lock = |user, command: &[&str]| {
        let arguments = [&[user, "lock", "name", "--ttl=3600", "--"], command].concat();
        Background::start(&server.address, &arguments)
    };
    let mut holder = lock("--user=root:r", &["sh", "-c", "echo ready; sleep 600"]);
    assert_eq!(holder.line().await, "ready");
    let waiter = lock("--user=app:a", &["true"]);
    waiter.wait_for_stderr("waiting for the lock").await;
    let revoke = "--user=root:r role revoke-permission app name/ --prefix";
    server.ctl(revoke).await;
    let stderr = waiter.exits_with(1).await;
    assert!(stderr.contains("see batonctl lock show name"), "{stderr}");
}

#[tokio::test]
async fn the_command_finds_token_and_key_in_its_environment() {
    let server = Server::start().await;
    let mut running = server.lock(&[], "echo $BATON_FENCING_TOKEN $BATON_LOCK_KEY; sleep 600");
    let line = running.line().await;
    let (token, key) = line.split_once(' ').expect("two words");
    let found = server.ctl(&format!("get {key} -w fields")).await.out;
    assert!(
        found.contains(&format!("\"CreateRevision\" : {token}\n")),
        "{line}: {found}"
    );
}

#[tokio::test]
async fn signals_are_forwarded_to_the_command() {
    let server = Server::start().await;
    let script = "trap 'echo usr1' USR1; trap 'echo int; exit 5' INT; echo ready; while :; do sleep 0.05; done";
    let mut running = server.lock(&[], script);
    assert_eq!(running.line().await, "ready");
    running.signal(Signal::USR1);
    assert_eq!(running.line().await, "usr1");
    running.signal(Signal::INT);
    assert_eq!(running.line().await, "int");
    running.exits_with(5).await;
}

#[tokio::test]
async fn an_inherited_ignored_signal_stays_ignored() {
    let server = Server::start().await;
    let script = "trap '' HUP; exec \"$BATONCTL\" lock name -- \
         sh -c 'trap \"exit 5\" INT; echo ready; while :; do sleep 0.05; done'";
    let mut running = Background::start_program("sh", &server.address, &["-c", script]);
    assert_eq!(running.line().await, "ready");
    running.signal(Signal::HUP);
    running.signal(Signal::INT);
    running.exits_with(5).await;
}

/// A non-interactive shell starts background jobs with SIGINT ignored.
#[tokio::test]
async fn a_background_job_forwards_sigterm_but_ignores_sigint() {
    let server = Server::start().await;
    let script = "trap '' INT; exec \"$BATONCTL\" lock name -- \
         sh -c 'trap \"exit 5\" TERM; trap \"exit 6\" INT; echo ready; while :; do sleep 0.05; done'";
    let mut running = Background::start_program("sh", &server.address, &["-c", script]);
    assert_eq!(running.line().await, "ready");
    running.signal(Signal::INT);
    running.signal(Signal::TERM);
    let stderr = running.exits_with(5).await;
    assert_eq!(server.ctl("get name/ --prefix").await.out, "", "{stderr}");
}

#[tokio::test]
async fn a_background_job_without_a_command_exits_on_sigint_and_sigterm() {
    let server = Server::start().await;
    for signal in [Signal::INT, Signal::TERM] {
        let script = "trap '' INT TERM; exec \"$BATONCTL\" lock name";
        let mut running = Background::start_program("sh", &server.address, &["-c", script]);
        assert!(running.line().await.starts_with("name/"));
        running.signal(signal);
        let stderr = running.exits_with(0).await;
        assert_eq!(server.ctl("get name/ --prefix").await.out, "", "{stderr}");
    }
}

#[tokio::test]
async fn lock_list_skips_reserved_keys_and_finds_the_locks_around_them() {
    let server = Server::start().await;
    let client = baton_client::Client::new([&server.address]).unwrap();
    // More than one page.
    for batch in 0..11 {
        let key = |number| format!("baton.recipes/queue/q/{batch}/{number}");
        let puts = (0..100).map(|number| baton_client::Put::new(key(number), ""));
        let txn = puts.fold(baton_client::Txn::new(), baton_client::Txn::then);
        client.txn(txn).await.unwrap();
    }
    let mut holders = ["a", "z"].map(|name| Background::start(&server.address, &["lock", name]));
    for holder in &mut holders {
        holder.line().await;
    }
    for (prefix, expected) in [
        ("", "az"),
        ("z", "z"),
        ("baton", ""),
        ("baton.recipes/", ""),
    ] {
        let listed = server
            .ok(format!("-w json lock list {prefix}").trim())
            .await
            .out;
        let names = listed.split(r#""name":""#).skip(1);
        let names: String = names.map(|rest| &rest[..1]).collect();
        assert_eq!(names, expected, "{listed}");
    }
}

#[tokio::test]
async fn a_lock_named_like_a_subcommand_can_follow_a_double_dash() {
    let server = Server::start().await;
    let mut running = Background::start(&server.address, &["lock", "--", "list"]);
    let key = running.line().await;
    assert!(key.starts_with("list/"), "{key}");
}

#[tokio::test]
async fn a_command_runs_under_a_name_that_follows_a_double_dash() {
    let server = Server::start().await;
    for line in [
        "lock -- list",
        "lock -- release --",
        "semaphore -- show --",
        "once -- status --",
    ] {
        assert_eq!(server.ok(&format!("{line} echo ran")).await.out, "ran\n");
    }
}

#[tokio::test]
async fn under_the_name_etcdctl_lock_has_no_subcommands() {
    let server = Server::start().await;
    let link = server.cluster.directory().join("etcdctl");
    std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_batonctl"), &link).expect("a link");
    let link = link.to_str().expect("UTF-8");
    for name in ["list", "show", "release", "help"] {
        let arguments = ["lock", name, "--", "printenv", "BATON_LOCK_NAME"];
        let mut running = Background::start_program(link, &server.address, &arguments);
        assert_eq!(running.line().await, name);
        running.exits_with(0).await;
    }
    let listed = server.ok("lock list -- printenv").await;
    assert_eq!(listed.out, "no lock is held\n");
}

#[tokio::test]
async fn a_command_for_a_lock_named_like_a_subcommand_gets_a_hint() {
    let output = Tool::batonctl();
    let output = output.run_without_endpoint("lock list -- echo hi").await;
    assert!(output.err.contains("lock -- list COMMAND"), "{output}");
}

#[tokio::test]
#[ignore = "needs script"]
async fn under_the_name_etcdctl_a_command_can_use_the_terminal() {
    let server = Server::start().await;
    let link = server.cluster.directory().join("etcdctl");
    std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_batonctl"), &link).expect("a link");
    let line = format!(
        "{} lock -q a -- sh -c 'stty -echo </dev/tty && echo prompted'",
        link.display()
    );
    let arguments = ["--quiet", "--return", "--command", &line, "/dev/null"];
    let mut terminal = Background::start_program("script", &server.address, &arguments);
    assert_eq!(terminal.line().await.trim(), "prompted");
    terminal.exits_with(0).await;
}

/// The kernel sends SIGTTIN to a background process that reads from the terminal, and SIGTTOU to one that configures it.
#[tokio::test]
async fn a_command_that_waits_for_the_terminal_can_be_terminated() {
    let server = Server::start().await;
    for (signal, cleanup, code) in [
        (Signal::INT, "-", 130),
        (Signal::TERM, "'exit 3'", 3),
        (Signal::INT, "'kill -TTOU $$'", 137),
    ] {
        let holder = server.lock(
            &[],
            &format!("trap {cleanup} INT TERM; kill -TTIN $$; sleep 1000"),
        );
        holder.wait_for_stderr("needs --foreground").await;
        holder.signal(signal);
        holder.exits_with(code).await;
        assert_eq!(server.queue_length().await, 0);
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn killing_batonctl_kills_the_command_before_the_next_holder_runs() {
    let server = Server::start().await;
    let (holder, command) = server.stubborn_holder(SHORT_TTL).await;
    holder.signal(Signal::KILL);
    let mut next = server.lock(&[], CHECK_OVERLAP);
    assert_eq!(next.line().await, "ALONE");
    wait_for_exit(command).await;
}

#[tokio::test]
#[ignore = "real time"]
async fn stopping_a_foreground_command_stops_its_descendants_before_the_next_holder_runs() {
    let server = Server::start().await;
    // The second child is an orphan, whose parent has exited.
    for start in ["sh child; :", "(sh child &); sleep 1000"] {
        for signal in [Signal::TERM, Signal::KILL] {
            let child = server.cluster.directory().join("child");
            std::fs::write(child, IGNORE_SIGTERM).expect("written");
            let mut holder = server.lock_in_foreground(start);
            let child = holder.read_pid().await;
            holder.signal(signal);
            let mut next = server.lock(&[], "echo acquired");
            assert_eq!(next.line().await, "acquired");
            assert!(!is_running(child), "{start}, {signal:?}");
        }
    }
}

#[tokio::test]
async fn a_foreground_command_that_exits_by_itself_leaves_its_background_processes() {
    let server = Server::start().await;
    let mut holder = server.lock_in_foreground("sleep 1000 >/dev/null 2>&1 & echo $!");
    let child = holder.read_pid().await;
    let mut next = server.lock(&[], "echo acquired");
    assert_eq!(next.line().await, "acquired");
    assert!(is_running(child));
    rustix::process::kill_process(child, Signal::KILL).expect("a running process");
}

#[tokio::test]
async fn killing_the_supervisor_kills_the_command() {
    let server = Server::start().await;
    let (holder, command) = server.stubborn_holder("--ttl=1h").await;
    rustix::process::kill_process(holder.supervisor(), Signal::KILL).expect("a running process");
    wait_for_exit(command).await;
    holder.exits_with(76).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_partition_kills_the_command_even_if_the_supervisor_is_stopped_and_its_socket_is_full() {
    let server = Server::start().await;
    let proxy = server.cluster.members[0].proxy();
    let (holder, command) = server.stubborn_holder_at(&proxy.address(), SHORT_TTL).await;
    rustix::process::kill_process(holder.supervisor(), Signal::STOP).expect("a running process");
    // Fill the supervisor's socket, which holds fewer than 300 frames. A signal takes one frame, like a renewal.
    for _ in 0..100 {
        for signal in [Signal::WINCH, Signal::USR1, Signal::USR2, Signal::HUP] {
            holder.signal(signal);
        }
        holder.wait_until_sleeping().await;
    }
    partition(&proxy);
    let mut next = server.lock(&[], CHECK_OVERLAP);
    assert_eq!(next.line().await, "ALONE");
    wait_for_exit(command).await;
    holder.exits_with(76).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn suspending_batonctl_kills_the_command_before_the_next_holder_runs() {
    let server = Server::start().await;
    let (holder, command) = server.stubborn_holder(SHORT_TTL).await;
    holder.signal(Signal::STOP);
    let mut next = server.lock(&[], CHECK_OVERLAP);
    assert_eq!(next.line().await, "ALONE");
    wait_for_exit(command).await;
    holder.signal(Signal::CONT);
    let stderr = holder.exits_with(76).await;
    // Only checked here: a `batonctl` that is running may kill the command before its supervisor does.
    assert!(stderr.contains("killing the command (SIGKILL)"), "{stderr}");
    assert!(stderr.contains("lost the lock \"name\""), "{stderr}");
}

/// The only case in which two commands overlap, because no process is running that could stop the first.
#[tokio::test]
#[ignore = "slow"]
async fn a_fenced_write_fails_after_the_whole_process_tree_was_suspended() {
    let server = Server::start().await;
    let script = "echo $$ > first; echo $$; until test -e go; do sleep 0.05; done; \
         \"$BATONCTL\" put --fence result first 2>refusal; echo rc=$?; sleep 600";
    let mut holder = server.lock(&[SHORT_TTL], script);
    let command = holder.read_pid().await;
    let supervisor = holder.supervisor();
    assert_eq!(only_child(supervisor), command);
    signal_group(supervisor, Signal::STOP);
    holder.signal(Signal::STOP);
    signal_group(command, Signal::STOP);
    let script = format!("{CHECK_OVERLAP}; \"$BATONCTL\" put --fence result second");
    let mut next = server.lock(&[], &script);
    assert_eq!(next.line().await, "BOTH");
    assert_eq!(next.line().await, "OK");
    // Resume the command before its supervisor can stop it.
    std::fs::write(server.cluster.directory().join("go"), "").expect("a file");
    signal_group(command, Signal::CONT);
    assert_eq!(holder.line().await, "rc=76");
    let rejection = std::fs::read_to_string(server.cluster.directory().join("refusal"));
    let rejection = rejection.expect("a file");
    let expected = "is no longer held with this fencing token: the request was not applied";
    assert!(rejection.contains(expected), "{rejection}");
    signal_group(supervisor, Signal::CONT);
    wait_for_exit(command).await;
    holder.signal(Signal::CONT);
    holder.exits_with(76).await;
    assert_eq!(server.ctl("get result").await.out, "result\nsecond\n");
}

#[tokio::test]
async fn a_partition_kills_the_command_before_the_next_holder_runs() {
    let server = Server::start().await;
    let proxy = server.cluster.members[0].proxy();
    let (holder, command) = server
        .stubborn_holder_at(&proxy.address(), WARNING_TTL)
        .await;
    partition(&proxy);
    let mut next = server.lock(&[], CHECK_OVERLAP);
    assert_eq!(next.line().await, "ALONE");
    wait_for_exit(command).await;
    let stderr = holder.exits_with(76).await;
    for text in [
        "lease renewal is overdue",
        "stopping the command before the lock can be lost (SIGTERM",
        "lost the lock \"name\"",
    ] {
        assert!(stderr.contains(text), "{text:?} is missing: {stderr}");
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_partition_kills_the_command_even_if_standard_error_blocks() {
    let server = Server::start().await;
    let proxy = server.cluster.members[0].proxy();
    // 65536 bytes fill the pipe.
    let script = format!(
        "cd {} && mkfifo full && exec 3<>full && head -c 65536 /dev/zero >&3 && \
         exec \"$BATONCTL\" lock name {SHORT_TTL} -- sh -c \"$0\" 2>&3",
        server.cluster.directory().display()
    );
    let mut holder =
        Background::start_program("sh", &proxy.address(), &["-c", &script, IGNORE_SIGTERM]);
    let command = holder.read_pid().await;
    partition(&proxy);
    let mut next = server.lock(&[], CHECK_OVERLAP);
    assert_eq!(next.line().await, "ALONE");
    wait_for_exit(command).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_partitioned_waiter_with_a_timeout_reports_that_it_lost_its_position() {
    let server = Server::start().await;
    let proxy = server.cluster.members[0].proxy();
    let mut holder = server.lock(&[], "echo ready; sleep 600");
    assert_eq!(holder.line().await, "ready");
    let waiting = server.lock_at(
        &proxy.address(),
        &[WARNING_TTL, "--timeout=1h"],
        "echo never",
    );
    waiting.wait_for_stderr("waiting for the lock").await;
    partition(&proxy);
    let stderr = waiting.exits_with(75).await;
    for text in [
        "lease renewal is overdue; the wait queue position for the lock \"name\"",
        "the lock \"name\" was not acquired, and the wait queue position was lost",
    ] {
        assert!(stderr.contains(text), "{text:?} is missing: {stderr}");
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_waiter_without_a_timeout_outlasts_an_outage() {
    let server = Server::start().await;
    let proxy = server.cluster.members[0].proxy();
    let hold = |line| Background::with_script(&server.address, line, "echo ready; exec sleep 600");
    let mut holders = ["lock name --ttl=1h", "semaphore s --ttl=1h"].map(hold);
    for holder in &mut holders {
        assert_eq!(holder.line().await, "ready");
    }
    let wait = |line: &str| {
        let line = format!("{line} {WARNING_TTL}");
        Background::with_script(&proxy.address(), &line, "echo acquired")
    };
    let lines = [
        "lock name",
        "elect name",
        "elect name --priority=1",
        "semaphore s",
    ];
    let mut waiters = lines.map(wait);
    for waiter in &waiters {
        waiter.wait_for_stderr("waiting for the").await;
    }
    partition(&proxy);
    for waiter in &waiters {
        waiter
            .wait_for_stderr("waiting again with a new session")
            .await;
    }
    heal(&proxy);
    for holder in &holders {
        holder.signal(Signal::TERM);
    }
    for waiter in &mut waiters {
        assert_eq!(waiter.line().await, "acquired");
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_repeating_candidate_leads_again_after_a_long_partition() {
    let server = Server::start().await;
    let proxy = server.cluster.members[0].proxy();
    let line = format!("elect name me {SHORT_TTL} --repeat --dial-timeout=3s --command-timeout=3s");
    let script = "echo leads; exec sleep 600";
    let mut candidate = Background::with_script(&proxy.address(), &line, script);
    assert_eq!(candidate.line().await, "leads");
    partition(&proxy);
    candidate
        .wait_for_stderr("the command was stopped; campaigning again")
        .await;
    // Wait until the first retry has failed too.
    candidate
        .wait_for_stderr("no endpoint could be reached")
        .await;
    heal(&proxy);
    assert_eq!(candidate.line().await, "leads");
}

#[tokio::test]
async fn a_holder_that_cannot_print_its_key_releases_the_lock() {
    let server = Server::start().await;
    let script = "exec \"$BATONCTL\" lock name > /dev/full";
    let running = Background::start_program("sh", &server.address, &["-c", script]);
    let stderr = running.exits_with(1).await;
    assert_eq!(server.ctl("get name/ --prefix").await.out, "", "{stderr}");
}

#[tokio::test]
#[ignore = "slow"]
async fn an_unconfirmed_release_times_out_and_prints_the_manual_command() {
    let server = Server::start().await;
    let proxy = server.cluster.members[0].proxy();
    let flags = ["--ttl=1h", "--command-timeout=3s"];
    let mut holder = server.lock_at(&proxy.address(), &flags, "echo ready; exec sleep 600");
    assert_eq!(holder.line().await, "ready");
    partition(&proxy);
    holder.signal(Signal::TERM);
    let stderr = holder.exits_with(143).await;
    let token = server.ctl("lock list -w json").await.out;
    let token = token.split("\"token\":").nth(1).expect("it is held");
    let token = token.split(',').next().expect("a number");
    let line = format!("lock release name --token={token}");
    assert!(stderr.contains(&format!("batonctl {line}")), "{stderr}");
    assert_eq!(server.ctl(&line).await.code, Some(0));
}

#[tokio::test]
async fn control_characters_in_a_label_are_escaped() {
    let server = Server::start().await;
    let mut holder = server.lock(&["--label=a\nb\u{1b}[2J"], "echo ready; sleep 600");
    assert_eq!(holder.line().await, "ready");
    for line in ["lock list", "lock show name", "lock show name -w table"] {
        let out = server.ctl(line).await.out;
        assert!(out.contains("a\\nb\\u{1b}[2J"), "{line}: {out}");
    }
    let (_, stderr) = server.lock(&["--try"], "echo never").wait().await;
    assert!(stderr.contains("held by a\\nb"), "{stderr}");
}

#[tokio::test]
#[ignore = "slow"]
async fn stopping_a_command_also_stops_its_children() {
    let server = Server::start().await;
    let mut holder = server.lock(
        &[SHORT_TTL],
        "sleep 600 & echo $!; trap 'exit 0' TERM; wait",
    );
    let child = holder.read_pid().await;
    holder.signal(Signal::STOP);
    wait_for_exit(child).await;
    holder.signal(Signal::CONT);
    holder.exits_with(76).await;
}

/// Starts a daemon in a session of its own, and prints its PID.
const START_DAEMON: &str = "rm -f first; (setsid sh -c 'echo $$ > first; exec sleep 600' &); \
    while ! [ -s first ]; do sleep 0.01; done; cat first";

#[tokio::test]
async fn a_daemon_is_stopped_before_the_lock_is_released() {
    let server = Server::start().await;
    let mut holder = server.lock(&[], START_DAEMON);
    let daemon = holder.read_pid().await;
    let mut next = server.lock(&[], "echo acquired");
    assert_eq!(next.line().await, "acquired");
    assert!(!is_running(daemon));
}

#[tokio::test]
async fn a_daemon_is_killed_with_its_command() {
    let server = Server::start().await;
    let mut holder = server.lock(&[], &format!("{START_DAEMON}; exec sleep 600"));
    let daemon = holder.read_pid().await;
    holder.signal(Signal::KILL);
    wait_for_exit(daemon).await;
}

#[tokio::test]
async fn leftover_processes_are_stopped_before_the_lock_is_released() {
    let server = Server::start().await;
    for signal in [None, Some(Signal::INT)] {
        // A shell starts background jobs with SIGINT ignored.
        let script = "rm -f first; sh -c 'trap \"\" INT; echo $$ > first; exec sleep 600' & \
             while ! [ -s first ]; do sleep 0.01; done; echo $!; read go < /dev/null";
        let script = match signal {
            None => script.to_owned(),
            Some(_) => format!("{script}; wait"),
        };
        let mut holder = server.lock(&[], &script);
        let leftover: i32 = holder.line().await.parse().expect("a pid");
        if let Some(signal) = signal {
            holder.signal(signal);
        }
        // A zombie counts as dead.
        let check =
            format!("grep -qs '^State:.[^ZX]' /proc/{leftover}/status && echo BOTH; echo ALONE");
        let mut next = server.lock(&[], &check);
        assert_eq!(next.line().await, "ALONE");
        next.wait().await;
        let (_, stderr) = holder.wait().await;
        assert!(
            stderr.contains("stopping its remaining processes"),
            "{stderr}"
        );
    }
    let mut leaving = server.lock(&["--leave"], "true; sleep 600 > /dev/null 2>&1 & echo $!");
    let leftover = leaving.read_pid().await;
    assert_eq!(leaving.wait().await.0.code(), Some(0));
    rustix::process::kill_process(leftover, Signal::KILL).expect("a running process");
}

#[tokio::test]
async fn a_command_without_a_name_is_not_taken_for_one() {
    let server = Server::start().await;
    for command in ["lock", "once", "semaphore --limit=1"] {
        let output = server.ctl(&format!("{command} -- echo hi")).await;
        assert_eq!(output.code, Some(127), "{output}");
        assert!(
            output
                .err
                .starts_with("Error: program \"hi\" not found: no name"),
            "{output}"
        );
    }
}

#[tokio::test]
async fn a_program_that_is_taken_for_the_name_gets_a_warning() {
    let output = Server::start().await.ctl("lock -- env true").await;
    assert_eq!(output.code, Some(0), "{output}");
    assert!(output.err.contains("Warning: no name"), "{output}");
}

#[tokio::test]
async fn a_misspelt_subcommand_acquires_no_lock() {
    let server = Server::start().await;
    let typo = server.ctl("lock shwo name").await;
    assert!(
        typo.err.contains("did you mean `batonctl lock show`?"),
        "{typo}"
    );
    let typo = server.ctl("gte name").await;
    assert!(typo.err.contains("did you mean get?"), "{typo}");
    let ran = server.ctl("lock shwo true").await;
    assert_eq!(
        ran.code,
        Some(0),
        "etcdctl's syntax for running a program must work: {ran}"
    );
}

#[tokio::test]
async fn the_timeout_includes_connecting_to_the_server() {
    let tool = Tool::batonctl();
    let output = tool
        .run("127.0.0.1:1", "lock --timeout 300ms name -- true", "")
        .await;
    assert_eq!(output.code, Some(75), "{output}");
    assert!(output.err.contains("responded within 1s"), "{output}");
}

#[tokio::test]
async fn a_forced_release_kills_the_command() {
    let server = Server::start().await;
    let (holder, command) = server.stubborn_holder("--ttl=1h").await;
    let shown = server.ctl("lock show name -w json").await.out;
    let (_, rest) = shown.split_once("\"token\":").expect("a token");
    let token = rest.split(',').next().expect("a number");
    let release = format!("lock release name --token {token}");
    server.ok(&release).await;
    wait_for_exit(command).await;
    let stderr = holder.exits_with(76).await;
    assert!(stderr.contains("forced release"), "{stderr}");
    let again = server.ctl(&release).await;
    assert_eq!(again.code, Some(1), "{again}");
}

#[tokio::test]
async fn a_failed_try_or_timeout_exits_with_75_and_names_the_holder() {
    let server = Server::start().await;
    let mut holder = server.lock(&["--label=the first"], "echo ready; sleep 600");
    assert_eq!(holder.line().await, "ready");
    for flag in ["--try", "--timeout=10ms"] {
        let (tool, line) = (Tool::batonctl(), format!("lock name {flag} -- echo never"));
        let output = tool.run_until_session_opens(&server.address, &line).await;
        assert_eq!(output.code, Some(75), "{output}");
        assert!(output.err.contains("held by the first (token "), "{output}");
    }
    let list = server.ctl("lock list").await.out;
    assert!(
        list.contains("name") && list.contains("the first"),
        "{list}"
    );
    assert!(list.contains(" 0  the first"), "a waiter is left: {list}");
}

/// Returns the arguments of the `batonctl` command that a message suggests.
fn suggested_command(stderr: &str) -> String {
    let (_, line) = stderr.rsplit_once(": batonctl ").expect("advice");
    line.lines().next().expect("a command").to_owned()
}

#[tokio::test]
async fn a_waiter_behind_a_foreign_key_prints_how_to_remove_it() {
    let server = Server::start().await;
    server.ctl("put name/state data").await;
    // Reported even with `--quiet`, because the wait cannot succeed.
    let waiting = server.lock(&["--quiet"], "echo never");
    waiting
        .wait_for_stderr("name collision: key \"name/state\"")
        .await;
    let stderr = server.lock(&["--try"], "echo never").exits_with(75).await;
    assert_eq!(
        suggested_command(&stderr),
        suggested_command(&waiting.stderr())
    );
    server.ok(&suggested_command(&stderr)).await;
    let mut next = server.lock(&[], "echo held");
    assert_eq!(next.line().await, "held");
}

#[tokio::test]
async fn a_waiter_behind_a_nested_lock_does_not_suggest_deleting_it() {
    let server = Server::start().await;
    let mut longer = Background::start(&server.address, &["lock", "name/more"]);
    assert!(longer.line().await.starts_with("name/more/"));
    let mut waiting = server.lock(&[], "echo held");
    waiting
        .wait_for_stderr("until \"name/more\", another lock or election, is released")
        .await;
    let stderr = waiting.stderr();
    assert!(!stderr.contains("lock release"), "{stderr}");
    longer.signal(Signal::TERM);
    assert_eq!(waiting.line().await, "held");
}

#[tokio::test]
async fn an_election_observer_reports_a_foreign_key() {
    let server = Server::start().await;
    server.ctl("put name/state data").await;
    let watching = Background::start(&server.address, &["elect", "--listen", "name"]);
    watching
        .wait_for_stderr("key \"name/state\" blocks the wait queue")
        .await;
}

#[tokio::test]
async fn a_foreign_key_is_not_shown_as_a_holder() {
    let server = Server::start().await;
    // With a lease, so that the waiter stays in the queue.
    let granted = server.ctl("lease grant 600").await;
    let lease = granted.out.split(' ').nth(1).expect("a lease ID");
    server
        .ok(&format!("put name/state data --lease={lease}"))
        .await;
    let waiting = server.lock(&["--label=a waiter"], "echo held");
    waiting.wait_for_stderr("name/state").await;
    for (line, blocked) in [
        ("lock show name", "blocks"),
        ("lock show name -w table", "blocks |"),
        (
            "lock show name -w json",
            "\"key\":\"name/state\",\"stray\":true,",
        ),
        ("lock list", "no session: the key \"name/state\""),
        ("lock list -w table", "no session: the key \"name/state\""),
        (
            "lock list -w json",
            "\"key\":\"name/state\",\"stray\":true,",
        ),
    ] {
        let shown = server.ctl(line).await;
        assert!(shown.out.contains(blocked), "{line}: {shown}");
        assert!(!shown.out.contains("holds"), "{line}: {shown}");
    }
    let shown = server.ctl("lock show name").await;
    assert!(shown.out.contains("a waiter"), "{shown}");
    server.ok("put name/state data").await;
    let shown = server.ctl("lock show name").await;
    server.ok(&suggested_command(&shown.err)).await;
}

#[tokio::test]
async fn a_fenced_write_into_its_own_wait_queue_is_rejected() {
    let server = Server::start().await;
    let script = "\"$BATONCTL\" put --fence name/state data || echo refused; \
         \"$BATONCTL\" del --fence --prefix name || echo refused; \"$BATONCTL\" put --fence name data";
    let mut running = server.lock(&[], script);
    assert_eq!(running.line().await, "refused");
    assert_eq!(running.line().await, "refused");
    assert_eq!(running.line().await, "OK");
    let stderr = running.exits_with(0).await;
    assert!(stderr.contains("Use a key outside \"name/\""), "{stderr}");
    assert_eq!(server.ctl("get name --prefix").await.out, "name\ndata\n");
}

#[tokio::test]
async fn a_fenced_write_under_a_multi_lock_requires_every_lock() {
    let server = Server::start().await;
    let script =
        "echo $BATON_LOCK_KEY; echo $BATON_OTHER_LOCK_KEYS; echo $BATON_FENCING_TOKEN; sleep 600";
    let mut holder = server.lock(&["--and=other"], script);
    let (key, other) = (holder.line().await, holder.line().await);
    let token = holder.line().await;
    assert!(other.starts_with("other/"), "{other}");
    // `other/1` is not a key of this holder.
    for (other, code) in [(&other[..], 0), ("other/1", 76)] {
        let tool = Tool::batonctl()
            .with("BATON_LOCK_KEY", &key)
            .with("BATON_OTHER_LOCK_KEYS", other)
            .with("BATON_FENCING_TOKEN", &token);
        let put = tool.run(&server.address, "put --fence k v", "").await;
        assert_eq!(put.code, Some(code), "{put}");
    }
}

#[tokio::test]
async fn an_interrupted_waiter_leaves_no_key() {
    let server = Server::start().await;
    let mut holder = server.lock(&[], "echo ready; sleep 600");
    assert_eq!(holder.line().await, "ready");
    let waiting = server.lock(&[], "echo never");
    waiting.wait_for_stderr("waiting for the lock").await;
    waiting.signal(Signal::INT);
    waiting.exits_with(130).await;
    assert_eq!(server.queue_length().await, 1);
}

#[tokio::test]
async fn a_lock_without_a_command_is_held_until_a_signal_as_in_etcdctl() {
    let server = Server::start().await;
    let mut holder = Background::start(&server.address, &["lock", "name"]);
    let key = holder.line().await;
    assert!(key.starts_with("name/"), "{key}");
    assert_eq!(holder.line().await, "");
    holder.signal(Signal::TERM);
    holder.exits_with(0).await;
    assert_eq!(server.ctl("get name --prefix").await.out, "");
}

#[tokio::test]
#[ignore = "needs etcdctl"]
async fn etcdctl_and_batonctl_wait_for_each_other() {
    let server = Server::start().await;
    let etcdctl = Tool::etcdctl();
    let mut holder = server.lock(
        &[],
        "echo ready; until test -e go; do sleep 0.05; done; echo first >> order",
    );
    assert_eq!(holder.line().await, "ready");
    let order = server.cluster.directory().join("order");
    let theirs = format!("lock name -- tee -a {}", order.display());
    let theirs = tokio::spawn({
        let address = server.address.clone();
        async move { etcdctl.run(&address, &theirs, "").await }
    });
    let enqueued = async {
        while server.queue_length().await < 2 {
            baton_test_cluster::process::poll_again().await;
        }
    };
    tokio::time::timeout(crate::support::LIMIT, enqueued)
        .await
        .expect("etcdctl waits");
    let last = server.lock(&[], "echo last >> order");
    std::fs::write(server.cluster.directory().join("go"), "").expect("a file");
    last.exits_with(0).await;
    assert_eq!(theirs.await.expect("the process exits").code, Some(0));
    assert_eq!(
        std::fs::read_to_string(order).expect("a file"),
        "first\nlast\n"
    );
}

#[tokio::test]
async fn invalid_arguments_are_rejected_with_a_remedy() {
    let server = Server::start().await;
    for (line, text) in [
        ("lock  -- true", "must not be empty"),
        ("lock a/ -- true", "remove the trailing '/'"),
        ("lock a --ttl=0 -- true", "use one second or more"),
        ("lock a --ttl=-3 -- true", "--ttl"),
        ("lock a --ttl=soon -- true", "--ttl"),
        ("lock a --ttl=10 --grace=9 -- true", "raise --ttl"),
        ("lock release a --token=0", "see batonctl lock show"),
        ("lock release a --token=5", "has no holder or waiter"),
        ("put --fence k v", "BATON_FENCING_TOKEN"),
        ("put --fence=nonsense k v", "KEY@TOKEN"),
        ("put --fence=a@0 k v", "greater than 0"),
    ] {
        let output = server.ctl(line).await;
        assert_ne!(output.code, Some(0), "{line}: {output}");
        assert!(output.err.contains(text), "{line}: {output}");
    }
}

#[tokio::test]
async fn a_ttl_that_the_server_rounds_up_is_reported() {
    let server = Server::start().await;
    for (ttl, is_reported) in [("500ms", true), ("2.5s", true), ("3", false)] {
        let output = server.ctl(&format!("lock a --ttl={ttl} -- true")).await;
        let rounded = format!("rounded --ttl={ttl}");
        assert_eq!(output.err.contains(&rounded), is_reported, "{output}");
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_command_runs_only_while_its_batonctl_leads() {
    let server = Server::start().await;
    let elect = |value: &str, script: &str| {
        let arguments = ["elect", "name", value, SHORT_TTL, "--", "sh", "-c", script];
        Background::start(&server.address, &arguments)
    };
    let mut listener = Background::start(&server.address, &["elect", "-l", "name"]);
    let mut first = elect("a", "trap '' TERM; echo $$; while :; do sleep 0.05; done");
    let command = first.read_pid().await;
    assert!(listener.line().await.starts_with("name/"));
    assert_eq!(listener.line().await, "a");
    let script = "trap 'exit 4' USR1; echo $BATON_ELECTION_VALUE; while :; do sleep 0.05; done";
    let mut second = elect("b", script);
    first.signal(Signal::STOP);
    assert_eq!(second.line().await, "b");
    wait_for_exit(command).await;
    // The observer may skip a leader, but not the current one.
    assert!(listener.line().await.starts_with("name/"));
    assert_eq!(listener.line().await, "b");
    second.signal(Signal::USR1);
    second.exits_with(4).await;
}
