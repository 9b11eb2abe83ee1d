//! Long reads of the state, split into steps so that they never block the apply loop. Only the conditions of a transaction are
//! evaluated in one step.
//!
//! A scan that takes a [`Core`] is linearizable only if its caller has passed a read barrier.

use baton_proto::etcdserverpb::{RangeRequest, RangeResponse, TxnRequest, TxnResponse};
use baton_proto::log::Caller;
use baton_proto::mvccpb::KeyValue;
use baton_state_machine::{ApplyError, HashKv, HashScan, RangeScan, State, TxnScan};
use batond_base::core_thread;
use batond_base::fair_semaphore::Shed;
use batond_base::payload::NoMemory;
use batond_storage::apply::apply_loop::INSTALL_RETRY_INTERVAL;
use batond_storage::compaction_hashes::Compaction;
use batond_storage::watch::HistoryView;
use bytes::Bytes;

use crate::core::overload::ReadTicket;
use crate::core::{Core, ReadBarrier};

/// Number of keys visited per acquisition of the state's lock.
const STEP_KEYS: usize = 512;
/// Number of values fetched between yields. Each may need a slow disk read.
const STEP_VALUES: usize = 16;
/// Number of keys visited in the first step of a read. After the next write the scan must visit deleted keys too, and a queue may
/// have millions of them.
const FIRST_KEYS: usize = 2048;
/// Number of keys after which the first step of a limited read checks its size.
const PROBE_KEYS: usize = 128;
/// The first step of a limited read ends early once it has selected this many bytes.
const FIRST_BYTES: usize = 1 << 20;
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
    /// The member is overloaded.
    #[error("too many requests")]
    TooManyRequests,
    /// There is no memory for the response.
    #[error(transparent)]
    NoMemory(#[from] NoMemory),
}

impl From<Shed> for ScanError {
    fn from(Shed: Shed) -> Self {
        Self::TooManyRequests
    }
}

