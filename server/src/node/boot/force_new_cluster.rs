//! `--force-new-cluster`: turns the survivor of a cluster that has permanently lost quorum into a single-member cluster.

use std::collections::BTreeMap;
use std::path::{self, Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use baton_proto::log::{Membership, Node, membership::Voters};
use baton_state_machine::{State, Table};
use batond_base::blocking;
use batond_base::config::{self, Action, Config};
use batond_replication::node::check_counters;
use batond_storage::autopilot_files::Marker;
use batond_storage::fence_file::Fence;
use batond_storage::restore::append;
use batond_storage::wal::{Log, Payload};
use batond_storage::{DataDir, StateStore, inheritance, read_position};
use prost::Message;
use tokio::runtime::Handle;

use super::{disk, floor, inquiry};

const CONFIG_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The member that is starting.
#[derive(Clone, Copy)]
pub(super) struct StartingMember<'a> {
    pub id: u64,
    /// The ID to take if the member was removed, because a removed ID never returns.
    pub spare_id: u64,
    /// The ID that the forced cluster has between peers.
    pub new_cluster_id: u64,
    /// Peer URLs by member ID, as far as they are known before the log is applied.
    pub members: &'a BTreeMap<u64, Vec<String>>,
    /// Whether the member was added to a running cluster.
    pub has_joined: bool,
}

/// Whether `--force-new-cluster` is set, and no earlier start has applied it.
pub(super) fn is_pending(config: &Config, data_dir: &DataDir) -> io::Result<bool> {
    // A member that lost `meta.json` may have a new ID, and has to be forced again.
    let is_applied = data_dir.forced_start_file().try_exists()? && data_dir.identity().is_some();
    Ok(config.force_new_cluster && !is_applied)
}

/// Returns the config file of this process, if it has one that can be read again.
fn config_file(config: &Config) -> Option<String> {
    let file = config.config_file.clone();
    file.filter(|file| Path::new(file).is_file())
}

/// Returns the configuration that `file` has now, if it is valid.
fn reload(file: &str) -> Option<Box<Config>> {
    match config::load(&[format!("--config-file={file}")], &[]) {
        Ok(Action::Serve(config)) => Some(config),
        _ => None,
    }
}

/// Returns the file that names the config file of the recorded forced start.
fn source_file(data_dir: &DataDir) -> PathBuf {
    data_dir.forced_start_file().with_extension("source")
}

/// Whether this start bypasses a config file that still has the applied `force-new-cluster`.
fn bypasses_leftover_key(config: &Config, data_dir: &DataDir) -> bool {
    let has_key = |file: String| reload(&file).is_some_and(|it| it.force_new_cluster);
    config_file(config).is_none() && fs::read_to_string(source_file(data_dir)).is_ok_and(has_key)
}

/// Deletes the record of a forced start, so that `--force-new-cluster` takes effect again.
///
/// Call it only when the operator is known to have removed the setting. A leftover one that took
/// effect while the other members are silent would split the cluster.
fn rearm(data_dir: &DataDir) -> io::Result<()> {
    data_dir.clear_forced_start()?;
    // Without the record, this file has no effect.
    let _ = fs::remove_file(source_file(data_dir));
    Ok(())
}

/// Spawns a task that [rearms](rearm) `force-new-cluster` when the key leaves the config file,
/// because the member may not restart before it has to be forced again.
pub(super) fn watch_config_file(config: &Config, data_dir: &Arc<DataDir>) {
    let Some(file) = config_file(config).filter(|_| config.force_new_cluster) else {
        return;
    };
    let (path, data_dir) = (config.data_dir.clone(), Arc::clone(data_dir));
    tokio::spawn(async move {
        // A file that is being rewritten may lack the key for a moment, so it must do so twice.
        let mut times_absent = 0;
        while times_absent < 2 {
            tokio::time::sleep(CONFIG_POLL_INTERVAL).await;
            let file = file.clone();
            times_absent = match blocking::spawn(&Handle::current(), move || reload(&file)).await {
                Ok(Some(now)) if now.data_dir == path && !now.force_new_cluster => times_absent + 1,
                _ => 0,
            };
        }
        let rearmed = blocking::spawn(&Handle::current(), move || rearm(&data_dir)).await;
        if let Ok(Err(error)) = rearmed {
            tracing::warn!(%error, "cannot delete the record of the forced start");
        }
    });
}

/// Refuses a forced start before it changes anything, if `state` has counters and no amount for
/// them is set. The leader checks again once it has applied the rest of the log.
pub(super) fn check(config: &Config, state: &State) -> Result<(), String> {
    match config.recovery.is_planned_move {
        true => Ok(()),
        false => check_counters(state, config.recovery.bump_counters),
    }
}

