//! A rolling upgrade under load: clients fail over, and no acknowledged write, held lock or job is lost.
//! Each release also installs a snapshot from the other, and an upgraded member is rolled back.
//!
//! `BATON_BEFORE` names the batond of the previous release; `.ci/run` sets it.

mod jobs;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::Duration;

use baton_client::{Client, Credentials, Error, Get, Options, Put};
use baton_proto::etcdserverpb::alarm_request::AlarmAction;
use baton_proto::etcdserverpb::{AlarmType, RangeResponse};
use baton_test_cluster::process::{Cluster, Member, Program, poll_again};
use batond_base::feature_level::LEVEL;

use self::jobs::Jobs;
use crate::baton;
use crate::support::auth::enable_auth;
use crate::support::{TIMEOUT, log, start_cluster, until};

const WORKERS: usize = 8;
/// Number of Raft entries between two snapshots.
const SNAPSHOT_ENTRIES: usize = 50;

/// TTL of every lease: longer than the test.
const TTL: Duration = Duration::from_secs(600);

/// Returns `None` for a write that outlasted the grace period of a stopping member, which happens on a busy machine. The outcome
/// of such a write is unknown. Any other error fails the test.
fn unless_interrupted<T>(outcome: Result<T, Error>) -> Result<Option<T>, Error> {
    match outcome {
        Err(error) if error.to_string().ends_with("etcdserver: server stopped") => Ok(None),
        outcome => outcome.map(Some),
    }
}

/// State shared by the workers.
#[derive(Default)]
struct Load {
    /// The revision at which each put was acknowledged. Each key is written once, with its own name as the value.
    acknowledged: RefCell<BTreeMap<String, i64>>,
    is_locked: Cell<bool>,
    is_over: Cell<bool>,
}

impl Load {
    /// Writes and reads new keys, and contends for a lock, until the test is over.
    async fn work(&self, client: &Client, worker: usize) -> Result<(), Error> {
        let mut lease = client.grant(TTL, 0).await?.id;
        for sequence in 0_u64.. {
            if self.is_over.get() {
                break;
            }
            let key = format!("written/{worker}/{sequence}");
            let Some(put) = unless_interrupted(client.put(Put::new(&key, &key)).await)? else {
                continue;
            };
            let revision = put.header.expect("a header").revision;
            self.acknowledged.borrow_mut().insert(key.clone(), revision);

            let held = client.lock("contended", lease, Some(TIMEOUT)).await?;
            assert!(!self.is_locked.replace(true), "the lock has two holders");
            assert_eq!(client.get(Get::key(&key)).await?.kvs[0].value, key);
            self.is_locked.set(false);
            while unless_interrupted(client.unlock(&held.key).await)?.is_none() {
                // The interrupted unlock may still be applied, so the next hold needs another key.
                lease = client.grant(TTL, 0).await?.id;
            }
            client.renew(lease).await?.expect("the lease is alive");
        }
        Ok(())
    }

    /// Waits for further acknowledged writes, so that every mix of releases serves some of the load.
    async fn advance(&self, writes: usize) {
        let count = || self.acknowledged.borrow().len();
        let target = count() + writes;
        while count() < target {
            poll_again().await;
        }
    }

    /// Asserts that `stored` has every acknowledged write, applied once and at the acknowledged revision.
    fn assert_is_in(&self, stored: &RangeResponse) {
        let stored: BTreeMap<&[u8], _> = stored.kvs.iter().map(|kv| (&*kv.key, kv)).collect();
        for (key, revision) in self.acknowledged.borrow().iter() {
            let found = stored.get(key.as_bytes());
            let found = found.map(|kv| (&*kv.value, kv.version, kv.mod_revision));
            assert_eq!(found, Some((key.as_bytes(), 1, *revision)), "{key}");
        }
    }
}

pub async fn restart(member: &mut Member) {
    member.terminate().await.expect("the member stops");
    member.start().expect("the member starts");
    member.serves().await.expect("the member serves");
}

/// Waits until the cluster has activated the feature level of the current build.
pub async fn level_activates(client: &Client) {
    let activated = async {
        while client.status().await.expect("a status").level < LEVEL {
            poll_again().await;
        }
    };
    let activated = tokio::time::timeout(TIMEOUT, activated).await;
    activated.expect("the new feature level activates");
}

/// Points `link`, from which the members start, at the batond `target`.
fn relink(link: &Path, target: &Path) {
    std::fs::remove_file(link).expect("the link is removed");
    symlink(target, link).expect("a link");
}

