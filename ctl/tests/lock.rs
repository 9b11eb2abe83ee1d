//! End-to-end tests of `batonctl lock` and `batonctl elect`: signals, exit codes, lost connections and process supervision.

mod support;

use rustix::process::{Pid, Signal};
use support::background::{Running, gone, only_child, signal_group};
use support::proxy::Wire;
use support::{SHORT_TTL, Server, Tool, WARNING_TTL};

/// Says who it is, ignores what it is asked, and would go on for ever.
const STUBBORN: &str = "trap '' TERM; echo $$ > first; echo $$; while :; do sleep 0.05; done";

/// Prints whether the command that wrote `first` is alive, then what else it is told.
const SECOND: &str = "if kill -0 $(cat first) 2>/dev/null; then echo BOTH; else echo ALONE; fi";

impl Server {
    /// Runs `script` under the lock, in the directory.
    fn lock_at(&self, endpoint: &str, flags: &[&str], script: &str) -> Running {
        let script = format!("cd {} && {script}", self.cluster.directory().display());
        let mut arguments = vec!["lock", "name"];
        arguments.extend(flags);
        arguments.extend(["--", "sh", "-c", &script]);
        Running::start(endpoint, &arguments)
    }

    fn lock(&self, flags: &[&str], script: &str) -> Running {
        self.lock_at(&self.address, flags, script)
    }

    /// A holder whose command is stubborn.
    async fn stubborn_holder_at(&self, endpoint: &str, ttl: &str) -> (Running, Pid) {
        let mut holder = self.lock_at(endpoint, &[ttl], STUBBORN);
        let command = holder.read_pid().await;
        (holder, command)
    }

    async fn stubborn_holder(&self, ttl: &str) -> (Running, Pid) {
        self.stubborn_holder_at(&self.address, ttl).await
    }
}

#[tokio::test]
async fn the_exit_code_of_the_command_is_passed_on() {
    let server = Server::start().await;
    let (status, story) = server.lock(&[], "exit 7").ended().await;
    assert_eq!(status.code(), Some(7), "{story}");
    let (status, story) = server.lock(&[], "kill -TERM $$").ended().await;
    assert_eq!(status.code(), Some(143), "{story}");
    let missing = ["lock", "name", "--", "/no/such/program"];
    let (status, story) = Running::start(&server.address, &missing).ended().await;
    assert_eq!(status.code(), Some(127), "{story}");
    assert_eq!(server.ctl("get name --prefix").await.out, "");
}

#[tokio::test]
async fn a_waiter_whose_permission_is_revoked_says_how_others_pass_it() {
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
        let output = server.ctl(line).await;
        assert_eq!(output.code, Some(0), "{line}: {output}");
    }
    let lock = |user, command: &[&str]| {
        let arguments = [&[user, "lock", "name", "--ttl=3600", "--"], command].concat();
        Running::start(&server.address, &arguments)
    };
    let mut holder = lock("--user=root:r", &["sh", "-c", "echo ready; sleep 600"]);
    assert_eq!(holder.line().await, "ready");
    let waiter = lock("--user=app:a", &["true"]);
    waiter.wait_for_stderr("waiting for the lock").await;
    let revoke = "--user=root:r role revoke-permission app name/ --prefix";
    server.ctl(revoke).await;
    let (status, story) = waiter.ended().await;
    assert_eq!(status.code(), Some(1), "{story}");
    assert!(story.contains("see batonctl lock show name"), "{story}");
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
async fn signals_are_passed_on_to_the_command() {
    let server = Server::start().await;
    let script = "trap 'echo usr1' USR1; trap 'echo int; exit 5' INT; echo ready; while :; do sleep 0.05; done";
    let mut running = server.lock(&[], script);
    assert_eq!(running.line().await, "ready");
    running.signal(Signal::USR1);
    assert_eq!(running.line().await, "usr1");
    running.signal(Signal::INT);
    assert_eq!(running.line().await, "int");
    let (status, story) = running.ended().await;
    assert_eq!(status.code(), Some(5), "{story}");
}

