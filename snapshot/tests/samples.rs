//! Reads snapshots of real etcd servers and compares them with what those servers reported.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use baton_proto::mvccpb::KeyValue;
use baton_snapshot::{Contents, Database, Error, Summary};
use serde_json::Value;

fn sample(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/samples")
        .join(name)
}

fn expected(version: &str) -> Value {
    let json =
        std::fs::read(sample(&format!("etcd-{version}.expected.json"))).expect("the sample exists");
    serde_json::from_slice(&json).expect("valid JSON")
}

/// Parses each element of the list at `field` with `read`.
fn list<T>(value: &Value, field: &str, read: impl Fn(&Value) -> T) -> Vec<T> {
    let list = value[field].as_array().expect("a list");
    list.iter().map(read).collect()
}

fn int(value: &Value, field: &str) -> i64 {
    value[field].as_i64().expect("a number")
}

fn text(value: &Value, field: &str) -> String {
    value[field].as_str().expect("text").to_owned()
}

/// Reads base64.
fn bytes(value: &Value) -> Vec<u8> {
    const DIGITS: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let digits = value.as_str().expect("text").bytes().filter(|c| *c != b'=');
    let (mut bits, mut count, mut bytes) = (0_u32, 0, Vec::new());
    for digit in digits {
        let digit = DIGITS.iter().position(|d| *d == digit).expect("a digit");
        bits = bits << 6 | digit as u32;
        count += 6;
        if count >= 8 {
            count -= 8;
            bytes.push((bits >> count) as u8);
        }
    }
    bytes
}

fn pair(value: &Value) -> KeyValue {
    KeyValue {
        key: bytes(&value["key"]).into(),
        create_revision: int(value, "create_revision"),
        mod_revision: int(value, "mod_revision"),
        version: int(value, "version"),
        value: bytes(&value["value"]).into(),
        lease: int(value, "lease"),
    }
}

/// The keys at a revision, replayed from the changes.
fn keys_at(database: &Database, revision: i64) -> Vec<KeyValue> {
    let mut keys = BTreeMap::new();
    for change in Contents::changes(database).expect("changes") {
        let change = change.expect("a change");
        if change.revision > revision {
            break;
        }
        let key = change.pair.key.clone();
        if change.is_deletion {
            keys.remove(&key);
        } else {
            keys.insert(key, change.pair);
        }
    }
    keys.into_values().collect()
}

#[test]
fn etcd_snapshots_match_what_their_servers_reported() {
    // The hashes are those of `etcdctl snapshot status`.
    for (version, status_hash) in [("3.4", 495_200_207), ("3.7", 1_067_996_074)] {
        let database =
            Database::open(&sample(&format!("etcd-{version}.snapshot"))).expect("it opens");
        let expected = expected(version);
        let hash = database.copy(std::io::sink(), |_| {}).expect("read");
        assert_eq!(database.digest(), Some(hash));

        let revision = int(&expected, "revision");
        assert_eq!(keys_at(&database, revision), list(&expected, "keys", pair));
        for older in expected["older"].as_array().expect("a list") {
            let revision = int(older, "revision");
            assert_eq!(keys_at(&database, revision), list(older, "keys", pair));
        }

        let contents = Contents::read(&database).expect("read");
        assert_eq!(
            contents.compact_revision,
            int(&expected, "compact_revision")
        );
        let leases = list(&expected, "leases", |l| {
            (int(l, "id"), int(l, "granted_ttl"))
        });
        assert_eq!(contents.leases, leases.into_iter().collect());
        let users: Vec<_> = contents.users.iter().map(|user| &user.name[..]).collect();
        assert_eq!(
            users,
            list(&expected, "users", |user| text(user, "name").into_bytes())
        );
        let roles: Vec<_> = contents.roles.iter().map(|role| &role.name[..]).collect();
        assert_eq!(
            roles,
            list(&expected, "roles", |role| text(role, "name").into_bytes())
        );
        assert!(!contents.is_auth_enabled);

        let summary = Summary::of(&database, |_| {}).expect("read");
        assert_eq!((summary.hash, summary.revision), (status_hash, revision));
        assert_eq!(summary.keys, list(&expected, "keys", pair).len());
    }
}

