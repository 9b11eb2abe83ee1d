//! Snapshot save and restore, within Baton and between Baton and etcd.

mod job;
mod retention;
mod scheduled;
mod streams;

use std::collections::BTreeMap;
use std::path::Path;
use std::pin::pin;

use baton_client::{Delete, Get};
use baton_proto::authpb::permission::Type;
use baton_proto::authpb::{Permission, UserAddOptions};
use baton_proto::etcdserverpb as pb;
use baton_proto::mvccpb::KeyValue;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::{AddGuardRequest, Guard, ListGuardsRequest};
use baton_recipes_core::txn;
use baton_snapshot::{Change, Contents, Database, bucket};
use baton_test_cluster::client::Client;
use baton_test_cluster::process::{Cluster, Program, poll_again};
use bytes::Bytes;
use pb::auth_client::AuthClient;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::support::{
    LIMIT, LONG_TIMEOUT, Tool, baton, etcd, lenient, lose_disk, restore, save, single,
};
use tonic::transport::Channel;

/// Restores a backup unchanged.
const PLANNED: &str = " --planned-move";

/// A server's contents, as its API reports them.
#[derive(Debug, PartialEq)]
struct Content {
    revision: i64,
    /// All keys, at the current revision and at older ones.
    keys: BTreeMap<i64, Vec<KeyValue>>,
    /// Time to live and keys of each lease.
    leases: BTreeMap<i64, (i64, Vec<Bytes>)>,
    users: BTreeMap<String, Vec<String>>,
    roles: BTreeMap<String, Vec<Permission>>,
}

impl Content {
    /// Reads the contents, including the keys at the `older` revisions.
    async fn of(client: &Client, older: &[i64]) -> Self {
        let revision = client.revision().await.expect("a revision");
        let mut keys = BTreeMap::new();
        for at in older.iter().copied().chain([revision]) {
            let all = all_keys(client, at).await.expect("they can be read");
            keys.insert(at, all.kvs);
        }
        let mut leases = BTreeMap::new();
        let request = pb::LeaseLeasesRequest {};
        let all = client.lease().lease_leases(request).await.expect("leases");
        for pb::LeaseStatus { id } in all.into_inner().leases {
            let request = pb::LeaseTimeToLiveRequest { id, keys: true };
            let lease = client.lease().lease_time_to_live(request).await;
            let mut lease = lease.expect("a lease").into_inner();
            lease.keys.sort();
            leases.insert(id, (lease.granted_ttl, lease.keys));
        }
        let mut auth = auth(client);
        let names = auth.user_list(pb::AuthUserListRequest {}).await;
        let mut users = BTreeMap::new();
        for name in names.expect("users").into_inner().users {
            let request = pb::AuthUserGetRequest { name: name.clone() };
            let user = auth.user_get(request).await.expect("a user");
            users.insert(name, user.into_inner().roles);
        }
        let names = auth.role_list(pb::AuthRoleListRequest {}).await;
        let mut roles = BTreeMap::new();
        for role in names.expect("roles").into_inner().roles {
            let request = pb::AuthRoleGetRequest { role: role.clone() };
            let found = auth.role_get(request).await.expect("a role");
            roles.insert(role, found.into_inner().perm);
        }
        Self {
            revision,
            keys,
            leases,
            users,
            roles,
        }
    }
}

fn auth(client: &Client) -> AuthClient<Channel> {
    AuthClient::new(client.channel())
}

async fn all_keys(client: &Client, revision: i64) -> Result<pb::RangeResponse, tonic::Status> {
    let request = Get::range("\0", "\0").revision(revision).request;
    Ok(client.kv().range(request).await?.into_inner())
}

async fn assert_compacted(client: &Client, revision: i64) {
    let error = all_keys(client, revision).await;
    let error = error.expect_err("the revision is compacted");
    assert!(error.message().contains("compacted"), "{error}");
}

