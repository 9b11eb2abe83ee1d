//! The quota RPCs. The state machine enforces storage quotas, and each member enforces rate limits.

use baton_proto::log::{Caller, QuotaLimits, QuotaSubject, RemoveQuota, SetQuota};
use baton_proto::v1 as pb;
use baton_recipes_core::job_queue::Keys;
use baton_state_machine::{Access, KeyRange, Usage, queue_of_prefix};

use super::Coordinator;
use crate::rpc::error::RpcError;

/// Maximum length of a prefix, a queue name or a user name, which becomes a key in the state store and a metric label.
const NAME_BYTES_MAX: usize = 1024;

fn invalid(reason: impl AsRef<str>) -> RpcError {
    RpcError::InvalidQuota(reason.as_ref().into())
}

fn subject(prefix: String, queue: String, user: String) -> Result<QuotaSubject, RpcError> {
    let names = [("prefix", &prefix), ("queue", &queue), ("user", &user)];
    let mut given = names.iter().copied().filter(|(_, name)| !name.is_empty());
    let (Some((field, name)), None) = (given.next(), given.next()) else {
        return Err(invalid(
            "exactly one of `prefix`, `queue` and `user` must be set and not empty",
        ));
    };
    if name.len() > NAME_BYTES_MAX {
        let len = name.len();
        return Err(invalid(format!(
            "`{field}` has {len} bytes, but the maximum is {NAME_BYTES_MAX}"
        )));
    }
    let prefix = match queue.is_empty() {
        true => prefix,
        false => Keys::new(&queue)
            .map_err(|_| invalid(format!("queue name {queue:?} must not contain \"/\"")))?
            .root()
            .to_owned(),
    };
    // A failed job moves between directories, so a quota on only some of them could keep a worker from finishing it.
    let mut parents = prefix
        .match_indices('/')
        .map(|(slash, _)| &prefix[..=slash]);
    if let Some(root) = parents.find(|parent| queue_of_prefix(parent.as_bytes()).is_some())
        && root != prefix
    {
        return Err(invalid(format!(
            "prefix {prefix:?} covers only part of a queue; set a quota on the queue instead"
        )));
    }
    Ok(QuotaSubject {
        prefix: prefix.into(),
        user,
    })
}

fn limits(request: &pb::SetQuotaRequest) -> Result<QuotaLimits, RpcError> {
    let limits_storage = request.max_bytes.is_some() || request.max_keys.is_some();
    let limits_rate = request.rate > 0 || request.burst > 0;
    let problem = match request.user.is_empty() {
        true if limits_rate => "`rate` and `burst` apply to a user, not to a prefix or a queue",
        true if !limits_storage => "set `max_bytes`, `max_keys` or both",
        false if limits_storage => {
            "`max_bytes` and `max_keys` apply to a prefix or a queue, not to a user"
        }
        false if request.rate == 0 => "`rate` must be at least 1 request per second",
        _ => {
            return Ok(QuotaLimits {
                max_bytes: request.max_bytes,
                max_keys: request.max_keys,
                rate: request.rate,
                burst: match request.burst {
                    0 => request.rate,
                    burst => burst,
                },
            });
        }
    };
    Err(invalid(problem))
}

/// Catches a misspelled name, whose limit would never take effect.
async fn check_user(coordinator: &Coordinator, user: &str) -> Result<(), RpcError> {
    let state = coordinator.core().read_barrier().await?.state();
    match state.auth().users().contains_key(user) {
        true => Ok(()),
        false => Err(invalid(format!(
            "user {user:?} does not exist; add the user first"
        ))),
    }
}

/// The SetQuota RPC: creates the quota of a prefix, queue or user, or replaces all of its limits.
pub async fn set(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::SetQuotaRequest,
) -> Result<(), RpcError> {
    let limits = limits(&request);
    let subject = subject(request.prefix, request.queue, request.user)?;
    let limits = Some(limits?);
    if !subject.user.is_empty() {
        check_user(coordinator, &subject.user).await?;
    }
    let subject = Some(subject);
    let quota = SetQuota { subject, limits };
    coordinator.rpc.write_at_once(caller, quota).await?;
    Ok(())
}

/// The RemoveQuota RPC: removes the quota of a prefix, queue or user. Fails if there is none.
pub async fn remove(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::RemoveQuotaRequest,
) -> Result<(), RpcError> {
    let subject = Some(subject(request.prefix, request.queue, request.user)?);
    let quota = RemoveQuota { subject };
    coordinator.rpc.write_at_once(caller, quota).await?;
    Ok(())
}

/// Returns the caller's own rate limit and the quotas on prefixes that it may read. Root gets all quotas.
pub async fn list(coordinator: &Coordinator, caller: &Caller) -> Result<Vec<pb::Quota>, RpcError> {
    let state = coordinator.core().read_barrier().await?.state();
    let permissions = state.auth().permissions_of(Some(caller))?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let mut quotas = Vec::new();
    for (prefix, quota) in state.quotas().by_prefix() {
        let range_end = baton_recipes_core::txn::prefix(prefix).range_end;
        let range = KeyRange::new(prefix.clone(), range_end);
        if permissions.check(Access::Read, &range).is_ok() {
            let mut listed = listed(&quota.limits, quota.usage);
            match queue_of_prefix(prefix) {
                Some(queue) => listed.queue = text(queue),
                None => listed.prefix = text(prefix),
            }
            quotas.push(listed);
        }
    }
    for (user, limits) in state.quotas().by_user() {
        if *user == caller.user || permissions.everything().is_ok() {
            quotas.push(pb::Quota {
                user: user.clone(),
                ..listed(limits, Usage::default())
            });
        }
    }
    Ok(quotas)
}

fn listed(limits: &QuotaLimits, usage: Usage) -> pb::Quota {
    pb::Quota {
        max_bytes: limits.max_bytes,
        max_keys: limits.max_keys,
        rate: limits.rate,
        burst: limits.burst,
        used_bytes: usage.bytes,
        used_keys: usage.keys,
        ..pb::Quota::default()
    }
}
