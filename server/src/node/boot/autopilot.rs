//! Autopilot at startup: completes a cluster's creation, and applies changed flags.
//!
//! Flags never authorize a creation, because an orchestrator restarts an emptied member with the same flags. All IDs are random, so
//! an emptied member cannot be mistaken for its predecessor, nor a new cluster for an earlier one.

use std::io;
use std::time::Duration;

use baton_proto::etcdserverpb::Member;
use baton_proto::peer::member_change::Kind;
use batond_base::blocking;
use batond_base::config::Config;
use batond_replication::core::Core;
use batond_replication::node::Founding;
use batond_storage::autopilot_files::Marker;
use tokio::runtime::Handle;

use super::BootError;

const RESIZE_RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Checks the peers' authentication.
pub(super) fn check_peers(config: &Config) -> Result<(), BootError> {
    let Some(settings) = &config.autopilot else {
        return Ok(());
    };
    let has_peer_ca = config
        .peer_tls
        .as_ref()
        .is_some_and(|it| it.authorities.is_some());
    settings.check_peers(&config.addresses, has_peer_ca)?;
    Ok(())
}

/// Returns the remaining steps of a cluster's creation, if this member has begun one.
pub(super) fn founding(config: &Config) -> Option<Founding> {
    let expected_size = config.autopilot.as_ref()?.expected_size;
    let is_founding = Marker::founding(&config.data_dir).exists();
    is_founding.then_some(Founding { expected_size })
}

/// Once the member is ready, ends the creation of its cluster, and applies a changed `--expected-size`. An unchanged one has no
/// effect, so a restart does not undo `batonctl cluster resize`.
pub(super) async fn finish_start(config: Config, size: u32, core: Core) {
    let data_dir = config.data_dir.clone();
    let last_size = Marker::expected_size(&data_dir);
    let is_given = config.autopilot.as_ref().is_some_and(|it| it.is_size_given);
    let has_changed = is_given && last_size.read().is_some_and(|it| it != size.to_string());
    let _ = core.ready().wait_for(|is_ready| *is_ready).await;
    correct_peer_urls(&core, config.advertised_peer_urls()).await;
    while has_changed && let Err(error) = core.membership().change(Kind::Resize(size)).await {
        tracing::warn!(%error, "cannot apply the new --expected-size yet; retrying");
        tokio::time::sleep(RESIZE_RETRY_INTERVAL).await;
    }
    if has_changed {
        tracing::info!(size, "applied the new --expected-size");
    }
    let save = move || -> io::Result<()> {
        Marker::founding(&data_dir).clear()?;
        last_size.write(&size.to_string())
    };
    if let Ok(Err(error)) = blocking::spawn(&Handle::current(), save).await {
        tracing::warn!(%error, "cannot save autopilot's state");
    }
}

/// Registers the advertised URLs of a sole member. A restore records default URLs unless it is given others, and the members that
/// join would then dial the wrong address.
async fn correct_peer_urls(core: &Core, peer_ur_ls: Vec<String>) {
    let id = core.member_id();
    let is_wrong = core.membership().peer_urls().borrow().get(&id) != Some(&peer_ur_ls);
    let update = Kind::Update(Member {
        id,
        peer_ur_ls,
        ..Member::default()
    });
    if is_wrong
        && core.membership().voters() == [id]
        && let Err(error) = core.membership().change(update).await
    {
        tracing::warn!(%error, "cannot register this member's peer URLs: run `batonctl member update`");
    }
}
