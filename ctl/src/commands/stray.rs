//! Explains foreign keys, which block a wait queue without being one of its waiters.

use baton_client::Get;
use baton_client::mvccpb::KeyValue;
use baton_recipes::Waiter;
use baton_recipes_core::RESERVED;
use baton_recipes_core::wait_queue::lock;

use crate::context::Context;
use crate::go;
use crate::output::word;

/// Returns the name of the lock that `pair` holds or waits for. Unlike the server, this accepts any hexadecimal spelling of the
/// lease.
pub fn name_of(pair: &KeyValue) -> Option<&str> {
    let (directory, lease) = str::from_utf8(&pair.key).ok()?.rsplit_once('/')?;
    let is_waiter = pair.lease != 0 && go::parse_int(lease, 16) == Ok(pair.lease);
    let is_lock = !directory.is_empty() && !directory.starts_with(RESERVED);
    (is_waiter && is_lock).then(|| lock::of_directory(directory))
}

/// Describes why a foreign key blocks the queue of `name`, and how to fix that.
pub async fn about(context: &Context, name: &str, stray: &Waiter) -> String {
    let blocks = format!("key {:?} blocks the wait queue", stray.key);
    let found = context.client.get(Get::key(&stray.key)).await;
    let found = found.ok().and_then(|mut found| found.kvs.pop());
    match found.as_ref().and_then(name_of) {
        Some(other) => format!(
            "{blocks} until {other:?}, another lock or election, is released. Rename one of the two so that no other name \
             starts with {:?}",
            format!("{name}/")
        ),
        None if found.as_ref().is_some_and(|pair| pair.lease != 0) => format!(
            "{blocks} until its lease ends: another program, such as a service instance, keeps it alive. Rename the lock or \
             election so that no other keys start with {:?}",
            format!("{name}/")
        ),
        None => format!(
            "{blocks} until it is deleted, because it belongs to no session. If it contains data, copy it first; then delete it \
             with: batonctl lock release {} --token={}",
            word(name),
            stray.token
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pair(key: &'static str, lease: i64) -> KeyValue {
        KeyValue {
            key: key.into(),
            lease,
            ..Default::default()
        }
    }

    #[test]
    fn only_keys_named_after_their_lease_are_locks() {
        assert_eq!(name_of(&pair("a/b/1f", 31)), Some("a/b"));
        assert_eq!(name_of(&pair("a/-5", -5)), Some("a"));
        assert_eq!(name_of(&pair("a/+readers/2/1f", 31)), Some("a"));
        assert_eq!(name_of(&pair("a/+writers/2/1f", 31)), Some("a"));
        assert_eq!(name_of(&pair("a/1f", 0)), None);
        assert_eq!(name_of(&pair("a/1f", 30)), None);
        assert_eq!(name_of(&pair("1f", 31)), None);
        assert_eq!(name_of(&pair("baton.recipes/sessions/1f", 31)), None);
    }
}
