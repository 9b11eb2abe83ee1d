//! Explains foreign keys, which block a wait queue without being one of its waiters.

use baton_client::Get;
use baton_recipes::Waiter;
use baton_recipes_core::wait_queue::lock;

use crate::context::Context;
use crate::output::word;

/// Describes why a foreign key blocks the queue of `name`, and how to fix that.
pub async fn about(context: &Context, name: &str, stray: &Waiter) -> String {
    let blocks = format!("key {:?} blocks the wait queue", stray.key);
    let found = context.client.get(Get::key(&stray.key)).await;
    let found = found.ok().and_then(|mut found| found.kvs.pop());
    match found
        .as_ref()
        .and_then(|it| lock::of_key(&it.key, it.lease))
    {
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