/// The smallest file that etcd accepts: one key at revision 2, with all buckets inline.
#[test]
fn the_smallest_snapshot_is_read() {
    let mut file = vec![0; 3 * 4096];
    let lines = [
        (0x0000, "0000000000000000 0400000000000000"),
        (0x0010, "edda0ced02000000 0010000000000000"),
        (0x0020, "0200000000000000 0000000000000000"),
        (0x0030, "ffffffffffffffff 0300000000000000"),
        (0x0040, "0200000000000000 4067af04a0b168e3"),
        (0x1000, "0100000000000000 0400000000000000"),
        (0x1010, "edda0ced02000000 0010000000000000"),
        (0x1020, "0200000000000000 0000000000000000"),
        (0x1030, "ffffffffffffffff 0300000000000000"),
        (0x1040, "0100000000000000 a3457d25bb065940"),
        (0x2000, "0200000000000000 0200020000000000"),
        (0x2010, "0100000020000000 030000004d000000"),
        (0x2020, "0100000060000000 0400000020000000"),
        (0x2030, "6b65790000000000 0000000000000000"),
        (0x2040, "0000000000000000 0000000200010000"),
        (0x2050, "0000000000000010 000000110000000c"),
        (0x2060, "0000000000000000 0000025f00000000"),
        (0x2070, "000000000a016110 02180220012a0131"),
        (0x2080, "6d65746100000000 0000000000000000"),
        (0x2090, "0000000000000000 0000000002000000"),
    ];
    for (at, line) in lines {
        let digits = line.replace(' ', "");
        for (index, byte) in file[at..at + 16].iter_mut().enumerate() {
            *byte = u8::from_str_radix(&digits[2 * index..2 * index + 2], 16).expect("digits");
        }
    }
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("smallest");
    // Without a SHA-256, as a copied `member/snap/db`.
    std::fs::write(&path, &file).expect("write");
    let database = Database::open(&path).expect("it opens");
    assert_eq!(database.digest(), None);
    let hash = database.copy(std::io::sink(), |_| {}).expect("read");
    assert_eq!(hash[..4], [0x13, 0x8d, 0xd8, 0xf9]);
    let summary = Summary::of(&database, |_| {}).expect("read");
    let expected = Summary {
        hash: 3_695_029,
        revision: 2,
        keys: 1,
        bytes: 12_288,
        storage_version: String::new(),
    };
    assert_eq!(summary, expected);

    // If the first meta page is corrupt, the second is used.
    file[0x20] ^= 1;
    std::fs::write(&path, &file).expect("write");
    let database = Database::open(&path).expect("it opens");
    assert_eq!(Summary::of(&database, |_| {}).expect("read"), expected);
    file[0x1020] ^= 1;
    std::fs::write(&path, &file).expect("write");
    assert!(matches!(Database::open(&path), Err(Error::Foreign)));
}

#[test]
fn a_modified_or_truncated_snapshot_is_rejected() {
    let mut file = std::fs::read(sample("etcd-3.7.snapshot")).expect("the sample exists");
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("changed");
    let last = file.len() - 40;
    file[last] ^= 1;
    std::fs::write(&path, &file).expect("write");
    let database = Database::open(&path).expect("it opens");
    let found = database.copy(std::io::sink(), |_| {}).expect("read");
    let error = database.check_digest(found).expect_err("it differs");
    assert!(error.to_string().contains("expected sha256"), "{error}");

    std::fs::write(&path, &file[..file.len() - 4096 - 32]).expect("write");
    assert!(matches!(Database::open(&path), Err(Error::Short { .. })));
}
