//! Differential test of `batonctl` against `etcdctl`.
//!
//! Each script runs twice, on two empty servers with the same addresses, so that IDs and revisions match. Standard output,
//! standard error and the exit code must be identical. [`INTENDED`] lists the deliberate differences and their reasons.

use baton_test_cluster::dns::Dns;
use baton_test_cluster::process::{Cluster, Program};

use crate::support::{LONG_TIMEOUT, Lines, Output, Server, Tool, baton};

/// Script lines for which `batonctl` deliberately differs from Debian's etcdctl 3.4, each with the reason.
const INTENDED: &[(&str, &str)] = &[
    ("get k --count-only -w fields", "newer than 3.4"),
    (
        "get k --min-create-rev=3 --max-create-rev=2",
        "newer than 3.4",
    ),
    ("get k --no-such-flag", "etcdctl prints all its help"),
    ("get k --rev x", "etcdctl prints all its help"),
    ("get k --limit", "etcdctl prints all its help"),
    ("get k --prefix=maybe", "etcdctl prints all its help"),
    ("get -x k", "etcdctl prints all its help"),
    ("no-such-command", "etcdctl prints the error twice"),
    (
        "member list -w fields",
        "newer versions leave a revision of 0 out",
    ),
    (
        "endpoint hashkv -w json",
        "newer versions have the revision of the hash",
    ),
    (
        "endpoint hashkv -w table",
        "newer versions have the revision of the hash",
    ),
    (
        "endpoint hashkv -w fields",
        "newer versions have the revision of the hash",
    ),
    (
        "endpoint hashkv",
        "newer versions have the revision of the hash",
    ),
    (
        "endpoint health",
        "newer versions print it on standard output",
    ),
    ("defrag", "newer versions say how long it took"),
    ("member remove zz", "batonctl accepts member names"),
    ("move-leader zz", "batonctl accepts member names"),
    ("version", "another program"),
    (
        "txn -w json",
        "newer versions name the fields as the wire does",
    ),
    ("txn -w simple", "batonctl explains the EOF"),
    ("downgrade validate", "newer than 3.4"),
    (
        "get k --hex -w fields",
        "newer versions print ids in hexadecimal then",
    ),
    (
        "get k -w fields --hex",
        "newer versions print ids in hexadecimal then",
    ),
    ("get --prefix=maybe k", "etcdctl prints all its help"),
    (
        "alarm list -w fields",
        "etcdctl 3.4 panics on a response of etcd 3.4",
    ),
    ("watch -i", "newer versions begin the text in lower case"),
    ("snapshot save", "newer versions say what the argument is"),
];

fn is_intended(line: &str) -> bool {
    INTENDED.iter().any(|(intended, _)| *intended == line)
}

/// Runs the script with both tools, each on a server that begins empty.
async fn compare(program: &Program, script: Lines<'_>) {
    let etcdctl = Tool::etcdctl();
    let program = program.clone().flag("--bcrypt-cost=4");
    let mut cluster = Cluster::new(&program, 1).expect("a directory");
    let mut transcripts = Vec::new();
    for tool in [etcdctl, Tool::batonctl()] {
        cluster.members[0].start().expect("the server starts");
        cluster.ready().await.expect("the server is ready");
        let url = cluster.members[0].address();
        transcripts.push(tool.run_all(&url, script).await);
        cluster.members[0].kill();
        std::fs::remove_dir_all(cluster.members[0].data_directory()).expect("its data");
    }
    let differences: Vec<String> = script
        .iter()
        .zip(transcripts[0].iter().zip(&transcripts[1]))
        .filter(|((line, _), (theirs, ours))| !is_intended(line) && theirs != ours)
        .map(|((line, _), (theirs, ours))| format!("{line}\n etcdctl: {theirs}\nbatonctl: {ours}"))
        .collect();
    assert!(differences.is_empty(), "{}", differences.join("\n\n"));
}