#[tokio::test]
async fn a_signal_that_was_ignored_from_the_start_stays_ignored() {
    let server = Server::start().await;
    let script = "trap '' HUP; exec \"$BATONCTL\" lock name -- \
         sh -c 'trap \"exit 5\" INT; echo ready; while :; do sleep 0.05; done'";
    let mut running = Running::start_program("sh", &server.address, &["-c", script]);
    assert_eq!(running.line().await, "ready");
    running.signal(Signal::HUP);
    running.signal(Signal::INT);
    let (status, story) = running.ended().await;
    assert_eq!(status.code(), Some(5), "{story}");
}

/// As a shell starts what a script runs in the background.
#[tokio::test]
async fn sigterm_ends_a_command_in_the_background_of_a_script_and_sigint_does_not() {
    let server = Server::start().await;
    let script = "trap '' INT; exec \"$BATONCTL\" lock name -- \
         sh -c 'trap \"exit 5\" TERM; trap \"exit 6\" INT; echo ready; while :; do sleep 0.05; done'";
    let mut running = Running::start_program("sh", &server.address, &["-c", script]);
    assert_eq!(running.line().await, "ready");
    running.signal(Signal::INT);
    running.signal(Signal::TERM);
    let (status, story) = running.ended().await;
    assert_eq!(status.code(), Some(5), "{story}");
    assert_eq!(server.ctl("get name/ --prefix").await.out, "", "{story}");
}

#[tokio::test]
async fn a_lock_without_a_command_ends_with_sigint_and_sigterm_also_in_the_background_of_a_script()
{
    let server = Server::start().await;
    for signal in [Signal::INT, Signal::TERM] {
        let script = "trap '' INT TERM; exec \"$BATONCTL\" lock name";
        let mut running = Running::start_program("sh", &server.address, &["-c", script]);
        assert!(running.line().await.starts_with("name/"));
        running.signal(signal);
        let (status, story) = running.ended().await;
        assert_eq!(status.code(), Some(0), "{story}");
        assert_eq!(server.ctl("get name/ --prefix").await.out, "", "{story}");
    }
}

#[tokio::test]
async fn a_lock_whose_name_is_that_of_a_subcommand_stands_behind_a_separator() {
    let server = Server::start().await;
    let mut running = Running::start(&server.address, &["lock", "--", "list"]);
    let key = running.line().await;
    assert!(key.starts_with("list/"), "{key}");
}

#[tokio::test]
async fn a_command_dies_with_its_killed_batonctl_before_the_next_runs() {
    let server = Server::start().await;
    let (holder, command) = server.stubborn_holder(SHORT_TTL).await;
    holder.signal(Signal::KILL);
    let mut next = server.lock(&[], SECOND);
    assert_eq!(next.line().await, "ALONE");
    gone(command).await;
}

#[tokio::test]
async fn a_command_dies_with_its_killed_guard() {
    let server = Server::start().await;
    let (holder, command) = server.stubborn_holder("--ttl=1h").await;
    rustix::process::kill_process(holder.guard(), Signal::KILL).expect("it runs");
    gone(command).await;
    let (status, story) = holder.ended().await;
    assert_eq!(status.code(), Some(76), "{story}");
}

#[tokio::test]
async fn a_command_whose_guard_was_paused_for_long_dies_when_its_batonctl_is_cut_off() {
    let server = Server::start().await;
    let wire = Wire::to(server.address.clone()).await;
    let (holder, command) = server.stubborn_holder_at(&wire.address, SHORT_TTL).await;
    rustix::process::kill_process(holder.guard(), Signal::STOP).expect("it runs");
    // A signal takes as much room on the way to the guard as a renewal, and there is room for less than 300.
    for _ in 0..100 {
        for signal in [Signal::WINCH, Signal::USR1, Signal::USR2, Signal::HUP] {
            holder.signal(signal);
        }
        holder.idle().await;
    }
    wire.cut();
    let mut next = server.lock(&[], SECOND);
    assert_eq!(next.line().await, "ALONE");
    gone(command).await;
    let (status, story) = holder.ended().await;
    assert_eq!(status.code(), Some(76), "{story}");
}

