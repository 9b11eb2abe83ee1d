//! Coalesces the acknowledgements of a worker's handlers, and their next claims, into shared requests.
//!
//! A request costs the client more CPU time than the server spends on a job. No acknowledgement waits for a timer or for another
//! request: a batch has those that arrive while the first one's task yields, so batches grow only when the runtime is busy.

use std::sync::Arc;

use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::handle::SessionQueue;
use super::job::Job;
use crate::{Error, LossReason};

/// Maximum jobs per request. This many fit one portable transaction even if each has a group.
const BATCH_LEN: usize = 50;

/// The next job, if one was available.
type Next = Result<Option<Job>, Error>;

#[derive(Default)]
pub(super) struct AckCoalescer {
    pending: Mutex<Vec<(Arc<Job>, oneshot::Sender<Next>)>>,
}

impl AckCoalescer {
    /// Acknowledges `job` and claims the next one. An error may be that of another job in the batch.
    ///
    /// Not cancel safe: the first caller of a batch sends it for all.
    pub(super) async fn ack_and_try_pop(&self, queue: &SessionQueue, job: Arc<Job>) -> Next {
        let (reply, next) = oneshot::channel();
        let is_first = {
            let mut pending = self.pending.lock();
            pending.push((job, reply));
            pending.len() == 1
        };
        if is_first {
            tokio::task::yield_now().await;
            let mut pending = std::mem::take(&mut *self.pending.lock());
            let batches = std::iter::from_fn(|| {
                let batch = pending.split_off(pending.len().saturating_sub(BATCH_LEN));
                (!batch.is_empty()).then(|| send(queue, batch))
            });
            join_all(batches).await;
        }
        // The sender is dropped only if the runtime shuts down.
        next.await.unwrap_or(Err(Error::lost(LossReason::Closed)))
    }
}

async fn send(queue: &SessionQueue, batch: Vec<(Arc<Job>, oneshot::Sender<Next>)>) {
    let (acks, replies): (Vec<_>, Vec<_>) = batch
        .into_iter()
        .map(|(job, reply)| ((job, Vec::new()), reply))
        .unzip();
    let acked = queue.ack_batch(&acks, acks.len()).await;
    let mut acked = acked.map(|acked| (acked.lost, acked.next.into_iter()));
    for ((job, _), reply) in acks.into_iter().zip(replies) {
        let _ = reply.send(match &mut acked {
            Ok((lost, _)) if lost.contains(job.id()) => Err(job.claim.stale()),
            Ok((_, next)) => Ok(next.next()),
            Err(error) => Err(error.clone()),
        });
    }
}
