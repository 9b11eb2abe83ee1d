//! The deterministic job set of the stress test. Half of the jobs belong to ordered groups.

use std::fmt;

/// Prefix of the result keys, which end in the job's payload.
pub const RESULTS: &str = "trial/done/";

/// Number of jobs and groups.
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

    /// Returns the jobs in push order.
    pub fn jobs(&self) -> impl Iterator<Item = PlannedJob> {
        let job = |job: usize| match job.is_multiple_of(2) {
            true => PlannedJob {
                group: job / 2 % self.groups,
                number: job / 2 / self.groups,
            },
            false => PlannedJob {
                group: self.groups,
                number: job / 2,
            },
        };
        (0..self.jobs).map(job)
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
            let mut pushed: Vec<String> = plan.jobs().map(|job| job.to_string()).collect();
            pushed.sort();
            let sorted: Vec<String> = plan.sorted().map(|job| job.to_string()).collect();
            assert_eq!(sorted, pushed);
        }
    }
}
