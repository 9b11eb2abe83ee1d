//! Applies acknowledgements together with their follow-ups and the records of completed jobs.
//!
//! A follow-up sees the queue as the acknowledgements and the earlier follow-ups leave it, so it can reuse its job's deduplication
//! key. All of them are planned on [`Staged`] writes and checked together, and then exactly those plans are written.

use std::collections::BTreeMap;

use baton_proto::log::{Caller, QueueStep};
use baton_recipes_core::job_queue::Keys;
use baton_recipes_core::job_queue::step::{
    Origin, Plan, Planner, View, follow_ups, len, overdue_records,
};
use baton_recipes_core::txn::when;

use super::backpressure::Feed;
use super::staged::Staged;
use super::{Executor, check_refusal, report};
use crate::applied::Changes;
use crate::txn::Branches;
use crate::{ApplyError, Archive, State};

impl State {
    /// Runs the plan that finishes the jobs of `step`, and then its completions.
    pub(super) fn run_and_complete<R: Executor>(
        &mut self,
        caller: Option<&Caller>,
        step: &QueueStep,
        plan: &mut Plan,
        archive: &dyn Archive,
        changes: &mut Changes,
    ) -> Result<(), ApplyError> {
        let mut feeds = self.plan_follow_ups::<R>(step, plan, archive)?;
        let plans = std::iter::once(&*plan).chain(feeds.iter().map(|it| &it.plan));
        let ops = plans.flat_map(|plan| &plan.txn.success);
        let whole = when(Vec::new(), ops.cloned().collect());
        let branches = self.admit_plan(caller, &whole, archive)?;
        if !R::HAS_OUTCOMES {
            self.check_txn_quotas(&whole, &branches)?;
        } else if step.finish.iter().any(|it| !it.results.is_empty()) {
            // A quota holds back the source of follow-ups instead, but nothing would limit results.
            self.check_txn_quotas(&plan.txn, &Branches::decide(self, &plan.txn, archive))?;
        }
        self.write_unchecked(plan, archive, changes);
        for feed in &mut feeds {
            self.write_unchecked(&feed.plan, archive, changes);
            report(feed.step, &mut feed.plan, changes);
        }
        if R::HAS_PIPELINES {
            R::hold_back(self, &keys_of(step), step.now, &feeds, archive, changes);
        }
        self.write_records::<R>(step, plan, archive, changes);
        Ok(())
    }

    /// Plans the follow-ups of `plan` and adds them to its completions. Under earlier rules, fails if
    /// they exceed the capacity of a queue without permission to.
    fn plan_follow_ups<'a, R: Executor>(
        &self,
        step: &'a QueueStep,
        plan: &mut Plan,
        archive: &dyn Archive,
    ) -> Result<Vec<Feed<'a>>, ApplyError> {
        if follow_ups(step).next().is_none() {
            return Ok(Vec::new());
        }
        let (mut staged, mut pushes, mut limited) =
            (Staged::default(), Vec::new(), BTreeMap::new());
        staged.add(self, &mut plan.txn.success);
        let keyed = plan
            .completions
            .iter()
            .filter_map(|it| Some((it.key.clone()?, step.finish[it.index].id.clone())));
        let acknowledged: Vec<_> = keyed.collect();
        for completion in &mut plan.completions {
            let mut added = BTreeMap::new();
            let finish = &step.finish[completion.index];
            let is_limited = !(R::HAS_OUTCOMES || R::HAS_PIPELINES && finish.exceeds_capacity);
            for follow_up in &finish.follow_ups {
                let with_tenant = completion.with_tenant(follow_up);
                let origin = match follow_up.queue == step.queue {
                    true => Origin {
                        key: completion.key.as_deref(),
                        acknowledged: &acknowledged,
                    },
                    false => Origin::default(),
                };
                let planner = Planner::<R>::for_follow_ups(&with_tenant, origin)
                    .expect("validated with its step");
                let view = self.queue_view(planner.keys(), archive).after(&staged);
                let capacity = view.policy().capacity.filter(|_| is_limited);
                if R::HAS_PIPELINES && follow_up.queue != step.queue {
                    let checked = completion.check_sets(&view, follow_up, &finish.follow_ups);
                    checked.map_err(|why| ApplyError::InvalidPush(why.into()))?;
                }
                let mut push = R::plan(&planner, view).unwrap_or_default();
                check_refusal(&push)?;
                if let Some(capacity) = capacity {
                    limited.insert(&follow_up.queue, (planner.keys().clone(), capacity));
                    let added = added.entry(&follow_up.queue).or_insert(0);
                    *added += (follow_up.push.len() - push.result.duplicates.len()) as u64;
                    if R::REFUSES_OVERSIZED_FAN_OUT && *added > capacity {
                        return Err(oversized(&follow_up.queue, capacity));
                    }
                }
                staged.add(self, &mut push.txn.success);
                completion.add_follow_ups(&with_tenant, &push.result);
                pushes.push(Feed {
                    job: &finish.id,
                    step: follow_up,
                    plan: push,
                });
            }
        }
        for (keys, capacity) in limited.into_values() {
            // A queue that is already over its capacity must still make progress.
            let limit = capacity.max(self.queue_len(&keys));
            if len(&self.queue_view(&keys, archive).after(&staged)) > limit {
                return Err(ApplyError::QueueFull(keys.name().into()));
            }
        }
        Ok(pushes)
    }

    /// A record is never refused, so that a queue at its quota can be drained. It takes room from later pushes.
    pub(super) fn write_records<R: Executor>(
        &mut self,
        step: &QueueStep,
        plan: &mut Plan,
        archive: &dyn Archive,
        changes: &mut Changes,
    ) {
        let (keys, mut records) = (keys_of(step), Plan::default());
        if R::HAS_PIPELINES {
            let view = self.queue_view(&keys, archive);
            records.txn.success = overdue_records(&view, &keys, &plan.completions, step.now);
        }
        let completions = plan.completions.drain(..);
        records
            .txn
            .success
            .extend(completions.filter_map(|it| it.into_op(&keys)));
        self.write_unchecked(&records, archive, changes);
    }

    pub(super) fn write_unchecked(
        &mut self,
        plan: &Plan,
        archive: &dyn Archive,
        changes: &mut Changes,
    ) {
        let branches = Branches::decide(self, &plan.txn, archive);
        self.write_plan(plan, &branches, archive, changes);
    }
}

fn keys_of(step: &QueueStep) -> Keys {
    Keys::new(&step.queue).expect("validated with its step")
}

fn oversized(queue: &str, capacity: u64) -> ApplyError {
    let why = format!(
        "queue {queue:?} has a capacity of {capacity}, which one job's follow-ups exceed: raise \
         the capacity, or push fewer"
    );
    ApplyError::InvalidPush(why.into())
}
