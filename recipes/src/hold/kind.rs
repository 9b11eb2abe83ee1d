//! The kinds of holds, and the validation of a request for each.

use baton_recipes_core::RESERVED;
use baton_recipes_core::wait_queue::lock::MULTI_LOCK_MAX;
use baton_recipes_core::wait_queue::{Mode, keys, semaphore};
use tracing::Span;

use crate::resource::{Recipe, Resource};
use crate::telemetry::{Operation, Stage};
use crate::{Error, Name};

/// The recipe that a hold belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Mutex,
    Election,
    /// A worker's turn to claim from a job queue. The name is a reserved one.
    Queue,
    /// The lock of a run-once task. The name is a reserved one.
    Once,
    /// A candidacy with a priority.
    Candidate {
        /// 0 goes first.
        priority: u16,
    },
    /// Several exclusive locks.
    MultiLock,
    /// A shared lock.
    Read,
    /// An exclusive lock that can be downgraded.
    Write,
    /// Permits. The name is the semaphore's directory.
    Permits(semaphore::Request),
}

impl Kind {
    pub(super) fn label(self) -> &'static str {
        match self {
            Self::Mutex => "mutex",
            Self::Election => "election",
            Self::Queue => "queue",
            Self::Once => "once",
            Self::Candidate { .. } => "candidate",
            Self::MultiLock => "multi_lock",
            Self::Read => "read_lock",
            Self::Write => "write_lock",
            Self::Permits(_) => "semaphore",
        }
    }

    /// Starts the span and the metrics, unless this kind is only a step of another recipe.
    pub(super) fn observe(self, stage: Stage, name: &Name, parent: &Span) -> Option<Operation> {
        let resource = match self {
            Self::Mutex | Self::Once | Self::MultiLock | Self::Read | Self::Write => "lock",
            Self::Election => "election",
            Self::Permits(_) => "semaphore",
            Self::Queue | Self::Candidate { .. } => return None,
        };
        let name = name.as_str().trim_start_matches(keys::SEMAPHORES);
        Some(Operation::start(stage, resource, name, parent))
    }

    /// Returns the recipe that a hold of `names` belongs to.
    pub(super) fn resource(self, names: &[Name]) -> Resource {
        let recipe = match self {
            Self::Election | Self::Candidate { .. } => Recipe::Election,
            Self::Mutex | Self::MultiLock | Self::Read | Self::Write => Recipe::Lock,
            Self::Permits(_) => Recipe::Semaphore,
            Self::Once => Recipe::Once,
            Self::Queue => Recipe::Queue,
        };
        Resource::new(recipe, public_name(names)).and(names[1..].iter().map(Name::as_str))
    }

    pub(super) fn mode(self) -> Mode {
        match self {
            Self::Mutex | Self::Election | Self::Queue | Self::Once | Self::MultiLock => {
                Mode::Exclusive
            }
            Self::Candidate { priority } => Mode::Candidate { priority },
            Self::Read => Mode::Shared,
            Self::Write => Mode::Downgradable,
            Self::Permits(request) => Mode::Permits(request),
        }
    }

    /// # Errors
    /// [`Error::Invalid`] for an invalid name or count.
    pub(super) fn check(self, names: &[Name]) -> Result<(), Error> {
        match self {
            Self::Queue | Self::Once => Ok(()),
            Self::Permits(semaphore::Request { wanted: 0, .. }) => Err(Error::Invalid(
                "the number of permits must be at least 1, got 0".to_owned(),
            )),
            Self::Permits(_) => Ok(()),
            Self::MultiLock if names.is_empty() => Err(Error::Invalid(
                "at least one lock name is required".to_owned(),
            )),
            Self::MultiLock if names.len() > MULTI_LOCK_MAX => Err(Error::Invalid(format!(
                "cannot acquire {} locks together: the maximum is {MULTI_LOCK_MAX}",
                names.len()
            ))),
            _ => names.iter().try_for_each(Name::check),
        }
    }
}

/// Returns the application's name for a hold. A reserved one starts with `baton.recipes/KIND/NAME`.
pub(super) fn public_name(names: &[Name]) -> &str {
    let name = names[0].as_str();
    let reserved = name.strip_prefix(RESERVED);
    reserved.and_then(|it| it.split('/').nth(1)).unwrap_or(name)
}
