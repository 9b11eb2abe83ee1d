//! Starting on an etcd data directory: one that etcd's tools restored, or that of a stopped member.
//!
//! `BATON_ETCD` selects the etcd, and `BATON_ETCDUTL` the tool that restores, which is `etcdctl` up to 3.5.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use baton_proto::etcdserverpb::auth_client::AuthClient;
use baton_test_cluster::client::Client;
use baton_test_cluster::etcdctl::Etcdctl;
use baton_test_cluster::process::{Cluster, Member, Program};
use baton_test_cluster::programs::find;
use baton_test_cluster::programs::{etcd, tool};
use tempfile::TempDir;

use crate::baton;
use crate::support::auth::{add_user, authenticate, enable_auth, with_token};
use crate::support::http::metrics;
use crate::support::{
    TIMEOUT, grant, id_of, log, requests, revoke, start_cluster, startup_error, until, until_logged,
};

const MIGRATE: &str = "--migrate-from-etcd";
const COUNTER: &str = "baton.recipes/counter/invoices";
const WAITING: &str = "waiting for the other members to migrate";
const INCOMPLETE: &str = "holds committed entries that its database lacks";

/// A cluster whose executable is a symlink, to etcd at first.
struct Servers {
    cluster: Cluster,
    etcd: PathBuf,
    links: TempDir,
}

/// Returns the command that restores `backup` for `member` with etcd's tool, which was `etcdctl` before etcd 3.5.
fn restore_command(member: &Member, backup: &str) -> tokio::process::Command {
    let mut flags = member.arguments();
    flags.retain(|flag| !flag.contains("listen") && !flag.contains("client"));
    flags.retain(|flag| !flag.contains("cluster-state"));
    let program = find("etcdutl").unwrap_or_else(|| tool("etcdctl"));
    let mut command = tokio::process::Command::new(program);
    command.args(["snapshot", "restore", backup]).args(flags);
    command
}

impl Servers {
    /// Configures `count` members.
    fn new(count: usize, flags: &[&str]) -> Self {
        let etcd = etcd();
        let links = tempfile::tempdir().expect("a directory");
        let program = Program::new(links.path().join("server"));
        let flags = flags.iter().chain(&["--strict-reconfig-check=false"]);
        let program = flags.fold(program, |program, flag| program.flag(*flag));
        let servers = Self {
            cluster: Cluster::new(&program, count).expect("a cluster"),
            etcd: etcd.path().to_owned(),
            links,
        };
        servers.install(&servers.etcd);
        servers
    }

    async fn start(count: usize, flags: &[&str]) -> Self {
        let mut servers = Self::new(count, flags);
        servers.serve(&[]).await;
        servers
    }

    fn install(&self, program: &Path) {
        let link = self.links.path().join("server");
        let _ = fs::remove_file(&link);
        std::os::unix::fs::symlink(program, link).expect("a link");
    }

    /// Starts all members, and waits until they serve.
    async fn serve(&mut self, flags: &[&str]) {
        for member in &mut self.cluster.members {
            member.start_with(&owned(flags)).expect("start");
        }
        for member in &mut self.cluster.members {
            member.serves().await.expect("the member serves");
        }
    }

    /// Stops the running members cleanly. The leader stops last, because etcd would wait for a successor.
    async fn stop(&mut self) {
        let mut order = Vec::new();
        for member in &mut self.cluster.members {
            if member.is_running() {
                order.push((leads(member).await, member));
            }
        }
        order.sort_by_key(|(leads, _)| *leads);
        for (_, member) in order {
            member.terminate().await.expect("a clean stop");
        }
    }

    /// Stops etcd and replaces the executable.
    async fn swap(&mut self) {
        self.stop().await;
        self.install(baton().path());
    }

    /// Asserts that each member refuses to migrate with `why`.
    async fn assert_refused(&mut self, why: &str) {
        for member in &mut self.cluster.members {
            member.start_with(&owned(&[MIGRATE])).expect("start");
        }
        for member in &mut self.cluster.members {
            assert!(!member.ended(TIMEOUT).await.expect("exit").success());
            assert!(member.log_tail().contains(why), "{}", member.log_tail());
        }
    }

    fn client(&self) -> Client {
        self.cluster.members[0].client()
    }

    fn path(&self, member: usize, file: &str) -> PathBuf {
        self.cluster.members[member].data_directory().join(file)
    }

