//! The order of a member's calls that wait for permits.

use std::pin::pin;

use batond_coordination::locks::wait_queue::Position;
use batond_coordination::locks::wait_queue::semaphore::Turnstiles;
use futures_util::FutureExt;

#[test]
fn a_resumed_call_is_woken_after_the_call_it_replaced_has_ended() {
    let turnstiles = Turnstiles::default();
    let position = Position::exclusive(b"s", 1);
    let older = turnstiles.wait(&position, 5);
    let replaced = turnstiles.wait(&position, 6);
    let resumed = turnstiles.wait(&position, 6);
    drop(replaced);
    let mut first = pin!(resumed.first());
    // Consumes the wake-up that the replaced call may have caused.
    assert!(first.as_mut().now_or_never().is_none());
    drop(older);
    assert!(first.now_or_never().is_some());
}
