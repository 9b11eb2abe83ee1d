//! `etcdserverpb.Watch` handler.

mod codec;
mod session;

pub(super) use session::WatchServer;
