//! The target of a `Hold` or `Acquire` call: validation of the request, and the keys that follow from it.

use std::collections::BTreeSet;
use std::mem::take;

use baton_proto::v1 as pb;
use baton_proto::v1::hold_request::What;
use baton_recipes_core::name::{Interface, Recipe};
use baton_recipes_core::wait_queue::lock::MULTI_LOCK_MAX;
use baton_recipes_core::wait_queue::{self, Mode, Position, semaphore};
use batond_replication::core::Core;
use bytes::Bytes;

use crate::discovery::presence::Presence;
use crate::job_queue::Queue;
use crate::locks::metrics::Kind;
use crate::locks::status::semaphore_directory;
use crate::rpc::error::RpcError;
use crate::rpc::validate::wait_queue_name;
use crate::run_once;

/// Defines [`Options`] from the names of the requests' fields.
macro_rules! options {
    (both { $($field:ident: $type:ty,)* } hold { $($hold_field:ident: $hold_type:ty,)* }) => {
        /// The fields of a request that apply only to some targets. Each target takes its own, and the rest must be unset.
        #[derive(Default, PartialEq)]
        pub(super) struct Options {
            $($field: $type,)*
            $($hold_field: $hold_type,)*
        }

        impl From<&pb::HoldRequest> for Options {
            fn from(request: &pb::HoldRequest) -> Self {
                Self {
                    $($field: Clone::clone(&request.$field),)*
                    $($hold_field: Clone::clone(&request.$hold_field),)*
                }
            }
        }

        impl From<&pb::AcquireRequest> for Options {
            fn from(request: &pb::AcquireRequest) -> Self {
                Self {
                    $($field: Clone::clone(&request.$field),)*
                    ..Self::default()
                }
            }
        }
    };
}

options! {
    both {
        read: bool,
        also: Vec<String>,
        permits: u32,
        limit: u32,
        instance: Option<pb::Instance>,
        member: String,
        priority: Option<u32>,
    }
    hold {
        attempts: u32,
        time_limit_ms: u32,
    }
}

impl Options {
    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// The resource that a call acquires.
pub(super) enum Target {
    /// Locks or permits.
    Lock(wait_queue::Target),
    Election(wait_queue::Target),
    Job {
        queue: Queue,
        /// A job that already has this many attempts is dead-lettered. 0 leaves the limit to the queue's policy.
        attempts: u32,
    },
    Presence(Presence),
}

impl Target {
    pub(super) fn parse(
        what: Option<What>,
        mut options: Options,
        value: &str,
        interface: Interface,
    ) -> Result<Self, RpcError> {
        if !matches!(what, Some(What::Service(_) | What::Group(_))) {
            options.time_limit_ms = 0;
        }
        let target = match what {
            Some(What::Lock(name)) => Self::locks(name, &mut options, interface),
            Some(What::Election(name)) => Self::election(name, options.priority.take(), interface),
            Some(What::Semaphore(name)) => {
                let mode = Mode::Permits(semaphore::Request {
                    wanted: take(&mut options.permits).max(1),
                    limit: take(&mut options.limit).max(1),
                });
                semaphore_directory(&name).map(|it| Self::Lock(wait_queue::Target::new(it, mode)))
            }
            Some(What::Once(task)) => run_once::lock(&task)
                .map(|name| Self::Lock(wait_queue::Target::new(name, Mode::Exclusive))),
            Some(What::Queue(name)) => {
                let attempts = take(&mut options.attempts);
                Queue::new(name).map(|queue| Self::Job { queue, attempts })
            }
            Some(What::Service(name)) => {
                Presence::instance(name, options.instance.take()).map(Self::Presence)
            }
            Some(What::Group(name)) => {
                let (member, value) = (take(&mut options.member), value.to_owned());
                Presence::member(name, &member, value.into()).map(Self::Presence)
            }
            None => Err(RpcError::MissingHoldTarget),
        };
        match options.is_empty() {
            true => target,
            false => Err(RpcError::InapplicableOption),
        }
    }

