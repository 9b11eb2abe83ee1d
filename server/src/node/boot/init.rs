//! `batond init`: authorizes the one-time creation of a cluster.

use baton_proto::peer::JoinRequest;
use baton_proto::peer::join_response::Phase;
use batond_base::config::Config;
use batond_startup::{Cluster, Reason};

use super::advice::WaitLog;
use super::survey::{self, INTERVAL};
use super::{Host, inquiry};

/// Returns once a cluster exists at the hosts in `--join` or `--initial-cluster`.
///
/// With autopilot, the first host creates it if all are empty. Without, those that respond create
/// it if they are empty, whatever the silent ones may have.
pub(in crate::node) async fn init_on(config: &Config, host: &dyn Host) {
    let net = host.net();
    let urls = inquiry::listed_urls(config);
    let has_autopilot = config.autopilot.is_some();
    let first = urls.iter().take(1).cloned().collect();
    let request = |create| JoinRequest {
        token: config.first_start.token.clone(),
        create,
        ..JoinRequest::default()
    };
    let (mut log, mut outcome) = (WaitLog::default(), "the cluster already exists");
    loop {
        let mut survey = survey::take(&*net, &urls, |_| request(false)).await;
        if let Some(cluster) = survey
            .clusters()
            .filter(|it| has_autopilot || !it.members.is_empty())
            .find(|it| it.configured_token == config.first_start.token)
        {
            tracing::info!(cluster = format!("{:x}", cluster.cluster_id), "{outcome}");
            return;
        }
        let is_creating = survey.in_phase(Phase::Creating).next().is_some();
        let creators = match has_autopilot {
            true => (survey.is_all_empty() && !is_creating).then_some(&first),
            false => (!survey.has_data()).then_some(&urls),
        };
        if let Some(creators) = creators {
            survey = survey::take(&*net, creators, |_| request(true)).await;
            outcome = "the cluster now exists";
        }
        let reason = match survey.cluster() {
            Cluster::Dormant => Reason::Dormant,
            _ if has_autopilot => Reason::NoFounders,
            _ if survey.has_data() => Reason::NoQuorum,
            _ => Reason::NoResponse,
        };
        log.note(reason, &survey.failures());
        tokio::time::sleep(INTERVAL).await;
    }
}