    /// Returns the content of each of etcd's files.
    fn etcd_files(&self) -> BTreeMap<PathBuf, Vec<u8>> {
        let members = 0..self.cluster.members.len();
        let dirs = members.flat_map(|at| ["member/snap", "member/wal"].map(|it| self.path(at, it)));
        let files = dirs.flat_map(|dir| fs::read_dir(dir).expect("a directory"));
        let contents = files.map(|file| {
            let path = file.expect("a file").path();
            let content = fs::read(&path).expect("its content");
            (path, content)
        });
        contents.collect()
    }
}

fn owned(flags: &[&str]) -> Vec<String> {
    flags.iter().map(|flag| (*flag).to_owned()).collect()
}

/// Reads the leader from the metrics, which need no authentication.
async fn leads(member: &Member) -> bool {
    metrics(member).await.contains("etcd_server_is_leader 1")
}

async fn value(client: &Client, key: &'static str) -> Option<String> {
    let found = client.kv().range(requests::get(key)).await.expect("a read");
    let pair = found.into_inner().kvs.pop()?;
    Some(String::from_utf8_lossy(&pair.value).into_owned())
}

/// Describes everything that root can read from a member, from `compacted` on.
async fn dump(member: &Member, compacted: i64) -> Vec<String> {
    let client = member.client();
    let token = authenticate(&client.channel(), "root").await;
    let mut lines = Vec::new();
    let mut kv = client.kv();
    let mut read = async |revision| {
        let range = pb::RangeRequest {
            revision,
            ..requests::range("\0", "\0")
        };
        let response = kv.range(with_token(&token, range)).await;
        response.map(tonic::Response::into_inner)
    };
    let header = read(0).await.expect("a read").header.expect("a header");
    lines.push(format!("{:x} {}", header.member_id, header.revision));
    for revision in compacted - 1..=header.revision {
        let pairs = read(revision).await.map(|found| found.kvs);
        lines.push(format!("{:?}", pairs.map_err(|it| it.message().to_owned())));
    }
    let list = with_token(&token, pb::LeaseLeasesRequest {});
    let leases = client.lease().lease_leases(list).await.expect("leases");
    let mut leases: Vec<i64> = leases.get_ref().leases.iter().map(|it| it.id).collect();
    leases.sort_unstable();
    for id in leases {
        let request = with_token(&token, pb::LeaseTimeToLiveRequest { id, keys: true });
        let lease = client.lease().lease_time_to_live(request).await;
        let lease = lease.expect("a lease").into_inner();
        lines.push(format!("{id} {} {:?}", lease.granted_ttl, lease.keys));
    }
    let mut auth = AuthClient::new(client.channel());
    let list = with_token(&token, pb::AuthUserListRequest {});
    for name in auth
        .user_list(list)
        .await
        .expect("users")
        .into_inner()
        .users
    {
        let request = with_token(&token, pb::AuthUserGetRequest { name: name.clone() });
        let user = auth.user_get(request).await.expect("a user").into_inner();
        lines.push(format!("{name} {:?}", user.roles));
    }
    let list = with_token(&token, pb::AuthRoleListRequest {});
    let roles = auth
        .role_list(list)
        .await
        .expect("roles")
        .into_inner()
        .roles;
    for role in roles.into_iter().filter(|role| role != "root") {
        let request = with_token(&token, pb::AuthRoleGetRequest { role: role.clone() });
        let found = auth.role_get(request).await.expect("a role").into_inner();
        lines.push(format!("{role} {:?}", found.perm));
    }
    let list = with_token(&token, pb::MemberListRequest::default());
    let members = client.cluster().member_list(list).await.expect("members");
    let mut members = members.into_inner().members;
    members.sort_by_key(|member| member.id);
    lines.extend(members.iter().map(|member| format!("{member:?}")));
    lines
}

