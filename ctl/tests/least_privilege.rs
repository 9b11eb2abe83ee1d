//! `role grant-recipe` gives a role full use of one recipe, and nothing else.

use std::time::Duration;

use baton_client::{Client, Credentials, Delete, Get, Options, Put, Refusal};
use baton_recipes::{Baton, Error, Instance};
use rustix::process::Signal;

use crate::support::background::Background;
use crate::support::{Output, Server, Tool};

/// For each kind of recipe, commands that succeed in this order on a recipe called `NAME`.
#[rustfmt::skip]
const USES: &[(&str, &[&str])] = &[
    ("lock", &["lock NAME -- true", "lock NAME --read -- true", "lock show NAME", "why NAME", "history NAME"]),
    ("election", &["elect NAME -- true", "elect NAME a --priority=1 -- true", "elect --candidates NAME"]),
    ("semaphore", &["semaphore NAME --limit=2 -- true", "semaphore limit NAME 3", "semaphore show NAME"]),
    ("shards", &[
        "shard set NAME --count=2", "shard show NAME", "shard drain NAME w --wait", "shard undrain NAME w", "shard delete NAME",
    ]),
    ("queue", &[
        "queue push NAME a --group=g", "queue list NAME", "queue pop NAME -- true", "queue dead NAME",
    ]),
    ("barrier", &["barrier close NAME", "barrier status NAME", "barrier open NAME", "barrier wait NAME"]),
    ("latch", &["latch arrive NAME a --count=1", "latch wait NAME --count=1", "latch reset NAME"]),
    ("counter", &["counter add NAME", "counter get NAME"]),
    ("rate", &["rate NAME --limit=10"]),
    ("once", &["once NAME -- true", "once status NAME", "once forget NAME"]),
    ("service", &["service list NAME"]),
    ("group", &["group list NAME"]),
];

/// A server with authentication enabled, and the users `a` and `b`, each with an empty role of the same name.
struct AuthServer(Server);

impl AuthServer {
    async fn start() -> Self {
        let server = Self(Server::start().await);
        for name in ["root", "a", "b"] {
            server.ok("", &format!("user add {name}:pw")).await;
            server.ok("", &format!("role add {name}")).await;
            server
                .ok("", &format!("user grant-role {name} {name}"))
                .await;
        }
        server.ok("", "auth enable").await;
        server
    }

    async fn run(&self, user: &str, line: &str) -> Output {
        let line = match user {
            "" => line.to_owned(),
            user => format!("--user={user}:pw {line}"),
        };
        self.0.ctl(&line).await
    }

    async fn ok(&self, user: &str, line: &str) -> String {
        let output = self.run(user, line).await;
        assert_eq!(output.code, Some(0), "{line}: {output}");
        output.out
    }

    async fn denied(&self, user: &str, line: &str) {
        let output = self.run(user, line).await;
        assert!(output.err.contains("permission denied"), "{line}: {output}");
    }

    /// Runs `role grant-recipe` with these arguments.
    async fn grant(&self, arguments: &str) {
        self.ok("root", &format!("role grant-recipe {arguments}"))
            .await;
    }

    async fn revoke(&self, arguments: &str) {
        self.ok("root", &format!("role revoke-recipe {arguments}"))
            .await;
    }

    /// Waits until user `a` has started a run of the cron job `c`.
    async fn runs_cron_job(&self) {
        let line = "--user=a:pw run --singleton --cron=@every\t1s --name=c";
        Background::with_script(&self.0.address, line, "echo $$")
            .read_pid()
            .await;
    }