/// Stops a member until the others have purged the entries that it needs, and restarts it.
async fn restart_from_snapshot(cluster: &mut Cluster, index: usize, load: &Load) {
    let sent = |cluster: &Cluster| {
        let count = |member| log(member).matches("sent database snapshot").count();
        cluster.members.iter().map(count).sum::<usize>()
    };
    let member = &mut cluster.members[index];
    member.terminate().await.expect("the member stops");
    load.advance(2 * SNAPSHOT_ENTRIES).await;
    let before = sent(cluster);
    let member = &mut cluster.members[index];
    member.start().expect("the member starts");
    member.serves().await.expect("the member serves");
    until("a snapshot is sent", async || sent(cluster) > before).await;
}

async fn upgrade_under_load(has_users: bool) {
    let directory = tempfile::tempdir().expect("a directory");
    let link = directory.path().join("batond");
    let current = baton().path().to_owned();
    let previous = PathBuf::from(
        std::env::var_os("BATON_BEFORE")
            .expect("set BATON_BEFORE to the batond of the last release"),
    );
    let [old, new] = [&previous, &current].map(|path| std::fs::read(path).expect("a batond"));
    assert!(old != new, "BATON_BEFORE names the batond under test");
    symlink(&previous, &link).expect("a link");
    let program = Program::new(&link)
        .flag("--bcrypt-cost=4")
        .flag(format!("--snapshot-count={SNAPSHOT_ENTRIES}"))
        .flag(format!("--snapshot-catchup-entries={SNAPSHOT_ENTRIES}"));
    let mut cluster = start_cluster(&program, 3).await;
    if has_users {
        enable_auth(&cluster.members[0].client().channel()).await;
    }
    let credentials = has_users.then(|| Credentials {
        user: "root".to_owned(),
        password: "root".to_owned(),
    });
    let options = Options {
        credentials,
        request_timeout: TIMEOUT,
        ..Options::default()
    };
    let client = Client::with_options(cluster.urls(), options).expect("a client");
    let lease = client.grant(TTL, 0).await.expect("a lease").id;
    let held = client.lock("held", lease, None).await.expect("the lock");

    let jobs = match has_users {
        true => None,
        false => Some(Jobs::in_every_state(&cluster.members[0]).await),
    };

    let load = Load::default();
    let workers = (0..WORKERS).map(|worker| load.work(&client, worker));
    let workers = async {
        let outcome = futures_util::future::try_join_all(workers).await;
        outcome.unwrap_or_else(|error| panic!("a request failed: {error}"));
    };
    let upgrade = async {
        load.advance(WORKERS).await;
        relink(&link, &current);
        // The first round upgrades. The second restarts each member from data written at the new feature level.
        for round in 0..2 {
            for index in 0..3 {
                match (round, index) {
                    // The other members run the last release.
                    (0, 0) => restart_from_snapshot(&mut cluster, index, &load).await,
                    // A member can roll back until the last one is upgraded.
                    (0, 1) => {
                        for release in [&current, &previous, &current] {
                            relink(&link, release);
                            restart(&mut cluster.members[index]).await;
                            load.advance(WORKERS).await;
                        }
                    }
                    // The other members run this release.
                    (0, 2) => {
                        relink(&link, &previous);
                        restart_from_snapshot(&mut cluster, index, &load).await;
                        load.advance(WORKERS).await;
                        relink(&link, &current);
                        restart(&mut cluster.members[index]).await;
                    }
                    _ => restart(&mut cluster.members[index]).await,
                }
                if let Some(jobs) = &jobs {
                    jobs.retry_one(&cluster.members[index]).await;
                }
                load.advance(WORKERS).await;
            }
            level_activates(&client).await;
        }
        load.is_over.set(true);
    };
    tokio::join!(workers, upgrade);

    // The leader may still move the retried job, so all members are read at one revision.
    let latest = client.get(Get::key(&held.key)).await.expect("a read");
    let revision = latest.header.expect("a header").revision;
    let mut replicas = Vec::new();
    for url in cluster.urls() {
        let member = client.at(url).expect("a client of one member");
        let stored = member.get(Get::prefix("").revision(revision)).await;
        let stored = stored.expect("all keys");
        load.assert_is_in(&stored);
        replicas.push(stored.kvs);
    }
    assert!(replicas.iter().all(|kvs| *kvs == replicas[0]));
    let is_held = |kv: &baton_proto::mvccpb::KeyValue| kv.key == held.key && kv.lease == lease;
    assert!(replicas[0].iter().any(is_held), "the holder lost its lock");
    if let Some(jobs) = jobs {
        jobs.assert_all_finish(&cluster.members[0]).await;
    }
    let alarms = client.alarm(AlarmAction::Get, 0, AlarmType::None).await;
    assert_eq!(alarms.expect("the alarms").alarms, []);
}

#[tokio::test]
#[ignore = "needs the last release"]
async fn a_rolling_upgrade_under_load_loses_nothing() {
    upgrade_under_load(false).await;
}

#[tokio::test]
#[ignore = "needs the last release"]
async fn a_rolling_upgrade_with_authentication_loses_nothing() {
    upgrade_under_load(true).await;
}