async fn dump_all(cluster: &Cluster, compacted: i64) -> Vec<Vec<String>> {
    let mut dumps = Vec::new();
    for member in &cluster.members {
        dumps.push(dump(member, compacted).await);
    }
    dumps
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn a_cluster_with_users_leases_and_history_is_migrated_in_place() {
    let flags = ["--snapshot-count=20", "--bcrypt-cost=4"];
    let mut servers = Servers::start(3, &flags).await;
    let client = servers.client();
    for n in 0..30 {
        let key = format!("k/{}", n % 7);
        let lease = if n % 10 == 9 {
            grant(&client, 600 + n).await
        } else {
            0
        };
        let put = requests::leased_put(key.clone(), n.to_string(), lease);
        client.kv().put(put).await.expect("a put");
        if n % 4 == 0 {
            let deleted = client.kv().delete_range(requests::delete(key)).await;
            deleted.expect("a deletion");
        }
    }
    client.put(vec![0xff, 0], vec![7; 20_000]).await.unwrap();
    grant(&client, 900).await;
    client.compact(12).await.expect("a compaction");
    enable_auth(&client.channel()).await;
    let before = dump_all(&servers.cluster, 12).await;
    servers.swap().await;
    let files = servers.etcd_files();

    let refusal = startup_error(servers.cluster.members[0].command()).await;
    assert!(refusal.contains(MIGRATE), "{refusal}");
    // Interrupt the import of two members, which cannot finish without the third.
    for member in &mut servers.cluster.members[..2] {
        member.start_with(&owned(&[MIGRATE])).expect("start");
        until_logged(member, WAITING).await;
    }
    servers
        .cluster
        .members
        .iter_mut()
        .for_each(|member| member.kill());
    servers.serve(&[MIGRATE]).await;
    assert_eq!(dump_all(&servers.cluster, 12).await, before);
    authenticate(&client.channel(), "reader").await;

    // etcd 3.4 stores a different password hash on each member, which a full comparison would find.
    let logs = |servers: &Servers| servers.cluster.members.iter().map(log).collect::<String>();
    let compared = async || logs(&servers).contains("finished a full comparison");
    until("a full comparison", compared).await;
    assert!(!logs(&servers).contains(r#""result":"diverged""#));

    servers
        .cluster
        .members
        .iter_mut()
        .for_each(|member| member.kill());
    servers.serve(&[]).await;
    assert_eq!(dump_all(&servers.cluster, 12).await, before);
    assert!(servers.etcd_files() == files, "etcd's files have changed");
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn a_migration_is_not_fenced() {
    let mut servers = Servers::start(1, &[]).await;
    let client = servers.client();
    let lease = grant(&client, 600).await;
    let hold = requests::leased_put(format!("lock/{lease:x}"), "", lease);
    client.kv().put(hold).await.expect("a put");
    let revision = client.put(COUNTER, "10").await.expect("a put");
    servers.swap().await;
    servers.serve(&[MIGRATE]).await;
    // A revoked hold, or a key that delays new holds, would each take a revision.
    assert_eq!(servers.client().revision().await.unwrap(), revision);
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn after_a_rollback_baton_does_not_serve_its_stale_data() {
    let mut servers = Servers::new(1, &[]);
    let wal = servers.cluster.directory().join("wal");
    let wal_flag = format!("--wal-dir={}", wal.display());
    let client = servers.client();
    servers.serve(&[&wal_flag]).await;
    client.put("k", "etcd").await.expect("a put");
    servers.swap().await;
    for _ in 0..2 {
        servers.serve(&[&wal_flag, MIGRATE]).await;
        servers.client().put("k", "baton").await.expect("a put");
        servers.stop().await;
    }

    servers.install(&servers.etcd);
    servers.serve(&[&wal_flag]).await;
    assert_eq!(value(&servers.client(), "k").await.unwrap(), "etcd");
    servers.client().put("k", "again").await.expect("a put");
    servers.swap().await;
    let command = servers.cluster.members[0].command_with(&owned(&[&wal_flag, MIGRATE]));
    let refusal = startup_error(command).await;
    assert!(refusal.contains("etcd has run in"), "{refusal}");

    fs::remove_dir_all(wal.join("baton")).expect("Baton's WAL");
    for file in fs::read_dir(servers.path(0, "member")).expect("a directory") {
        let path = file.expect("a file").path();
        if !path.ends_with("snap") {
            let removed = fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path));
            removed.expect("Baton's file");
        }
    }
    servers.serve(&[&wal_flag, MIGRATE]).await;
    assert_eq!(value(&servers.client(), "k").await.unwrap(), "again");
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn a_member_that_lost_its_identity_does_not_import_over_its_own_data() {
    let mut servers = Servers::start(1, &[]).await;
    servers.swap().await;
    servers.serve(&[MIGRATE]).await;
    servers.stop().await;
    fs::remove_file(servers.path(0, "member/meta.json")).expect("the identity");
    servers.assert_refused("newer data of Baton").await;
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn a_migrated_member_that_is_reset_to_etcds_files_does_not_import_again() {
    let mut servers = Servers::start(3, &[]).await;
    servers.swap().await;
    let original = servers.etcd_files();
    servers.serve(&[MIGRATE]).await;
    let member = &mut servers.cluster.members[0];
    member.terminate().await.expect("a clean stop");
    fs::remove_dir_all(member.data_directory()).expect("a data directory");
    for (path, bytes) in original {
        if path.starts_with(member.data_directory()) {
            fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
            fs::write(path, bytes).expect("written");
        }
    }
    let refusal = startup_error(member.command_with(&owned(&[MIGRATE]))).await;
    assert!(refusal.contains("must not import again"), "{refusal}");
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn a_running_etcd_and_a_directory_without_etcd_are_refused() {
    let servers = Servers::start(1, &[]).await;
    let other = Cluster::new(&baton().flag(MIGRATE), 1).expect("a cluster");
    let refusal = startup_error(other.members[0].command()).await;
    assert!(refusal.contains("has no member/snap/db"), "{refusal}");
    let in_use = [format!("--data-dir={}", servers.path(0, "").display())];
    let refusal = startup_error(other.members[0].command_with(&in_use)).await;
    assert!(refusal.contains("stop etcd first"), "{refusal}");
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn a_database_that_lacks_a_committed_put_or_lease_is_refused() {
    let mut servers = Servers::start(1, &[]).await;
    let database = servers.path(0, "member/snap/db");
    for is_put in [true, false] {
        servers.stop().await;
        let older = fs::read(&database).expect("the database");
        servers.serve(&[]).await;
        match is_put {
            true => servers.client().put("k", "v").await.expect("a put"),
            false => grant(&servers.client(), 600).await,
        };
        servers.swap().await;
        fs::write(&database, older).expect("the database");
        servers.assert_refused(INCOMPLETE).await;
        servers.install(&servers.etcd);
        servers.serve(&[]).await;
    }
    servers.swap().await;
    servers.serve(&[MIGRATE]).await;
    assert_eq!(value(&servers.client(), "k").await.unwrap(), "v");
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn a_write_that_a_killed_etcd_acknowledged_is_not_lost() {
    // The database is written only at a clean stop.
    let mut servers = Servers::start(3, &["--backend-batch-interval=1h"]).await;
    servers.client().put("k", "v").await.expect("a put");
    servers
        .cluster
        .members
        .iter_mut()
        .for_each(|member| member.kill());
    servers.install(baton().path());
    for member in &mut servers.cluster.members {
        member.start_with(&owned(&[MIGRATE])).expect("start");
    }
    // A member that knows of the commit exits at once, and the others then wait for it.
    let members = &servers.cluster.members;
    let is_refused = async || members.iter().any(|it| log(it).contains(INCOMPLETE));
    until("a refusal", is_refused).await;
    assert!((0..3).all(|at| !servers.path(at, "member/meta.json").exists()));
}

/// etcd 3.4 does not save its applied index for any of these requests.
#[tokio::test]
#[ignore = "needs etcd"]
async fn requests_that_changed_no_key_do_not_prevent_a_migration() {
    let mut servers = Servers::start(1, &["--bcrypt-cost=4"]).await;
    let client = servers.client();
    let mut auth = AuthClient::new(client.channel());
    add_user(&mut auth, "user", None).await;
    let revision = client.put("k", "v").await.expect("a put");
    client.compact(revision).await.expect("a compaction");
    let lease = grant(&client, 600).await;
    revoke(&client, grant(&client, 600).await).await;
    let deleted = client.kv().delete_range(requests::delete("none")).await;
    deleted.expect("a deletion");
    let put = requests::leased_put("k", "", lease + 99);
    client.kv().put(put).await.expect_err("no such lease");
    let user = pb::AuthUserAddRequest {
        name: "user".into(),
        password: "other".into(),
        ..pb::AuthUserAddRequest::default()
    };
    auth.user_add(user).await.expect_err("the user exists");
    servers.swap().await;
    servers.serve(&[MIGRATE]).await;
    assert_eq!(servers.client().revision().await.unwrap(), revision);
    revoke(&servers.client(), lease).await;
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn a_write_without_quorum_does_not_prevent_a_migration() {
    let mut servers = Servers::start(3, &[]).await;
    let leader = servers.cluster.leader().await.expect("a leader");
    for at in [(leader + 1) % 3, (leader + 2) % 3] {
        let follower = &mut servers.cluster.members[at];
        follower.terminate().await.expect("a clean stop");
    }
    let client = servers.cluster.members[leader].client();
    let put = tokio::time::timeout(Duration::from_millis(200), client.put("k", "v")).await;
    assert!(!matches!(put, Ok(Ok(_))));
    servers.swap().await;
    servers.serve(&[MIGRATE]).await;
    assert_eq!(value(&servers.client(), "k").await, None);
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn members_with_different_states_refuse_and_a_survivor_can_be_forced() {
    let mut servers = Servers::start(3, &[]).await;
    let behind = &mut servers.cluster.members[2];
    behind.terminate().await.expect("a clean stop");
    servers.cluster.ready().await.expect("a leader");
    servers.client().put("k", "v").await.expect("a put");
    servers.swap().await;
    servers.assert_refused("imported different states").await;

    let survivor = &mut servers.cluster.members[0];
    let flags = owned(&[MIGRATE, "--force-new-cluster"]);
    survivor.start_with(&flags).expect("start");
    survivor.serves().await.expect("the member serves");
    assert_eq!(value(&servers.client(), "k").await.unwrap(), "v");
}

/// A quorum of empty members would elect the importing one, even if that member lagged behind the others in etcd.
#[tokio::test]
#[ignore = "needs etcd"]
async fn members_without_etcd_data_do_not_confirm_a_migration() {
    let mut servers = Servers::start(3, &[]).await;
    servers.swap().await;
    let [importing, others @ ..] = &mut servers.cluster.members[..] else {
        unreachable!("the cluster has members");
    };
    importing.start_with(&owned(&[MIGRATE])).expect("start");
    until_logged(importing, WAITING).await;
    for member in others {
        fs::remove_dir_all(member.data_directory()).expect("etcd's data");
        member.start_with(&owned(&[MIGRATE])).expect("start");
        until_logged(member, "data directory has no etcd data; waiting").await;
    }
    assert!((0..3).all(|at| !servers.path(at, "member/meta.json").exists()));
}

/// They would form a second quorum with the same cluster ID.
#[tokio::test]
#[ignore = "needs etcd"]
async fn members_that_a_forced_survivor_removed_refuse_to_migrate() {
    let mut servers = Servers::start(3, &[]).await;
    servers.swap().await;
    let [survivor, removed, _] = &mut servers.cluster.members[..] else {
        unreachable!("the cluster has three members");
    };
    let flags = owned(&[MIGRATE, "--force-new-cluster"]);
    survivor.start_with(&flags).expect("start");
    survivor.serves().await.expect("the member serves");
    let refusal = startup_error(removed.command_with(&owned(&[MIGRATE]))).await;
    assert!(refusal.contains("without this member"), "{refusal}");
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn added_and_updated_members_and_learners_keep_their_ids_and_roles() {
    let mut servers = Servers::start(1, &[]).await;
    let mut cluster = servers.client().cluster();
    let add = |url| pb::MemberAddRequest {
        peer_ur_ls: vec![url],
        is_learner: true,
        is_observer: false,
    };
    let added = cluster.member_add(add("http://127.0.0.1:1".into())).await;
    let id = added.expect("a learner").into_inner().member.unwrap().id;
    let removed = cluster.member_remove(pb::MemberRemoveRequest { id }).await;
    removed.expect("a removal");
    let url = servers.cluster.another().peer_url();
    cluster.member_add(add(url)).await.expect("a learner");
    let too_many = cluster.member_add(add("http://127.0.0.1:2".into())).await;
    too_many.expect_err("one learner is the limit");
    servers.cluster.members[1].start().expect("start");
    servers.cluster.members[1].serves().await.expect("ready");
    let update = pb::MemberUpdateRequest {
        id: id_of(&servers.client()).await,
        peer_ur_ls: vec![
            servers.cluster.members[0]
                .peer_url()
                .replace("127.0.0.1", "localhost"),
        ],
    };
    cluster.member_update(update).await.expect("an update");
    let members = async |client: Client| {
        let list = pb::MemberListRequest::default();
        let list = client.cluster().member_list(list).await.expect("members");
        let mut members = list.into_inner().members;
        members.sort_by_key(|member| member.id);
        members
    };
    let before = members(servers.client()).await;
    let revision = servers.client().put("k", "v").await.expect("a put");
    let learner = servers.cluster.members[1].client();
    until("the learner to catch up", async || {
        let status = learner.status().await.expect("a status");
        status.header.expect("a header").revision == revision
    })
    .await;
    servers.swap().await;
    servers.serve(&[MIGRATE]).await;
    assert_eq!(members(servers.client()).await, before);
}

#[tokio::test]
#[ignore = "needs etcdctl"]
async fn directories_that_etcd_restored_start_without_a_flag_and_need_only_a_quorum() {
    let source = start_cluster(&baton(), 1).await;
    let etcdctl = Etcdctl::installed(&source.urls());
    let revision = source.members[0].client().put("k", "v").await.unwrap();
    let backup = source.directory().join("backup.db").display().to_string();
    let saved = etcdctl.run(&["snapshot", "save", &backup]).await;
    saved.expect("a backup");

    let mut cluster = Cluster::new(&baton(), 3).expect("a cluster");
    for member in &cluster.members {
        let mut command = restore_command(member, &backup);
        let output = command.output().await.expect("the tool runs");
        assert!(output.status.success(), "{output:?}");
    }
    // The membership comes from the directory, not from the flags.
    let flags = owned(&["--initial-cluster=", "--initial-cluster-token=other"]);
    for started in [0..2, 2..3] {
        for member in &mut cluster.members[started] {
            member.start_with(&flags).expect("start");
        }
        cluster.ready().await.expect("the members serve");
    }
    for member in &cluster.members {
        let client = member.client();
        assert_eq!(value(&client, "k").await.unwrap(), "v");
        assert!(client.revision().await.unwrap() > revision + 1_000_000_000);
        let id = batond_base::config::member_id(&[member.peer_url()], "baton-test", None);
        assert_eq!(id_of(&client).await, id);
    }
}

#[tokio::test]
#[ignore = "needs etcdctl"]
async fn a_directory_that_etcd_restored_needs_an_amount_for_its_counters() {
    const AMOUNT: &str = "--force-new-cluster-bump-counters";

    let source = start_cluster(&baton(), 1).await;
    let etcdctl = Etcdctl::installed(&source.urls());
    source.members[0].client().put(COUNTER, "10").await.unwrap();
    let backup = source.directory().join("backup.db").display().to_string();
    let saved = etcdctl.run(&["snapshot", "save", &backup]).await;
    saved.expect("a backup");

    for (amount, expected) in [(0, "10"), (1000, "1010")] {
        let mut cluster = Cluster::new(&baton(), 1).expect("a cluster");
        let member = &mut cluster.members[0];
        let output = restore_command(member, &backup).output().await;
        assert!(output.expect("the tool runs").status.success());
        let refusal = startup_error(member.command()).await;
        let is_helpful = refusal.contains("invoices") && refusal.contains(AMOUNT);
        assert!(is_helpful, "{refusal}");
        // The flag is left over at the second start.
        for _ in 0..2 {
            member
                .start_with(&[format!("{AMOUNT}={amount}")])
                .expect("start");
            member.serves().await.expect("the member serves");
            assert_eq!(value(&member.client(), COUNTER).await.unwrap(), expected);
            member.kill();
        }
    }
}

#[tokio::test]
#[ignore = "needs etcdctl"]
async fn a_backup_that_etcd_restored_next_to_batons_data_is_not_ignored() {
    let mut cluster = start_cluster(&baton(), 1).await;
    let etcdctl = Etcdctl::installed(&cluster.urls());
    let backup = cluster.directory().join("backup.db").display().to_string();
    let saved = etcdctl.run(&["snapshot", "save", &backup]).await;
    saved.expect("a backup");
    let restored = cluster.directory().join("restored");
    let member = &mut cluster.members[0];
    let data = member.data_directory();
    // The second round restores over an import of the same backup.
    for _ in 0..2 {
        member.terminate().await.expect("a clean stop");
        let mut command = restore_command(member, &backup);
        let output = command.arg("--data-dir").arg(&restored).output().await;
        assert!(output.expect("the tool runs").status.success());
        let move_parts = |from: &Path, to: &Path| {
            for part in ["member/snap", "member/wal"] {
                let _ = fs::remove_dir_all(to.join(part));
                fs::rename(from.join(part), to.join(part)).expect("moved");
            }
        };
        move_parts(&restored, &data);
        let refusal = startup_error(member.command_with(&[])).await;
        assert!(refusal.contains("To start from the backup"), "{refusal}");

        move_parts(&data, &restored);
        fs::remove_dir_all(&data).expect("removed");
        fs::rename(&restored, &data).expect("moved");
        member.start_with(&[]).expect("start");
        let serves = async || member.client().revision().await.is_ok();
        until("the restored member serves", serves).await;
    }
}
