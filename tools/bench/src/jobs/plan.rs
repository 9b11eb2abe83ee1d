//! The deterministic job set of the `jobs` and `mixed` commands. Half of the jobs belong to ordered groups.

use std::fmt;

use baton_recipes::NewJob;

/// Prefix of the result keys, which end in the job's payload.
pub const RESULTS: &str = "trial/done/";
/// Number of concurrent producers.
pub const PUSHERS: usize = 8;
const PUSHED_AT_ONCE: usize = 60;

/// Number of jobs and groups.
#[derive(Clone, Copy)]
pub struct Plan {
    jobs: usize,
    groups: usize,
}

/// A job, whose `Display` form is its payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlannedJob {
    pub group: usize,
    /// Its number in the group.
    pub number: usize,
}

impl fmt::Display for PlannedJob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:05}/{:07}", self.group, self.number)
    }
}

impl Plan {
    pub fn new(jobs: usize, groups: usize) -> Self {
        let groups = groups.max(1);
        Self { jobs, groups }
    }

    pub fn count(&self) -> usize {
        self.jobs
    }

    /// Returns the job at `index` in push order. The pattern continues beyond the end of the plan.
    pub fn job(&self, index: usize) -> PlannedJob {
        match index.is_multiple_of(2) {
            true => PlannedJob {
                group: index / 2 % self.groups,
                number: index / 2 / self.groups,
            },
            false => PlannedJob {
                group: self.groups,
                number: index / 2,
            },
        }
    }

    pub fn new_job(&self, job: PlannedJob) -> NewJob {
        match self.is_in_order(job) {
            true => NewJob::new(job.to_string()).group(job.group.to_string()),
            false => NewJob::new(job.to_string()),
        }
    }

    /// Returns the batches that one of the [`PUSHERS`] pushes. Each group has one producer, because concurrent pushes have no
    /// defined order.
    pub fn batches(self, pusher: usize) -> impl Iterator<Item = Vec<NewJob>> + Send {
        let mut jobs = (0..self.jobs).filter_map(move |index| {
            let job = self.job(index);
            let owner = match self.is_in_order(job) {
                true => job.group % PUSHERS,
                false => job.number % PUSHERS,
            };
            (owner == pusher).then(|| self.new_job(job))
        });
        std::iter::from_fn(move || {
            let batch: Vec<_> = jobs.by_ref().take(PUSHED_AT_ONCE).collect();
            (!batch.is_empty()).then_some(batch)
        })
    }

    /// Returns whether the job is in a group. The group number after the last stands for none.
    pub fn is_in_order(&self, job: PlannedJob) -> bool {
        job.group < self.groups
    }

    /// Returns the jobs sorted by payload.
    pub fn sorted(&self) -> impl Iterator<Item = PlannedJob> {
        let in_groups = self.jobs.div_ceil(2);
        let length = move |group| match group == self.groups {
            true => self.jobs / 2,
            false => (in_groups + self.groups - 1 - group) / self.groups,
        };
        (0..=self.groups).flat_map(move |group| {
            (0..length(group)).map(move |number| PlannedJob { group, number })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sorted_payloads_match_the_pushed_jobs() {
        for (jobs, groups) in [(0, 1), (1, 3), (25, 4), (100, 7)] {
            let plan = Plan::new(jobs, groups);
            let mut pushed: Vec<String> =
                (0..jobs).map(|index| plan.job(index).to_string()).collect();
            pushed.sort();
            let sorted: Vec<String> = plan.sorted().map(|job| job.to_string()).collect();
            assert_eq!(sorted, pushed);
        }
    }
}
