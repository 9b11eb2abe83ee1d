//! Catches a replica just before it sends a message.
//!
//! The supervisor passes its [`seccomp`] listener to a thread of the harness. That thread lets every call continue at once, unless
//! the breakpoint is set.

use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use rustix::io::retry_on_intr;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use tokio::sync::mpsc::UnboundedSender;

use crate::message::{Classifier, Message};
use crate::seccomp::{self, Call};

#[derive(Default)]
pub struct Breakpoint {
    sender: Mutex<Option<UnboundedSender<Message>>>,
    listener: Mutex<Option<Arc<OwnedFd>>>,
    /// Incremented before and after each call is handled.
    epoch: AtomicU64,
}

impl Breakpoint {
    /// Diverts the replica's messages to `sender`, or stops doing so.
    pub fn set(&self, sender: Option<UnboundedSender<Message>>) {
        *self.sender.lock() = sender;
    }

    pub fn is_available(&self) -> bool {
        self.listener.lock().is_some()
    }

    /// Returns a value that changes with each call, or `None` during one. The caller's thread then only appears to sleep.
    pub fn idle_epoch(&self) -> Option<u64> {
        let is_waiting = self
            .listener
            .lock()
            .as_ref()
            .and_then(|it| seccomp::poll(it, 0))
            == Some(true);
        Some(self.epoch.load(Ordering::SeqCst))
            .filter(|epoch| !is_waiting && epoch.is_multiple_of(2))
    }

    /// Handles the calls of a supervisor's processes until they have exited.
    pub fn serve(&self, supervisor: &UnixStream, mut classifier: Classifier) {
        let Some(listener) = receive_listener(supervisor).map(Arc::new) else {
            return;
        };
        *self.listener.lock() = Some(listener.clone());
        while let Some(is_waiting) = seccomp::poll(&listener, -1) {
            self.epoch.fetch_add(1, Ordering::SeqCst);
            if is_waiting && let Some(call) = Call::receive(&listener) {
                let sender = self.sender.lock().clone();
                if call.number == libc::SYS_connect {
                    classifier.connect(&call);
                } else if let Some(sender) = sender
                    && let Some(message) = classifier.classify(call)
                {
                    let _ = sender.send(message);
                }
            }
            self.epoch.fetch_add(1, Ordering::SeqCst);
        }
    }
}

/// Passes the listener to the harness, over the supervisor's standard input.
pub fn send_listener(listener: OwnedFd) -> io::Result<()> {
    let descriptors = [listener.as_fd()];
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    control.push(SendAncillaryMessage::ScmRights(&descriptors));
    sendmsg(
        io::stdin(),
        &[IoSlice::new(&[0])],
        &mut control,
        SendFlags::NOSIGNAL,
    )?;
    Ok(())
}

fn receive_listener(supervisor: &UnixStream) -> Option<OwnedFd> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    retry_on_intr(|| {
        recvmsg(
            supervisor,
            &mut [IoSliceMut::new(&mut [0])],
            &mut control,
            RecvFlags::CMSG_CLOEXEC,
        )
    })
    .ok()?;
    match control.drain().next()? {
        RecvAncillaryMessage::ScmRights(mut descriptors) => descriptors.next(),
        _ => None,
    }
}
