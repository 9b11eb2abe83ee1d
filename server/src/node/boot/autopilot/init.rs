//! `batond init`: authorizes the one-time creation of a cluster.

use std::collections::BTreeSet;

use baton_proto::peer::JoinRequest;
use baton_proto::peer::join_response::Phase;
use batond_base::config::{Autopilot, Config, Url};
use batond_startup::{Cluster, Reason};

use crate::node::boot::Host;
use crate::node::boot::advice::WaitLog;
use crate::node::boot::survey::{self, INTERVAL};

/// Returns once a cluster exists at the join addresses. If all of them are empty, the first one creates it.
pub(in crate::node) async fn init_on(config: &Config, settings: &Autopilot, host: &dyn Host) {
    let net = host.net();
    let urls: BTreeSet<String> = settings.join.iter().map(Url::to_string).collect();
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
            .find(|it| it.configured_token == config.first_start.token)
        {
            tracing::info!(cluster = format!("{:x}", cluster.cluster_id), "{outcome}");
            return;
        }
        if survey.is_all_empty() && survey.in_phase(Phase::Creating).next().is_none() {
            survey = survey::take(&*net, &first, |_| request(true)).await;
            outcome = "the cluster now exists";
        }
        let reason = match survey.cluster() {
            Cluster::Dormant => Reason::Dormant,
            _ => Reason::NoFounders,
        };
        log.note(reason, &survey.failures());
        tokio::time::sleep(INTERVAL).await;
    }
}