#[tokio::test]
async fn a_command_dies_though_its_batonctl_is_paused_before_the_next_runs() {
    let server = Server::start().await;
    let (holder, command) = server.stubborn_holder(SHORT_TTL).await;
    holder.signal(Signal::STOP);
    let mut next = server.lock(&[], SECOND);
    assert_eq!(next.line().await, "ALONE");
    gone(command).await;
    holder.signal(Signal::CONT);
    let (status, story) = holder.ended().await;
    assert_eq!(status.code(), Some(76), "{story}");
    // Only checked here: a `batonctl` that is running may kill the command before its supervisor does.
    assert!(story.contains("killing the command (SIGKILL)"), "{story}");
    assert!(story.contains("lost the lock \"name\""), "{story}");
}

/// The one case in which two commands are there at once: nobody was there to stop the first.
#[tokio::test]
async fn of_a_command_that_was_paused_with_its_batonctl_and_its_guard_the_fenced_write_fails() {
    let server = Server::start().await;
    let script = "echo $$ > first; echo $$; until test -e go; do sleep 0.05; done; \
         \"$BATONCTL\" put --fence result first 2>refusal; echo rc=$?; sleep 600";
    let mut holder = server.lock(&[SHORT_TTL], script);
    let command = holder.read_pid().await;
    let guard = holder.guard();
    assert_eq!(only_child(guard), command);
    signal_group(guard, Signal::STOP);
    holder.signal(Signal::STOP);
    signal_group(command, Signal::STOP);
    let script = format!("{SECOND}; \"$BATONCTL\" put --fence result second");
    let mut next = server.lock(&[], &script);
    assert_eq!(next.line().await, "BOTH");
    assert_eq!(next.line().await, "OK");
    // The command goes on before anybody can stop it.
    std::fs::write(server.cluster.directory().join("go"), "").expect("a file");
    signal_group(command, Signal::CONT);
    assert_eq!(holder.line().await, "rc=76");
    let refusal = std::fs::read_to_string(server.cluster.directory().join("refusal"));
    assert!(
        refusal
            .expect("a file")
            .contains("is not held any more: nothing was done")
    );
    signal_group(guard, Signal::CONT);
    gone(command).await;
    holder.signal(Signal::CONT);
    let (status, story) = holder.ended().await;
    assert_eq!(status.code(), Some(76), "{story}");
    assert_eq!(server.ctl("get result").await.out, "result\nsecond\n");
}

#[tokio::test]
async fn a_command_whose_batonctl_is_cut_off_dies_before_the_next_runs() {
    let server = Server::start().await;
    let wire = Wire::to(server.address.clone()).await;
    let (holder, command) = server.stubborn_holder_at(&wire.address, WARNING_TTL).await;
    wire.cut();
    let mut next = server.lock(&[], SECOND);
    assert_eq!(next.line().await, "ALONE");
    gone(command).await;
    let (status, story) = holder.ended().await;
    assert_eq!(status.code(), Some(76), "{story}");
    for text in [
        "a renewal has no answer",
        "stopping the command before the lock can be lost (SIGTERM",
        "lost the lock \"name\"",
    ] {
        assert!(story.contains(text), "{text:?} is missing: {story}");
    }
}

#[tokio::test]
async fn a_command_whose_batonctl_is_cut_off_dies_though_nobody_reads_what_is_told() {
    let server = Server::start().await;
    let wire = Wire::to(server.address.clone()).await;
    // As much as a pipe takes.
    let script = format!(
        "cd {} && mkfifo full && exec 3<>full && head -c 65536 /dev/zero >&3 && \
         exec \"$BATONCTL\" lock name {SHORT_TTL} -- sh -c \"$0\" 2>&3",
        server.cluster.directory().display()
    );
    let mut holder = Running::start_program("sh", &wire.address, &["-c", &script, STUBBORN]);
    let command = holder.read_pid().await;
    wire.cut();
    let mut next = server.lock(&[], SECOND);
    assert_eq!(next.line().await, "ALONE");
    gone(command).await;
}

