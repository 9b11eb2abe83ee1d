//! The maximum hold time.

use std::future::pending;
use std::time::Duration;

use baton_recipes::{Baton, BootInstant, LossReason};

use crate::support::{Server, assert_lost, on_both, open};

const LIMIT: Duration = Duration::from_millis(100);

on_both! {
    async fn a_hung_holder_is_released_one_margin_after_its_limit(server: Server) {
        let margin = Duration::from_secs(1);
        let baton = open(Baton::builder(&server.client).margin(margin)).await;
        let began = BootInstant::now();
        let guard = baton.mutex("m").max_hold(LIMIT).lock().await.unwrap();
        assert_eq!(guard.lost().await, LossReason::MaxHold);
        assert_lost(guard.put("k", "").await, LossReason::MaxHold);
        server.wait_for_count("m/", 0).await;
        assert!(BootInstant::now().since(began) >= LIMIT + margin);
        assert!(guard.session().is_alive());
    }

    async fn a_release_after_the_limit_reports_the_loss(server: Server) {
        let guard = server.handle().await.mutex("m").lock().max_hold(LIMIT).await.unwrap();
        guard.lost().await;
        assert_lost(guard.release().await, LossReason::MaxHold);
    }

    async fn a_leader_campaigns_again_after_its_limit(server: Server) {
        let election = server.handle().await.election("e").max_hold(LIMIT);
        let mut terms = 0;
        let led = election.run("", async |_| {
            terms += 1;
            if terms == 1 { pending().await } else { Ok(()) }
        });
        led.await.unwrap();
    }

    async fn the_time_left_is_capped_by_an_enclosing_limit(server: Server) {
        let (baton, limit) = (server.long_handle().await, Duration::from_secs(600));
        let (outer, inner) = (baton.mutex("outer").max_hold(limit), baton.mutex("inner"));
        let left = outer.with(async |_| Ok(inner.lock().await?.remaining())).await.unwrap();
        assert!(!left.is_zero() && left <= limit, "{left:?}");
    }
}
