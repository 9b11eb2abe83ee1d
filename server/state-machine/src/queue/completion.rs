//! Applies acknowledgements together with their follow-ups and the records of completed jobs.
//!
//! A follow-up sees the queue without the job that pushed it, so it can reuse that job's deduplication key. The follow-ups therefore
//! come after the acknowledgement, when it is too late to refuse them. All checks run beforehand, on the state before the entry.

use std::collections::BTreeMap;

use baton_proto::etcdserverpb::TxnRequest;
use baton_proto::log::{Caller, QueueStep};
use baton_recipes_core::job_queue::Keys;
use baton_recipes_core::job_queue::step::{Plan, Planner, View, len};

use crate::applied::Changes;
use crate::mutants::{Mutant, planted};
use crate::txn::Branches;
use crate::{ApplyError, Archive, State};

impl State {
    /// Runs the plan that finishes the jobs of `step`, and then its completions.
    pub(super) fn run_and_complete(
        &mut self,
        caller: Option<&Caller>,
        step: &QueueStep,
        plan: &mut Plan,
        archive: &dyn Archive,
        changes: &mut Changes,
    ) -> Result<(), ApplyError> {
        let keys = Keys::new(&step.queue).map_err(|_| ApplyError::Malformed)?;
        let whole = self.with_follow_ups(step, plan, archive)?;
        self.check_plan(caller, &whole, archive)?;
        self.write_unchecked(plan, archive, changes);
        // A record is never refused, so that a queue at its quota can be drained. It takes room from later pushes.
        let mut records = Plan::default();
        for mut completion in std::mem::take(&mut plan.completions) {
            let follow_ups = step.finish[completion.index].follow_ups.iter();
            for follow_up in follow_ups.filter(|_| !planted(Mutant::FollowUpDropped)) {
                let mut planner =
                    Planner::for_follow_ups(follow_up).expect("validated with its step");
                if let Some(push) = self.plan_queue_step(&planner, archive) {
                    self.write_unchecked(&push, archive, changes);
                    planner.advance(push, self.revision);
                }
                completion.add_follow_ups(follow_up, &planner.into_result());
            }
            records.txn.success.extend(completion.into_op(&keys));
        }
        self.write_unchecked(&records, archive, changes);
        Ok(())
    }

    /// Checks the capacity of the follow-ups' queues, and returns one transaction with the writes of the plan and its follow-ups.
    fn with_follow_ups(
        &self,
        step: &QueueStep,
        plan: &Plan,
        archive: &dyn Archive,
    ) -> Result<TxnRequest, ApplyError> {
        let (mut whole, ended) = (plan.txn.clone(), plan.ended(step));
        let mut added: BTreeMap<&str, u64> = BTreeMap::new();
        let finishes = plan.completions.iter().map(|it| &step.finish[it.index]);
        for follow_up in finishes.flat_map(|finish| &finish.follow_ups) {
            let planner = Planner::for_follow_ups(follow_up).map_err(|_| ApplyError::Malformed)?;
            let view = self.queue_view(planner.keys(), archive);
            if let Some(capacity) = view.policy().capacity {
                let added = added.entry(&follow_up.queue).or_default();
                *added += planner.added(&view);
                let freed = if follow_up.queue == step.queue {
                    ended
                } else {
                    0
                };
                if *added > freed && len(&view) + *added - freed > capacity {
                    return Err(ApplyError::QueueFull(follow_up.queue.as_str().into()));
                }
            }
            let push = planner.plan(&view).unwrap_or_default();
            whole.success.extend(push.txn.success);
        }
        Ok(whole)
    }

    fn write_unchecked(&mut self, plan: &Plan, archive: &dyn Archive, changes: &mut Changes) {
        let branches = Branches::decide(self, &plan.txn, archive);
        self.write_plan(plan, &branches, archive, changes);
    }
}