#[tokio::test]
async fn one_who_is_cut_off_while_waiting_is_told_that_the_place_is_lost() {
    let server = Server::start().await;
    let wire = Wire::to(server.address.clone()).await;
    let mut holder = server.lock(&[], "echo ready; sleep 600");
    assert_eq!(holder.line().await, "ready");
    let waiting = server.lock_at(&wire.address, &[WARNING_TTL], "echo never");
    waiting.wait_for_stderr("waiting for the lock").await;
    wire.cut();
    let (status, story) = waiting.ended().await;
    assert_eq!(status.code(), Some(75), "{story}");
    for text in [
        "a renewal has no answer; the place in line for the lock \"name\"",
        "the lock \"name\" was not obtained, and the place in line is lost",
    ] {
        assert!(story.contains(text), "{text:?} is missing: {story}");
    }
}

#[tokio::test]
async fn a_candidate_that_repeats_leads_again_after_it_was_cut_off_for_long() {
    let server = Server::start().await;
    let wire = Wire::to(server.address.clone()).await;
    let flags = [
        SHORT_TTL,
        "--repeat",
        "--dial-timeout=3s",
        "--command-timeout=3s",
    ];
    let mut arguments = vec!["elect", "name", "me"];
    arguments.extend(flags);
    arguments.extend(["--", "sh", "-c", "echo leads; exec sleep 600"]);
    let mut candidate = Running::start(&wire.address, &arguments);
    assert_eq!(candidate.line().await, "leads");
    wire.cut();
    candidate
        .wait_for_stderr("the command was stopped; standing again")
        .await;
    // The first attempt failed as well.
    candidate
        .wait_for_stderr("no endpoint could be reached")
        .await;
    wire.mend();
    assert_eq!(candidate.line().await, "leads");
}

#[tokio::test]
async fn one_who_cannot_print_its_key_lets_go_of_the_lock() {
    let server = Server::start().await;
    let script = "exec \"$BATONCTL\" lock name > /dev/full";
    let running = Running::start_program("sh", &server.address, &["-c", script]);
    let (status, story) = running.ended().await;
    assert_eq!(status.code(), Some(1), "{story}");
    assert_eq!(server.ctl("get name/ --prefix").await.out, "", "{story}");
}

#[tokio::test]
async fn a_release_that_is_not_answered_is_told_of_and_ends() {
    let server = Server::start().await;
    let wire = Wire::to(server.address.clone()).await;
    let flags = ["--ttl=1h", "--command-timeout=3s"];
    let mut holder = server.lock_at(&wire.address, &flags, "echo ready; exec sleep 600");
    assert_eq!(holder.line().await, "ready");
    wire.cut();
    holder.signal(Signal::TERM);
    let (status, story) = holder.ended().await;
    assert_eq!(status.code(), Some(143), "{story}");
    let token = server.ctl("lock list -w json").await.out;
    let token = token.split("\"token\":").nth(1).expect("it is held");
    let token = token.split(',').next().expect("a number");
    let line = format!("lock release name --token={token}");
    assert!(story.contains(&format!("batonctl {line}")), "{story}");
    assert_eq!(server.ctl(&line).await.code, Some(0));
}

#[tokio::test]
async fn a_label_of_several_lines_takes_one() {
    let server = Server::start().await;
    let mut holder = server.lock(&["--label=a\nb\u{1b}[2J"], "echo ready; sleep 600");
    assert_eq!(holder.line().await, "ready");
    for line in ["lock list", "lock show name", "lock show name -w table"] {
        let out = server.ctl(line).await.out;
        assert!(out.contains("a\\nb\\u{1b}[2J"), "{line}: {out}");
    }
    let (_, story) = server.lock(&["--try"], "echo never").ended().await;
    assert!(story.contains("held by a\\nb"), "{story}");
}

#[tokio::test]
async fn a_command_that_is_stopped_takes_what_it_started_with_it() {
    let server = Server::start().await;
    let mut holder = server.lock(
        &[SHORT_TTL],
        "sleep 600 & echo $!; trap 'exit 0' TERM; wait",
    );
    let child = holder.read_pid().await;
    holder.signal(Signal::STOP);
    gone(child).await;
    holder.signal(Signal::CONT);
    let (status, story) = holder.ended().await;
    assert_eq!(status.code(), Some(76), "{story}");
}

