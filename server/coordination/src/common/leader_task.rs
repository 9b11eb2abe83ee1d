//! Background work that only the Raft leader runs.

use batond_base::core_thread::pausable;
use batond_replication::core::Core;

/// Starts `work` whenever this member becomes the leader, and drops it when that term ends.
///
/// A deposed leader may not know it yet, and a new leader's state may lag, so `work` must guard its writes with conditions.
pub(crate) async fn while_leader<F: Future<Output = ()>>(core: &Core, work: impl Fn() -> F) {
    let _ = core.ready().wait_for(|is_ready| *is_ready).await;
    let (mut leadership, member) = (core.membership().leadership(), core.member_id());
    loop {
        let elected = leadership.wait_for(|now| now.leader == member);
        let Ok(term) = elected.await.map(|now| now.term) else {
            return;
        };
        let running = async {
            pausable(work()).await;
            std::future::pending().await
        };
        let deposed = leadership.wait_for(|now| (now.leader, now.term) != (member, term));
        tokio::select! {
            biased;
            // Raft has stopped. The last value still names this member, so the loop would spin.
            deposed = deposed => if deposed.is_err() {
                return;
            },
            () = running => {}
        }
    }
}
