//! Which jobs there are: half of them belong to groups.

use std::fmt;

/// Where the results are: each under this and the job's text.
pub const RESULTS: &str = "trial/done/";

/// How many jobs and groups.
pub struct Plan {
    jobs: usize,
    groups: usize,
}

/// A job. Its text is its payload, too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Planned {
    pub group: usize,
    /// Its number in the group.
    pub number: usize,
}

impl fmt::Display for Planned {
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

    /// In the order in which they are pushed.
    pub fn jobs(&self) -> impl Iterator<Item = Planned> {
        let job = |job: usize| match job.is_multiple_of(2) {
            true => Planned {
                group: job / 2 % self.groups,
                number: job / 2 / self.groups,
            },
            false => Planned {
                group: self.groups,
                number: job / 2,
            },
        };
        (0..self.jobs).map(job)
    }

    /// The jobs behind the last group have none: they are done in any order.
    pub fn is_in_order(&self, job: Planned) -> bool {
        job.group < self.groups
    }

    /// In the order of their texts.
    pub fn sorted(&self) -> impl Iterator<Item = Planned> {
        let in_groups = self.jobs.div_ceil(2);
        let length = move |group| match group == self.groups {
            true => self.jobs / 2,
            false => (in_groups + self.groups - 1 - group) / self.groups,
        };
        (0..=self.groups)
            .flat_map(move |group| (0..length(group)).map(move |number| Planned { group, number }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_jobs_in_the_order_of_their_texts_are_those_that_are_pushed() {
        for (jobs, groups) in [(0, 1), (1, 3), (25, 4), (100, 7)] {
            let plan = Plan::new(jobs, groups);
            let mut pushed: Vec<String> = plan.jobs().map(|job| job.to_string()).collect();
            pushed.sort();
            let sorted: Vec<String> = plan.sorted().map(|job| job.to_string()).collect();
            assert_eq!(sorted, pushed);
        }
    }
}