#[tokio::test]
async fn what_a_command_leaves_running_ends_before_the_lock_goes() {
    let server = Server::start().await;
    for signal in [None, Some(Signal::INT)] {
        // A shell has what it runs in the background ignore SIGINT.
        let script = "rm -f first; sh -c 'trap \"\" INT; echo $$ > first; exec sleep 600' & \
             while ! [ -s first ]; do sleep 0.01; done; echo $!; read go < /dev/null";
        let script = match signal {
            None => script.to_owned(),
            Some(_) => format!("{script}; wait"),
        };
        let mut holder = server.lock(&[], &script);
        let rest: i32 = holder.line().await.parse().expect("a pid");
        if let Some(signal) = signal {
            holder.signal(signal);
        }
        // Nobody may have taken note of its end yet.
        let look = format!("grep -qs '^State:.[^ZX]' /proc/{rest}/status && echo BOTH; echo ALONE");
        let mut next = server.lock(&[], &look);
        assert_eq!(next.line().await, "ALONE");
        next.ended().await;
        let (_, story) = holder.ended().await;
        assert!(story.contains("stopping what it left running"), "{story}");
    }
    let mut leaving = server.lock(&["--leave"], "true; sleep 600 > /dev/null 2>&1 & echo $!");
    let rest = leaving.read_pid().await;
    assert_eq!(leaving.ended().await.0.code(), Some(0));
    rustix::process::kill_process(rest, Signal::KILL).expect("it goes on");
}

#[tokio::test]
async fn a_misspelt_command_takes_no_lock() {
    let server = Server::start().await;
    let slip = server.ctl("lock shwo name").await;
    assert!(
        slip.err.contains("did you mean `batonctl lock show`?"),
        "{slip}"
    );
    let slip = server.ctl("gte name").await;
    assert!(slip.err.contains("did you mean get?"), "{slip}");
    let ran = server.ctl("lock shwo true").await;
    assert_eq!(
        ran.code,
        Some(0),
        "that is etcdctl's way to run a program: {ran}"
    );
}

#[tokio::test]
async fn the_time_to_wait_counts_from_the_first_attempt_to_reach_a_server() {
    let nobody = Tool::batonctl();
    let given_up = nobody
        .run("127.0.0.1:1", "lock --timeout 300ms name -- true", "")
        .await;
    assert_eq!(given_up.code, Some(75), "{given_up}");
    assert!(
        given_up.err.contains("not obtained within 1s"),
        "{given_up}"
    );
}

#[tokio::test]
async fn a_lock_that_is_forced_to_be_released_kills_the_command() {
    let server = Server::start().await;
    let (holder, command) = server.stubborn_holder("--ttl=1h").await;
    let shown = server.ctl("lock show name -w json").await.out;
    let (_, rest) = shown.split_once("\"token\":").expect("a token");
    let token = rest.split(',').next().expect("a number");
    let released = server
        .ctl(&format!("lock release name --token {token}"))
        .await;
    assert_eq!(released.code, Some(0), "{released}");
    gone(command).await;
    let (status, story) = holder.ended().await;
    assert_eq!(status.code(), Some(76), "{story}");
    assert!(story.contains("forced to be released"), "{story}");
    let again = server
        .ctl(&format!("lock release name --token {token}"))
        .await;
    assert_eq!(again.code, Some(1), "{again}");
}

#[tokio::test]
async fn a_lock_that_is_taken_is_told_apart_by_the_exit_code() {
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
    assert!(
        list.contains(" 0  the first"),
        "nobody waits any more: {list}"
    );
}

/// The command that a story or an error ends with, without `batonctl` in front.
fn advised(story: &str) -> String {
    let (_, line) = story.rsplit_once(": batonctl ").expect("advice");
    line.lines().next().expect("a command").to_owned()
}

