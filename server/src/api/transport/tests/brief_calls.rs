//! Tests of which HTTP/1 calls may run on the core thread.

use std::pin::pin;

use batond_base::core_thread::Thread;

use super::*;

/// Returns whether a connection on the core thread asks to leave it before the handler of a POST runs.
async fn leaves_core_thread(path: &str, header: &str) -> bool {
    let limiter = ConnectionLimiter::within(u64::MAX);
    let (mut handlers, _) = handlers(limiter.clone()).await;
    let has_run = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&has_run);
    handlers.http = Arc::new(move |_, _| {
        let flag = Arc::clone(&flag);
        Box::pin(async move {
            flag.store(true, Ordering::Relaxed);
            std::future::pending().await
        })
    });
    let (_stop, closing) = watch::channel(false);
    let (shared, slot) = (context(handlers, closing), limiter.take(10, true).unwrap());
    let (mut client, stream) = tokio::io::duplex(4096);
    let request = format!("POST {path} HTTP/1.1\r\n{header}\r\n\r\n");
    client.write_all(request.as_bytes()).await.unwrap();
    let mut served = pin!(serve(opened(stream), shared, slot, placement()));
    poll_fn(|context| {
        let (_, requests) = core_thread::visit(Thread::Core, 1, || served.as_mut().poll(context));
        match has_run.load(Ordering::Relaxed) {
            true => Poll::Ready(false),
            false if requests.takes_long => Poll::Ready(true),
            false => Poll::Pending,
        }
    })
    .await
}

#[tokio::test]
async fn small_lock_and_job_calls_stay_on_the_core_thread() {
    for path in [
        "/v1/session/acquire",
        "/v1/session/release/batch",
        "/v1/queue/push",
        "/v1/queue/next",
    ] {
        assert!(
            !leaves_core_thread(path, "Content-Length: 2").await,
            "{path}"
        );
    }
}

#[tokio::test]
async fn any_other_call_leaves_the_core_thread_before_its_handler_runs() {
    for (path, header) in [
        ("/v1/queue/push", "Content-Length: 100000"),
        ("/v1/queue/push", "Transfer-Encoding: chunked"),
        ("/v1/queue/push", "Upgrade: websocket"),
        ("/v1/session/watch", "Content-Length: 2"),
        ("/v3/auth/authenticate", "Content-Length: 2"),
        ("/metrics", "Content-Length: 0"),
    ] {
        assert!(leaves_core_thread(path, header).await, "{path} {header}");
    }
}
