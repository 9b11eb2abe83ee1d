//! The transitions that earlier feature levels plan differently.
//!
//! The planner calls them through [`Rules`], so that the state machine's `queue/frozen.rs` can substitute the old ones. To change
//! another transition, add it here, and move its old form there.

use baton_proto::etcdserverpb::RequestOp;
use baton_proto::log::QueueStep;

use super::dedup::DELAYED_PER_REVISION;
use super::{Plan, Planner, View};
use crate::job_queue::{Disposition, HeldJob};

/// The feature level that introduced the [`Current`] rules, and the value of `QueueStep::rules` that selects them.
pub const RULES_LEVEL: u32 = 22;

/// The rules that a member proposes until the cluster has reached [`RULES_LEVEL`].
pub const PREVIOUS_RULES_LEVEL: u32 = 21;

/// The rules of this release.
#[derive(Debug)]
pub struct Current;

impl Rules for Current {}

/// A version of the planner's rules. The provided methods are the current rules.
pub trait Rules: Sized {
    /// Whether a job's last retry is kept apart from suspects.
    const PROTECTS_LAST_RETRY: bool = true;

    /// Whether jobs have tenants and sets, and a superseded job is deleted or marked.
    const HAS_RELATIONS: bool = true;

    /// Whether isolation has a budget.
    const LIMITS_ISOLATION: bool = true;

    /// Whether the rules of feature level 21 apply: empty batches, trials of suspects, successors
    /// that are not polled, and retention that keeps up with completions.
    const HAS_PIPELINES: bool = true;

    /// Whether the rules of feature level 22 apply: follow-ups that no limit refuses, default
    /// attempts, the outcome of a set, and uniqueness for a period.
    const HAS_OUTCOMES: bool = true;

    /// See [`Planner::promotions`].
    fn promotions(planner: &Planner<'_, Self>, view: &impl View) -> Vec<RequestOp> {
        planner.promotions(view)
    }

    /// Maximum number of delayed jobs with a deduplication key that a push creates in one revision.
    fn delayed_per_revision(_step: &QueueStep) -> usize {
        DELAYED_PER_REVISION
    }

    /// See [`Planner::dispose`].
    fn dispose(
        planner: &Planner<'_, Self>,
        view: &impl View,
        job: HeldJob,
        disposition: Disposition,
        results: Vec<RequestOp>,
        plan: &mut Plan,
    ) {
        planner.dispose(view, job, disposition, results, plan);
    }

    /// See [`Planner::delay`].
    fn delay(
        planner: &Planner<'_, Self>,
        view: &impl View,
        job: HeldJob,
        due: u64,
        plan: &mut Plan,
    ) {
        planner.delay(view, job, due, plan);
    }

    /// See [`Planner::supersede`].
    fn supersede(planner: &Planner<'_, Self>, view: &impl View, id: &str) -> Vec<RequestOp> {
        planner.supersede(view, id)
    }
}
