//! Replaces members without autopilot, as `batonctl member replace` does.

use anyhow::Result;
use baton_proto::etcdserverpb as pb;
use baton_proto::peer::member_change::Kind;
use batond::node::sim::SimHost;
use chaos_tests::history::Member;
use rand::RngExt;

use super::Operator;
use crate::cluster::ProcessCommand::Kill;

impl Operator {
    /// Empties a host, which then joins under a new ID.
    pub(super) async fn replace(&mut self, host: Member) -> Result<()> {
        if !self.fleet.autopilot {
            self.fleet.stop(host, Kill).await;
            self.fleet.mark_added(host);
            self.replacements.insert(host, self.rng.random());
        }
        self.fleet.wipe(host).await
    }

    /// Takes the next step of each replacement. The leader refuses those that come too early.
    pub(super) async fn continue_replacement(&mut self) {
        let Some(leader) = self.leader() else {
            return;
        };
        for (host, id) in self.replacements.clone() {
            let peer_ur_ls = vec![SimHost::peer_url(host)];
            let core = self.fleet.core(leader);
            let members = core.map(|it| it.membership().peer_urls().borrow().clone());
            let found = members
                .into_iter()
                .flatten()
                .find(|(_, urls)| *urls == peer_ur_ls);
            let change = match found {
                Some((found, _)) if found == id => {
                    self.replacements.remove(&host);
                    self.fleet.start(host).await;
                    continue;
                }
                Some((old, _)) => Kind::Remove(old),
                None => Kind::Add(pb::Member {
                    id,
                    peer_ur_ls,
                    ..pb::Member::default()
                }),
            };
            self.fleet.change_members(leader, change);
        }
    }
}
