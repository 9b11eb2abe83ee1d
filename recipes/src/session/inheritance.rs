//! Prepares the locks of a resumed session for being requested again.
//!
//! Several tasks of the earlier process may have been in one lock's queue. The first request takes
//! over the oldest of their positions. The others would block the queue forever, and are deleted.

use std::collections::{BTreeMap, BTreeSet};

use baton_client::{Client, Compare, Delete, Get, Txn};
use baton_recipes_core::wait_queue::{Position, Rule, keys, lock};

use crate::Error;
use crate::labels::is_denied;

/// Returns the directory and the number of each numbered key that remains.
pub(super) async fn take_over(client: &Client, lease: i64) -> Result<Vec<(Vec<u8>, u16)>, Error> {
    let mut numbers = Vec::new();
    let attached = match client.time_to_live(lease, true).await {
        // The role cannot read one of the lease's keys.
        Err(error) if is_denied(&error) => return Ok(numbers),
        attached => attached?,
    };
    let directories = attached
        .keys
        .iter()
        .filter_map(|key| str::from_utf8(keys::waiter_directory(key, lease)?).ok());
    let mut surplus = BTreeSet::new();
    for name in BTreeSet::from_iter(directories.filter_map(lock::write_lock_of)) {
        let read = client.get(Get::prefix(keys::prefix(name)).keys_only());
        let mut by_token = BTreeMap::<i64, Vec<Position>>::new();
        for pair in read.await?.kvs {
            let own = Position::parse(&pair.key, lease).filter(|it| it.name() == name);
            by_token
                .entry(pair.create_revision)
                .or_default()
                .extend(own);
        }
        by_token.retain(|_, positions| positions.iter().any(|it| it.rule == Rule::Exclusive));
        let (_, oldest) = by_token.pop_first().unwrap_or_default();
        numbers.extend(oldest.iter().filter_map(number_of));
        surplus.extend(by_token.into_keys());
    }
    // A multi-lock has keys with the same token in other queues.
    for key in attached
        .keys
        .iter()
        .filter(|key| !surplus.is_empty() && keys::waiter_directory(key, lease).is_some())
    {
        let found = client.get(Get::key(key).keys_only()).await?.kvs.pop();
        if let Some(token) = found.and_then(|it| surplus.get(&it.create_revision)) {
            let is_unchanged = Txn::new().when(Compare::created_at(key, *token));
            client.txn(is_unchanged.then(Delete::key(key))).await?;
        }
    }
    Ok(numbers)
}

/// Splits a key of the form `<directory>/<number>/<lease>` below its queue's own directory.
fn number_of(position: &Position) -> Option<(Vec<u8>, u16)> {
    let (numbered, _) = keys::split_last(&position.key)?;
    let (directory, number) =
        keys::split_last(numbered).filter(|_| numbered != position.directory())?;
    Some((
        directory.to_vec(),
        str::from_utf8(number).ok()?.parse().ok()?,
    ))
}
