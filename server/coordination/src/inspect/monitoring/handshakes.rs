//! Tests new TLS connections to the peers. Open connections outlive a change of the TLS files, and would hide a rejected
//! certificate until a member restarts.

use std::collections::BTreeMap;
use std::time::Duration;

use baton_proto::v1 as pb;
use baton_proto::v1::problem::{Kind, Severity};
use batond_replication::core::Core;
use futures_util::future::join_all;
use tokio::time::{Instant, timeout};

use crate::inspect::{problems, resource};

/// Shorter than the time for which a health report waits for the self-check.
const TIMEOUT: Duration = Duration::from_millis(750);
/// Minimum time between two tests, so that clients cannot flood the peers with handshakes.
const INTERVAL_MIN: Duration = Duration::from_secs(1);

/// The result of the last test.
#[derive(Default)]
pub(super) struct Handshakes {
    tested_at: Option<Instant>,
    pub problems: Vec<pb::Problem>,
}

impl Handshakes {
    pub(super) async fn refresh(&mut self, core: &Core) {
        if self.tested_at.is_some_and(|at| at.elapsed() < INTERVAL_MIN) {
            return;
        }
        let mut peers = core.membership().peer_urls().borrow().clone();
        peers.remove(&core.member_id());
        let tests: Vec<_> = peers.values().map(|urls| rejection(core, urls)).collect();
        let results = join_all(tests).await;
        let mut by_reason = BTreeMap::<String, Vec<String>>::new();
        for (id, reason) in peers.keys().zip(results) {
            let Some(reason) = reason else { continue };
            let name = format!("{:?}", resource::member(core, *id).name);
            by_reason.entry(reason).or_default().push(name);
        }
        let member = resource::member(core, core.member_id());
        let found = by_reason.into_iter().map(|(reason, mut names)| {
            names.sort();
            let rest = format!(
                "cannot open a new connection to {}: {reason}",
                names.join(", ")
            );
            problems::of(&member, Kind::CertificateRejected, Severity::Warning, &rest)
        });
        self.problems = found.collect();
        self.tested_at = Some(Instant::now());
    }
}

/// Returns a reason if the handshake is rejected at all URLs of a peer.
async fn rejection(core: &Core, urls: &[String]) -> Option<String> {
    let mut reason = None;
    for url in urls {
        let test = core.health().tls_rejection(url);
        reason = Some(timeout(TIMEOUT, test).await.ok()??);
    }
    reason
}