#[tokio::test]
async fn one_who_waits_behind_a_key_that_is_no_sessions_is_told_how_to_remove_it() {
    let server = Server::start().await;
    server.ctl("put name/state data").await;
    // Even one who wants to hear nothing but errors: nobody would end this wait.
    let mut waiting = server.lock(&["--quiet"], "echo held");
    waiting
        .wait_for_stderr("the key \"name/state\" stands in line, and nobody behind it gets a turn")
        .await;
    let (status, story) = server.lock(&["--try"], "echo never").ended().await;
    assert_eq!(status.code(), Some(75), "{story}");
    assert_eq!(advised(&story), advised(&waiting.story()));
    let removed = server.ctl(&advised(&story)).await;
    assert_eq!(removed.code, Some(0), "{removed}");
    assert_eq!(waiting.line().await, "held");
}

#[tokio::test]
async fn one_who_waits_behind_a_lock_with_a_longer_name_is_not_told_to_delete_it() {
    let server = Server::start().await;
    let mut longer = Running::start(&server.address, &["lock", "name/more"]);
    assert!(longer.line().await.starts_with("name/more/"));
    let mut waiting = server.lock(&[], "echo held");
    waiting
        .wait_for_stderr("until \"name/more\" is released")
        .await;
    assert!(
        !waiting.story().contains("lock release"),
        "{}",
        waiting.story()
    );
    longer.signal(Signal::TERM);
    assert_eq!(waiting.line().await, "held");
}

#[tokio::test]
async fn one_who_watches_an_election_is_told_of_a_key_that_is_no_candidates() {
    let server = Server::start().await;
    server.ctl("put name/state data").await;
    let mut watching = Running::start(&server.address, &["elect", "--listen", "name"]);
    assert_eq!(watching.line().await, "name/state");
    watching
        .wait_for_stderr("the key \"name/state\" stands in line")
        .await;
}

#[tokio::test]
async fn a_key_that_is_no_sessions_is_not_taken_for_a_holder() {
    let server = Server::start().await;
    server.ctl("put name/state data").await;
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
    assert_eq!(server.ctl(&advised(&shown.err)).await.code, Some(0));
}

#[tokio::test]
async fn a_fenced_write_into_the_line_of_its_own_lock_is_refused() {
    let server = Server::start().await;
    let script = "\"$BATONCTL\" put --fence name/state data || echo refused; \
         \"$BATONCTL\" del --fence --prefix name || echo refused; \"$BATONCTL\" put --fence name data";
    let mut running = server.lock(&[], script);
    assert_eq!(running.line().await, "refused");
    assert_eq!(running.line().await, "refused");
    assert_eq!(running.line().await, "OK");
    let (status, story) = running.ended().await;
    assert_eq!(status.code(), Some(0), "{story}");
    assert!(story.contains("does not begin with \"name/\""), "{story}");
    assert_eq!(server.ctl("get name --prefix").await.out, "name\ndata\n");
}