/// Defines tests that compare the two tools on a script, against Baton and against etcd.
macro_rules! agree {
    ($($claim:ident: $script:expr;)*) => {
        mod on_baton {
            $(#[tokio::test]
            #[ignore = "needs etcdctl"]
            async fn $claim() {
                super::compare(&super::baton(), $script).await;
            })*
        }
        mod on_etcd {
            $(#[tokio::test]
            #[ignore = "needs etcdctl"]
            async fn $claim() {
                super::compare(&crate::support::etcd(), $script).await;
            })*
        }
    };
}

agree! {
    key_value_commands_match: &[
        ("put k 1", ""),
        ("put k 2 --prev-kv", ""),
        ("put k --ignore-value --prev-kv", ""),
        ("put k v --ignore-value", ""),
        ("put none --ignore-value", ""),
        ("put bin", "\u{1}\u{7f}\u{e9}\"\\\n"),
        ("put a -- -dashed", ""),
        ("put -- -a dashed", ""),
        ("put k", ""),
        ("put", ""),
        ("put k v --lease zz", ""),
        ("put k v --lease 99", ""),
        ("put k v --lease=7fffffffffffffffff", ""),
        ("put k 3 --prev-kv -w json", ""),
        ("put k 4 --prev-kv -w fields", ""),
        ("put k 5 -w protobuf", ""),
        ("put k 6 -w table", ""),
        ("get k", ""),
        ("get k -w json", ""),
        ("get k --limit 0x2 --rev 0b1", ""),
        ("get k -wjson", ""),
        ("get -w=json k", ""),
        ("-w json get k", ""),
        ("get k -w fields", ""),
        ("get bin -w fields", ""),
        ("get bin -w json", ""),
        ("get bin --hex", ""),
        ("get k --hex -w json", ""),
        ("get k --hex -w fields", ""),
        ("get k -w protobuf", ""),
        ("get k -w table", ""),
        ("get k -w yaml", ""),
        ("get none", ""),
        ("get none -w json", ""),
        ("get none -w fields", ""),
        ("get  --prefix", ""),
        ("get k --prefix --keys-only", ""),
        ("get a --from-key --limit 2 -w json", ""),
        ("get a c", ""),
        ("get a z extra", ""),
        ("get --prefix=true k", ""),
        ("get --prefix=false k", ""),
        ("get --prefix=maybe k", ""),
        ("get k --prefix=maybe", ""),
        ("get k --rev 2", ""),
        ("get k --rev -3", ""),
        ("get k --rev 1000", ""),
        ("get k --limit -1", ""),
        ("get k --rev x", ""),
        ("get k --limit", ""),
        ("get k --order descend --sort-by modify --prefix", ""),
        ("get k --order FOO", ""),
        ("get k --sort-by FOO", ""),
        ("get k --consistency s", ""),
        ("get k --consistency x", ""),
        ("get k --prefix --from-key", ""),
        ("get k z --prefix", ""),
        ("get k --print-value-only", ""),
        ("get k --print-value-only -w json", ""),
        ("get k --count-only -w fields", ""),
        ("get k --min-create-rev=3 --max-create-rev=2", ""),
        ("get k --no-such-flag", ""),
        ("get -x k", ""),
        ("get", ""),
        ("no-such-command", ""),
        ("del none", ""),
        ("del", ""),
        ("del a b c", ""),
        ("del k --prefix --from-key", ""),
        ("del k --prev-kv", ""),
        ("put k 7", ""),
        ("del k --prev-kv -w json", ""),
        ("put k 8", ""),
        ("del k --prev-kv -w fields", ""),
        ("put k 9", ""),
        ("del  --prefix -w json", ""),
        ("compaction", ""),
        ("compaction x", ""),
        ("compaction 1000", ""),
        ("compaction 3", ""),
        ("compaction 3", ""),
        ("compact 4 --physical", ""),
        ("get k --rev 2", ""),
        ("compact 5 -w table", ""),
    ];
    txn_commands_match: &[
        ("txn", "mod(\"k\") > \"0\"\n\nput k v\nget k\n\nput k created\nget k\ndel z\n\n"),
        ("txn", "mod(\"k\") > \"0\"\n\nput k v --prev-kv\nget k\n\nput k created\n\n"),
        ("txn -w json", "ver(\"k\") = \"2\"\n\nput k v\nget k\ndel none --prev-kv\n\n\n"),
        ("txn -w fields", "create(\"k\") < \"9\"\n\nput k v --prev-kv\nget k\ndel none\n\n\n"),
        ("txn --hex", "\nget k\n\n\n"),
        ("txn -i", "val(\"k\") = \"v\"\n\nput \"a b\" \"c\\nd\"\nput s 'x'\n\n\n"),
        ("txn", "value(\"a b\") = \"c\\nd\"\n\nget \"a b\"\nget s\n\n\n"),
        ("txn", "\n\n\n"),
        ("txn", "foo\n\n\n\n"),
        ("txn", "mod(\"k\" > \"0\"\n\n\n\n"),
        ("txn", "mod(\"k\") > \"x\"\n\n\n\n"),
        ("txn", "zzz(\"k\") > \"0\"\n\n\n\n"),
        ("txn", "mod(\"k\")>\"0\"\n\n\n\n"),
        ("txn -w simple", "mod(\"k\") > \"0\"\n"),
        ("txn", "\nput k\n\n\n"),
        ("txn", "\nget\n\n\n"),
        ("txn", "\nput k 1\nput k 2\n\n\n"),
        ("txn", "\nget k --rev 1000\n\n\n"),
        ("txn extra", ""),
    ];
    lease_commands_match: &[
        ("lease list", ""),
        ("lease list -w json", ""),
        ("lease grant", ""),
        ("lease grant x", ""),
        ("lease grant 9999999999", ""),
        ("lease grant 100", ""),
        ("put k v --lease=LEASE", ""),
        ("put k v --lease LEASE", ""),
        ("get k -w json", ""),
        ("get k -w fields", ""),
        ("get k -w fields --hex", ""),
        ("lease timetolive LEASE -w json", ""),
        ("lease timetolive LEASE --keys", ""),
        ("lease timetolive LEASE --keys -w json", ""),
        ("lease timetolive LEASE --keys -w fields", ""),
        ("lease timetolive 1", ""),
        ("lease timetolive 1 -w json", ""),
        ("lease timetolive 1 -w fields", ""),
        ("lease timetolive", ""),
        ("lease timetolive zz", ""),
        ("lease list", ""),
        ("lease list -w json", ""),
        ("lease list -w fields", ""),
        ("lease keep-alive LEASE --once", ""),
        ("lease keep-alive LEASE --once -w json", ""),
        ("lease keep-alive LEASE --once -w fields", ""),
        ("lease keep-alive 1 --once", ""),
        ("lease keep-alive 1", ""),
        ("lease keep-alive zz", ""),
        ("lease keep-alive", ""),
        ("lease revoke LEASE", ""),
        ("lease revoke LEASE", ""),
        ("lease revoke", ""),
        ("lease revoke zz", ""),
        ("get k", ""),
        ("lease grant 50 -w json", ""),
        ("lease grant 50 -w fields", ""),
        ("lease grant 50 -w table", ""),
    ];
    member_and_endpoint_commands_match: &[
        ("member list", ""),
        ("member list -w json", ""),
        ("member list -w table", ""),
        ("member list -w fields", ""),
        ("member remove", ""),
        ("member remove zz", ""),
        ("member update 12", ""),
        ("member add", ""),
        ("member add n", ""),
        ("member add n http://127.0.0.1:1", ""),
        ("member add n --peer-urls=localhost:1", ""),
        ("member add n --peer-urls=http://127.0.0.1", ""),
        ("member add n --peer-urls=http://127.0.0.1:1/a", ""),
        ("member update 12 --peer-urls=ftp://a:1", ""),
        ("member promote", ""),
        ("move-leader", ""),
        ("move-leader zz", ""),
        ("move-leader 12", ""),
        ("endpoint hashkv", ""),
        ("endpoint hashkv -w json", ""),
        ("endpoint hashkv -w table", ""),
        ("endpoint hashkv -w fields", ""),
        ("endpoint health", ""),
        ("endpoint health -w json", ""),
        ("endpoint health -w table", ""),
        ("endpoint health -w fields", ""),
        ("endpoint health --cluster -w json", ""),
        ("alarm list", ""),
        ("alarm list -w json", ""),
        ("alarm list -w fields", ""),
        ("alarm list x", ""),
        ("alarm disarm", ""),
        ("alarm disarm -w json", ""),
        ("defrag", ""),
        ("version", ""),
        ("snapshot save", ""),
        ("watch", ""),
        ("watch --prefix a b", ""),
        ("watch k --", ""),
        ("downgrade validate", ""),
        ("lock", ""),
        ("elect", ""),
        ("elect n", ""),
        ("elect -l n v", ""),
        ("make-mirror", ""),
        ("check perf --load=foo", ""),
        ("check datascale --load=foo", ""),
        ("memb li", ""),
        ("alar li extra", ""),
        ("lease gr", ""),
    ];
    watch_commands_match: &[
        ("put k 1", ""),
        ("put k 2", ""),
        ("put k2 a", ""),
        ("del k", ""),
        ("put end x", ""),
        ("watch k --rev 2 -- sh -c printf<%s>\\n\"$ETCD_WATCH_REVISION,$ETCD_WATCH_EVENT_TYPE,$ETCD_WATCH_KEY,$ETCD_WATCH_VALUE\";test\"$ETCD_WATCH_EVENT_TYPE\"!=\\\"DELETE\\\"", ""),
        ("watch k --rev 2 -- false", ""),
        ("watch k z --rev 2 --prev-kv -- false", ""),
        ("watch --prefix k --rev 4 -w json -- false", ""),
        ("watch --prefix k --rev 2 --prev-kv -w json -- false", ""),
        ("watch k --rev 2 -w fields -- false", ""),
        ("watch k --hex --rev 2 -- false", ""),
        ("compaction 4", ""),
        ("watch k --rev 2", ""),
        ("watch k --rev 2 -w json", ""),
        ("watch -i", "foo\n"),
    ];
    auth_commands_match: &[
        ("role list", ""),
        ("role add r", ""),
        ("role add r", ""),
        ("role add", ""),
        ("role grant-permission r read k", ""),
        ("role grant-permission r write a b", ""),
        ("role grant-permission r readwrite p/ --prefix", ""),
        ("role grant-permission r read z --from-key", ""),
        ("role grant-permission r read  --prefix", ""),
        ("role grant-permission r", ""),
        ("role grant-permission r foo k", ""),
        ("role grant-permission r read a b --prefix", ""),
        ("role get r", ""),
        ("role get r -w json", ""),
        ("role get none", ""),
        ("role revoke-permission r k", ""),
        ("role revoke-permission r a b", ""),
        ("role revoke-permission r z --from-key", ""),
        ("role revoke-permission r k", ""),
        ("role revoke-permission r", ""),
        ("role list", ""),
        ("role list -w json", ""),
        ("user list", ""),
        ("user add root:secret", ""),
        ("user add u:pw", ""),
        ("user add v --interactive=false", "word\n"),
        ("user add w --new-user-password=x", ""),
        ("user add u:pw", ""),
        ("user add", ""),
        ("user add :pw", ""),
        ("user grant-role u r", ""),
        ("user grant-role u none", ""),
        ("user grant-role u", ""),
        ("user get u", ""),
        ("user get u --detail", ""),
        ("user get u -w json", ""),
        ("user get none", ""),
        ("user passwd u --interactive=false", "other\n"),
        ("user list", ""),
        ("user revoke-role u r", ""),
        ("user delete v", ""),
        ("user delete", ""),
        ("auth enable extra", ""),
        ("auth enable", ""),
        ("get k", ""),
        ("get k --user u:other", ""),
        ("get k --user u:wrong", ""),
        ("get k --user root:secret", ""),
        ("get k --user root --password secret", ""),
        ("endpoint health --user u:other -w json", ""),
        ("auth disable --user root:secret", ""),
        ("get k", ""),
    ];
}

