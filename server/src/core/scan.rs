//! Long reads of the state, split into steps so that they never block the apply loop. Only the conditions of a transaction are
//! evaluated in one step.

use baton_proto::etcdserverpb::{RangeRequest, RangeResponse, TxnRequest, TxnResponse};
use baton_proto::log::Caller;
use baton_proto::mvccpb::KeyValue;
use baton_state_machine::{ApplyError, HashKv, State};
use bytes::Bytes;

use crate::apply::apply_loop::INSTALL_RETRY_INTERVAL;
use crate::base::core_thread;
use crate::core::Core;
use crate::watch::HistoryView;

/// Number of keys visited per acquisition of the state's lock.
const STEP_KEYS: usize = 512;
/// Number of values fetched between yields. Each may need a slow disk read.
const STEP_VALUES: usize = 16;
/// Number of keys visited in the first step of a read. After the next write the scan must visit deleted keys too, and a queue may
/// have millions of them.
const FIRST_KEYS: usize = 2048;
/// A read of more steps is finished, which includes sorting, off the RPC thread.
const OFFLOAD_STEPS: usize = 16;
/// Maximum number of attempts at a read that snapshot installations keep invalidating.
const ATTEMPTS_MAX: usize = 5;

/// Why a scan failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ScanError {
    /// The state machine rejected the request.
    #[error(transparent)]
    Refused(#[from] ApplyError),
    /// The state store lacks values that the index lists.
    #[error("the state store is missing values that the index refers to")]
    HistoryLost,
}

/// Runs a scan: begins it under the state's lock, pins its revision, advances it in steps, and finishes it outside the lock.
/// Restarts if the state was replaced in the meantime. Evaluates to the result and the store's revision when the scan began.
macro_rules! scan {
    ($core:expr, $begin:expr, $oldest:ident, $first:expr) => {{
        let core: &Core = $core;
        let history = core.history();
        let mut attempts = 0;
        loop {
            let view = history.view();
            let begun = {
                let state = core.state().read();
                $begin(&*state, &view).map(|mut scan| {
                    let pin = core.pins().pin(scan.$oldest());
                    let visited = scan.step(&state, $first);
                    let generation = history.ring().generation();
                    (scan, visited, state.revision(), pin, generation)
                })
            };
            match begun {
                Ok((mut scan, mut visited, revision, _pin, generation)) => {
                    if !visited {
                        core_thread::leave().await;
                    }
                    let mut steps = 0;
                    while !visited {
                        steps += 1;
                        tokio::task::yield_now().await;
                        visited = scan.step(&core.state().read(), STEP_KEYS);
                    }
                    if !scan.fetch(&view, 0) {
                        core_thread::leave().await;
                    }
                    while !scan.fetch(&view, STEP_VALUES) {
                        tokio::task::yield_now().await;
                    }
                    if steps > OFFLOAD_STEPS {
                        core_thread::offload().await;
                    }
                    let found = scan.finish(&view);
                    if !view.torn() && history.ring().generation() == generation {
                        break Ok((found, revision));
                    }
                }
                Err(refusal) if !view.torn() => break Err(ScanError::from(refusal)),
                Err(_) => {}
            }
            attempts += 1;
            // The state store is replaced a moment before the state is.
            tokio::time::sleep(INSTALL_RETRY_INTERVAL).await;
            if attempts == ATTEMPTS_MAX {
                tracing::error!("the state store is missing values that the index refers to");
                break Err(ScanError::HistoryLost);
            }
        }
    }};
}

/// Reads a range from this member's state on behalf of `caller`. Returns the response without a header, and the current revision
/// for that header.
///
/// # Errors
/// The caller lacks permission, or the revision is compacted or in the future.
pub async fn range(
    core: &Core,
    caller: &Caller,
    request: &RangeRequest,
) -> Result<(RangeResponse, i64), ScanError> {
    scan!(
        core,
        |state: &State, _: &HistoryView<'_>| {
            core.recheck_credentials(caller)?;
            state.may_read(Some(caller), request)?;
            state.begin_range(request)
        },
        revision,
        FIRST_KEYS
    )
}

/// Reads one key for internal use, without authorization.
///
/// # Errors
/// The state store lacks the value.
pub async fn pair(core: &Core, key: &Bytes) -> Result<Option<KeyValue>, ScanError> {
    let request = RangeRequest {
        key: key.clone(),
        ..RangeRequest::default()
    };
    let begin = |state: &State, _: &HistoryView<'_>| state.begin_range(&request);
    let found: Result<(RangeResponse, i64), ScanError> = scan!(core, begin, revision, FIRST_KEYS);
    Ok(found?.0.kvs.pop())
}

/// Runs a read-only transaction on this member's state at a single revision. Otherwise like [`range`].
///
/// # Errors
/// The caller lacks permission, or a revision is compacted or in the future.
pub async fn txn(
    core: &Core,
    caller: &Caller,
    request: &TxnRequest,
) -> Result<(TxnResponse, i64), ScanError> {
    scan!(
        core,
        |state: &State, view: &HistoryView<'_>| {
            core.recheck_credentials(caller)?;
            state.may_read_txn(Some(caller), request)?;
            state.begin_txn(request, view)
        },
        oldest,
        FIRST_KEYS
    )
}

/// Hashes this member's state up to `revision`, 0 meaning the current one.
///
/// # Errors
/// The revision is compacted or in the future.
pub async fn hash(core: &Core, revision: i64) -> Result<(HashKv, i64), ScanError> {
    scan!(
        core,
        |state: &State, _: &HistoryView<'_>| state.begin_hash(revision),
        oldest,
        STEP_KEYS
    )
}