    fn locks(name: String, options: &mut Options, interface: Interface) -> Result<Self, RpcError> {
        let mode = match take(&mut options.read) {
            true => Mode::Shared,
            false => Mode::Exclusive,
        };
        let check =
            |name: String| wait_queue_name(name.as_bytes(), Recipe::Lock, interface).map(|()| name);
        let names = take(&mut options.also).into_iter().chain([name]).map(check);
        let names = Vec::from_iter(names.collect::<Result<BTreeSet<_>, _>>()?);
        if names.len() > MULTI_LOCK_MAX {
            return Err(RpcError::TooManyLocks(names.len()));
        }
        Ok(Self::Lock(wait_queue::Target { names, mode }))
    }

    fn election(
        name: String,
        priority: Option<u32>,
        interface: Interface,
    ) -> Result<Self, RpcError> {
        wait_queue_name(name.as_bytes(), Recipe::Election, interface)?;
        let mode = match priority {
            Some(priority) => {
                let too_large = |_| RpcError::too_large("priority", priority, u16::MAX);
                let priority = u16::try_from(priority).map_err(too_large)?;
                Mode::Candidate { priority }
            }
            None => Mode::Exclusive,
        };
        Ok(Self::Election(wait_queue::Target::new(name, mode)))
    }

    fn queued(&self) -> Option<&wait_queue::Target> {
        match self {
            Self::Lock(target) | Self::Election(target) => Some(target),
            Self::Job { .. } | Self::Presence(_) => None,
        }
    }

    /// Whether the target is a candidacy with a priority.
    pub(super) fn has_priority(&self) -> bool {
        self.queued()
            .is_some_and(|it| matches!(it.mode, Mode::Candidate { .. }))
    }

    /// Returns the names of the exclusive locks or of the election.
    pub(super) fn exclusive_names(&self) -> &[String] {
        match self.queued() {
            Some(it) if matches!(it.mode, Mode::Exclusive | Mode::Candidate { .. }) => &it.names,
            _ => &[],
        }
    }

    /// Returns the directory of the semaphore, if the target is permits.
    pub(super) fn semaphore(&self) -> Option<&str> {
        let permits = self
            .queued()
            .filter(|it| matches!(it.mode, Mode::Permits(_)));
        permits.map(wait_queue::Target::name)
    }

    /// Returns the positions that a session takes. `number` distinguishes its shared holds.
    pub(super) fn positions(&self, lease: i64, number: u32) -> Vec<Position> {
        match self {
            Self::Lock(target) | Self::Election(target) => {
                target.positions(lease, semaphore::Number::Server(number))
            }
            Self::Job { queue, .. } => vec![Position::exclusive(queue.line().as_bytes(), lease)],
            Self::Presence(_) => Vec::new(),
        }
    }

    /// Returns the keys that the caller must be allowed to write.
    pub(super) fn keys(&self, lease: i64) -> Vec<Bytes> {
        let other = match self {
            Self::Presence(presence) => Some(presence.key.clone()),
            _ => self.leader_key(lease),
        };
        let positions = self.positions(lease, 0).into_iter();
        positions
            .map(|position| position.key)
            .chain(other)
            .collect()
    }

    /// Whether a recovery delays holds on this target.
    pub(super) fn is_delayed(&self, core: &Core, lease: i64) -> bool {
        core.delays_holds() && core.delays_hold(&self.keys(lease), lease)
    }

    /// See [`wait_queue::Target::leader_key`].
    pub(super) fn leader_key(&self, lease: i64) -> Option<Bytes> {
        self.queued()?.leader_key(lease)
    }

    /// Returns the keys that carry release requests for the holder.
    pub(super) fn release_requests(&self, lease: i64) -> Vec<Bytes> {
        self.queued()
            .map_or_else(Vec::new, |it| it.release_requests(lease))
    }

    pub(super) fn kind(&self) -> Kind {
        match self {
            Self::Lock(_) | Self::Presence(_) => Kind::Lock,
            Self::Election(_) => Kind::Election,
            Self::Job { .. } => Kind::Queue,
        }
    }
}