/// Adds the amount for counters to a recovery that has none, and may have stopped for lack of it.
fn supply_counter_amount(config: &Config) -> io::Result<()> {
    if config.recovery.bump_counters.is_some()
        && let Some(mut fence) = Fence::load(&config.data_dir)?
        && fence.bump_counters.is_none()
    {
        fence.bump_counters = config.recovery.bump_counters;
        fence.save(&config.data_dir)?;
    }
    Ok(())
}

/// Applies `--force-new-cluster`, unless an earlier start already did.
///
/// Repeating it would remove the members that were added since, bump the counters again and revoke valid holds. Returns
/// the member's ID if this start removed the other members.
pub(super) async fn apply_once(
    config: &Config,
    data_dir: &mut DataDir,
    store: &dyn StateStore,
    log: &Log,
    member: StartingMember<'_>,
) -> io::Result<Option<u64>> {
    supply_counter_amount(config)?;
    if !config.force_new_cluster {
        if !bypasses_leftover_key(config, data_dir) {
            rearm(data_dir)?;
        }
        return Ok(None);
    }
    if let Some(file) = config_file(config) {
        let file = path::absolute(file)?;
        // A full disk must not prevent the start.
        let _ = fs::write(source_file(data_dir), file.as_os_str().as_encoded_bytes());
    }
    if !is_pending(config, data_dir)? {
        tracing::warn!(
            "ignoring --force-new-cluster, which an earlier start already applied: remove the flag. To force a new cluster \
             again, delete {} and restart",
            data_dir.forced_start_file().display()
        );
        return Ok(None);
    }
    // An empty log normally bootstraps or joins as usual. A lone member may use it to continue a lost cluster's tokens.
    let starts_alone = !member.has_joined && member.members.len() == 1;
    let is_forced =
        log.state().last.is_some() || (starts_alone && !config.recovery.is_planned_move);
    let mut id = member.id;
    if is_forced {
        let removed = Marker::removed(&config.data_dir);
        let (_, stored) = read_position(|key| store.get(Table::Meta, key))?;
        if removed.exists() || stored.removed.contains(&id) {
            id = member.spare_id;
            data_dir.change_member_id(id)?;
        }
        inheritance::save_from_log(&config.data_dir, store, log)?;
        // With the override, the other members may be meant to keep running.
        data_dir.fork_cluster(
            member.new_cluster_id,
            !inquiry::permissions(config).ignores_peers,
        )?;
        // etcd's runbooks may force a member without its usual flags.
        let is_outdated =
            |urls: &[String]| config.are_peer_urls_given && disk::has_moved(config, urls);
        let registered = member.members.get(&id).filter(|it| !is_outdated(it));
        let peer_urls = registered
            .cloned()
            .unwrap_or_else(|| config.advertised_peer_urls());
        Fence::begin(&config.data_dir, config.recovery, None)?;
        make_sole_voter(log, id, peer_urls).await?;
        removed.clear()?;
        Marker::stale(&config.data_dir).clear()?;
        tracing::warn!(
            "--force-new-cluster: this is now the only member of its cluster. Remove the setting \
             before the next start, and add the other members again. \
             See docs/recovery.md#recover-from-a-surviving-member"
        );
    }
    data_dir.save_forced_start()?;
    Ok(is_forced.then_some(id))
}

/// Gives the copy of a sole member, which needs no `--force-new-cluster`, its own cluster ID and
/// address. Otherwise its later members would dial the original.
pub(super) async fn detach_sole_copy(
    config: &Config,
    data_dir: &mut DataDir,
    store: &dyn StateStore,
    log: &Log,
    member: StartingMember<'_>,
) -> io::Result<()> {
    data_dir.fork_cluster(member.new_cluster_id, false)?;
    let urls = config.advertised_peer_urls();
    let is_outdated = member.members.get(&member.id).is_some_and(|it| *it != urls);
    if is_outdated && config.are_peer_urls_given && log.state().last.is_some() {
        inheritance::save_from_log(&config.data_dir, store, log)?;
        make_sole_voter(log, member.id, urls).await?;
    }
    Ok(())
}

/// Appends a membership that no quorum agreed to. As the only voter, the member commits it, along with its whole log.
async fn make_sole_voter(log: &Log, member: u64, peer_urls: Vec<String>) -> io::Result<()> {
    // The member campaigns in the term after its vote's, which an aligned log may have passed.
    floor::adopt_term(log, member, inquiry::position(log.state().last)).await?;
    let node = Node {
        peer_urls,
        ..Node::default()
    };
    let alone = Membership {
        configs: vec![Voters { ids: vec![member] }],
        nodes: [(member, node)].into(),
    };
    append(log, vec![Payload::Membership(alone.encode_to_vec().into())]).await
}
