//! Checks that `batonctl status` reports a problem whenever writes stall.

use std::time::Duration;

use baton_proto::v1::GetOverviewRequest;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::problem::Severity;
use chaos_tests::check::effects::can_write;
use chaos_tests::client::{NO_RESPONSE, ROOT};
use chaos_tests::history::{Nanos, Outcome, Record, nanos};
use chaos_tests::plan::Plan;
use chaos_tests::verdict::{Judgement, Violation};
use chaos_tests::workload::Context;
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Timeouts that prove a stall. A single one may be due to its client's connection.
const TIMEOUTS_MIN: usize = 2;

/// The time since the last successful write.
#[derive(Default)]
struct Gap {
    since: Nanos,
    /// Writes that began after the stall threshold had passed, and got no response.
    timeouts: usize,
    is_judged: bool,
}

impl Gap {
    fn record(&mut self, record: &Record, threshold: Nanos) {
        match record {
            Record::Operation(op) if can_write(&op.request) => match &op.outcome {
                Outcome::Ok(_) => *self = Self::starting(op.returned),
                Outcome::Unknown(error) if error.message == NO_RESPONSE => {
                    self.timeouts += usize::from(op.called >= self.since + threshold);
                }
                Outcome::Unknown(_) | Outcome::Failed(_) => {}
            },
            _ => {}
        }
    }

    fn starting(since: Nanos) -> Self {
        Self {
            since,
            ..Self::default()
        }
    }
}

/// Follows the history, and polls the members' overviews once no write has succeeded for the stall
/// threshold. One of them must report a problem before further writes time out. Never returns.
pub async fn check(plan: &Plan, context: &Context, judgement: &mut Judgement) {
    let election_timeout = Duration::from_millis(plan.server.election_ms);
    let threshold = nanos(Duration::from_secs(2).max(2 * election_timeout));
    let recorder = &context.recorder;
    let now = || recorder.time_of(tokio::time::Instant::now());
    let (mut read, mut gap) = (recorder.len(), Gap::starting(now()));
    loop {
        sleep(POLL_INTERVAL).await;
        read += recorder.look(read, |records| {
            records.iter().for_each(|it| gap.record(it, threshold));
            records.len()
        });
        let length = now().saturating_sub(gap.since);
        if gap.is_judged || length < threshold {
            continue;
        }
        if is_problem_reported(context).await {
            gap.is_judged = true;
            judgement.count("write stalls that status reported", 1);
        } else if gap.timeouts >= TIMEOUTS_MIN && length >= 2 * threshold {
            gap.is_judged = true;
            let ms = length / 1_000_000;
            let what = format!("no write succeeded for {ms} ms, but status reported no problem");
            judgement.violated(Violation::new(what).at(gap.since + length));
        }
    }
}

/// Whether `status` would fail or show a problem with any member as its endpoint.
async fn is_problem_reported(context: &Context) -> bool {
    let reports = (1..=context.members).map(async |member| {
        let dial = &context.dial;
        let mut client = BatonClient::new(dial.channel(member, dial.user(ROOT)));
        let overview = client.get_overview(GetOverviewRequest::default());
        let Ok(Ok(overview)) = timeout(context.call_timeout, overview).await else {
            return true;
        };
        let problems = overview.into_inner().problems;
        problems.iter().any(|it| it.severity() != Severity::Notice)
    });
    join_all(reports).await.contains(&true)
}
