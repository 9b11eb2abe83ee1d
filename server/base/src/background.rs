//! Runs long-lived loops concurrently in one task.

/// Like `tokio::join!` for futures without a result, but compiles each one separately.
///
/// The optimizer would inline all of them into one function, and its time grows faster than the
/// size of a function.
#[macro_export]
macro_rules! join_loops {
    ($($future:expr),+ $(,)?) => {{
        tokio::join!($(std::hint::black_box(futures_util::FutureExt::boxed($future))),+);
    }};
}

pub use join_loops;
