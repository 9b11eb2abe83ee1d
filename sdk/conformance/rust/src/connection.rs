//! The handle, which the driver gives up at `close` so that its connections end.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use baton_recipes::{Baton, Error};
use parking_lot::Mutex;

use crate::protocol::Failure;

pub struct Connection {
    baton: Mutex<Option<Baton>>,
    is_closing: AtomicBool,
}

impl Connection {
    pub fn from_environment() -> Result<Self, Error> {
        Ok(Self {
            baton: Mutex::new(Some(baton_recipes::connect()?)),
            is_closing: AtomicBool::new(false),
        })
    }

    pub fn baton(&self) -> Result<Baton, Failure> {
        match self.is_closing.load(Relaxed) {
            true => Err(closed()),
            false => self.baton_for_running_work(),
        }
    }

    /// Like [`baton`](Self::baton), but succeeds until the shutdown has finished.
    pub fn baton_for_running_work(&self) -> Result<Baton, Failure> {
        self.baton.lock().clone().ok_or_else(closed)
    }

    /// Shuts the handle down. Inside running work, that only begins the shutdown.
    pub async fn shutdown(&self) -> Result<(), Error> {
        self.is_closing.store(true, Relaxed);
        match self.baton_for_running_work() {
            Ok(baton) => baton.shutdown().await,
            Err(_) => Ok(()),
        }
    }

    pub fn drop_handle(&self) {
        self.baton.lock().take();
    }
}

pub fn closed() -> Failure {
    Failure::new("Closed", "the client is closed")
}
