//! Lets costly work take turns on a thread that also serves locks and renewals.
//!
//! Each step of a renewal waits for one pass over its thread's ready tasks. A pass must therefore not include the public-key
//! operations of hundreds of handshakes, or megabytes of requests from each overloading connection.

use std::sync::Arc;

use tokio::sync::Mutex;

// Separate queues, or the handshake of a session that fails over would wait for every bulk connection.
thread_local! {
    static HANDSHAKES: Arc<Mutex<()>> = Arc::default();
    static BULK: Arc<Mutex<()>> = Arc::default();
}

/// Waits until a TLS handshake may begin.
pub(super) async fn for_handshake() {
    take(HANDSHAKES.with(Arc::clone)).await;
}

/// Waits until a connection with queued bulk calls may be polled.
pub(super) async fn for_bulk() {
    take(BULK.with(Arc::clone)).await;
}

/// Admits one caller per pass.
async fn take(turns: Arc<Mutex<()>>) {
    let _turn = turns.lock().await;
    tokio::task::yield_now().await;
}
