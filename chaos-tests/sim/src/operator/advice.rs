//! The operator takes the first step that a log line recommends, without reading the conditions around it.

use anyhow::Result;
use chaos_tests::history::Member;

use super::Operator;

#[derive(Clone, Copy, Debug)]
enum Advice {
    Init,
    Force,
    RemoveForceFlag,
    Wipe,
    Restore,
    IgnorePeers,
}

const PHRASES: [(&str, Advice); 6] = [
    ("run `batond init`", Advice::Init),
    ("with --force-new-cluster", Advice::Force),
    ("remove any force flags", Advice::RemoveForceFlag),
    ("an empty data directory", Advice::Wipe),
    ("snapshot restore", Advice::Restore),
    ("#override-the-peers", Advice::IgnorePeers),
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
            // The operator omits the safeguards only in a move, which loses no write.
            Advice::Force if line.contains("if any writes were lost") => return Ok(()),
            Advice::Force => self.fleet.force(host).await,
            Advice::RemoveForceFlag => self.fleet.remove_force_flag(host),
            Advice::Wipe => self.fleet.wipe(host).await?,
            Advice::Restore => self.fleet.restore(host).await?,
            Advice::IgnorePeers if self.is_recovering => self.fleet.ignore_peers(host)?,
            // An override beside a running cluster would void the guarantees.
            Advice::IgnorePeers => return Ok(()),
        }
        self.judgement
            .count(&format!("{advice:?} advice followed"), 1);
        Ok(())
    }
}