/// Covers the output formats that changed after etcdctl 3.4.
#[tokio::test]
async fn newer_commands_and_fields_match_etcdctl_3_6() {
    let server = Server::start().await;
    let tool = Tool::batonctl();
    let txn = "\nput k v\nget k --keys-only\ndel none\n\n\n";
    for (line, input, text) in [
        (
            "txn -w json",
            txn,
            "\"succeeded\":true,\"responses\":[\
             {\"Response\":{\"response_put\":{\"header\":{\"revision\":2}}}},\
             {\"Response\":{\"response_range\":{\"header\":{\"revision\":2},\"kvs\":[\
             {\"key\":\"aw==\",\"create_revision\":2,\"mod_revision\":2,\"version\":1}],\"count\":1}}},\
             {\"Response\":{\"response_delete_range\":{\"header\":{\"revision\":2}}}}]}\n",
        ),
        (
            "get k --count-only -w fields",
            "",
            "\"Revision\" : 2\n\"RaftTerm\" : 2\n\"More\" : false\n\"Count\" : 1\n",
        ),
        (
            "get k --count-only",
            "",
            "Error: --count-only is only for `--write-out=fields`",
        ),
        ("get k --stream", "", "k\nv\n"),
        ("endpoint hashkv -w json", "", "\"hash_revision\":2}}]\n"),
        ("endpoint hashkv", "", ", 2\n"),
        (
            "endpoint health",
            "",
            "is healthy: successfully committed proposal: took = ",
        ),
        ("endpoint status", "", ", 3.7.0, "),
        (
            "endpoint status -w table",
            "",
            "| DOWNGRADE ENABLED | LEVEL |",
        ),
        (
            "get k --min-create-rev=3 --max-create-rev=2",
            "",
            "Error: getMinCreateRev(=3) > getMaxCreateRev(=2)\n",
        ),
        ("del a z --range", "", "1\n"),
        (
            "member list -w json --hex",
            "",
            "{\"header\":{\"cluster_id\":\"",
        ),
    ] {
        let output = tool.run(&server.address, line, input).await;
        let printed = format!("{}{}", output.out, output.err);
        assert!(
            printed.contains(text),
            "{line}: {text:?} is missing: {output}"
        );
    }
}