    fn handle(&self, user: &str) -> Baton {
        let options = Options {
            credentials: Some(Credentials {
                user: user.to_owned(),
                password: "pw".to_owned(),
            }),
            ..Options::default()
        };
        let client = Client::with_options([&self.0.address], options);
        let builder = Baton::builder(&client.expect("a client")).label(user);
        builder.ttl(Duration::from_secs(60)).build()
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_named_grant_covers_that_recipe_and_no_similar_name() {
    let server = AuthServer::start().await;
    server.ok("root", "history --keep=10").await;
    for (kind, lines) in USES {
        let (name, similar) = (format!("{kind}s"), format!("{kind}s2"));
        server.grant(&format!("a {kind} {name}")).await;
        for line in *lines {
            server.ok("a", &line.replace("NAME", &name)).await;
            server.denied("a", &line.replace("NAME", &similar)).await;
        }
        server.revoke(&format!("a {kind} {name}")).await;
        server.denied("a", &lines[0].replace("NAME", &name)).await;
    }
    let revoked = server.ok("root", "role get a").await;
    let empty = server.ok("root", "role get b").await;
    assert_eq!(revoked, empty.replace("Role b", "Role a"));
}

#[tokio::test]
async fn a_prefix_grant_for_all_kinds_covers_the_names_with_that_prefix() {
    let server = AuthServer::start().await;
    server.grant("a all --prefix team.").await;
    for (kind, lines) in USES {
        let line = |prefix: &str| lines[0].replace("NAME", &format!("{prefix}{kind}"));
        server.ok("a", &line("team.")).await;
        server.denied("a", &line("team2.")).await;
    }
}

#[tokio::test]
async fn a_denial_names_the_user_the_recipe_and_a_command_that_grants_it() {
    let server = AuthServer::start().await;
    // The first denial is that of the session.
    for (kind, lines) in USES {
        let line = lines[0].replace("NAME", &format!("my-{kind}"));
        let error = server.run("a", &line).await.err;
        assert!(error.contains("user \"a\" may not use"), "{error}");
        assert!(error.contains(&format!("\"my-{kind}\"")), "{error}");
        let command = error.split('`').nth(1).expect("a command");
        server.ok("root", &command.replace("batonctl ", "")).await;
        server.ok("a", &line).await;
    }
}

#[tokio::test]
async fn the_library_names_the_recipe_in_a_denial() {
    let server = AuthServer::start().await;
    server.grant("a lock other").await;
    let baton = server.handle("a");
    let (queue, counter) = (baton.queue("n").unwrap(), baton.counter("n").unwrap());
    let semaphore = baton.semaphore("n", 1).unwrap();
    let once = baton.run_once("n").unwrap();
    let service = baton.service("n").unwrap();
    for (kind, error) in [
        ("lock", baton.mutex("n").lock().await.err()),
        ("election", baton.election("n").campaign("").await.err()),
        ("election", baton.election("n").leader().await.err()),
        ("semaphore", semaphore.acquire().await.err()),
        ("queue", queue.push("job").await.err()),
        ("queue", queue.try_pop().await.err()),
        ("queue", queue.len().await.err()),
        ("counter", counter.add(1).await.err()),
        ("once", once.result().await.err()),
        ("service", service.list().await.err()),
    ] {
        let Some(Error::Client(error)) = error else {
            panic!("{kind}: {error:?}");
        };
        let refusal = error.refusal().filter(|it| it.is_permission_denied());
        let command = format!("`batonctl role grant-recipe a {kind} n`");
        assert!(
            refusal.is_some_and(|it| it.message.contains(&command)),
            "{error}"
        );
    }
}

#[tokio::test]
async fn a_denied_configuration_is_named() {
    let server = AuthServer::start().await;
    for line in ["follow mail/", "describe config mail"] {
        let error = server.run("a", line).await.err;
        assert!(error.contains("grant-recipe a config mail`"), "{error}");
    }
}

#[tokio::test]
async fn etcds_commands_keep_etcds_denial() {
    let server = AuthServer::start().await;
    let error = server.run("a", "put k v").await.err;
    assert_eq!(error, "Error: etcdserver: permission denied\n");
}

#[tokio::test]
async fn revoking_a_grant_keeps_what_the_other_grants_need() {
    let server = AuthServer::start().await;
    server.grant("a lock x").await;
    server.grant("a election x").await;
    server.revoke("a election x").await;
    server.ok("a", "lock x -- true").await;
    server.denied("a", "elect x v --priority=1 -- true").await;
    let again = server.run("root", "role revoke-recipe a election x").await;
    assert!(again.err.contains("grants are: lock \"x\""), "{again}");
}

#[tokio::test]
async fn names_that_would_grant_more_than_one_recipe_are_refused() {
    for (arguments, rule) in [
        ("lock baton.recipes", "reserved"),
        ("lock --prefix baton.recipes/queue/", "reserved"),
        ("queue --prefix q/", "must not contain"),
        ("lock x/", "use --prefix"),
    ] {
        let line = format!("role grant-recipe a {arguments}");
        let output = Tool::batonctl().run_without_endpoint(&line).await;
        assert!(output.err.contains(rule), "{line}: {output}");
    }
}

#[tokio::test]
async fn two_teams_that_share_a_lock_see_each_other_and_can_request_its_release()
-> Result<(), Error> {
    let server = AuthServer::start().await;
    server.grant("a lock shared").await;
    server.grant("b lock shared").await;
    let (a, b) = (server.handle("a"), server.handle("b"));
    let guard = a.mutex("shared").lock().await?;
    let holder = b.mutex("shared").inspect().await?.holder;
    assert_eq!(holder.expect("a holder").label, "a");
    b.mutex("shared").request_release("please").await?;
    assert_eq!(guard.grant().on_revocation().await, "please");
    assert!(
        a.client()
            .renew(a.session().await?.id().lease())
            .await?
            .is_some()
    );
    guard.release().await?;
    a.shutdown().await
}

#[tokio::test]
async fn the_library_works_with_named_grants() -> Result<(), Error> {
    let server = AuthServer::start().await;
    for grant in [
        "election e/1",
        "double-barrier d",
        "config settings",
        "group g",
        "service s",
    ] {
        server.grant(&format!("a {grant}")).await;
    }
    let baton = server.handle("a");
    let id = baton.session().await?.detach();
    let baton = Baton::builder(baton.client()).resume(id).await?;

    let leadership = baton.election("e/1").campaign("v").priority(1).await?;
    leadership.proclaim("w").await?;
    baton.election("e/1").successors().await?;

    let inside = baton.double_barrier("d", 1, "me")?.enter().await;
    inside.expect("the only member enters").leave().await?;

    let membership = baton.group("g")?.join("me", "").await?;
    let registration = baton.service("s")?.register(Instance::new("a:1")).await?;

    let transactions = baton.transactions();
    let write = transactions.run(async |txn| {
        txn.put("settings/size", "1");
        Ok(())
    });
    write.await?;
    baton
        .config::<std::collections::BTreeMap<String, u32>>("settings/")
        .open()
        .await?;
    membership.leave().await?;
    registration.deregister().await?;
    leadership.resign().await?;
    baton.shutdown().await
}

#[tokio::test]
async fn a_shard_grant_lets_a_worker_join_and_hand_off_and_hides_the_group_from_others() {
    let server = AuthServer::start().await;
    server.grant("a shards g").await;
    server.grant("b shards other").await;
    let line = "--user=a:pw shard work g --count=1 --id=w";
    let mut worker = Background::with_script(&server.0.address, line, "echo $$; exec sleep 600");
    worker.read_pid().await;
    server.ok("a", "shard owner g key").await;
    for line in ["work g -- true", "owner g key", "drain g w"] {
        server.denied("b", &format!("shard {line}")).await;
    }
    let listed = server.ok("b", "shard list").await;
    assert_eq!(listed, "there are no shard groups\n");
    server.ok("a", "shard drain g w --wait").await;
    worker.signal(Signal::TERM);
    worker.exits_with(0).await;
    server.ok("a", "shard delete g").await;
}

#[tokio::test]
async fn a_team_cannot_read_or_disturb_the_session_of_another() -> Result<(), Error> {
    let server = AuthServer::start().await;
    server.grant("a lock of-a").await;
    server.grant("b lock of-b").await;
    let (a, b) = (server.handle("a"), server.handle("b"));
    let _guard = a.mutex("of-a").lock().await?;
    let sessions = "baton.recipes/sessions/";
    let key = format!("{sessions}{}", a.session().await?.id());
    let (lease, own_lease) = (
        a.session().await?.id().lease(),
        b.session().await?.id().lease(),
    );
    let client = b.client();
    let attempts = [
        client.get(Get::prefix(sessions)).await.err(),
        client.get(&*key).await.err(),
        client.put(Put::new(&key, "").lease(lease)).await.err(),
        client.put(Put::new(&key, "").lease(own_lease)).await.err(),
        client.delete(Delete::key(&key)).await.err(),
        client.revoke(lease).await.err(),
    ];
    for (number, error) in attempts.iter().enumerate() {
        let refusal = error.as_ref().and_then(baton_client::Error::refusal);
        assert!(
            refusal.is_some_and(Refusal::is_permission_denied),
            "{number}: {error:?}"
        );
    }
    Ok(())
}

#[tokio::test]
async fn a_cron_job_without_permission_for_its_lock_is_refused_before_its_first_run() {
    let server = AuthServer::start().await;
    server
        .ok(
            "root",
            "role grant-permission a readwrite --prefix=true baton.recipes/",
        )
        .await;
    server
        .denied("a", "run --singleton --cron=@yearly --name=c -- true")
        .await;
}

#[tokio::test]
async fn a_cron_job_runs_with_its_named_grant() {
    let server = AuthServer::start().await;
    server.grant("a cron c").await;
    server.runs_cron_job().await;
}

#[tokio::test]
async fn a_cron_job_runs_without_permission_for_its_record() {
    let server = AuthServer::start().await;
    server.grant("a cron c").await;
    server
        .ok("root", "role revoke-permission a baton.recipes/cron-info/c")
        .await;
    server.runs_cron_job().await;
}

#[tokio::test]
async fn schedules_need_the_permission_of_their_queue() {
    let server = AuthServer::start().await;
    server.grant("a queue q").await;
    server.ok("a", "schedule set q s --cron=@yearly").await;
    for line in [
        "set q t --cron=@yearly",
        "pause q s",
        "delete q s",
        "list q",
    ] {
        server.denied("b", &format!("schedule {line}")).await;
    }
    assert_eq!(
        server.ok("b", "schedule list").await,
        "there are no schedules\n"
    );
}
