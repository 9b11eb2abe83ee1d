//! The target of a `Hold` call: request validation, and the keys that follow from it.

use std::collections::BTreeSet;

use baton_proto::v1 as pb;
use baton_proto::v1::hold_request::What;
use baton_recipes_core::wait_queue::keys::{self, release_request};
use baton_recipes_core::wait_queue::lock::MULTI_LOCK_MAX;
use baton_recipes_core::wait_queue::{Position, semaphore};
use bytes::Bytes;

use crate::coordination::discovery::presence::Presence;
use crate::coordination::job_queue::Queue;
use crate::coordination::locks::metrics::Kind;
use crate::coordination::locks::status::semaphore_directory;
use crate::coordination::{check_lock, check_name, run_once};
use crate::rpc::error::RpcError;

/// The resource that a call acquires.
pub(crate) enum Target {
    /// Sorted, without duplicates.
    Locks {
        names: Vec<String>,
        is_read: bool,
    },
    Leadership {
        name: String,
        priority: Option<u16>,
    },
    Permits {
        directory: String,
        request: semaphore::Request,
    },
    Job {
        queue: Queue,
        /// A job that already has this many attempts is dead-lettered. 0 leaves the limit to the queue's policy.
        attempts: u32,
    },
    Presence(Presence),
}

impl Target {
    pub(crate) fn parse(request: &mut pb::HoldRequest) -> Result<Self, RpcError> {
        let pb::HoldRequest {
            read,
            permits,
            limit,
            priority,
            ..
        } = *request;
        let also = std::mem::take(&mut request.also);
        let what = request.what.take();
        let is_valid = match what {
            Some(What::Lock(_)) => permits == 0 && limit == 0 && priority.is_none(),
            Some(What::Semaphore(_)) => !read && also.is_empty() && priority.is_none(),
            Some(What::Election(_)) => !read && also.is_empty() && permits == 0 && limit == 0,
            Some(What::Queue(_) | What::Service(_) | What::Group(_) | What::Once(_)) | None => {
                !read && also.is_empty() && permits == 0 && limit == 0 && priority.is_none()
            }
        };
        let is_queue = matches!(what, Some(What::Queue(_)));
        let is_service = matches!(what, Some(What::Service(_)));
        let is_group = matches!(what, Some(What::Group(_)));
        let is_valid = is_valid
            && (is_queue || request.attempts == 0)
            && (is_service || request.instance.is_none())
            && (is_group || request.member.is_empty())
            && (request.time_limit_ms == 0 || !(is_service || is_group));
        if !is_valid {
            return Err(RpcError::InapplicableOption);
        }
        Ok(match what {
            Some(What::Lock(name)) => {
                let names = also.into_iter().chain([name]).map(check_lock);
                let names = names.collect::<Result<BTreeSet<_>, _>>()?;
                if names.len() > MULTI_LOCK_MAX {
                    return Err(RpcError::TooManyLocks(names.len()));
                }
                Self::Locks {
                    names: names.into_iter().collect(),
                    is_read: read,
                }
            }
            Some(What::Election(name)) => Self::Leadership {
                name: check_name(name)?,
                priority: match priority {
                    Some(priority) => {
                        let too_large = |_| RpcError::too_large("priority", priority, u16::MAX);
                        Some(u16::try_from(priority).map_err(too_large)?)
                    }
                    None => None,
                },
            },
            Some(What::Semaphore(name)) => Self::Permits {
                directory: semaphore_directory(&name)?,
                request: semaphore::Request {
                    wanted: permits.max(1),
                    limit: limit.max(1),
                },
            },
            Some(What::Queue(name)) => Self::Job {
                queue: Queue::new(name)?,
                attempts: request.attempts,
            },
            Some(What::Service(name)) => {
                Self::Presence(Presence::instance(name, request.instance.take())?)
            }
            Some(What::Group(name)) => {
                let value = request.value.clone().into();
                Self::Presence(Presence::member(name, &request.member, value)?)
            }
            Some(What::Once(task)) => Self::Locks {
                names: vec![run_once::lock(&task)?],
                is_read: false,
            },
            None => return Err(RpcError::MissingHoldTarget),
        })
    }

    /// Returns the positions that a session takes. `number` distinguishes its shared holds.
    pub(crate) fn positions(&self, lease: i64, number: u32) -> Vec<Position> {
        match self {
            Self::Locks { names, is_read } => {
                let position = |name: &String| match is_read {
                    true => Position::shared(name, lease, number),
                    false => Position::exclusive(name.as_bytes(), lease),
                };
                names.iter().map(position).collect()
            }
            Self::Leadership {
                name,
                priority: Some(priority),
            } => vec![Position::candidate(name, *priority, lease)],
            Self::Leadership { name, .. } => vec![Position::exclusive(name.as_bytes(), lease)],
            Self::Permits { directory, request } => {
                let number = semaphore::Number::Server(number);
                vec![Position::permits(directory, lease, number, *request)]
            }
            Self::Job { queue, .. } => vec![Position::exclusive(queue.line().as_bytes(), lease)],
            Self::Presence(_) => Vec::new(),
        }
    }

    /// Returns the keys that the caller must be allowed to write.
    pub(crate) fn keys(&self, lease: i64) -> Vec<Bytes> {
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

    /// Returns the key with which a candidate with a priority will lead. It waits with a key under `baton.recipes/`.
    pub(crate) fn leader_key(&self, lease: i64) -> Option<Bytes> {
        match self {
            Self::Leadership {
                name,
                priority: Some(_),
            } => Some(keys::waiter(name.as_bytes(), lease)),
            _ => None,
        }
    }

    /// Returns the keys that carry release requests for the holder.
    pub(crate) fn release_requests(&self, lease: i64) -> Vec<Bytes> {
        match self {
            Self::Locks { names, .. } => {
                let requests = names.iter().map(|name| release_request(name, lease));
                requests.collect()
            }
            Self::Leadership { name, .. } => vec![release_request(name, lease)],
            Self::Permits { directory, .. } => vec![release_request(directory, lease)],
            Self::Job { .. } | Self::Presence(_) => Vec::new(),
        }
    }

    pub(crate) fn kind(&self) -> Kind {
        match self {
            Self::Locks { .. } | Self::Permits { .. } | Self::Presence(_) => Kind::Lock,
            Self::Leadership { .. } => Kind::Election,
            Self::Job { .. } => Kind::Queue,
        }
    }
}
