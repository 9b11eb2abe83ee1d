//! Clients that compete with the sessions through the other lock APIs.

use baton_proto::etcdserverpb::kv_client::KvClient;
use baton_proto::v3lockpb::LockRequest;
use baton_proto::v3lockpb::lock_client::LockClient;
use baton_recipes::Baton;
use rand::RngExt;
use tokio::time::timeout;

use super::super::sharing::LOCKS;
use super::super::{Actor, Incarnation, by};
use crate::history::Share;
use crate::workload::kv_ops;

impl Actor {
    pub(in super::super) async fn rival_step(&mut self, life: &Incarnation) {
        let kind = self.rng.random_range(0..8);
        self.by_call = kind < 2;
        let done = match kind {
            0..2 => by(self.hold_by_call(life)).await,
            2..4 => by(self.lock_by_service(life)).await,
            4..6 => self.lock(life).await,
            6 => self.take_permits(life).await,
            _ => self.lead(life).await,
        };
        if let Err((name, started_at, error)) = done {
            self.failed(name, started_at, &error);
        }
    }

    /// Holds a lock through etcd's lock service. It has a lease of its own, whose end also cleans up after a failed call.
    async fn lock_by_service(&mut self, life: &Incarnation) {
        let baton = Baton::builder(&life.process.client).ttl(life.ttl).build();
        let Ok(session) = baton.session().await else {
            return;
        };
        let (name, started_at) = (LOCKS[self.rng.random_range(0..LOCKS.len())], self.now());
        let connection = life.process.line(self.context.any_member(&mut self.rng));
        let request = LockRequest {
            name: name.into(),
            lease: session.id().lease(),
        };
        let locked = async {
            let locked = LockClient::new(connection.clone()).lock(request).await;
            let get = kv_ops::get(&locked.ok()?.into_inner().key);
            let read = KvClient::new(connection).range(get).await;
            Some(read.ok()?.into_inner().kvs.first()?.create_revision)
        };
        if let Ok(Some(token)) = timeout(life.ttl, locked).await {
            let mut belief = self.belief(&[name], started_at, token, Share::Alone);
            self.use_it(life, &mut belief, || session.is_alive()).await;
        }
    }
}