/// Makes over 10,000 random changes, with leases, compactions, users and roles. Returns two old revisions that are readable.
async fn fill(client: &Client, seed: u64) -> Vec<i64> {
    let mut random = SmallRng::seed_from_u64(seed);
    let mut leases = Vec::new();
    let mut compacted = 1;
    for step in 0..600 {
        if step % 30 == 0 {
            // Negative IDs are valid too.
            let id: i64 = random.random_range(1..i64::MAX);
            let id = if step % 60 == 0 { id } else { -id };
            let ttl = random.random_range(1000..9000);
            let grant = pb::LeaseGrantRequest { id, ttl };
            client.lease().lease_grant(grant).await.expect("a lease");
            leases.push(id);
        }
        if step % 125 == 124 {
            let id = leases.swap_remove(random.random_range(0..leases.len()));
            let revoke = pb::LeaseRevokeRequest { id };
            client.lease().lease_revoke(revoke).await.expect("revoked");
        }
        if step % 200 == 150 {
            let revision = client.revision().await.expect("a revision");
            compacted = random.random_range(compacted + 1..=revision);
            client.compact(compacted).await.expect("compacted");
        }
        let mut ops = BTreeMap::new();
        for _ in 0..random.random_range(1..40) {
            let key = Bytes::from(format!("key/{:04}", random.random_range(0..900)));
            let op = if random.random_bool(0.2) {
                txn::delete(&key)
            } else {
                let bytes = match random.random_range(0..50) {
                    0 => random.random_range(0..20_000),
                    _ => random.random_range(0..100),
                };
                let lease = random.random_range(0..3 * leases.len());
                let lease = leases.get(lease).copied().unwrap_or(0);
                txn::put(&key, vec![random.random(); bytes].into(), lease)
            };
            ops.insert(key, op);
        }
        let txn = txn::when(Vec::new(), ops.into_values().collect());
        client.kv().txn(txn).await.expect("a transaction");
    }
    add_users(client).await;
    let revision = client.revision().await.expect("a revision");
    vec![compacted, (compacted + revision) / 2]
}

async fn add_users(client: &Client) {
    let mut auth = auth(client);
    for (role, key, range_end) in [("reader", "key/", "key0"), ("all", "\0", "\0")] {
        let name = role.to_owned();
        let add = pb::AuthRoleAddRequest { name: name.clone() };
        auth.role_add(add).await.expect("a role");
        let perm = Some(Permission {
            perm_type: Type::Readwrite.into(),
            key: key.into(),
            range_end: range_end.into(),
        });
        let grant = pb::AuthRoleGrantPermissionRequest { name, perm };
        auth.role_grant_permission(grant).await.expect("granted");
    }
    for (user, role) in [("root", "root"), ("alice", "reader"), ("alice", "all")] {
        let add = pb::AuthUserAddRequest {
            name: user.to_owned(),
            password: "wonderland".to_owned(),
            options: Some(UserAddOptions::default()),
            ..pb::AuthUserAddRequest::default()
        };
        // Adding Alice fails the second time.
        let _ = auth.user_add(add).await;
        let grant = pb::AuthUserGrantRoleRequest {
            user: user.to_owned(),
            role: role.to_owned(),
        };
        auth.user_grant_role(grant).await.expect("granted");
    }
}

/// Adds a guard, which only Baton has.
async fn guard(client: &Client) -> Result<(), tonic::Status> {
    let guard = AddGuardRequest {
        prefix: "guarded/".to_owned(),
        lock: "lock".to_owned(),
    };
    let added = BatonClient::new(client.channel()).add_guard(guard).await;
    added.map(drop)
}

async fn guards(client: &Client) -> Vec<Guard> {
    let mut baton = BatonClient::new(client.channel());
    let guards = baton.list_guards(ListGuardsRequest {}).await;
    guards.expect("guards").into_inner().guards
}

/// Starts a cluster of `program` whose members `tool` has restored from `snapshot` with `flags`.
async fn restored(
    program: &Program,
    count: usize,
    tool: &Tool,
    snapshot: &Path,
    flags: &str,
) -> Cluster {
    let mut cluster = Cluster::new(program, count).expect("a directory");
    for member in &mut cluster.members {
        restore(tool, member, snapshot, flags).await;
        member.start().expect("the server starts");
    }
    cluster.ready().await.expect("the server is ready");
    cluster
}

async fn status(tool: &Tool, snapshot: &Path) -> String {
    let line = format!("snapshot status {} -w json", snapshot.display());
    let output = tool.run_without_endpoint(&line).await;
    assert_eq!(output.code, Some(0), "{output}");
    output.out
}

