//! A member's monitoring data: the metrics that are read at scrape time, its self-check, and the GetQueueActivity and
//! GetDiagnostics RPCs.

mod gauges;
mod handshakes;
mod member;
pub mod metric_rules;
mod quotas;
mod self_check;
pub mod trends;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_recipes_core::job_queue::{Dir, Keys};
use baton_state_machine::{Access, KeyRange};
use batond_base::config::NamePatterns;
use batond_base::telemetry::metrics::{Metrics, Text};
use batond_storage::apply::activity::Activity;
use tokio::runtime::Handle;

use super::backup::{self, Backup};
use super::{Survey, cluster, recovery};
use crate::Coordinator;
use crate::rpc::error::RpcError;
pub use member::scrape_values;
use quotas::QuotaSeries;

/// How long a scrape waits for a survey. By default, `batonctl` gives up after 5 s and Prometheus after 10 s.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(3);

/// The sources of monitoring data that belong to the process. A simulated member has none.
#[derive(Debug)]
pub struct ProcessInfo {
    /// The release and the build.
    pub version: String,
    /// The flags, with secrets redacted.
    pub settings: BTreeMap<&'static str, String>,
    /// All metrics recorded in this process.
    pub metrics: Metrics,
    /// The activity of locks and job queues, as observed by the apply loop.
    pub activity: Arc<Activity>,
    /// The runtime for surveys, which must not run on the core thread.
    pub background: Handle,
}

impl Coordinator {
    /// Returns the metrics of locks, queues, schedules, quotas, backups and voters in the Prometheus text format. Only the leader
    /// reports the gauges of recipes, and the other members report 0, so that a sum over all members is the cluster's total.
    pub async fn recipe_metrics(&self) -> String {
        let counts = self.activity().map(Activity::counts);
        let (names, counts) = counts.unwrap_or_default();
        let mut text = Text::default();
        counts.write(&mut text);
        backup::write_gauges(&mut text, Backup::last(self.core()).await);
        cluster::write_gauges(&mut text, self.core());
        recovery::write_gauge(&mut text, self.rpc.last_rollback.recent().is_some());
        let quotas = self.quota_metrics(&names.quotas);
        if !self.core().membership().is_leader() {
            gauges::write(&mut text, None, names);
        } else if let Some(survey) = self.timely_survey().await {
            gauges::write(&mut text, Some(&survey), names);
        }
        String::from(text) + &quotas
    }

    fn quota_metrics(&self, names: &NamePatterns) -> String {
        let core = self.core();
        let (state, rate_limits) = (core.stale_state(), &core.auth().rate_limits);
        QuotaSeries::new(state.quotas(), names, |user| rate_limits.rejections(user)).into()
    }

    /// Returns `None` if the survey fails or is slow. A slow one continues, so that the next scrape finds it cached.
    async fn timely_survey(&self) -> Option<Arc<Survey>> {
        let survey = tokio::time::timeout(SURVEY_TIMEOUT, self.survey()).await;
        survey.ok()?.ok()
    }

    /// Serves GetDiagnostics from this member's state alone.
    pub async fn diagnostics(&self) -> pb::Diagnostics {
        let Some(process) = &self.process else {
            return pb::Diagnostics::default();
        };
        let recipes = self.recipe_metrics().await;
        let settings = process.settings.iter();
        let settings = settings.map(|(name, value)| ((*name).to_owned(), value.clone()));
        pb::Diagnostics {
            version: process.version.clone(),
            settings: settings.collect(),
            metrics: process.metrics.render(&scrape_values(self.core())) + &recipes,
        }
    }

    /// Serves GetQueueActivity.
    pub async fn queue_activity(
        &self,
        caller: &Caller,
        request: pb::GetQueueActivityRequest,
    ) -> Result<pb::QueueActivity, RpcError> {
        let keys = Keys::new(&request.queue)
            .map_err(|error| RpcError::invalid_segment("queue name", &request.queue, error))?;
        let core = self.core();
        let barrier = core.read_barrier().await?;
        core.recheck_credentials(caller)?;
        let state = barrier.state();
        let permissions = state.auth().permissions_of(Some(caller))?;
        let count = |dir| {
            let all = keys.all(dir);
            let range = KeyRange::new(all.key, all.range_end);
            let permitted = permissions.check(Access::Read, &range);
            permitted.map(|()| state.count_keys(&range) as u64)
        };
        let dead = count(Dir::Dead)?;
        let current = pb::QueueSample {
            time_ms: core.clock().now_ms(),
            depth: (count(Dir::Job)? + count(Dir::Body)?).saturating_sub(dead),
            dead,
            ..pb::QueueSample::default()
        };
        let recent = self.activity().map(|it| it.of_queue(keys.name(), current));
        Ok(recent.unwrap_or_default())
    }

    fn activity(&self) -> Option<&Activity> {
        Some(&self.process.as_ref()?.activity)
    }
}
