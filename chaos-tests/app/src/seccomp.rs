//! Intercepts system calls with `seccomp_unotify(2)`, which needs no privileges and covers static executables, threads and children.
#![allow(unsafe_code, reason = "rustix has no wrapper for seccomp")]

use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::sync::Arc;

use libc::{BPF_ABS, BPF_JEQ, BPF_JMP, BPF_LD, BPF_RET, BPF_W, sock_filter};

/// Makes the output calls of this thread and its future children wait for the returned listener.
pub fn install() -> io::Result<OwnedFd> {
    let architecture = match std::env::consts::ARCH {
        "x86_64" => 0xc000_003e,
        "aarch64" => 0xc000_00b7,
        _ => return Err(io::ErrorKind::Unsupported.into()),
    };
    let instruction = |code: u32, k, jt, jf| sock_filter {
        code: code as u16,
        jt,
        jf,
        k,
    };
    let load = |offset: usize| instruction(BPF_LD | BPF_W | BPF_ABS, offset as u32, 0, 0);
    let skip_if = |value, equal, other| instruction(BPF_JMP | BPF_JEQ, value, equal, other);
    let mut filter = [
        load(std::mem::offset_of!(libc::seccomp_data, arch)),
        skip_if(architecture, 0, 10),
        load(std::mem::offset_of!(libc::seccomp_data, nr)),
        skip_if(libc::SYS_write as u32, 9, 0),
        skip_if(libc::SYS_writev as u32, 8, 0),
        skip_if(libc::SYS_sendto as u32, 7, 0),
        skip_if(libc::SYS_sendmsg as u32, 6, 0),
        skip_if(libc::SYS_connect as u32, 5, 0),
        skip_if(libc::SYS_fcntl as u32, 0, 3),
        load(std::mem::offset_of!(libc::seccomp_data, args) + size_of::<u64>()),
        skip_if(libc::F_SETLK as u32, 2, 0),
        skip_if(libc::F_OFD_SETLK as u32, 1, 0),
        instruction(BPF_RET, libc::SECCOMP_RET_ALLOW, 0, 0),
        instruction(BPF_RET, libc::SECCOMP_RET_USER_NOTIF, 0, 0),
    ];
    let program = libc::sock_fprog {
        len: filter.len() as u16,
        filter: filter.as_mut_ptr(),
    };
    // The second flag only makes the call fail before Linux 5.7. Some of those kernels cannot let an intercepted call continue.
    let flags = libc::SECCOMP_FILTER_FLAG_NEW_LISTENER | libc::SECCOMP_FILTER_FLAG_TSYNC_ESRCH;
    // SAFETY: `program` and `filter` outlive the call, which returns a new descriptor.
    let attempt = || unsafe {
        match libc::syscall(
            libc::SYS_seccomp,
            libc::SECCOMP_SET_MODE_FILTER,
            flags,
            &raw const program,
        ) {
            -1 => Err(io::Error::last_os_error()),
            listener => Ok(OwnedFd::from_raw_fd(listener as RawFd)),
        }
    };
    attempt().or_else(|_| {
        rustix::thread::set_no_new_privs(true)?;
        attempt()
    })
}

/// Returns whether a call is waiting, or `None` once all processes have exited. A timeout of -1 is infinite.
pub fn poll(listener: &OwnedFd, timeout_ms: i32) -> Option<bool> {
    let mut request = libc::pollfd {
        fd: listener.as_raw_fd(),
        events: libc::POLLIN,
        revents: 0,
    };
    // SAFETY: the pointer refers to one `pollfd`.
    unsafe { libc::poll(&raw mut request, 1, timeout_ms) };
    (request.revents & libc::POLLHUP == 0).then_some(request.revents & libc::POLLIN != 0)
}

/// A system call that waits until this value is dropped. SIGSTOP withdraws the call, and SIGCONT repeats it.
pub struct Call {
    listener: Arc<OwnedFd>,
    id: u64,
    pub thread: u32,
    pub number: libc::c_long,
    pub arguments: [u64; 6],
}

impl Call {
    /// Returns `None` if a signal has withdrawn the call.
    pub fn receive(listener: &Arc<OwnedFd>) -> Option<Self> {
        // SAFETY: the structure consists of integers, and is the one that this request fills in.
        let (status, call) = unsafe {
            let mut call: libc::seccomp_notif = std::mem::zeroed();
            (
                libc::ioctl(
                    listener.as_raw_fd(),
                    libc::SECCOMP_IOCTL_NOTIF_RECV,
                    &raw mut call,
                ),
                call,
            )
        };
        (status == 0).then(|| Self {
            listener: listener.clone(),
            id: call.id,
            thread: call.pid,
            number: call.data.nr.into(),
            arguments: call.data.args,
        })
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        let flags = libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32;
        let response = libc::seccomp_notif_resp {
            id: self.id,
            val: 0,
            error: 0,
            flags,
        };
        // SAFETY: the structure is the one that this request reads. The request fails harmlessly for a withdrawn call.
        unsafe {
            libc::ioctl(
                self.listener.as_raw_fd(),
                libc::SECCOMP_IOCTL_NOTIF_SEND,
                &raw const response,
            )
        };
    }
}
