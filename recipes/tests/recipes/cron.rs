//! `Cron`: scheduled runs across several processes.

use std::collections::BTreeSet;
use std::time::SystemTime;

use baton_recipes::{Error, Schedule, Session};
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
}
