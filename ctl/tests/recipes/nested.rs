//! `batonctl` commands that run inside each other.

use crate::support::Server;
use crate::support::background::Background;

fn script(server: &Server, script: &str) -> Background {
    let directory = server.cluster.directory().display();
    let script = format!("cd {directory} && B=$BATONCTL && export B && {script}");
    Background::start_program("sh", &server.address, &["-c", &script])
}

#[tokio::test]
async fn a_request_that_an_ancestor_blocks_fails() {
    let server = Server::start().await;
    for line in [
        "$B lock a -- $B lock b -- $B lock c --and=a",
        "$B lock a --and=b -- $B lock --read b",
        "$B lock --read a -- $B elect a v",
        "$B lock a/b -- $B lock a",
        "$B semaphore s --limit=2 -- $B semaphore s -- $B semaphore s",
        "$B once o -- $B once o",
        "$B lock a -- $B run --singleton --name=a --cron='* * * * * *'",
    ] {
        let stderr = script(&server, &format!("{line} -- true"));
        let stderr = stderr.exits_with(75).await;
        assert!(stderr.contains("parent batonctl"), "{line}: {stderr}");
    }
}

#[tokio::test]
async fn a_reader_inside_a_reader_fails_only_behind_a_writer() {
    let server = Server::start().await;
    let line = "$B lock --read a -- sh -c '$B lock --read a -- echo shared
        until [ -e go ]; do sleep 0.05; done; $B lock --read a -- true'";
    let mut reader = script(&server, line);
    assert_eq!(reader.line().await, "shared");
    let writer = script(&server, "$B lock a -- true");
    writer.wait_for_stderr("waiting for the lock").await;
    script(&server, "touch go").exits_with(0).await;
    let stderr = reader.exits_with(75).await;
    assert!(stderr.contains("would deadlock"), "{stderr}");
    writer.exits_with(0).await;
}

#[tokio::test]
async fn an_ended_or_malformed_ancestor_is_no_conflict() {
    let server = Server::start().await;
    let line = "old=$($B lock a -- printenv BATON_ANCESTORS) && \
                BATON_ANCESTORS=\"$old 1:é x\" $B lock a -- true";
    let stderr = script(&server, line).exits_with(0).await;
    assert!(stderr.contains("invalid entry \"1:é\""), "{stderr}");
}

#[tokio::test]
async fn parallel_children_exclude_each_other() {
    let server = Server::start().await;
    let line = "$B lock outer -- sh -c 'child() { $B lock inner -- sh -c \"mkdir d && sleep 0.7 && rmdir d\"; }
        child & first=$!; child && wait $first'";
    script(&server, line).exits_with(0).await;
}

#[tokio::test]
async fn one_of_two_deadlocked_scripts_fails_under_a_least_privilege_role() {
    let server = Server::start().await;
    for line in [
        "user add root:r",
        "user add app:a",
        "role add app",
        "role grant-recipe app all --prefix t.",
        "user grant-role app app",
        "auth enable",
    ] {
        server.ok(line).await;
    }
    for (user, second) in [("root:r", "once"), ("app:a", "lock")] {
        let start = |outer: &str, inner: &str| {
            let line = format!(
                "export BATONCTL_USER={user}; $B {outer} -- sh -c 'echo holds
                until [ -e {user} ]; do sleep 0.05; done; $B {inner} -- true'"
            );
            script(&server, &line)
        };
        let second = format!("{second} t.b");
        let (mut one, mut other) = (start("lock t.a", &second), start(&second, "lock t.a"));
        assert_eq!([one.line().await, other.line().await], ["holds"; 2]);
        script(&server, &format!("touch {user}"))
            .exits_with(0)
            .await;
        let mut ends = [one.wait().await, other.wait().await];
        ends.sort_by_key(|(status, _)| status.code());
        let codes = ends.each_ref().map(|(status, _)| status.code());
        assert_eq!(codes, [Some(0), Some(75)], "{ends:?}");
        assert!(ends[1].1.contains("its nested command"), "{ends:?}");
    }
}

#[tokio::test]
async fn a_limit_that_differs_from_the_stored_one_is_reported() {
    let server = Server::start().await;
    for (flag, is_reported) in [("--limit=2", false), ("--limit=5", true), ("", false)] {
        let line = format!("$B semaphore s {flag} -- true");
        let stderr = script(&server, &line).exits_with(0).await;
        assert_eq!(stderr.contains("limit"), is_reported, "{flag}: {stderr}");
    }
}
