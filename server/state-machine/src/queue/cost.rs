//! Estimates the work of a [`QueueStep`] in [key visits](State::keys_visited).

use baton_proto::log::QueueStep;
use baton_proto::log::queue_finish::Action;
use baton_recipes_core::job_queue::policy::BATCH_MAX;
use baton_recipes_core::job_queue::step::follow_ups;
use baton_recipes_core::job_queue::{Dir, Keys};

use crate::State;
use crate::cost::effort;

impl State {
    pub(crate) fn keys_visited_by_step(&self, step: &QueueStep, limit: usize) -> usize {
        let wanted = step
            .claims
            .iter()
            .map(|claim| BATCH_MAX.min(claim.most as usize));
        let wanted: usize = wanted.sum();
        let follow_ups: usize = follow_ups(step).map(|step| step.push.len()).sum();
        let jobs = limit.min(step.push.len() + step.finish.len() + follow_ups + wanted);
        if self.index.has_all_values() || jobs == limit {
            return jobs;
        }
        let Ok(keys) = Keys::new(&step.queue) else {
            return jobs;
        };
        // A failure moves the payload of a plain job, and a claim responds with the payload.
        let failed = step
            .finish
            .iter()
            .filter(|finish| matches!(finish.action(), Action::Fail | Action::Expire));
        let failed = failed.map(|finish| keys.key(Dir::Job, &finish.id));
        let claimed = (wanted > 0).then(|| self.available_jobs(&keys).take(wanted));
        let claimed = claimed.into_iter().flatten().map(|job| match job.is_plain {
            true => job.key,
            false => keys.key(Dir::Body, &job.id),
        });
        let payloads = failed
            .chain(claimed)
            .filter_map(|key| self.index.find(&key));
        jobs + effort(payloads, limit - jobs)
    }
}
