//! Runs the rounds of an [`Inquiry`] until the member may start. [`super::first_start`] does the
//! same for a member that has neither data nor autopilot.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use batond_base::config::{Config, Url};
use batond_replication::node::founders;
use batond_replication::peer::{self, PeerStream};
use batond_startup::{
    Action, Data, Disk, Inquiry, LostMembers, Permissions, Position, Process, Reason,
};
use batond_storage::autopilot_files::Marker;
use batond_storage::{DataDir, Identity, Origin, inheritance, wal};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::advice::{WaitLog, advice};
use super::first_start::{Membership, mode, of_joined_cluster};
use super::patrol::INTRODUCTION_INTERVAL;
use super::responder::Responder;
use super::{BootError, Host, disk, join_listener, survey};

/// How a member may start.
pub(super) enum Start {
    /// With its data. A copy that is behind its peers has a [floor](Inquiry::floor).
    WithData { floor: Option<Position> },
    /// Under a new identity.
    New(Membership),
}

/// Waits until the member may start. Its data, if it has any, lists `members`.
pub(super) async fn resolve(
    config: &Config,
    host: &dyn Host,
    data_dir: &DataDir,
    members: BTreeMap<u64, Vec<String>>,
    forces: bool,
) -> Result<Start, BootError> {
    let size = config.autopilot.as_ref().map_or(1, |it| it.expected_size);
    let process = Process {
        id: host.random(),
        name: config.name.clone(),
        token: config.first_start.token.clone(),
        peer_urls: config.advertised_peer_urls(),
        listed: listed_urls(config),
        mode: mode(config),
        founders: founders(size),
        forces,
    };
    let identity = data_dir.identity();
    let data = identity.map(|it| read_data(config, host, data_dir, it, members));
    let mut inquiry = Inquiry::new(process, data, permissions(config));
    match inquiry.action() {
        Action::Serve | Action::Force => return Ok(Start::WithData { floor: None }),
        Action::Refuse(reason) => return Err(refusal(config, reason)),
        _ => {}
    }
    // A damaged WAL is reported when the member opens it.
    if identity.is_some()
        && let Ok(state) = wal::read_state(&data_dir.log_disk())
    {
        inquiry.set_last_log(position(state.last));
    }
    let me = Arc::new(Responder::new(config, inquiry.response()));
    let (offered, offers) = mpsc::channel(1);
    let stop = host.listen(Arc::clone(&me).acceptor(offered))?;
    let resolved = ask_peers(config, host, inquiry, &me, offers).await;
    stop.await;
    resolved
}

/// Returns the position of a log that ends with `last`.
pub(super) fn position(last: Option<wal::LogId>) -> Position {
    last.map_or_else(Position::default, |wal::LogId { term, index }| Position {
        term,
        index,
    })
}

/// Returns the URLs in `--join` or `--initial-cluster`.
pub(super) fn listed_urls(config: &Config) -> BTreeSet<String> {
    match &config.autopilot {
        Some(settings) => settings.join.iter().map(Url::to_string).collect(),
        None => {
            let members = config.first_start.cluster.values();
            members.flatten().map(Url::to_string).collect()
        }
    }
}

fn read_data(
    config: &Config,
    host: &dyn Host,
    data_dir: &DataDir,
    identity: Identity,
    members: BTreeMap<u64, Vec<String>>,
) -> Data {
    let registered = members
        .get(&identity.member_id)
        .cloned()
        .unwrap_or_default();
    let disk = disk::classify(config, host, &registered);
    let refused_by = Marker::refused(&config.data_dir).read();
    let mut known_urls = config.advertised_peer_urls();
    known_urls.extend(listed_urls(config));
    let lost = inheritance::load_if_known(&config.data_dir, &known_urls);
    let lost = lost.filter(|_| disk == Disk::Restored);
    let lost = lost.map(|it| LostMembers {
        voters: it.voters,
        observers: it.observers.concat(),
    });
    let non_voters = Marker::non_voters(&config.data_dir).read();
    let non_voters = non_voters.iter().flat_map(|it| it.lines());
    let non_voters = non_voters.filter_map(|id| u64::from_str_radix(id, 16).ok());
    let ancestors = data_dir.origin().ancestors.into_iter();
    Data {
        lost_clusters: ancestors
            .filter(|it| it.is_lost)
            .map(|it| it.cluster_id)
            .collect(),
        disk,
        cluster_id: identity.cluster_id,
        member_id: identity.member_id,
        members,
        non_voters: non_voters.collect(),
        has_moved: disk::has_moved(config, &registered),
        refused_by: refused_by.map(|it| it.lines().map(str::to_owned).collect()),
        lost: lost.unwrap_or_default(),
    }
}