#[tokio::test]
async fn of_several_locks_a_fenced_write_needs_all() {
    let server = Server::start().await;
    let script =
        "echo $BATON_LOCK_KEY; echo $BATON_OTHER_LOCK_KEYS; echo $BATON_FENCING_TOKEN; sleep 600";
    let mut holder = server.lock(&["--and=other"], script);
    let (key, other) = (holder.line().await, holder.line().await);
    let token = holder.line().await;
    assert!(other.starts_with("other/"), "{other}");
    // The second time, somebody else has the other one.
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
async fn one_who_is_interrupted_while_waiting_leaves_no_key() {
    let server = Server::start().await;
    let mut holder = server.lock(&[], "echo ready; sleep 600");
    assert_eq!(holder.line().await, "ready");
    let waiting = server.lock(&[], "echo never");
    waiting.wait_for_stderr("waiting for the lock").await;
    waiting.signal(Signal::INT);
    let (status, story) = waiting.ended().await;
    assert_eq!(status.code(), Some(130), "{story}");
    assert_eq!(
        server
            .ctl("get name/ --prefix --keys-only")
            .await
            .out
            .lines()
            .count(),
        2
    );
}

#[tokio::test]
async fn a_lock_without_a_command_is_held_until_a_signal_as_etcdctl_holds_it() {
    let server = Server::start().await;
    let mut holder = Running::start(&server.address, &["lock", "name"]);
    let key = holder.line().await;
    assert!(key.starts_with("name/"), "{key}");
    assert_eq!(holder.line().await, "");
    holder.signal(Signal::TERM);
    let (status, story) = holder.ended().await;
    assert_eq!(status.code(), Some(0), "{story}");
    assert_eq!(server.ctl("get name --prefix").await.out, "");
}

#[tokio::test]
async fn etcdctl_and_batonctl_wait_for_each_other() {
    let server = Server::start().await;
    let Some(etcdctl) = Tool::etcdctl() else {
        return;
    };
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
    let in_line = async {
        while server
            .ctl("get name/ --prefix --keys-only")
            .await
            .out
            .lines()
            .count()
            < 4
        {
            baton_test_cluster::process::poll_again().await;
        }
    };
    tokio::time::timeout(support::LIMIT, in_line)
        .await
        .expect("etcdctl waits");
    let last = server.lock(&[], "echo last >> order");
    std::fs::write(server.cluster.directory().join("go"), "").expect("a file");
    let (status, story) = last.ended().await;
    assert_eq!(status.code(), Some(0), "{story}");
    assert_eq!(theirs.await.expect("it ends").code, Some(0));
    assert_eq!(
        std::fs::read_to_string(order).expect("a file"),
        "first\nlast\n"
    );
}

#[tokio::test]
async fn a_name_or_a_time_that_makes_no_sense_is_refused_with_what_to_do() {
    let server = Server::start().await;
    for (line, text) in [
        ("lock  -- true", "at least one character"),
        ("lock a/ -- true", "leave the last '/' out"),
        ("lock a --ttl=0 -- true", "give it a second or more"),
        ("lock a --ttl=-3 -- true", "--ttl"),
        ("lock a --ttl=soon -- true", "--ttl"),
        ("lock a --ttl=10 --grace=9 -- true", "raise --ttl"),
        ("lock release a --token=0", "see batonctl lock show"),
        ("lock release a --token=5", "look again"),
        ("put --fence k v", "BATON_FENCING_TOKEN"),
        ("put --fence=nonsense k v", "KEY@TOKEN"),
        ("put --fence=a@0 k v", "greater than 0"),
    ] {
        let outcome = server.ctl(line).await;
        assert_ne!(outcome.code, Some(0), "{line}: {outcome}");
        assert!(outcome.err.contains(text), "{line}: {outcome}");
    }
}

#[tokio::test]
async fn a_ttl_that_the_server_makes_longer_is_told() {
    let server = Server::start().await;
    for (ttl, told) in [("500ms", true), ("2.5s", true), ("3", false)] {
        let output = server.ctl(&format!("lock a --ttl={ttl} -- true")).await;
        let rounded = format!("rounded --ttl={ttl}");
        assert_eq!(output.err.contains(&rounded), told, "{output}");
    }
}

#[tokio::test]
async fn a_command_runs_only_while_its_batonctl_leads() {
    let server = Server::start().await;
    let elect = |value: &str, script: &str| {
        let arguments = ["elect", "name", value, SHORT_TTL, "--", "sh", "-c", script];
        Running::start(&server.address, &arguments)
    };
    let mut listener = Running::start(&server.address, &["elect", "-l", "name"]);
    let mut first = elect("a", "trap '' TERM; echo $$; while :; do sleep 0.05; done");
    let command = first.read_pid().await;
    assert!(listener.line().await.starts_with("name/"));
    assert_eq!(listener.line().await, "a");
    let script = "trap 'exit 4' USR1; echo $BATON_ELECTION_VALUE; while :; do sleep 0.05; done";
    let mut second = elect("b", script);
    first.signal(Signal::STOP);
    assert_eq!(second.line().await, "b");
    gone(command).await;
    // An observer is told of who leads when it looks, not of everybody who ever led.
    assert!(listener.line().await.starts_with("name/"));
    assert_eq!(listener.line().await, "b");
    second.signal(Signal::USR1);
    let (status, story) = second.ended().await;
    assert_eq!(status.code(), Some(4), "{story}");
}
