//! The problems of a cluster that needs a recovery, or has just had one.

use baton_proto::v1::problem::{Kind, Severity};
use baton_proto::v1::{self as pb, resource::Kind as ResourceKind};
use baton_recipes_core::wait_queue::keys::LeaseHex;
use baton_recipes_core::{job_queue, shards};
use batond_base::telemetry::metrics::Text;

use super::problems::{self, NAMED_MAX, count, roughly};
use super::resource;
use super::viewer::Viewer;
use crate::rpc::last_rollback::Rollback;

/// Returns the problem of a refused renewal. Its resource is the session's user, which hides the
/// session from other unprivileged users.
pub(super) fn rolled_back(rollback: &Rollback) -> pb::Problem {
    let resource = match rollback.user.is_empty() {
        true => resource::new(ResourceKind::Cluster, ""),
        false => resource::new(ResourceKind::User, &rollback.user),
    };
    let rest = format!(
        "has a session, {}, that had seen revision {} when the cluster was at {}, {} ago: the \
         data was rolled back, and fencing tokens repeat",
        LeaseHex(rollback.seen.session),
        rollback.seen.revision,
        rollback.revision,
        roughly(rollback.at.elapsed()),
    );
    problems::of(&resource, Kind::RolledBack, Severity::Critical, &rest)
}

pub(super) fn write_gauge(text: &mut Text, is_rolled_back: bool) {
    let name = "baton_rollback_detected";
    let help = "1 for an hour after a session has shown this member a revision that the cluster \
                has lost.";
    text.family(name, "gauge", help);
    text.sample(name, &[], usize::from(is_rolled_back));
}

/// Returns the notice about the resources that wait after a recovery. The empty name stands for all.
pub(super) async fn waits(viewer: &Viewer<'_>, names: &[String]) -> Option<pb::Problem> {
    if names.is_empty() {
        return None;
    }
    let named: Vec<_> = names.iter().filter(|name| !name.is_empty()).collect();
    let resources = count(named.len() as u64, "resource");
    let scope = match named.len() {
        0 => "any resource".to_owned(),
        len if len < names.len() => format!("any resource, and then on {resources}"),
        _ => resources,
    };
    let mut message = format!(
        "the cluster was recovered, and until old holders have given up, it grants no hold on {scope}"
    );
    let visible = viewer.visible(named, |name| resource_of(name)).await;
    let examples = visible.iter().take(NAMED_MAX).map(|it| format!("{it:?}"));
    let examples = Vec::from_iter(examples).join(", ");
    if !examples.is_empty() {
        message += &format!(", including {examples}");
    }
    let notice = problems::of_cluster(Kind::RecoveryWait, Severity::Notice, message);
    Some(notice)
}

fn resource_of(name: &str) -> pb::Resource {
    if let Some(queue) = name.strip_prefix(job_queue::PREFIX) {
        resource::new(ResourceKind::Queue, queue)
    } else if let Some(group) = name.strip_prefix(shards::PREFIX) {
        resource::new(ResourceKind::ShardGroup, group)
    } else {
        resource::of_wait_queue(name)
    }
}
