//! A session: lease renewal, state changes, and resumption by another process.

#![allow(clippy::print_stdout, reason = "an example prints its progress")]

use std::time::Duration;

use baton_recipes::{BatonBuilder, SessionState};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let builder = BatonBuilder::from_env()?.label("example");
    let baton = builder.ttl(Duration::from_secs(3)).build();
    let session = baton.session().await?;
    println!(
        "session {} expires in {:?} unless it is renewed",
        session.id(),
        session.remaining()
    );

    let mut state = session.state();
    let mut renewals = 0;
    while renewals < 2 {
        state.changed().await?;
        if let SessionState::Safe { until } = *state.borrow_and_update() {
            renewals += 1;
            println!("renewed: it is now safe for {:?}", until.remaining());
        }
    }

    let guard = baton.mutex("examples/session").lock().await?;
    println!("holds a lock with token {}", guard.token());
    // Detaching stops the renewals. The lock stays held on the server until the lease expires, unless a process resumes the
    // session.
    let id = session.detach();
    println!(
        "detached: this process has lost the lock: {:?}",
        guard.lost().await
    );

    let resumed = BatonBuilder::from_env()?.resume(id).await?;
    let again = resumed.mutex("examples/session").lock().await?;
    let session = resumed.session().await?;
    println!(
        "resumed as {}: the same lock, with the same token {}",
        session.label(),
        again.token()
    );

    // The session detects that another client has revoked its lease.
    baton.client().revoke(id.lease()).await?;
    println!("lost: {}", session.lost().await);
    Ok(())
}