/// The fields of `snapshot status` that do not differ from release to release.
fn hash_and_revision(status: &str) -> Vec<&str> {
    status.split(',').take(2).collect()
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn etcd_restores_a_backup_of_baton() {
    let (etcd, etcdctl) = (etcd(), Tool::etcdctl());
    let source = single().await;
    let client = source.members[0].client();
    let older = fill(&client, 1).await;
    guard(&client).await.expect("it has guards");
    let expected = Content::of(&client, &older).await;
    let file = save(&etcdctl, &source).await;
    assert_eq!(
        hash_and_revision(&status(&etcdctl, &file).await),
        hash_and_revision(&status(&Tool::batonctl(), &file).await)
    );

    let copy = restored(&etcd, 1, &etcdctl, &file, "").await;
    let client = copy.members[0].client();
    assert_eq!(Content::of(&client, &older).await, expected);
    assert_compacted(&client, older[0] - 1).await;

    // Deletions make bbolt merge pages, which panics if the tree violates its invariants.
    let delete = Delete::range("key/01", "key/08").request;
    client.kv().delete_range(delete).await.expect("deleted");
    let revision = client.revision().await.expect("a revision");
    let compact = pb::CompactionRequest {
        revision,
        physical: true,
    };
    client.kv().compact(compact).await.expect("compacted");
    let defragment = pb::DefragmentRequest {};
    let defragmented = client.maintenance().defragment(defragment).await;
    defragmented.expect("it is defragmented");
    client.put("after", "all").await.expect("a put");
}

#[tokio::test]
async fn baton_restores_a_backup_of_baton() {
    restores_a_backup_of(baton()).await;
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn baton_restores_a_backup_of_etcd() {
    restores_a_backup_of(etcd()).await;
}

async fn restores_a_backup_of(source: Program) {
    let source = Cluster::start(&source, 1).await.expect("the server starts");
    let client = source.members[0].client();
    let older = fill(&client, 2).await;
    let has_guard = guard(&client).await.is_ok();
    let expected = Content::of(&client, &older).await;
    let file = save(&Tool::batonctl(), &source).await;

    let mut copy = restored(&baton(), 3, &Tool::batonctl(), &file, PLANNED).await;
    for member in &copy.members {
        assert_eq!(Content::of(&member.client(), &older).await, expected);
        let found = guards(&member.client()).await;
        assert_eq!(found.len(), usize::from(has_guard), "{found:?}");
    }
    let client = copy.members[0].client();
    assert_compacted(&client, older[0] - 1).await;
    client.put("after", "all").await.expect("a put");
    // The restored state and later log entries survive a restart.
    copy.members[1].kill();
    copy.members[1].start().expect("the server starts");
    copy.ready().await.expect("the server is ready");
    let mut hashes = Vec::new();
    for member in &copy.members {
        let hash = member.client().hash_kv(expected.revision + 1).await;
        hashes.push(hash.expect("a hash").hash);
    }
    assert_eq!(hashes, [hashes[0]; 3]);
}

/// Each transaction writes the same increasing value to two keys.
#[tokio::test]
async fn a_backup_taken_during_writes_is_consistent() {
    let source = single().await;
    let client = source.members[0].client();
    for key in 0..100 {
        let put = client.put(format!("large/{key}"), vec![b'x'; 100_000]);
        put.await.expect("a put");
    }
    let started = tokio::sync::Notify::new();
    let writing = async {
        for value in 0..u64::MAX {
            let value = Bytes::copy_from_slice(&value.to_be_bytes());
            let puts = ["a", "b"].map(|key| txn::put(&Bytes::from(key), value.clone(), 0));
            let txn = txn::when(Vec::new(), puts.into());
            client.kv().txn(txn).await.expect("a transaction");
            started.notify_one();
        }
    };
    let batonctl = Tool::batonctl();
    let saving = async {
        started.notified().await;
        save(&batonctl, &source).await
    };
    let file = tokio::select! {
        () = writing => unreachable!("the writer never stops"),
        file = saving => file,
    };
    let snapshot = Database::open(&file).expect("it opens");
    let changes = Contents::changes(&snapshot).expect("changes");
    let changes: Vec<Change> = changes.collect::<Result<_, _>>().expect("changes");
    let mut expected = 2;
    for batch in changes.chunk_by(|a, b| a.revision == b.revision) {
        assert_eq!(batch[0].revision, expected, "no revision is missing");
        expected += 1;
        if let [a, rest @ ..] = batch
            && a.pair.key == "a"
        {
            let values: Vec<_> = rest.iter().map(|b| &b.pair.value).collect();
            assert_eq!(values, [&a.pair.value]);
        }
    }
    assert!(expected > 102, "the backup contains concurrent writes");
}

#[tokio::test]
async fn a_bumped_revision_never_goes_back() {
    let source = single().await;
    let client = source.members[0].client();
    client.put("k", "v").await.expect("a put");
    let file = save(&Tool::batonctl(), &source).await;
    let before = client.revision().await.expect("a revision");

    let mut copy = Cluster::new(&baton(), 1).expect("a directory");
    let bump = " --planned-move --bump-revision 1000 --mark-compacted";
    restore(&Tool::batonctl(), &copy.members[0], &file, bump).await;
    copy.members[0].start().expect("the server starts");
    copy.ready().await.expect("the server is ready");
    let client = copy.members[0].client();
    assert_eq!(client.revision().await.expect("a revision"), before + 1000);
    assert_compacted(&client, before + 500).await;
    let keys = all_keys(&client, 0).await.expect("keys").kvs;
    assert_eq!((keys.len(), keys[0].mod_revision), (1, before));
    assert_eq!(client.put("k", "w").await.expect("a put"), before + 1001);
}

#[tokio::test]
async fn a_bumped_revision_is_kept_even_if_it_is_ahead_of_the_clock() {
    const BUMP: i64 = 1 << 55;

    let (source, tool) = (single().await, Tool::batonctl());
    let file = save(&tool, &source).await;
    let bump = format!(" --bump-revision {BUMP} --mark-compacted");
    let copy = restored(&baton(), 1, &tool, &file, &bump).await;
    let client = copy.members[0].client();
    assert!(client.revision().await.expect("a revision") > BUMP);
    assert_compacted(&client, BUMP).await;
}

/// A restored cluster's ID does not derive from the flags, so the empty member looks like part of a new cluster.
#[tokio::test]
#[ignore = "slow"]
async fn a_restored_member_that_lost_its_disk_is_rejected_and_can_be_replaced() {
    let source = single().await;
    let client = source.members[0].client();
    client.put("k", "v").await.expect("a put");
    let tool = Tool::batonctl();
    let file = save(&tool, &source).await;
    let mut copy = restored(&baton(), 3, &tool, &file, "").await;
    let address = copy.members[0].address();
    let lost = &mut copy.members[2];
    lose_disk(lost);
    lost.start().expect("a running process");
    let ended = lost.ended(LIMIT).await;
    assert!(!ended.expect("the member exits").success());

    let line = format!("{LONG_TIMEOUT} member replace {}", lost.name());
    let mut replaced = pin!(tool.run(&address, &line, ""));
    let output = loop {
        tokio::select! {
            output = &mut replaced => break output,
            () = poll_again() => {}
        }
        // The member exits until its replacement has been added.
        if !lost.is_running() {
            lost.kill();
            lost.start().expect("a running process");
        }
    };
    assert_eq!(output.code, Some(0), "{output}");
    copy.ready().await.expect("the cluster is ready");
    let keys = all_keys(&copy.members[2].client(), 0).await.expect("keys");
    assert!(keys.kvs.iter().any(|pair| pair.key == "k"));
}

#[tokio::test]
async fn a_restore_survives_a_crash_during_the_first_start() {
    let source = single().await;
    let client = source.members[0].client();
    client.put("k", "v").await.expect("a put");
    let expected = Content::of(&client, &[]).await;
    let file = save(&Tool::batonctl(), &source).await;
    // The files that the first start creates, in order.
    for created in [
        "LOCK",
        "member/CURRENT",
        "member/state-2",
        "member/log/00000001-00000000000000000000.log",
    ] {
        let mut copy = Cluster::new(&baton(), 1).expect("a directory");
        let member = &mut copy.members[0];
        restore(&Tool::batonctl(), member, &file, PLANNED).await;
        member.start().expect("the server starts");
        while !member.data_directory().join(created).exists() && member.is_running() {
            poll_again().await;
        }
        member.kill();
        member.start().expect("the server starts");
        copy.ready().await.expect("the server is ready");
        let found = Content::of(&copy.members[0].client(), &[]).await;
        assert_eq!(found, expected, "killed after creating {created}");
    }
}

#[tokio::test]
async fn restoring_the_database_that_an_import_left_behind_warns_that_it_is_stale() {
    let (cluster, tool) = (single().await, Tool::batonctl());
    let snap = cluster.members[0].data_directory().join("member/snap");
    std::fs::create_dir_all(&snap).expect("a directory");
    let backup = save(&tool, &cluster).await;
    std::fs::copy(&backup, snap.join("db")).expect("a copy");
    for (name, file, is_stale) in [("a", backup, false), ("b", snap.join("db"), true)] {
        let target = cluster.directory().join(name);
        let (file, target) = (file.display(), target.display());
        let line = format!("snapshot restore {file} --data-dir {target}");
        let output = tool.run_without_endpoint(&line).await;
        assert_eq!(output.code, Some(0), "{output}");
        let warns = output.err.contains("lacks all later writes");
        assert_eq!(warns, is_stale, "{output}");
    }
}

#[tokio::test]
async fn a_rejected_restore_leaves_no_data_directory() {
    let directory = tempfile::tempdir().expect("a directory");
    let sample =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../snapshot/tests/samples/etcd-3.4.snapshot");
    let complete = std::fs::read(&sample).expect("a sample");
    let file = |name: &str, content: &[u8]| {
        let path = directory.path().join(name);
        std::fs::write(&path, content).expect("it is written");
        path.display().to_string()
    };
    let mut changed = complete.clone();
    changed[20_000] ^= 1;
    let (complete, changed, copied, text) = (
        file("whole", &complete),
        file("changed", &changed),
        file("copied", &complete[..complete.len() - 32]),
        file("text", b"some text"),
    );
    let data_dir = directory.path().join("data");
    let other = "--name=a --initial-cluster=b=http://127.0.0.1:1";
    let twice = "--name=a --initial-cluster=a=http://127.0.0.1:1,b=http://127.0.0.1:1 \
                 --initial-advertise-peer-urls=http://127.0.0.1:1";
    let portless = "--name=a --initial-cluster=a=http://a --initial-advertise-peer-urls=http://a";
    for (arguments, why) in [
        (changed, "expected sha256"),
        (copied.clone(), "--skip-hash-check"),
        (text, "not a snapshot"),
        (format!("{complete} {other}"), "couldn't find local name"),
        (format!("{complete} {twice}"), "duplicate url"),
        (format!("{complete} {portless}"), "\"host:port\""),
        (format!("{complete} --bump-revision=5"), "--mark-compacted"),
        (String::new(), "exactly one argument"),
    ] {
        let line = format!(
            "snapshot restore --data-dir={} {arguments}",
            data_dir.display()
        );
        let output = Tool::batonctl().run_without_endpoint(line.trim()).await;
        assert!(
            output.code != Some(0) && output.err.contains(why),
            "{output}"
        );
        assert!(!data_dir.exists(), "{line}");
    }
    let line = format!(
        "snapshot restore --skip-hash-check --data-dir={} {copied}",
        data_dir.display()
    );
    let output = Tool::batonctl().run_without_endpoint(&line).await;
    assert_eq!(output.code, Some(0), "{output}");
    let output = Tool::batonctl().run_without_endpoint(&line).await;
    assert!(output.err.contains("is not empty"), "{output}");
}

#[tokio::test]
async fn a_backup_is_restored_onto_new_volumes() {
    let source = single().await;
    let written = source.members[0].client().put("k", "v").await;
    let revision = written.expect("a write");
    let file = save(&Tool::batonctl(), &source).await;
    let mut copy = Cluster::new(&baton(), 1).expect("a directory");
    let volumes = [
        copy.members[0].data_directory(),
        copy.directory().join("wal"),
    ];
    for volume in &volumes {
        std::fs::create_dir_all(volume.join("lost+found")).expect("a directory");
    }

    let wal_dir = format!(" --wal-dir={}", volumes[1].display());
    restore(&Tool::batonctl(), &copy.members[0], &file, &wal_dir).await;
    copy.members[0].start().expect("the server starts");
    copy.ready().await.expect("the member serves");
    let restored = copy.members[0].client().revision().await;
    assert!(restored.expect("a read") >= revision);
    assert!(volumes.iter().all(|it| it.join("lost+found").is_dir()));
}

#[tokio::test]
async fn a_restore_leaves_a_volume_with_other_files_unchanged() {
    let source = single().await;
    let file = save(&Tool::batonctl(), &source).await;
    let volume = source.directory().join("volume");
    std::fs::create_dir_all(volume.join("lost+found")).expect("a directory");
    std::fs::write(volume.join("notes"), "").expect("a file");
    let line = format!(
        "snapshot restore {} --data-dir={}",
        file.display(),
        volume.display()
    );
    let output = Tool::batonctl().run_without_endpoint(&line).await;
    assert!(output.err.contains("is not empty"), "{output}");
    assert_eq!(std::fs::read_dir(&volume).expect("a directory").count(), 2);
}

/// Treating the directory as empty would look like the loss of all data.
#[tokio::test]
async fn the_server_does_not_start_on_a_partial_restore() {
    let mut cluster = Cluster::new(&baton(), 1).expect("a directory");
    let member = &mut cluster.members[0];
    let meta = member.data_directory().join("member/meta.json");
    std::fs::create_dir_all(meta.parent().expect("its directory")).expect("a directory");
    std::fs::write(&meta, r#"{"format": 2, "restored": null}"#).expect("it is written");
    member.start().expect("the server starts");
    let ended = member.ended(LIMIT).await.expect("the process exits");
    assert!(!ended.success());
    let log = member.log_tail();
    assert!(log.contains("batonctl snapshot restore"), "{log}");
}

/// Otherwise, saving to `/dev/null` would replace the device for the whole system.
#[tokio::test]
async fn a_backup_replaces_only_regular_files() {
    let source = single().await;
    let pipe = source.directory().join("pipe");
    let made = std::process::Command::new("mkfifo").arg(&pipe).status();
    assert!(made.expect("mkfifo can be run").success());
    let line = format!("snapshot save {}", pipe.display());
    let address = source.members[0].address();
    let output = Tool::batonctl().run(&address, &line, "").await;
    assert!(output.err.contains("is not a regular file"), "{output}");
    let found = std::fs::metadata(&pipe).expect("it is there");
    assert!(!found.is_file());
}

#[tokio::test]
async fn two_processes_never_write_to_one_backup() {
    let cluster = single().await;
    let part = cluster.directory().join("backup.part");
    let other = std::fs::File::create(&part).expect("a file");
    other.lock().expect("a file lock");
    let address = cluster.members[0].address();
    let line = format!("snapshot save {}", part.with_extension("").display());
    let output = Tool::batonctl().run(&address, &line, "").await;
    assert!(output.err.contains("another process"), "{output}");
    assert!(part.exists(), "the other process's file was deleted");
    drop(other);
    let output = Tool::batonctl().run(&address, &line, "").await;
    assert_eq!(output.code, Some(0), "{output}");
    assert!(!part.exists());
}

#[tokio::test]
async fn the_newest_of_many_backups_are_kept() {
    let cluster = single().await;
    let directory = cluster.directory().join("backups");
    std::fs::create_dir(&directory).expect("a directory");
    // Unrelated files that sort first and last.
    let others = ["snapshot-0-before-upgrade.db", "snapshot-of-etcd.db"];
    for other in others {
        std::fs::write(directory.join(other), "").expect("it is written");
    }
    let mut saving = tokio::process::Command::new(env!("CARGO_BIN_EXE_batonctl"))
        .arg(format!("--endpoints={}", cluster.members[0].address()))
        .args(["snapshot", "save", "--every=300ms", "--keep=2"])
        .arg(&directory)
        .stdout(std::process::Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .expect("the server starts");
    let mut seen = std::collections::BTreeSet::new();
    while seen.len() < 4 {
        let files = std::fs::read_dir(&directory)
            .into_iter()
            .flatten()
            .flatten();
        let names = files.map(|file| file.file_name().into_string().expect("text"));
        let names: Vec<_> = names.filter(|name| name.ends_with(".db")).collect();
        let (not_ours, names): (Vec<_>, Vec<_>) = names
            .into_iter()
            .partition(|name| others.contains(&&**name));
        assert_eq!(not_ours.len(), others.len(), "only {not_ours:?} are left");
        // There is one extra file until the oldest is deleted.
        assert!(names.len() <= 3, "{names:?}");
        seen.extend(names);
        assert!(
            saving.try_wait().expect("its state").is_none(),
            "batonctl exited"
        );
        poll_again().await;
    }
}

#[tokio::test]
async fn a_backup_records_removed_members() {
    let source = Cluster::start(&lenient(), 1)
        .await
        .expect("the server starts");
    let mut members = source.members[0].client().cluster();
    let add = pb::MemberAddRequest {
        peer_ur_ls: vec!["http://127.0.0.1:1".to_owned()],
        is_learner: true,
        is_observer: false,
    };
    let added = members.member_add(add).await.expect("it is added");
    let id = added.into_inner().member.expect("a member").id;
    let remove = pb::MemberRemoveRequest { id };
    members.member_remove(remove).await.expect("it is removed");
    let file = save(&Tool::batonctl(), &source).await;
    let backup = Database::open(&file).expect("it opens");
    let removed = backup.rows(bucket::MEMBERS_REMOVED).expect("rows");
    let removed: Vec<_> = removed.collect::<Result<_, _>>().expect("rows");
    assert_eq!(removed, [(format!("{id:x}").into(), "removed".into())]);
}
