//! `Cron`: scheduled runs across several processes.

use std::collections::BTreeSet;
use std::time::SystemTime;

use baton_client::Put;
use baton_client::v1::schedule_run::Result as RunResult;
use baton_recipes::{CronNotice, Error, Schedule, Session, list_schedules};
use tokio::sync::mpsc;

use crate::support::{Server, on_both};

/// Sends the scheduled time of each run that this session wins.
async fn run(session: Session, runs: mpsc::Sender<SystemTime>) -> Result<(), Error> {
    let cron = session.cron("report", Schedule::utc("* * * * * *")?);
    loop {
        let run = cron.next().await?;
        run.put("last", "begun").await?;
        if runs.send(run.time()).await.is_err() {
            return run.finish().await;
        }
        run.finish().await?;
    }
}

on_both! {
    async fn each_scheduled_time_runs_in_one_session(server: Server) {
        let (runs, mut started) = mpsc::channel(1);
        for _ in 0..3 {
            tokio::spawn(run(server.session().await, runs.clone()));
        }
        let mut times = BTreeSet::new();
        for _ in 0..2 {
            let time = started.recv().await.unwrap();
            assert!(times.insert(time), "{time:?} was started twice");
        }
    }

    async fn a_listing_shows_the_schedule_and_the_last_result(server: Server) {
        let session = server.session().await;
        let cron = session.cron("report", Schedule::in_zone("* * * * * *", "Asia/Tokyo").unwrap());
        let listed = || async { list_schedules(session.client(), None).await.unwrap().remove(0) };
        let run = cron.next().await.unwrap();
        assert_eq!(listed().await.last_run.unwrap().result(), RunResult::Running);
        run.fail("no data").await.unwrap();
        let listed = listed().await;
        let (schedule, run) = (listed.schedule.unwrap(), listed.last_run.unwrap());
        assert_eq!((&*schedule.cron, &*schedule.time_zone), ("* * * * * *", "Asia/Tokyo"));
        assert_eq!((run.result(), &*run.detail), (RunResult::Failed, "no data"));
    }

    async fn a_key_under_the_name_is_reported_before_a_run_is_due(server: Server) {
        let session = server.session().await;
        session.client().put(Put::new("report/last", "done")).await.unwrap();
        let (notify, mut notices) = mpsc::unbounded_channel();
        let cron = session.cron("report", Schedule::utc("@yearly").unwrap());
        let cron = cron.on_notice(move |notice| drop(notify.send(notice)));
        tokio::spawn(async move { cron.next().await });
        let notice = notices.recv().await.unwrap();
        assert!(matches!(&notice, CronNotice::Blocked(holder) if holder.key == "report/last"), "{notice}");
    }

    async fn a_reserved_name_is_refused_before_a_run_is_due(server: Server) {
        let cron = server.session().await.cron("baton.recipes/a", Schedule::utc("@yearly").unwrap());
        assert!(matches!(cron.next().await, Err(Error::Invalid(_))));
    }
}
