//! The maximum hold time.

use std::future::pending;
use std::ops::ControlFlow;
use std::time::Duration;

use baton_recipes::{BootInstant, Error, LossReason, Session};

use crate::support::{Server, on_both};

const LIMIT: Duration = Duration::from_millis(100);

on_both! {
    async fn a_hung_holder_is_released_one_margin_after_its_limit(server: Server) {
        let margin = Duration::from_secs(1);
        let session = Session::builder(&server.client).margin(margin).open().await.unwrap();
        let began = BootInstant::now();
        let guard = session.mutex("m").max_hold(LIMIT).lock().await.unwrap();
        assert_eq!(guard.lost().await, LossReason::MaxHold);
        assert!(matches!(guard.put("k", "").await, Err(Error::Lost(LossReason::MaxHold))));
        server.wait_for_count("m/", 0).await;
        assert!(BootInstant::now().since(began) >= LIMIT + margin);
        assert!(session.is_alive());
    }

    async fn a_release_after_the_limit_reports_the_loss(server: Server) {
        let guard = server.session().await.mutex("m").lock().max_hold(LIMIT).await.unwrap();
        guard.lost().await;
        assert!(matches!(guard.release().await, Err(Error::Lost(LossReason::MaxHold))));
    }

    async fn a_leader_campaigns_again_after_its_limit(server: Server) {
        let election = server.session().await.election("e").max_hold(LIMIT);
        let mut terms = 0;
        let led = election.lead("", |_| {
            terms += 1;
            let is_first = terms == 1;
            async move { if is_first { pending().await } else { ControlFlow::Break(()) } }
        });
        led.await.unwrap();
    }

    async fn the_time_left_is_capped_by_an_enclosing_limit(server: Server) {
        let (session, limit) = (server.long_session().await, Duration::from_secs(600));
        let (outer, inner) = (session.mutex("outer").max_hold(limit), session.mutex("inner"));
        let left = outer.run(async |_| inner.lock().await.unwrap().remaining()).await.unwrap();
        assert!(!left.is_zero() && left <= limit, "{left:?}");
    }
}