/// Runs a scan: begins it under the state's lock, pins its revision, advances it in steps, and finishes it outside the lock.
/// Restarts if it has to queue for its [`ReadTicket`], or if the state was replaced in the meantime. `$is_heavy` says that beginning
/// may take long. Evaluates to the result and the store's revision when the scan began.
macro_rules! scan {
    ($core:expr, $ticket:expr, $is_heavy:expr, $begin:expr, $oldest:ident, $bytes:expr, $response_bytes:expr, $first:expr) => {{
        let core: &Core = $core;
        let ticket: &mut ReadTicket<'_> = $ticket;
        let history = core.history();
        let mut attempts = 0;
        'restart: loop {
            ticket.wait().await?;
            if $is_heavy {
                core_thread::offload().await;
            }
            let view = history.view();
            let begun = {
                let state = core.stale_state();
                $begin(&*state, &view).map(|mut scan| {
                    let pin = core.pins().pin(scan.$oldest());
                    // A limited read probes its size, so that it wastes little work if it must queue.
                    let stride = if ticket.is_limited() { PROBE_KEYS } else { $first };
                    let (mut keys, mut visited) = (0, false);
                    while !visited && keys < $first {
                        visited = scan.step(&state, stride);
                        keys += stride;
                        if !ticket.try_grow(keys, $bytes(&scan)) || $bytes(&scan) > FIRST_BYTES {
                            break;
                        }
                    }
                    let generation = history.ring().generation();
                    (scan, keys, visited, state.revision(), pin, generation)
                })
            };
            match begun {
                Ok((mut scan, mut keys, mut visited, revision, _pin, generation)) => {
                    loop {
                        ticket.check_size($response_bytes(&scan))?;
                        keys += if visited { 0 } else { STEP_KEYS };
                        if !ticket.try_grow(keys, $bytes(&scan)) {
                            continue 'restart;
                        }
                        // A bulk read pauses at least once. Otherwise no other read would find its seat taken, and all would
                        // line up in the thread's run queue, ahead of urgent calls.
                        if !visited || ticket.is_bulk() {
                            core_thread::leave().await;
                            ticket.pause().await;
                        }
                        if visited {
                            break;
                        }
                        visited = scan.step(&core.stale_state(), STEP_KEYS);
                    }
                    if !ticket.try_reserve($bytes(&scan)) {
                        continue 'restart;
                    }
                    ticket.charge($response_bytes(&scan))?;
                    if !scan.fetch(&view, 0) {
                        core_thread::leave().await;
                    }
                    while !scan.fetch(&view, STEP_VALUES) {
                        ticket.pause().await;
                    }
                    if keys > $first + OFFLOAD_STEPS * STEP_KEYS {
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

/// Like [`range_with`], for a read that is part of a recipe and must not be queued or shed.
///
/// # Errors
/// The caller lacks permission, or the revision is compacted or in the future.
pub async fn range(
    core: &Core,
    caller: &Caller,
    request: &RangeRequest,
) -> Result<(RangeResponse, i64), ScanError> {
    range_with(core, caller, request, &mut ReadTicket::default()).await
}

/// Reads a range from this member's state on behalf of `caller`. Returns the response without a header, and the current revision
/// for that header.
///
/// # Errors
/// The caller lacks permission, the revision is compacted or in the future, or the read was shed.
pub async fn range_with(
    core: &Core,
    caller: &Caller,
    request: &RangeRequest,
    ticket: &mut ReadTicket<'_>,
) -> Result<(RangeResponse, i64), ScanError> {
    if request.revision > 0 {
        core.loaded().require(request.revision).await;
    }
    let begin = |state: &State, _: &HistoryView<'_>| {
        core.recheck_credentials(caller)?;
        state.may_read(Some(caller), request)?;
        state.begin_range(request)
    };
    scan!(
        core,
        ticket,
        false,
        begin,
        revision,
        RangeScan::bytes,
        RangeScan::response_bytes,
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
    let mut ticket = ReadTicket::default();
    let found: Result<(RangeResponse, i64), ScanError> = scan!(
        core,
        &mut ticket,
        false,
        begin,
        revision,
        RangeScan::bytes,
        RangeScan::response_bytes,
        FIRST_KEYS
    );
    Ok(found?.0.kvs.pop())
}

/// Like [`txn_with`], for a read that is part of a recipe and must not be queued or shed.
///
/// # Errors
/// The caller lacks permission, or a revision is compacted or in the future.
pub async fn txn(
    barrier: ReadBarrier<'_>,
    caller: &Caller,
    request: &TxnRequest,
) -> Result<(TxnResponse, i64), ScanError> {
    let mut ticket = ReadTicket::default();
    txn_with(barrier.core(), caller, request, &mut ticket, false).await
}

/// Runs a read-only transaction on this member's state at a single revision. `is_heavy` says that its conditions may take long to
/// evaluate. Otherwise like [`range_with`].
///
/// # Errors
/// The caller lacks permission, a revision is compacted or in the future, or the read was shed.
pub async fn txn_with(
    core: &Core,
    caller: &Caller,
    request: &TxnRequest,
    ticket: &mut ReadTicket<'_>,
    is_heavy: bool,
) -> Result<(TxnResponse, i64), ScanError> {
    require_history(core, request).await;
    if is_heavy {
        // The scan waits for the seat if none is free.
        ticket.try_grow(FIRST_KEYS + STEP_KEYS, 0);
    }
    let begin = |state: &State, view: &HistoryView<'_>| {
        core.recheck_credentials(caller)?;
        state.may_read_txn(Some(caller), request)?;
        state.begin_txn(request, view)
    };
    scan!(
        core,
        ticket,
        is_heavy,
        begin,
        oldest,
        TxnScan::bytes,
        TxnScan::response_bytes,
        FIRST_KEYS
    )
}

/// Runs a read-only transaction for internal use, without authorization.
///
/// # Errors
/// A revision is compacted or in the future, or the state store lacks a value.
pub async fn internal_txn(
    core: &Core,
    request: &TxnRequest,
) -> Result<(TxnResponse, i64), ScanError> {
    require_history(core, request).await;
    let begin = |state: &State, view: &HistoryView<'_>| state.begin_txn(request, view);
    let mut ticket = ReadTicket::default();
    scan!(
        core,
        &mut ticket,
        false,
        begin,
        oldest,
        TxnScan::bytes,
        TxnScan::response_bytes,
        FIRST_KEYS
    )
}

async fn require_history(core: &Core, request: &TxnRequest) {
    let revision = State::oldest_read(request);
    if revision < i64::MAX {
        core.loaded().require(revision).await;
    }
}

/// Hashes this member's state up to `revision`, 0 meaning the current one.
///
/// # Errors
/// The revision is compacted or in the future.
pub async fn hash(core: &Core, revision: i64) -> Result<(HashKv, i64), ScanError> {
    hash_with(core, |state| state.begin_hash(revision)).await
}

/// Returns the hash that the revision of `compaction` had before it. The compacted history must not have been removed yet.
///
/// # Errors
/// The state store lacks a value.
pub async fn hash_before(core: &Core, compaction: Compaction) -> Result<HashKv, ScanError> {
    let begin = |_: &State| Ok(HashScan::new(compaction.revision, compaction.previous));
    Ok(hash_with(core, begin).await?.0)
}

async fn hash_with(
    core: &Core,
    begin: impl Fn(&State) -> Result<HashScan, ApplyError>,
) -> Result<(HashKv, i64), ScanError> {
    core.loaded().require(0).await;
    let begin = |state: &State, _: &HistoryView<'_>| begin(state);
    let bytes = |_: &HashScan| 0;
    let mut ticket = ReadTicket::default();
    scan!(
        core,
        &mut ticket,
        false,
        begin,
        oldest,
        bytes,
        bytes,
        STEP_KEYS
    )
}
