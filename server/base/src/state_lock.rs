//! The lock around the state machine.
//!
//! A heavy entry holds the lock for seconds, so a thread that serves connections may wait for it only inside
//! [`pausable`](super::core_thread::pausable). Debug builds check this at every acquisition, whether or not the lock is held.

use std::cell::Cell;
use std::time::Duration;

use baton_state_machine::State;
use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};

use super::load_progress::LoadProgress;

thread_local! {
    /// False on the core thread and the RPC threads, except during a pausable poll.
    static MAY_BLOCK: Cell<bool> = const { Cell::new(true) };
}

/// A read-write lock around the [`State`].
#[derive(Debug)]
pub struct StateLock {
    state: RwLock<State>,
    progress: LoadProgress,
}

impl StateLock {
    /// Creates an unlocked lock.
    pub fn new(state: State) -> Self {
        Self {
            progress: LoadProgress::new(state.history_from()),
            state: RwLock::new(state),
        }
    }

    /// Returns how much of the state is loaded.
    pub fn loaded(&self) -> &LoadProgress {
        &self.progress
    }

    /// Acquires the read lock.
    ///
    /// # Panics
    /// In debug builds, on a thread that serves connections, outside `pausable`.
    #[cfg_attr(debug_assertions, track_caller)]
    pub fn read(&self) -> RwLockReadGuard<'_, State> {
        assert_may_block();
        self.state.read()
    }

    /// Acquires the read lock outside `pausable`. Only for code that never runs concurrently with the application of an entry:
    /// the apply loop, its effects, and methods that borrow Raft's state machine mutably.
    pub fn read_in_apply_loop(&self) -> RwLockReadGuard<'_, State> {
        self.state.read()
    }

    /// Acquires the read lock if that needs no waiting.
    pub fn try_read(&self) -> Option<RwLockReadGuard<'_, State>> {
        self.state.try_read()
    }

    /// Acquires the write lock. Panics as [`read`](Self::read) does.
    #[cfg_attr(debug_assertions, track_caller)]
    pub fn write(&self) -> RwLockWriteGuard<'_, State> {
        assert_may_block();
        self.state.write()
    }

    /// Acquires the write lock, unless that takes longer than `timeout`.
    pub fn try_write_for(&self, timeout: Duration) -> Option<RwLockWriteGuard<'_, State>> {
        self.state.try_write_for(timeout)
    }
}

#[cfg_attr(debug_assertions, track_caller)]
fn assert_may_block() {
    debug_assert!(
        MAY_BLOCK.get(),
        "the state was locked outside `pausable`, where a heavy entry would block heartbeats and renewals"
    );
}

/// Forbids this thread to wait for the lock, except inside [`allow_blocking`].
pub(super) fn forbid_blocking() {
    MAY_BLOCK.set(false);
}

/// Runs `poll`, during which no heavy entry can hold the lock.
pub(super) fn allow_blocking<T>(poll: impl FnOnce() -> T) -> T {
    if !cfg!(debug_assertions) {
        return poll();
    }
    let before = MAY_BLOCK.replace(true);
    let polled = poll();
    MAY_BLOCK.set(before);
    polled
}