#[tokio::test]
async fn a_token_authenticates_instead_of_a_user() {
    let server = Server::start().await;
    server.ok("user add root:secret").await;
    server.ok("auth enable").await;
    let client = baton_client::Client::new([&server.address]).expect("a client");
    let login = client.authenticate("root", "secret").await;
    let token = login.expect("a token").token;
    let line = format!("--auth-jwt-token={token} put k v");
    let output = server.ctl(&line).await;
    assert_eq!(output.out, "OK\n", "{output}");
    let line = "--auth-jwt-token=nonsense put k v";
    let output = server.ctl(line).await;
    assert!(output.err.contains("invalid auth token"), "{output}");
}

#[tokio::test]
async fn a_flag_that_is_also_set_in_the_environment_is_rejected() {
    let output = Tool::batonctl()
        .with("ETCDCTL_ENDPOINTS", "127.0.0.1:1")
        .run("127.0.0.1:1", "get k", "")
        .await;
    assert_eq!(output.code, Some(1));
    assert!(output.err.contains("--endpoints"), "{output}");
    assert!(output.err.contains("ETCDCTL_ENDPOINTS"), "{output}");
}

#[tokio::test]
#[ignore = "stress"]
async fn check_datascale_reports_memory_use_and_deletes_its_keys() {
    let server = Server::start().await;
    let check = &format!("{LONG_TIMEOUT} check datascale --prefix=p/ --auto-compact");
    let checked = server.ok(check).await;
    let last = checked.out.lines().last().unwrap_or_default();
    assert!(
        last.starts_with("PASS: Approximate system memory used : "),
        "{checked}"
    );
    assert_eq!(server.ok("get --prefix p/").await.out, "");
    server.ok("put p/k v").await;
    let refused = server.ctl(check).await;
    assert!(refused.err.contains("has keys"), "{refused}");
}

