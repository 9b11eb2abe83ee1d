//! Notifications of changes to the vote, the role and the membership.

use openraft::alias::WatchReceiverOf;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use tokio::sync::watch;

use super::types::TypeConfig;

type Metrics = RaftServerMetrics<TypeConfig>;

/// A receiver that is notified of each change, and closes when Raft shuts down.
pub(super) type Changes = watch::Receiver<Option<Metrics>>;

/// Forwards openraft's server metrics without the time of the last leader contact, which changes
/// with every append and would wake every subscriber.
pub(super) fn follow(mut metrics: WatchReceiverOf<TypeConfig, Metrics>) -> Changes {
    let (tx, changes) = watch::channel(None);
    tokio::spawn(async move {
        while metrics.changed().await.is_ok() {
            let now = Some(Metrics {
                last_leader_contact: None,
                ..metrics.borrow_watched().clone()
            });
            if *tx.borrow() != now {
                tx.send_replace(now);
            }
        }
    });
    changes
}
