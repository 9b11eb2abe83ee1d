//! Estimates the [cost](crate::cost) of a [`QueueStep`].
//!
//! The estimate omits abandoned jobs that a claim moves to the dead-letter queue, because only reading each job would find them.
//! The planner limits their number per claim.

use baton_proto::log::queue_finish::Action;
use baton_proto::log::{QueueFinish, QueuePush, QueueStep};
use baton_recipes_core::job_queue::policy::BATCH_MAX;
use baton_recipes_core::job_queue::step::{PROMOTE_MAX, View, is_plain};
use baton_recipes_core::job_queue::{Dir, Keys, Policy};
use bytes::Bytes;

use super::view::QueueView;
use crate::State;
use crate::archive::NoArchive;
use crate::cost::{ROW, UNIT_BYTES, of_values, sum};

/// Rows that a claim writes for each job: the claim and the attempt.
const CLAIM_ROWS: u64 = 2;
/// Typical number of rows that end a claim. A plain job takes 3, and one with a group and a deduplication key takes 7.
const FINISH_ROWS: u64 = 4;
/// Rows that make a delayed job available.
const PROMOTE_ROWS: u64 = 2;
/// A step that asks for more jobs than this is worth a count of the jobs that it can get.
const FEW_JOBS: u64 = 4;

impl State {
    pub(crate) fn step_cost(&self, step: &QueueStep, limit: u64) -> u64 {
        let pushed: u64 = step.push.iter().map(push_rows).sum();
        let finished: u64 = step.finish.iter().map(finish_rows).sum();
        let wanted = step.claims.iter().map(|claim| u64::from(claim.most));
        let mut wanted: u64 = wanted.map(|most| most.min(BATCH_MAX as u64)).sum();
        let (mut promoted, mut payloads) = (0, 0);
        let promotes = wanted > 0 || pushed + finished == 0;
        let needs_keys = promotes || !self.index.has_all_values();
        if needs_keys && let Ok(keys) = Keys::new(&step.queue) {
            if promotes {
                promoted = self.due_jobs(&keys, step.now);
            }
            if wanted > FEW_JOBS {
                wanted = wanted.min(self.queue_len(&keys) + pushed + finished);
            }
            payloads = self.payload_cost(step, &keys, wanted as usize, limit);
        }
        let label = step.claims.iter().map(|claim| claim.label.len()).max();
        let claim = CLAIM_ROWS * (ROW + label.unwrap_or(0) as u64 / UNIT_BYTES);
        (pushed + finished + promoted * PROMOTE_ROWS) * ROW + wanted * claim + payloads
    }

    /// Counts the delayed jobs that a claim at `now` makes available.
    fn due_jobs(&self, keys: &Keys, now: u64) -> u64 {
        let view = QueueView::new(self, keys, Policy::default(), &NoArchive);
        let due = view
            .delayed()
            .take(PROMOTE_MAX)
            .filter_map(|key| keys.parse_later(key));
        due.take_while(|(due, _)| *due <= now).count() as u64
    }

    /// A failure moves the payload of a plain job, and a claim responds with the payload.
    fn payload_cost(&self, step: &QueueStep, keys: &Keys, claimed: usize, limit: u64) -> u64 {
        if self.index.has_all_values() {
            return 0;
        }
        let failed = step
            .finish
            .iter()
            .filter(|finish| matches!(finish.action(), Action::Fail | Action::Expire));
        let failed = failed.map(|finish| keys.key(Dir::Job, &finish.id));
        let claimed = (claimed > 0).then(|| self.next_payloads(keys).take(claimed));
        let payloads = failed.chain(claimed.into_iter().flatten());
        of_values(payloads.filter_map(|key| self.index.find(&key)), limit)
    }

    /// Estimates the size of the payloads that `step` claims, up to `limit`, from the jobs that are
    /// available now.
    pub fn claimed_bytes(&self, step: &QueueStep, limit: u64) -> u64 {
        let wanted: usize = step.claims.iter().map(|claim| claim.most as usize).sum();
        let Ok(keys) = Keys::new(&step.queue) else {
            return 0;
        };
        let row_bytes = |key: Bytes, _| {
            let payload = self.index.find(&key);
            payload.map_or(0, |payload| u64::from(payload.newest().row_bytes))
        };
        let bytes = sum(self.next_payloads(&keys).take(wanted), limit, row_bytes);
        bytes.min(limit)
    }

    /// Returns the keys that have the payloads of the available jobs.
    fn next_payloads<'a>(&'a self, keys: &'a Keys) -> impl Iterator<Item = Bytes> {
        self.available_jobs(keys).map(|job| match job.is_plain {
            true => job.key,
            false => keys.key(Dir::Body, &job.id),
        })
    }
}

fn push_rows(job: &QueuePush) -> u64 {
    let extras = [!is_plain(job), !job.group.is_empty(), !job.key.is_empty()];
    1 + extras.into_iter().map(u64::from).sum::<u64>()
}

fn finish_rows(finish: &QueueFinish) -> u64 {
    let own = match finish.action() {
        Action::Acknowledge | Action::Fail | Action::Expire => FINISH_ROWS,
        Action::Return => CLAIM_ROWS,
        Action::Start | Action::Progress | Action::Extend => 1,
    };
    let follow_ups = finish.follow_ups.iter().flat_map(|step| &step.push);
    own + finish.results.len() as u64 + follow_ups.map(push_rows).sum::<u64>()
}
