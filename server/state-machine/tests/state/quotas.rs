//! Quotas: usage accounting, and which writes are refused. [`World`] recounts the usage after every entry.

use std::collections::BTreeMap;

use baton_proto::log::{QuotaLimits, QuotaSubject, RemoveQuota, SetQuota};
use baton_state_machine::{ApplyError, QUOTAS_MAX, State, Usage};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::world::{
    IntoOp, World, bytes, command, delete, delete_range, expire, grant, ignoring_value, leased,
    put, txn,
};

fn subject(prefix: &str) -> Option<QuotaSubject> {
    Some(QuotaSubject {
        prefix: bytes(prefix),
        ..QuotaSubject::default()
    })
}

pub fn quota(prefix: &str, max_keys: Option<u64>, max_bytes: Option<u64>) -> SetQuota {
    SetQuota {
        subject: subject(prefix),
        limits: Some(QuotaLimits {
            max_keys,
            max_bytes,
            ..QuotaLimits::default()
        }),
    }
}

fn usage(world: &World, prefix: &str) -> (u64, u64) {
    let Usage { keys, bytes, .. } = world.state.quotas().by_prefix()[prefix.as_bytes()].usage;
    (keys, bytes)
}

#[test]
fn usage_is_the_size_of_live_keys_and_values_even_if_they_are_not_cached() {
    let mut world = World::with_tiny_cache();
    world.apply(put("a/old", "12345"));
    world.apply(quota("a/", Some(10), None));
    world.apply(grant(-7, 60));
    // The lengths at which a value's length prefix grows.
    for len in [0, 1, 127, 128, 129, 16_383, 16_384] {
        world.apply(leased("a/k", &"v".repeat(len), -7));
        world.apply(ignoring_value(leased("a/k", "", -7)));
        world.apply(put("b/k", "not limited"));
        assert_eq!(usage(&world, "a/"), (2, 13 + len as u64));
        assert_eq!(world.reloaded(), world.state);
    }
    world.apply(expire(0, &[-7]));
    assert_eq!(usage(&world, "a/"), (1, 10));
    world.apply(delete_range("\0", "\0"));
    assert_eq!(usage(&world, "a/"), (0, 0));
}

#[test]
fn a_refusal_names_the_quota_its_limit_and_its_usage() {
    let mut world = World::new();
    world.apply(quota("a/", None, Some(10)));
    world.apply(put("a/1", "1234"));
    assert_eq!(
        world.rejected(put("a/2", "1")).to_string(),
        "quota exceeded: prefix \"a/\" uses 7 of 10 bytes, and this write would add 4; delete keys or raise the quota"
    );
    let remove = || RemoveQuota {
        subject: subject("a/"),
    };
    world.apply(remove()).outcome.unwrap();
    world.apply(put("a/2", "1")).outcome.unwrap();
    assert_eq!(world.rejected(remove()), ApplyError::QuotaNotFound);
}

#[test]
fn writes_that_add_nothing_pass_a_quota_that_is_below_its_usage() {
    let mut world = World::new();
    world.apply(put("a/1", "long"));
    world.apply(put("a/2", "long"));
    world.apply(quota("a/", Some(0), Some(0)));
    world.apply(put("a/1", "same")).outcome.unwrap();
    world.apply(put("a/1", "")).outcome.unwrap();
    let rename = txn([put("a/3", "long").op(), delete("a/2").op()]);
    world.apply(rename).outcome.unwrap();
    world.rejected(put("a/1", "x"));
    world.rejected(put("a/4", ""));
}

#[test]
fn the_number_of_quotas_is_bounded() {
    let mut state = State::new();
    let mut set = |number: usize| {
        let quota = quota(&number.to_string(), Some(1), None);
        state.apply(1, &command(quota), None).outcome.err()
    };
    assert!((0..QUOTAS_MAX).all(|number| set(number).is_none()));
    assert_eq!(set(QUOTAS_MAX), Some(ApplyError::TooManyQuotas));
    assert_eq!(set(0), None, "an existing quota can still be changed");
}

#[test]
fn a_transaction_is_refused_exactly_if_its_net_effect_exceeds_a_quota() {
    const KEYS: [&str; 8] = ["a", "a1", "aa", "aa1", "aa2", "ab", "b", "b1"];
    const QUOTAS: [(&str, u64, u64); 3] = [("a", 4, 22), ("aa", 2, 12), ("b1", 1, 4)];
    let count = |model: &BTreeMap<&str, usize>, prefix: &str| {
        let under = model.iter().filter(|(key, _)| key.starts_with(prefix));
        under.fold((0, 0), |(keys, size), (key, len)| {
            (keys + 1, size + (key.len() + len) as u64)
        })
    };
    let (mut world, mut rng) = (World::with_tiny_cache(), StdRng::seed_from_u64(1));
    for (prefix, keys, size) in QUOTAS {
        world.apply(quota(prefix, Some(keys), Some(size)));
    }
    let (mut model, mut refusals) = (BTreeMap::new(), 0);
    for _ in 0..400 {
        let (mut after, mut ops) = (model.clone(), Vec::new());
        for _ in 0..rng.random_range(1..6) {
            let [key, end] = [(); 2].map(|()| KEYS[rng.random_range(0..KEYS.len())]);
            if rng.random_bool(0.7) {
                let len = rng.random_range(0..6);
                after.insert(key, len);
                ops.push(txn([put(key, &"v".repeat(len)).op()]).op());
            } else {
                after.retain(|other, _| !(key..end).contains(other));
                ops.push(delete_range(key, end).op());
            }
        }
        let fits = QUOTAS.iter().all(|(prefix, max_keys, max_size)| {
            let (keys, size) = count(&after, prefix);
            keys <= *max_keys && size <= *max_size
        });
        assert_eq!(world.apply(txn(ops)).outcome.is_ok(), fits, "{after:?}");
        match fits {
            true => model = after,
            false => refusals += 1,
        }
        for (prefix, ..) in QUOTAS {
            assert_eq!(usage(&world, prefix), count(&model, prefix));
        }
    }
    assert!((40..360).contains(&refusals), "{refusals} refusals");
}
