//! The operator takes the first step that a log line recommends, without reading the conditions around it.

use anyhow::Result;
use chaos_tests::history::Member;
use tokio::time::Instant;

use super::Operator;

#[derive(Clone, Copy, Debug)]
enum Advice {
    Init,
    Force,
    RemoveForceFlag,
    Wipe,
    Restore,
    IgnorePeers,
    CheckCopy,
    KeepOneCluster,
}

const PHRASES: [(&str, Advice); 8] = [
    ("run `batond init`", Advice::Init),
    ("with --force-new-cluster", Advice::Force),
    ("remove any force flags", Advice::RemoveForceFlag),
    ("an empty data directory", Advice::Wipe),
    ("snapshot restore", Advice::Restore),
    ("#override-the-peers", Advice::IgnorePeers),
    ("may lack acknowledged writes", Advice::CheckCopy),
    ("#two-clusters", Advice::KeepOneCluster),
];

impl Operator {
    pub(super) async fn follow_advice(&mut self, host: Member, line: &str) -> Result<()> {
        let found = PHRASES
            .iter()
            .filter_map(|(phrase, advice)| Some((line.find(phrase)?, *advice)));
        let Some((_, advice)) = found.min_by_key(|(position, _)| *position) else {
            return Ok(());
        };
        match advice {
            Advice::Init => self.fleet.init(host),
            Advice::Force => self.fleet.force(host).await,
            Advice::RemoveForceFlag if self.fleet.is_restored(host) => self.replace(host).await?,
            Advice::RemoveForceFlag => self.fleet.remove_force_flag(host),
            Advice::Wipe => self.replace(host).await?,
            Advice::KeepOneCluster if self.is_emptied_founder(host) => self.replace(host).await?,
            Advice::KeepOneCluster => return Ok(()),
            Advice::CheckCopy => {
                if let Some(since) = self.moved.get_mut(&host) {
                    since.get_or_insert_with(Instant::now);
                }
            }
            Advice::Restore => self.fleet.restore(host).await?,
            Advice::IgnorePeers if self.is_recovering => self.fleet.ignore_peers(host)?,
            // An override beside a running cluster would void the guarantees.
            Advice::IgnorePeers => return Ok(()),
        }
        self.judgement
            .count(&format!("{advice:?} advice followed"), 1);
        Ok(())
    }

    /// Whether `host` has bootstrapped from its flags again, and so has no data to keep.
    fn is_emptied_founder(&self, host: Member) -> bool {
        let core = self.fleet.core(host).filter(|_| !self.fleet.autopilot);
        core.is_some_and(|it| {
            it.membership().last_log().term == 0 && it.membership().voters().len() > 1
        })
    }
}