pub(super) fn permissions(config: &Config) -> Permissions {
    Permissions {
        creates: Marker::create_cluster(&config.data_dir).exists(),
        ignores_peers: config.dev.is_some() || Marker::ignore_peers(&config.data_dir).exists(),
    }
}

/// Returns the error for `reason`, with the finding that an earlier run has recorded.
pub(super) fn refusal(config: &Config, reason: Reason) -> BootError {
    let finding = match reason {
        Reason::Stale => Marker::stale(&config.data_dir).read(),
        Reason::Twin => Marker::twin(&config.data_dir).read(),
        _ => None,
    };
    BootError::Refused(finding.map(|it| it + ". ").unwrap_or_default() + advice(reason))
}

async fn ask_peers(
    config: &Config,
    host: &dyn Host,
    mut inquiry: Inquiry,
    me: &Responder,
    mut offers: mpsc::Receiver<PeerStream>,
) -> Result<Start, BootError> {
    let (net, listened_at) = (host.net(), listened_at(config));
    let founding = Marker::founding(&config.data_dir);
    let (mut id, mut log) = (random_id(host), WaitLog::default());
    loop {
        let has_listened = Instant::now() >= listened_at;
        if let Ok(offer) = offers.try_recv()
            && let Some(cluster) = join_listener::query_offered(&*net, offer).await
        {
            inquiry.dialed_by(&cluster);
        }
        // Read and claim before the survey: of two rivals, at least one then sees the other.
        let (own_urls, wants_claim) = (&me.response.peer_urls, inquiry.wants_claim());
        let backs_another = me.heard.lock().update_claim(own_urls, wants_claim);
        inquiry.begin_round(permissions(config), backs_another);
        let mut survey = survey::take(&*net, inquiry.urls(), |url| inquiry.request(url, id)).await;
        if inquiry.recovers() {
            survey.has_tls_rejection = survey::has_tls_rejection(&*net, &survey).await;
        }
        let calls = me.heard.lock().calls.take();
        let Some(action) = inquiry.end_round(&mut survey, calls, has_listened) else {
            continue;
        };
        match action {
            Action::Serve | Action::Force => {
                let floor = inquiry.floor();
                return Ok(Start::WithData { floor });
            }
            Action::Refuse(reason) => {
                if inquiry.recovers() {
                    let urls = Vec::from_iter(inquiry.urls().iter().cloned()).join("\n");
                    let refused = Marker::refused(&config.data_dir);
                    refused.write(&urls).map_err(BootError::Start)?;
                }
                return Err(refusal(config, reason));
            }
            Action::Create => {
                founding.write("").map_err(BootError::Start)?;
                return Ok(Start::New(new_cluster(config, random_id(host), id)));
            }
            Action::Join => {
                founding.clear().map_err(BootError::Start)?;
                let (id, cluster) = survey.admission().expect("an ID is reserved");
                return Ok(Start::New(of_joined_cluster(cluster, id)));
            }
            Action::RequestId => log.note(Reason::NotAdmitted, &survey.failures()),
            Action::Wait(reason) => log.note(reason, &survey.failures()),
            Action::Ask => {}
        }
        me.heard.lock().has_live_cluster = inquiry.has_live_cluster();
        if inquiry.forfeits_creation() {
            me.authorization.clear().map_err(BootError::Start)?;
        }
        if survey.is_join_refused() {
            id = random_id(host);
        }
        tokio::time::sleep(survey::INTERVAL).await;
    }
}

/// Returns the time by which every running member that knows this host has dialed it.
fn listened_at(config: &Config) -> Instant {
    let dialed = peer::dialed_within(&config.advertised_peer_urls(), config.election_timeout);
    Instant::now()
        + match config.autopilot {
            Some(_) => dialed + INTRODUCTION_INTERVAL,
            None => dialed,
        }
}

fn random_id(host: &dyn Host) -> u64 {
    host.random().max(1)
}

fn new_cluster(config: &Config, cluster_id: u64, member_id: u64) -> Membership {
    tracing::info!(
        cluster = format!("{cluster_id:x}"),
        "creating a new cluster"
    );
    Membership {
        identity: Identity {
            cluster_id,
            member_id,
        },
        members: [(member_id, config.advertised_peer_urls())].into(),
        origin: Origin::default(),
    }
}
