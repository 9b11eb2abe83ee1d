//! The `--fence` flag: writes that succeed only while a lock is held.

use baton_client::{Compare, Op, Txn};
use baton_proto::etcdserverpb as pb;
use baton_recipes::{Name, SessionId};
use baton_recipes_core::wait_queue::lock;
use clap::Args;
use pb::response_op::Response;

use crate::context::Context;
use crate::error::{Failure, LOST, Result};
use crate::go;
use crate::supervise::OTHER_KEYS;

/// Makes a write conditional on a fencing token.
#[derive(Args, Debug)]
pub struct Fence {
    /// Write only if a lock is still held: the lock that this command runs under, or the one identified by KEY@TOKEN
    #[arg(
        long,
        value_name = "KEY@TOKEN",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "",
    )]
    fence: Option<String>,
}

impl Fence {
    /// Whether the flag was given.
    pub fn is_given(&self) -> bool {
        self.fence.is_some()
    }

    /// Returns one condition per lock, or `None` without the flag.
    pub fn compares(&self) -> Result<Option<Vec<Compare>>> {
        let Some(fence) = &self.fence else {
            return Ok(None);
        };
        let (keys, token) = if fence.is_empty() {
            from_environment()?
        } else {
            let (key, token) = fence.rsplit_once('@').ok_or_else(|| {
                Failure::arguments(format!("--fence={fence}: expected KEY@TOKEN"))
            })?;
            (vec![key.to_owned()], token.to_owned())
        };
        match go::parse_int(token.trim(), 10) {
            Ok(token @ 1..) => {
                let keys = keys.into_iter();
                Ok(Some(
                    keys.map(|key| Compare::created_at(key, token)).collect(),
                ))
            }
            _ => Err(Failure::arguments(format!(
                "invalid fencing token {token:?}: must be a number greater than 0"
            ))),
        }
    }
}

/// Returns the keys of the held locks and their shared fencing token.
fn from_environment() -> Result<(Vec<String>, String)> {
    let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    let first = variable("BATON_LOCK_KEY");
    let others = variable(OTHER_KEYS).unwrap_or_default();
    let keys = first.map(|first| {
        let others = others.lines().map(str::to_owned);
        [first].into_iter().chain(others).collect()
    });
    keys.zip(variable("BATON_FENCING_TOKEN"))
        .ok_or_else(|| {
            Failure::arguments(
                "--fence without a value requires BATON_LOCK_KEY and BATON_FENCING_TOKEN, which `batonctl lock` and `batonctl \
                 elect` set for their command. Otherwise, use --fence=KEY@TOKEN",
            )
        })
}

/// Runs an operation if all these locks are held. Returns the transaction's header and the operation's response.
pub async fn fenced(
    context: &Context,
    held: Vec<Compare>,
    op: impl Into<Op>,
) -> Result<(Option<pb::ResponseHeader>, Response)> {
    let keys: Vec<_> = held.iter().map(|held| held.compare.key.clone()).collect();
    let txn = held.into_iter().fold(Txn::new(), Txn::when).then(op);
    for key in &keys {
        // Any key can be a fence, but only a lock's key has a queue to protect.
        if let Some((name, lease)) = lock::split_key(key) {
            Name::from(name).check_writes(SessionId::from_lease(lease), &txn)?;
        }
    }
    let mut txn_response = context.client.txn(txn).await?;
    if !txn_response.succeeded {
        let keys: Vec<_> = keys.iter().map(|key| go::quote(key)).collect();
        let (what, are) = match keys.len() {
            1 => ("the lock with key", "is"),
            _ => ("the locks with keys", "are"),
        };
        return Err(Failure::new(
            LOST,
            format!(
                "{what} {} {are} no longer held with this fencing token: the request was not applied",
                keys.join(", ")
            ),
        ));
    }
    let response = txn_response.responses.pop().and_then(|it| it.response);
    Ok((txn_response.header, response.ok_or_else(unexpected)?))
}

/// The error for a response of the wrong type.
pub fn unexpected() -> Failure {
    Failure::error("the server's response does not match the requested operation")
}
