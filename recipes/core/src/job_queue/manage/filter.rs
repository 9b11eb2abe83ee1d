//! Selecting jobs by tenant and set.

use super::ManageError;
use crate::job_queue::Tags;

/// A condition on the [`Tags`] in a job's ID. The default selects every job.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Filter {
    tenant: u64,
    set: u64,
}

impl Filter {
    /// Selects the jobs of `tenant` that are parts of `set` or wait for it. An empty name means any.
    pub fn new(tenant: &str, set: &str) -> Self {
        Self {
            tenant: Tags::hash(tenant),
            set: Tags::hash(set),
        }
    }

    /// Like [`new`](Self::new), for the optional fields of a request.
    ///
    /// # Errors
    /// A name is empty.
    pub fn parse(tenant: Option<&str>, set: Option<&str>) -> Result<Self, ManageError> {
        match (tenant, set) {
            (Some(""), _) => Err(ManageError::EmptyFilter("tenant")),
            (_, Some("")) => Err(ManageError::EmptyFilter("set")),
            _ => Ok(Self::new(
                tenant.unwrap_or_default(),
                set.unwrap_or_default(),
            )),
        }
    }

    pub(super) fn selects(self, id: &str) -> bool {
        let tags = Tags::of(id);
        [0, tags.tenant].contains(&self.tenant) && [0, tags.part_of, tags.after].contains(&self.set)
    }

    /// Returns the tag of the set whose jobs are all selected: 0 for every set, `None` for no set.
    pub(super) fn whole_set(self) -> Option<u64> {
        (self.tenant == 0).then_some(self.set)
    }
}