#[tokio::test]
async fn flags_come_from_the_environment_under_either_name() {
    let server = Server::start().await;
    for prefix in ["BATONCTL", "ETCDCTL"] {
        let output = Tool::batonctl()
            .with(&format!("{prefix}_ENDPOINTS"), &server.address)
            .with(&format!("{prefix}_WRITE_OUT"), "fields")
            .with(&format!("{prefix}_WATCH_KEY"), "k")
            .run_without_endpoint("get k")
            .await;
        assert_eq!((output.code, output.err.as_str()), (Some(0), ""));
        assert!(output.out.contains("\"Count\" : 0"), "{output}");
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn an_unreachable_endpoint_is_reported_with_a_remedy() {
    let (tool, line) = (Tool::batonctl(), "--command-timeout=3s get k");
    let plaintext = Server::start().await;
    let wrong_scheme = format!("https://{}", plaintext.address);
    let (output, encrypted) = tokio::join!(
        tool.run("127.0.0.1:1", line, ""),
        tool.run(&wrong_scheme, line, "")
    );
    assert_eq!(output.code, Some(1));
    for text in [
        "Error: context deadline exceeded",
        "127.0.0.1:1:",
        "--endpoints",
        "BATON_ENDPOINTS",
    ] {
        assert!(output.err.contains(text), "{text} is missing: {output}");
    }
    assert!(encrypted.err.contains("http://HOST:PORT"), "{encrypted}");
}

#[tokio::test]
async fn endpoints_are_found_in_dns() {
    let server = Server::start().await;
    let port = server.address.rsplit(':').next().expect("a port");
    let port = port.parse().expect("a number");
    let dns = Dns::start([("_etcd-client._tcp.baton.test", vec![("localhost", port)])]);
    let dns = dns.await.expect("a DNS server");
    let get = async |line: &str| {
        let line = format!("--discovery-srv-nameserver={} {line}", dns.address());
        Tool::batonctl().run_without_endpoint(&line).await
    };
    let put = get("--discovery-srv=baton.test put k v").await;
    assert_eq!(put.out, "OK\n", "{put}");
    let found = get("-d baton.test get k").await;
    assert_eq!(found.out, "k\nv\n", "{found}");
    let encrypted = get("-d baton.test --insecure-discovery=false get k").await;
    assert!(encrypted.err.contains("no TLS endpoint"), "{encrypted}");
    let unknown = get("-d other.test get k").await;
    let expected = "_etcd-client._tcp.other.test: no such name";
    assert!(unknown.err.contains(expected), "{unknown}");
}

#[tokio::test]
async fn an_invalid_value_in_the_environment_is_rejected() {
    let Output { code, err, .. } = Tool::batonctl()
        .with("BATONCTL_DIAL_TIMEOUT", "soon")
        .run_without_endpoint("get k")
        .await;
    assert_eq!(code, Some(1));
    assert!(
        err.contains("\"soon\"") && err.contains("--dial-timeout"),
        "{err}"
    );
}

#[tokio::test]
async fn every_shell_gets_a_completion_script_that_knows_the_commands() {
    for shell in ["bash", "zsh", "fish", "powershell"] {
        let output = Tool::batonctl()
            .run_without_endpoint(&format!("completion {shell}"))
            .await;
        assert_eq!(output.code, Some(0), "{output}");
        assert!(output.out.contains("move-leader"), "{shell}: {output}");
    }
}
