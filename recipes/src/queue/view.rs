//! Access to a queue without a session.

use baton_client::Client;
use baton_recipes_core::job_queue::Keys;

use crate::Baton;

/// A handle for inspecting and managing a queue, from [`Queue::view`](crate::Queue::view). It opens
/// no session, so it can read, cancel and purge jobs while the store is full.
#[derive(Clone, Debug)]
pub struct QueueView {
    baton: Baton,
    pub(super) keys: Keys,
}

impl QueueView {
    pub(super) fn new(baton: &Baton, keys: Keys) -> Self {
        let baton = baton.clone();
        Self { baton, keys }
    }

    pub(super) fn client(&self) -> &Client {
        self.baton.client()
    }

    pub(super) fn name(&self) -> String {
        self.keys.name().to_owned()
    }
}
